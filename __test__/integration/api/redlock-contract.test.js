'use strict'

const { describeProviderContract } = require('./provider-contract')
const { connectRedlock } = require('../../helpers/quorlock')
const { useCluster } = require('../../../testbed/cluster')

const cluster = useCluster(3)

describeProviderContract('a Redlock', { open: async (t) => ({ locks: await connectRedlock(t, cluster.urls) }) })
