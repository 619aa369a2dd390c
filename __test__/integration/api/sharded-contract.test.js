'use strict'

const { before } = require('node:test')
const { describeProviderContract } = require('./provider-contract')
const { connectRedlock } = require('./quorlock')
const { createSuiteScope } = require('../../helpers/suite')
const { startSharded } = require('../../helpers/topologies')

const scope = createSuiteScope()
let cluster

before(async () => {
  cluster = await startSharded(scope)
})

describeProviderContract('a Redlock with sharded: true', {
  open: async (t) => ({ locks: await connectRedlock(t, { cluster: cluster.hosts }, { sharded: true }) }),
})
