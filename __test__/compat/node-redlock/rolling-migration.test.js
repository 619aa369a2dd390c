'use strict'

// While a service changes from redlock to quorlock-redlock, or back, its old and new processes exclude each other.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { connectIoredis } = require('../../helpers/peers')
const { uniqueKey } = require('../../helpers/quorlock')
const { sleep } = require('../../../testbed/wait')
const { classOf, originals, peers, requireRedlock } = require('./project')

const replacement = requireRedlock()
const TTL = 60_000

describe('old and new processes', () => {
  const cluster = useCluster(3)
  const single = useCluster(1)

  for (const [version, name] of Object.entries(originals)) {
    /** The original and the replacement, with clients of their own. */
    const open = (t, urls, settings, options = {}) =>
      Promise.all(
        [require(path.join(peers, name)), replacement].map(async (library) => {
          return new (classOf(library, version))(await connectIoredis(t, urls, options), settings)
        }),
      )

    for (const options of [{}, { db: 3 }, { keyPrefix: 'app:' }]) {
      test(`${version} and quorlock-redlock respect each other's locks when the clients have the options ${JSON.stringify(options)}`, async (t) => {
        const [old, ours] = await open(t, cluster.urls, { retryCount: 0 }, options)
        for (const [holder, other] of [
          [old, ours],
          [ours, old],
        ]) {
          const keys = [uniqueKey()]
          const lock = await holder.acquire(keys, TTL)
          await assert.rejects(Promise.resolve(other.acquire(keys, TTL)), /achieve a quorum|attempts to lock/)
          await holder.release(lock)
          await other.release(await other.acquire(keys, TTL))
        }
      })
    }

    // On one server: with several, calls of redlock 5 can refuse each other for ever.
    test(`${version} and quorlock-redlock lose no updates when many callers of both compete for one lock`, async (t) => {
      const pair = await open(t, single.urls, { retryCount: -1, retryDelay: 20, retryJitter: 10 })
      const keys = [uniqueKey()]
      let stock = 40
      const buy = async (_, i) => {
        const redlock = pair[i % 2]
        const lock = await redlock.acquire(keys, TTL)
        const seen = stock
        await sleep(1)
        stock = seen - 1
        await redlock.release(lock)
      }
      await Promise.all(Array.from({ length: stock }, buy))
      assert.equal(stock, 0)
    })
  }
})
