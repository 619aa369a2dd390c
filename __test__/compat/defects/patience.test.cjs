'use strict'

// Where quorlock loses, as docs/explanation/comparison.md says: it gives up on Redis sooner than other libraries do.

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { getUrls, startProxies, useCluster } = require('../../../testbed/cluster')
const { peers } = require('../../../testbed/peers')
const { connectIoredis } = require('../../helpers/peers')
const { connectRedlock, uniqueKey, QuorumUnavailableError } = require('../../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const TTL = 60_000

/** Each fault begins on a proxy, and returns what ends it. */
const FAULTS = {
  'always needs more than a second'(proxy) {
    proxy.toClient.delay(1200)
    return () => {}
  },
  'is silent for longer than the default wait'(proxy) {
    proxy.toServer.hold()
    return () => proxy.toServer.pass()
  },
}

describe('the patience of the libraries', SIDE_BY_SIDE, () => {
  const cluster = useCluster(1)

  for (const [name, begin] of Object.entries(FAULTS)) {
    test(`redlock and redis-semaphore get their locks, and quorlock does not, if Redis ${name}`, async (t) => {
      const proxies = await startProxies(t, cluster)
      const redlock = await connectRedlock(t, getUrls(proxies), { nodeTimeout: undefined })
      const clients = await connectIoredis(t, getUrls(proxies))
      const end = begin(proxies[0])

      const others = Promise.all([
        new peers.redlock4.Redlock(clients).lock(uniqueKey(), TTL),
        new peers.redlock5.Redlock(clients).acquire([uniqueKey()], TTL),
        new peers.semaphore.api.Mutex(clients[0], uniqueKey(), { lockTimeout: TTL, refreshInterval: 0 }).acquire(),
      ])
      await assert.rejects(redlock.acquire(uniqueKey(), TTL), QuorumUnavailableError)
      end()
      await others
    })
  }
})
