'use strict'

const { before, describe } = require('node:test')
const { describeProviderContract } = require('./provider-contract')
const { connectRedlock, enableRestartGuard } = require('../helpers/quorlock')
const { needsRedis } = require('../helpers/platform')
const { createSuiteScope } = require('../helpers/suite')
const { startSharded } = require('../helpers/topologies')

enableRestartGuard()

describe('on a Redis Cluster', needsRedis, () => {
  const scope = createSuiteScope()
  let cluster

  before(async () => {
    cluster = await startSharded(scope)
  })

  describeProviderContract('a Redlock with sharded: true', {
    open: async (t, options) => ({
      locks: await connectRedlock(t, { cluster: cluster.hosts }, { sharded: true, ...options }),
    }),
  })

  describe('transfer with sharded: true', () =>
    require('./parts/transfer')({
      get nodes() {
        return { cluster: cluster.hosts }
      },
      options: { sharded: true },
      count: 1,
      hasServers: true,
    }))
})
