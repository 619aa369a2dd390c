'use strict'

// Fallbacks that are instances of their own: another Redlock, or a PostgresLockProvider.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { test } = require('node:test')
const { openWithNodesDown } = require('./unreachable-nodes')
const { PostgresLockProvider } = require('./postgres')
const {
  createRedlock,
  uniqueKey,
  LockContendedError,
  QuorumUnavailableError,
  RedlockClosedError,
} = require('../../helpers/quorlock')
const { open, openWithFallback } = require('../../unit/test-redlock/helpers')
const { findToken } = require('../../helpers/token')

const openBrokenPostgres = () =>
  new PostgresLockProvider({ pool: { connect: (done) => done(new Error('no database')), totalCount: 0 } })

test("a fallback's lock is degraded and cannot be transferred, unlike one that its Redlock grants directly", async (t) => {
  const fallback = createRedlock(t, 'memory')
  const redlock = await openWithNodesDown(t, { fallback })

  const lock = await redlock.acquire(uniqueKey(), 60_000)
  await assert.rejects(lock.transfer(60_000), { code: 'ERR_INVALID_STATE', message: /granted by the fallback/ })
  assert.deepEqual([lock.degraded, lock.isHeld], [true, true])

  const direct = await fallback.acquire(uniqueKey(), 60_000)
  assert.equal(direct.degraded, false)
  assert.ok(await direct.transfer(1000))
})

test("a fallback's lock never has a fencing token of the fallback's own nodes", async (t) => {
  const fallback = createRedlock(t, `memory:${uniqueKey()}`, { fencing: true })

  for (const fencing of [true, false]) {
    const redlock = await openWithNodesDown(t, { fallback, fencing })
    assert.equal(await redlock.withLock(uniqueKey(), 60_000, findToken), fencing ? -1 : undefined)
  }
})

test('a FallbackLock emits lost for a lock of its fallback', async (t) => {
  const fallback = open(t)
  const { nodes, redlock } = openWithFallback(t, fallback)
  await nodes.failNodes(3)
  const { key, id } = await redlock.acquire('report', 5000, { wait: 0 })
  const lost = once(redlock, 'lost')

  await fallback.advance(5000)

  assert.deepEqual(await lost, [{ key, permit: 0, id, reason: 'expired' }])
})

test('a sharded fallback refuses to lock keys of different groups together', async (t) => {
  const redlock = await openWithNodesDown(t, { fallback: open(t, { sharded: true }) })

  await assert.rejects(redlock.acquire(['{a}:1', '{b}:1'], 5000), ({ cause }) => cause instanceof TypeError)
  assert.equal((await redlock.acquire(['{a}:1', '{a}:2'], 5000)).degraded, true)
})

test('a call rejects with the votes of the nodes and the error of the fallback if that fails too', async (t) => {
  const redlock = await openWithNodesDown(t, { fallback: openBrokenPostgres(), wait: 0 })

  for (const call of [
    () => redlock.acquire(uniqueKey(), 1000),
    () => redlock.tryAcquire(uniqueKey(), 1000),
    () => redlock.withLock(uniqueKey(), 1000, assert.fail),
  ]) {
    await assert.rejects(call, (error) => {
      assert.ok(error instanceof QuorumUnavailableError)
      assert.match(error.detail, /the fallback has failed: .*no database/)
      assert.equal(error.cause.cause.message, 'no database')
      assert.deepEqual([error.votes.length, error.votes[0].vote], [3, 'faulted'])
      return true
    })
  }
})

test('contention in the fallback, and its being closed, reach the caller as such', async (t) => {
  const fallback = createRedlock(t, 'memory')
  const redlock = await openWithNodesDown(t, { fallback, wait: 0 })
  const { key } = await fallback.acquire(uniqueKey(), 60_000)

  await assert.rejects(redlock.withLock(key, 1000, assert.fail), LockContendedError)
  assert.equal(await redlock.tryAcquire(key, 1000), null)

  await fallback.close({ timeout: 0 })
  await assert.rejects(redlock.acquire(key, 1000), RedlockClosedError)
})

test('an error from a callback that runs under a fallback lock reaches the caller unchanged, without a retry', async (t) => {
  const redlock = await openWithNodesDown(t)
  const refused = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })

  for (const mine of [refused, new QuorumUnavailableError('of another Redlock')]) {
    const fail = t.mock.fn(() => Promise.reject(mine))
    await assert.rejects(redlock.withLock(uniqueKey(), 1000, fail), (error) => error === mine)
    assert.equal(fail.mock.callCount(), 1)
  }
})
