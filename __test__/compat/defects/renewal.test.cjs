'use strict'

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster, startProxies } = require('../../../testbed/cluster')
const { peers, createUniversalAdapters } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const { connectAllNodes, connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { blockEventLoop, sleep, waitFor } = require('../../../testbed/wait')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

// A short ttl must not make the renewal run without a pause.
describe('a short ttl', () => {
  const cluster = useCluster(1)

  /** Resolves with a function that tells how many scripts the node has executed since, and in how many ms. */
  async function startCounting() {
    const countScripts = () => cluster.servers[0].countCalls('eval', 'evalsha')
    const since = performance.now()
    const before = await countScripts()
    return async () => ({ count: (await countScripts()) - before, ms: Math.round(performance.now() - since) })
  }

  for (const ttl of [500, 1000]) {
    test(`redlock-universal floods Redis with renewals for a lock with a ttl of ${ttl} ms`, async (t) => {
      const { createLock } = peers.universal.api
      const [adapter] = createUniversalAdapters(await connectIoredis(t, cluster.urls))
      const lock = createLock({ adapter, key: uniqueKey(), ttl })
      const getCount = await startCounting()
      // Three renewals per ttl would not add up to a hundred before the deadline.
      await lock.using(() => waitFor(async () => (await getCount()).count > 100, { deadline: 10_000 }).catch(() => {}))
      const { count, ms } = await getCount()
      assertDefect(t, peers.universal, { fails: count > 100, seen: `ttl ${ttl}: ${count} extend calls in ${ms} ms` })
    })
  }

  test('quorlock renews a lock with a ttl of 1000 ms only a few times per ttl', async (t) => {
    const TTL = 1000
    const redlock = await connectRedlock(t, cluster.urls, { wait: 30_000 })
    await redlock.withLock(uniqueKey(), TTL, async (lock) => {
      const getCount = await startCounting()
      await sleep(TTL)
      const { count, ms } = await getCount()
      // It renews after about a third of the ttl. The limit is twice that.
      const limit = Math.ceil((ms / TTL) * 6)
      assert.ok(count <= limit, `${count} scripts in ${ms} ms, at most ${limit} expected`)
      assert.equal(lock.isHeld, true)
    })
  })
})

// After one failed renewal there is time for the next one. The lock is not lost.
describe('one failed renewal', SIDE_BY_SIDE, () => {
  const TTL = 6000
  const cluster = useCluster(1)

  test('redlock-universal gives up a lock that is still valid after a single failed renewal', async (t) => {
    const [node] = await startProxies(t, cluster)
    const key = uniqueKey()
    const { createLock } = peers.universal.api
    const [adapter] = createUniversalAdapters(await connectIoredis(t, [node.url], { enableOfflineQueue: false }))
    const lock = createLock({ adapter, key, ttl: TTL })
    let left
    await lock
      .using(async (signal) => {
        // Its first renewal comes after 80% of the ttl.
        await node.refuse()
        await waitFor(() => signal.aborted)
        left = await cluster.servers[0].command('PTTL', key)
        await node.accept()
      })
      .catch(() => {})
    assertDefect(t, peers.universal, { fails: left > 100, seen: `aborted with ${left} ms of the lock left` })
  })

  test('quorlock retries a failed renewal and keeps the lock', async (t) => {
    const [node] = await startProxies(t, cluster)
    const redlock = await connectRedlock(t, node.url)
    const lost = []
    redlock.on('lost', (event) => lost.push(event))
    const down = new Promise((resolve) => redlock.once('nodeDown', resolve))
    await redlock.withLock(uniqueKey(), TTL, async (lock) => {
      // The node is down during the first renewal.
      await node.refuse()
      await down
      await waitFor(() => lock.remaining < TTL / 2)
      await node.accept()
      await waitFor(() => lock.remaining > TTL / 2, { what: 'the lock is renewed' })
      await sleep(TTL / 2) // By then, the first ttl is over.
      assert.equal(lock.isHeld, true)
      assert.equal(lock.signal.aborted, false)
    })
    assert.deepEqual(lost, [])
  })
})

// While the event loop is blocked, no timer of JavaScript runs. A renewal that needs one comes too late, and the first line
// after the block does not know of the loss.
describe('a blocked event loop', () => {
  const TTL = 1000
  const BLOCK = 2 * TTL
  const cluster = useCluster(3)

  for (const peer of [peers.redlock5, peers.sesamecare]) {
    test(`${peer.name} loses its lock without noticing while the event loop is blocked`, async (t) => {
      const key = uniqueKey()
      const redlock = new peer.Redlock(await connectIoredis(t, cluster.urls), { retryCount: 0 })
      let aborted
      let left
      await redlock
        .using([key], TTL, { automaticExtensionThreshold: 400 }, async (signal) => {
          // A request to the last node would otherwise be sent after the block.
          await waitFor(async () => (await cluster.countHolding(key)) === 3)
          blockEventLoop(BLOCK)
          aborted = signal.aborted
          left = await cluster.countHolding(key)
        })
        .catch(() => {})
      const seen = `after a block of ${BLOCK} ms with ttl ${TTL}: aborted is ${aborted}, ${left} of 3 keys left`
      assertDefect(t, peer, { fails: aborted === false && left === 0, seen })
    })
  }

  test('redlock 4 lets a lock expire because it does not renew locks automatically', async (t) => {
    const key = uniqueKey()
    await new peers.redlock4.Redlock(await connectIoredis(t, cluster.urls)).lock(key, TTL)
    await sleep(BLOCK)
    const left = await cluster.countHolding(key)
    assertDefect(t, peers.redlock4, {
      fails: left === 0,
      seen: `${BLOCK} ms later, with ttl ${TTL}: ${left} of 3 keys left`,
    })
  })

  test('redlock-universal loses its lock without noticing while the event loop is blocked', async (t) => {
    const key = uniqueKey()
    const { createRedlock } = peers.universal.api
    const lock = createRedlock({
      adapters: createUniversalAdapters(await connectIoredis(t, cluster.urls)),
      key,
      ttl: TTL,
    })
    let aborted
    let left
    await lock
      .using(async (signal) => {
        blockEventLoop(BLOCK)
        aborted = signal.aborted
        left = await cluster.countHolding(key)
      })
      .catch(() => {})
    const seen = `after a block of ${BLOCK} ms with ttl ${TTL}: aborted is ${aborted}, ${left} of 3 keys left`
    assertDefect(t, peers.universal, { fails: aborted === false && left === 0, seen })
  })

  test('redis-semaphore still reports a lock as acquired after it expired while the event loop was blocked', async (t) => {
    const key = uniqueKey()
    const { RedlockMutex } = peers.semaphore.api
    const clients = await connectIoredis(t, cluster.urls)
    const mutex = new RedlockMutex(clients, key, { lockTimeout: TTL, onLockLost: () => {} })
    await mutex.acquire()
    blockEventLoop(BLOCK)
    const { isAcquired } = mutex
    const left = await cluster.countHolding(`mutex:${key}`)
    mutex.stopRefresh()
    const seen = `after a block of ${BLOCK} ms with lockTimeout ${TTL}: isAcquired is ${isAcquired}, ${left} of 3 keys left`
    assertDefect(t, peers.semaphore, { fails: isAcquired === true && left === 0, seen })
    await mutex.release().catch(() => {})
  })

  test('quorlock keeps renewing a lock while the event loop is blocked', async (t) => {
    const key = uniqueKey()
    const redlock = await connectAllNodes(t, cluster.urls)
    const ttl = 3 * TTL // so that a busy machine does not make a renewal late
    await redlock.withLock(key, ttl, async (lock) => {
      await waitFor(async () => (await cluster.countHolding(key)) === 3)
      blockEventLoop(ttl + TTL)
      const { isHeld, remaining } = lock
      assert.equal(isHeld, true)
      assert.ok(remaining > 0 && remaining <= ttl, String(remaining))
      assert.equal(lock.signal.aborted, false)
      assert.deepEqual(await cluster.getLockIds(key), Array(3).fill(lock.id))
    })
  })
})
