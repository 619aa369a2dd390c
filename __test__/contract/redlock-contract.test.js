'use strict'

const { describe } = require('node:test')
const { needsRedis } = require('../helpers/platform')
const { describeProviderContract } = require('./provider-contract')
const { connectRedlock, createRedlock, enableRestartGuard } = require('../helpers/quorlock')
const { useCluster } = require('../../testbed/cluster')
const { freePort } = require('../../testbed/ports')

enableRestartGuard()

describe('on three Redis servers', needsRedis, () => {
  const cluster = useCluster(3)

  describeProviderContract('a Redlock', {
    open: async (t, options) => ({ locks: await connectRedlock(t, cluster.urls, options) }),
    openInOutage: async (t) => createRedlock(t, `redis://127.0.0.1:${await freePort()}`),
  })
})
