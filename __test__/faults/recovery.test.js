'use strict'

// Faults that a healthy lock must survive, and that a call must not be misled by: slow servers, requests that have
// to be sent twice, and notifications that the ACL forbids.

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { waitUntilFree, waitUntilOnAllNodes, lockByHand, setUp, startCluster } = require('./fault')
const { startProxies, getUrls } = require('../../testbed/cluster')
const {
  connectAllNodes,
  connectRedlock,
  AS_OTHER_PROCESS,
  createRedlock,
  uniqueKey,
  LockContendedError,
} = require('../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../testbed/wait')
const { DEFAULT_TIMEOUTS } = require('../helpers/timeouts')
const { SIDE_BY_SIDE } = require('../helpers/suite')

const TTL = 9000

/** Waits until the lock has been renewed, and fails if it is lost first. */
async function waitForRenewal(lock) {
  let least = lock.remaining
  await waitFor(() => {
    least = Math.min(least, lock.remaining)
    return !lock.isHeld || lock.remaining > least + 500
  })
  assert.ok(lock.isHeld, `the lock was lost: ${lock.signal.reason}`)
}

describe('a lock that is renewed', SIDE_BY_SIDE, () => {
  for (const count of [1, 3]) {
    test(`a lock keeps being renewed when ${count === 1 ? 'the only server answers' : 'all three servers answer'} more slowly than nodeTimeout`, async (t) => {
      const proxies = await startProxies(t, await startCluster(t, count))
      const redlock = await connectAllNodes(t, getUrls(proxies), { nodeTimeout: 200 })
      const lock = await redlock.acquire(uniqueKey(), TTL, { renew: true, wait: 30_000 })
      for (const proxy of proxies) proxy.toClient.delay(300)
      for (let i = 0; i < 3; i++) await waitForRenewal(lock)
    })
  }

  test('a lock on two keys keeps being renewed when each key is stored on a different pair of servers', async (t) => {
    const { redlock, cluster } = await setUp(t)
    const keys = [uniqueKey(), uniqueKey()]
    await lockByHand([cluster.servers[0]], keys[0])
    await lockByHand([cluster.servers[2]], keys[1])
    const lock = await redlock.acquire(keys, TTL, { renew: true, wait: 30_000 })
    for (let i = 0; i < 2; i++) await waitForRenewal(lock)
    assert.equal(await lock.release(), 'released')
  })

  const keep = { holdForTtl: true, wait: 30_000 }

  test('with holdForTtl, the key expires at the end of its original TTL even if the lock was renewed', async (t) => {
    const { redlock, cluster } = await setUp(t)
    const key = uniqueKey()
    let grantedAt
    const work = async (lock) => {
      grantedAt = performance.now()
      await waitUntilOnAllNodes(cluster, key)
      await waitForRenewal(lock)
    }
    await redlock.withLock(key, TTL, work, keep)
    // The call has resolved, so a quorum has already shortened the key. The nodes add a little for the drift of clocks.
    const most = TTL - (performance.now() - grantedAt) + 500
    const left = await cluster.all('PTTL', key)
    assert.ok(left.filter((ms) => ms <= most).length >= 2, `${left} ms are left, not ${most}`)
  })

  test('with holdForTtl, the key is released at once if the callback has run for longer than the TTL', async (t) => {
    const { redlock, cluster } = await setUp(t)
    const key = uniqueKey()
    await redlock.withLock(key, TTL, () => sleep(TTL + 500), keep)
    assert.ok((await cluster.countHolding(key)) <= 1)
    await waitUntilFree(cluster, key)
  })
})

test("release() returns 'released' even if it has to be resent because another release in the same pipeline failed", async (t) => {
  const aclfile = 'user default on nopass ~* &* +@all\nuser app on >secret ~a* ~b ~:quorlock:* &* +@all\n'
  const { urls } = await startCluster(t, 1, { aclfile })
  const redlock = await connectRedlock(t, [{ url: urls[0], username: 'app', password: 'secret' }], {
    fencing: false,
  })
  for (let i = 0; i < 3; i++) {
    const locks = await Promise.all(['a', 'b'].map((key) => redlock.acquire(key, 20_000, { wait: 30_000 })))
    const [result] = await Promise.all(locks.map((lock) => lock.release()))
    assert.equal(result, 'released')
  }
})

test('a call that polls because it may not use pub/sub finds the last free permit of a semaphore', async (t) => {
  const aclfile = 'user default on nopass ~* &* +@all\nuser app on >secret ~* resetchannels +@all\n'
  const { urls } = await startCluster(t, 3, { aclfile })
  const holder = await connectAllNodes(t, urls, AS_OTHER_PROCESS)
  const nodes = urls.map((url) => ({ url, username: 'app', password: 'secret' }))
  const polling = await connectAllNodes(t, nodes)
  for (let i = 0; i < 3; i++) {
    const key = uniqueKey()
    const options = { limit: 100, wait: 30_000 }
    await Promise.all(Array.from({ length: 99 }, () => holder.acquire(key, 60_000, options)))
    assert.equal(await polling.withLock(key, 5000, () => 'ran', { ...options, retryCount: 3 }), 'ran')
  }
})

test('retryCount limits the attempts of a call that polls because it may not use pub/sub', async (t) => {
  const aclfile = 'user default on nopass ~* &* +@all\nuser app on >secret ~* resetchannels +@all\n'
  const { urls, servers } = await startCluster(t, 1, { aclfile })
  const redlock = await connectAllNodes(t, [{ url: urls[0], username: 'app', password: 'secret' }])
  const key = uniqueKey()
  await lockByHand(servers, key)
  const calling = redlock.acquire(key, 5000, { retryCount: 3, retryDelay: 10, wait: 120_000 })
  await assert.rejects(
    withTimeout(30_000, calling),
    (error) => error instanceof LockContendedError && error.attempts === 4,
  )
})

test('a first call with a short wait fails without waiting for connectTimeout when the servers never answer', async (t) => {
  const proxies = await startProxies(t, await startCluster(t))
  for (const proxy of proxies) proxy.halfOpen()
  const redlock = createRedlock(t, getUrls(proxies), { ...DEFAULT_TIMEOUTS, connectTimeout: 60_000 })
  const calling = redlock.acquire(uniqueKey(), 5000, { wait: 100 })
  await assert.rejects(withTimeout(20_000, calling), { code: 'ERR_QUORUM_UNAVAILABLE' })
})
