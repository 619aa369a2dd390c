'use strict'

// A lock is valid from the moment when its successful request was sent. A late answer makes no valid lock, and the wait
// before that request is not part of the ttl.

const { before, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster, startProxies, getUrls } = require('../../../testbed/cluster')
const { peers, createUniversalAdapters } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const {
  connectAllNodes,
  connectRedlock,
  createRedlock,
  uniqueKey,
  QuorumUnavailableError,
} = require('../../helpers/quorlock')
const { SIDE_BY_SIDE, createSuiteScope } = require('../../helpers/suite')
const { getStateAfter, measureCall, sleep, waitFor } = require('../../../testbed/wait')

describe('slow nodes', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)

  async function startSlowableNodes(t, ms, count = 3) {
    const nodes = await startProxies(t, cluster)
    const slowDown = () => {
      for (const node of nodes.slice(3 - count)) node.toServer.delay(ms)
    }
    return { urls: getUrls(nodes), slowDown }
  }

  for (const peer of [peers.redlock5, peers.sesamecare]) {
    test(`${peer.name} returns an already expired lock when the Redis servers reply slower than the ttl`, async (t) => {
      const { urls, slowDown } = await startSlowableNodes(t, 400)
      const clients = await connectIoredis(t, urls)
      slowDown()
      const lock = await new peer.Redlock(clients, { retryCount: 0 }).acquire([uniqueKey()], 300)
      const left = lock.expiration - Date.now()
      assertDefect(t, peer, { fails: left < 0, seen: `400 ms slow nodes, ttl 300: a lock with ${left} ms of validity` })
    })
  }

  test('quorlock grants no lock and leaves no key when the Redis servers reply slower than the ttl', async (t) => {
    const { urls, slowDown } = await startSlowableNodes(t, 400)
    const redlock = await connectRedlock(t, urls)
    slowDown()
    const key = uniqueKey()
    const { error } = await measureCall(() => redlock.acquire(key, 300, { retryCount: 0 }))
    assert.ok(error instanceof QuorumUnavailableError, String(error))
    await waitFor(async () => (await cluster.countHolding(key)) === 0)
  })

  test('redlock 5 returns an already expired lock when the wait for it was longer than the ttl', async (t) => {
    const key = uniqueKey()
    const { Redlock } = peers.redlock5
    const redlock = new Redlock(await connectIoredis(t, cluster.urls), { retryCount: -1, retryDelay: 50 })
    await cluster.all('SET', key, 'foreign', 'PX', 60_000)
    const acquiring = redlock.acquire([key], 500)
    await sleep(900)
    await cluster.all('PEXPIRE', key, 1)
    const lock = await acquiring
    const left = lock.expiration - Date.now()
    const seen = `waited 900 ms, ttl 500: a new lock with ${left} ms of validity`
    assertDefect(t, peers.redlock5, { fails: left < 0, seen })
  })

  test('quorlock grants a lock for its whole ttl even after a long wait', async (t) => {
    const key = uniqueKey()
    await cluster.all('SET', key, 'foreign', 'PX', 1500)
    const lock = await createRedlock(t, cluster.urls).acquire(key, 3000, { wait: 10_000 })
    // If the wait counted, less than 1,500 ms would be left.
    assert.ok(lock.remaining > 1500, `${lock.remaining} ms left`)
    assert.equal(lock.isHeld, true)
  })

  test('redis-semaphore returns a lock that has already expired on two of three servers when one server is slow', async (t) => {
    const { urls, slowDown } = await startSlowableNodes(t, 1500, 1)
    const key = uniqueKey()
    const { RedlockMutex } = peers.semaphore.api
    const clients = await connectIoredis(t, urls)
    slowDown()
    const mutex = new RedlockMutex(clients, key, { lockTimeout: 500, acquireTimeout: 5000, refreshInterval: 0 })
    const { value, ms } = await measureCall(() => mutex.tryAcquire())
    const left = await cluster.countHolding(`mutex:${key}`)
    assertDefect(t, peers.semaphore, {
      fails: value === true && left < 2,
      seen: `lockTimeout 500, one slow node: acquired is ${value} after ${Math.round(ms)} ms with ${left} of 3 keys left`,
    })
  })

  test('quorlock acquires a lock without waiting for one slow server out of three', async (t) => {
    const { urls, slowDown } = await startSlowableNodes(t, 5000, 1)
    const redlock = await connectAllNodes(t, urls)
    slowDown()
    const { value: lock, ms } = await measureCall(() => redlock.acquire(uniqueKey(), 4000, { retryCount: 0 }))
    assert.ok(ms < 900, `took ${ms} ms`)
    assert.ok(lock.isHeld && lock.remaining > 50, `${lock.remaining} ms left`)
  })
})

// One of three nodes accepts connections and requests, and never answers (SIGSTOP). The other two are a quorum.
describe('one node of three that hangs', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)
  let clients
  let redlock

  // A client could not connect to a node that hangs, so all clients connect before.
  const suite = createSuiteScope()
  before(async () => {
    clients = await connectIoredis(suite, cluster.urls)
    redlock = await connectAllNodes(suite, cluster.urls)
    const lock = await redlock.acquire(uniqueKey(), 20_000)
    await lock.release()
    cluster.servers[2].pause()
  })

  test('redlock 4 blocks on acquiring a lock when one of three servers hangs', async (t) => {
    const locking = new peers.redlock4.Redlock(clients, { retryCount: 0 }).lock(uniqueKey(), 5000)
    Promise.resolve(locking).catch(() => {})
    const state = await getStateAfter(2000, Promise.resolve(locking))
    assertDefect(t, peers.redlock4, { fails: state === 'pending', seen: `acquire is ${state} after 2,000 ms` })
  })

  test('redlock-universal takes several seconds to acquire a lock when one of three servers hangs', async (t) => {
    const { createRedlock: createUniversalLock } = peers.universal.api
    const lock = createUniversalLock({ adapters: createUniversalAdapters(clients), key: uniqueKey(), ttl: 30_000 })
    const { value, ms } = await measureCall(() => lock.acquire())
    assertDefect(t, peers.universal, {
      fails: ms > 3000,
      seen: `acquire ${value ? 'succeeded' : 'failed'} after ${Math.round(ms)} ms`,
    })
  })

  test('redis-semaphore keeps waiting beyond its acquireTimeout when one of three servers hangs', async (t) => {
    const { RedlockMutex } = peers.semaphore.api
    const mutex = new RedlockMutex(clients, uniqueKey(), { acquireTimeout: 1000, lockTimeout: 5000 })
    const acquiring = mutex.acquire()
    acquiring.catch(() => {})
    const state = await getStateAfter(3000, acquiring)
    mutex.stopRefresh()
    assertDefect(t, peers.semaphore, { fails: state === 'pending', seen: `acquire is ${state} after 3,000 ms` })
  })

  test('quorlock acquires, extends and releases a lock promptly when one of three servers hangs', async () => {
    const { value: lock, ms } = await measureCall(() => redlock.acquire(uniqueKey(), 20_000))
    assert.ok(ms < 1000, `acquire took ${ms} ms`)
    const extended = await measureCall(() => lock.extend(30_000))
    assert.equal(extended.error, undefined)
    assert.ok(extended.ms < 1000, `extend took ${extended.ms} ms`)
    const released = await measureCall(() => lock.release())
    assert.equal(released.value, 'released')
    assert.ok(released.ms < 1000, `release took ${released.ms} ms`)
  })
})
