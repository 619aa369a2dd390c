'use strict'

// A lock in Postgres whose connection falls silent is lost, but its holder may still be writing. So its key stays taken
// until the holder releases it, or for one TTL.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { test } = require('node:test')
const { openProvider, startPostgresProxy, usePostgres } = require('./postgres')
const { overrideTiming, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const pg = usePostgres()

const ANSWER_TIMEOUT_MS = 1000

/** On a busy machine, an attempt can exceed the short `answerTimeout`, and is then repeated. */
const PATIENTLY = { wait: 60_000 }

/** Opens a provider whose replies from Postgres can be held back, and a rival with a direct connection. */
async function setUp(t, poolOptions) {
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { provider, pool } = openProvider(t, url, { answerTimeout: ANSWER_TIMEOUT_MS }, poolOptions)
  const { provider: rival } = openProvider(t, pg.url)
  const key = uniqueKey()

  return {
    provider,
    key,
    replies: proxy.toClient,
    breakConnections: () => proxy.reset(),
    countBusyConnections: () => pool.totalCount - pool.idleCount,
    waitUntilFree: () => rival.withLock(key, 60_000, () => {}, PATIENTLY),

    /** The rival waits, since ending a transaction on a silent connection takes one `answerTimeout`. */
    async assertTaken() {
      assert.equal(await rival.tryAcquire(key, 60_000, { wait: 1.5 * ANSWER_TIMEOUT_MS }), null)
    },
  }
}

const waitForLoss = ({ signal }) => waitFor(() => signal.aborted, { deadline: 60_000 })

/** Waits until a keep-alive statement of a lock that no longer reports to its holder has timed out. */
const outlastKeepAlive = () => sleep(2 * ANSWER_TIMEOUT_MS)

for (const [pool, options] of Object.entries({
  'a plain pool': {},
  'a pool with a query_timeout': { query_timeout: ANSWER_TIMEOUT_MS / 2 },
  'a pipelined pool with a query_timeout': { query_timeout: ANSWER_TIMEOUT_MS / 2, pipeline: true },
})) {
  test(`a silent connection of ${pool} aborts the signal, but keeps the key until the function ends`, async (t) => {
    overrideTiming(t, { postgresKeepAlive: 10 })
    const { provider, key, replies, assertTaken, waitUntilFree, countBusyConnections } = await setUp(t, options)
    const losses = []
    provider.on('lost', ({ reason }) => losses.push(reason))

    const work = async (lock) => {
      replies.hold()
      await waitForLoss(lock)
      await assertTaken()

      replies.pass()
      await assertTaken()
      assert.deepEqual([lock.isHeld, lock.signal.reason.reason], [false, 'gone'])
      assert.equal(await provider.tryAcquire(key, 60_000), null)
    }
    await provider.withLock(key, 60_000, work, PATIENTLY)

    assert.deepEqual(losses, ['gone'])
    assert.equal(countBusyConnections(), 0)
    await waitUntilFree()
  })
}

test('a silent connection aborts the signal in the async context of the call that took the lock', async (t) => {
  overrideTiming(t, { postgresKeepAlive: 10 })
  const { provider, key, replies } = await setUp(t)
  const request = new AsyncLocalStorage()
  const lock = await request.run('holder', () => provider.acquire(key, 60_000, PATIENTLY))

  const { promise: context, resolve } = Promise.withResolvers()
  lock.signal.addEventListener('abort', () => resolve(request.getStore()))
  replies.hold()

  assert.equal(await context, 'holder')
})

test('extend() rejects on a silent connection, which keeps the key until a release() that does not hang', async (t) => {
  const { provider, key, replies, assertTaken, waitUntilFree, countBusyConnections } = await setUp(t)
  const lock = await provider.acquire(key, 60_000, PATIENTLY)

  replies.hold()
  await assert.rejects(lock.extend(), { code: 'ERR_LOCK_LOST', reason: 'gone' })
  await assertTaken()

  assert.equal(await withTimeout(30_000, lock.release()), 'expired')
  assert.equal(countBusyConnections(), 0)
  await waitUntilFree()
})

test('a renewed lock on a silent connection that is never released ends after one TTL', async (t) => {
  overrideTiming(t, { postgresKeepAlive: 10 })
  const { provider, key, replies, waitUntilFree, countBusyConnections } = await setUp(t)
  await provider.acquire(key, 3000, { renew: true, ...PATIENTLY })

  const silentSince = performance.now()
  replies.hold()
  await waitFor(() => countBusyConnections() === 0, { deadline: 50_000 })

  assert.ok(performance.now() - silentSince >= 3000)
  await waitUntilFree()
})

test('a silent connection that then breaks is given up without waiting for the release', async (t) => {
  const { provider, key, replies, breakConnections, assertTaken, countBusyConnections } = await setUp(t)
  const lock = await provider.acquire(key, 60_000, PATIENTLY)

  replies.hold()
  await assert.rejects(lock.extend(), { reason: 'gone' })
  await assertTaken()

  breakConnections()
  replies.pass()
  await waitFor(() => countBusyConnections() === 0)
  await provider.withLock(key, 60_000, () => {}, { wait: 30_000 })
})

test('a silent connection keeps the key until a deferred release', async (t) => {
  overrideTiming(t, { postgresKeepAlive: 10 })
  const { provider, key, replies, assertTaken, countBusyConnections } = await setUp(t)
  let release
  const options = { maxHold: Infinity, deferRelease: (given) => (release = given), ...PATIENTLY }
  const lock = await provider.withLock(key, 60_000, (held) => held, options)

  replies.hold()
  await waitForLoss(lock)
  await assertTaken()

  release()
  await waitFor(() => countBusyConnections() === 0)
})

test('a silent connection keeps the key of a holder that has outlasted close()', async (t) => {
  overrideTiming(t, { postgresKeepAlive: 10 })
  const { provider, key, replies, assertTaken, countBusyConnections } = await setUp(t)
  const lock = await provider.acquire(key, 60_000, PATIENTLY)
  await provider.close({ timeout: 0 })

  replies.hold()
  await outlastKeepAlive()
  await assertTaken()

  assert.equal(await withTimeout(30_000, lock.release()), 'expired')
  assert.equal(countBusyConnections(), 0)
})

test('a silent connection keeps a key that is held for its TTL, until close()', async (t) => {
  const { provider, key, replies, assertTaken, countBusyConnections } = await setUp(t)
  overrideTiming(t, { postgresKeepAlive: 10 })
  await provider.withLock(key, 60_000, () => {}, { holdForTtl: true, ...PATIENTLY })

  replies.hold()
  await outlastKeepAlive()
  await assertTaken()

  await provider.close({ timeout: 0 })
  await waitFor(() => countBusyConnections() === 0)
})

test('Postgres waits for a silent holder for a minute, or for as long as its TTL needs', async (t) => {
  const { provider, pool } = openProvider(t, pg.url, { maxTtl: 600_000 })
  let connection
  pool.on('acquire', (client) => (connection = client))
  const getIdleTimeoutMs = async () => {
    const text = "SELECT setting::int FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"
    return (await connection.query(text)).rows[0].setting
  }

  assert.equal(await provider.withLock(uniqueKey(), 30_000, getIdleTimeoutMs), 60_000)

  const lock = await provider.acquire(uniqueKey(), 120_000)
  assert.ok((await getIdleTimeoutMs()) > 120_000)

  await lock.extend(600_000)
  assert.ok((await getIdleTimeoutMs()) > 600_000)
  await lock.release()
})
