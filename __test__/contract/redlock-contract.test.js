'use strict'

const { describe } = require('node:test')
const { needsRedis } = require('../helpers/platform')
const { describeProviderContract } = require('./provider-contract')
const { connectRedlock, enableRestartGuard } = require('../helpers/quorlock')
const { useCluster } = require('../../testbed/cluster')

enableRestartGuard()

describe('on three Redis servers', needsRedis, () => {
  const cluster = useCluster(3)

  describeProviderContract('a Redlock', { open: async (t) => ({ locks: await connectRedlock(t, cluster.urls) }) })
})
