'use strict'

// What happens when another program changes the keys on the servers, and how fencing tokens are stored there.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { connectAllNodes, createRedlock, uniqueKey, LockLostError } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')

/** How many tokens a client records at once. */
const BLOCK = 64
const FENCED = { fencing: true }

module.exports = (backend) => {
  if (!backend.hasServers) return

  const asList = "redis.call('DEL', KEYS[1]) redis.call('LPUSH', KEYS[1], 'x')"
  const changes = {
    deletes: { change: (key) => backend.all('DEL', key), left: 'none' },
    'writes its own lock to': { change: (key) => backend.all('SET', key, 'f'.repeat(32)), left: 'string' },
    'stores a list under': { change: (key) => backend.all('EVAL', asList, 1, key), left: 'list' },
  }
  for (const [what, { change, left }] of Object.entries(changes)) {
    test(`if another client ${what} the key of a held lock, the holder emits 'lost' once and does not restore its key`, async (t) => {
      const redlock = await connectAllNodes(t, backend.nodes)
      const lost = []
      redlock.on('lost', ({ id }) => lost.push(id))
      const key = uniqueKey()
      const lock = await redlock.acquire(key, 4000, { renew: true })
      await waitFor(async () => (await backend.getLockIds(key)).every((id) => id === lock.id))
      await change(key)
      await waitFor(() => lock.signal.aborted)
      assert.ok(lock.signal.reason instanceof LockLostError)
      await assert.rejects(lock.extend(5000), LockLostError)
      assert.equal(await lock.release(), 'expired')
      await sleep(100) // leaves time for a second report, which must not come
      assert.deepEqual(lost, [lock.id])
      await waitFor(async () => (await backend.all('TYPE', key)).every((type) => type === left))
      await backend.all('DEL', key)
    })
  }

  test('locking a key that holds a Redis list fails and leaves the list in place', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes, FENCED)
    const key = uniqueKey()
    await backend.all('LPUSH', key, 'x')
    await assert.rejects(redlock.tryAcquire(key, 20_000), { code: 'ERR_LOCK_CONTENDED', foreign: true })
    assert.deepEqual(await backend.all('TYPE', key), Array(backend.count).fill('list'))
    await backend.all('DEL', key)
  })

  test('extend() rejects with ERR_LOCK_LOST if the key of the lock was deleted from the nodes', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    await backend.all('DEL', key)
    await assert.rejects(lock.extend(20_000), { code: 'ERR_LOCK_LOST', reason: 'gone' })
    assert.equal(lock.isHeld, false)
  })

  test('a lock whose key has vanished does not spoil the releases that are sent together with its own', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes)
    const waitForCount = (keys, expected) =>
      waitFor(async () => (await backend.all('EXISTS', ...keys)).every((count) => count === expected))

    for (const lostIndex of [0, 1, 2]) {
      const keys = [uniqueKey(), uniqueKey(), uniqueKey()]
      const locks = await Promise.all(keys.map((key) => redlock.acquire(key, 60_000)))
      await waitForCount(keys, 3)
      await backend.all('DEL', keys[lostIndex])

      const results = await Promise.all(locks.map((lock) => lock.release()))
      assert.deepEqual(results, ['released', 'released', 'released'].with(lostIndex, 'expired'))
      await waitForCount(keys, 0)
    }
  })

  test('the key and the set of its readers last as long as the longest reader, whichever came first', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes, { fencing: false })

    for (const ttls of [
      [20_000, 60_000],
      [60_000, 20_000],
    ]) {
      const key = uniqueKey()
      const readers = `${key}:quorlock:shared`
      for (const ttl of ttls) await redlock.acquire(key, ttl, { shared: true })
      await waitFor(async () => (await backend.all('ZCARD', readers)).every((count) => count === 2))

      const remaining = [...(await backend.all('PTTL', key)), ...(await backend.all('PTTL', readers))]
      assert.ok(Math.min(...remaining) > 30_000, String(remaining))
    }
  })

  test('acquiring a lock with fencing reserves 64 fencing tokens and stores the highest on each node for an hour', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes, FENCED)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    const last = String(lock.fencingToken + BLOCK - 1)
    await waitFor(async () => (await backend.all('GET', `${key}:quorlock:token`)).every((token) => token === last))
    await lock.release()
    for (const ttl of await backend.all('PTTL', `${key}:quorlock:token`)) {
      assert.ok(ttl > 3_500_000 && ttl < 3_700_000, String(ttl))
    }
    await waitFor(async () => (await backend.all('EXISTS', key)).every((exists) => exists === 0))
  })

  test('a new fencing token is larger than a token that another client has stored on the nodes', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes, FENCED)
    const key = uniqueKey()
    const ahead = (Date.now() + 60_000) * 1000
    await backend.all('SET', `${key}:quorlock:token`, String(ahead), 'PX', 60_000)
    const lock = await redlock.acquire(key, 5000, { wait: 60_000 })
    assert.ok(lock.fencingToken > ahead)
    assert.equal(lock.attempts, 1)
  })
}
