'use strict'

// The transaction of a lock is idle for as long as the lock is held. Nothing in Postgres waits for it, and no limit for idle
// transactions ends it.
// Cases from other projects: winebarrel/pistachio#503, open-mercato/open-mercato#4933, neochaotic/leoflow#1199,
// ThomWright/postgres-migrations#36

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { openPool, openProvider, usePostgres } = require('./postgres')
const { overrideTiming, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')

const pg = usePostgres()

test('a Postgres lock stays held beyond the idle timeouts and connection lifetime of the server and the pool', async (t) => {
  const limits = { idle_in_transaction_session_timeout: 100, idleTimeoutMillis: 100, maxLifetimeSeconds: 1 }
  const { provider } = openProvider(t, pg.url, {}, limits)
  const lock = await provider.acquire(uniqueKey(), 60_000)
  await sleep(1500) // longer than all of these limits
  assert.equal(lock.isHeld, true)
  assert.equal(await lock.release(), 'released')
})

test('a held Postgres lock shows a sign of life again and again, since Postgres ends it after a silent minute', async (t) => {
  overrideTiming(t, { postgresKeepAlive: 10 })
  const { provider } = openProvider(t, pg.url)
  const pool = openPool(t, pg.url)

  await provider.withLock(uniqueKey(), 60_000, async () => {
    const text = "SELECT query_start::text FROM pg_stat_activity WHERE state = 'idle in transaction'"
    const times = new Set()
    await waitFor(async () => {
      for (const row of (await pool.query(text)).rows) times.add(row.query_start)
      return times.size >= 5
    })
  })
})

test('a held Postgres lock does not hold back VACUUM, even if the default isolation level is serializable', async (t) => {
  const { provider } = openProvider(t, pg.url, {}, { options: '-c default_transaction_isolation=serializable' })
  const pool = openPool(t, pg.url)
  await provider.withLock(uniqueKey(), 60_000, async () => {
    const text = "SELECT backend_xid, backend_xmin FROM pg_stat_activity WHERE state = 'idle in transaction'"
    assert.deepEqual((await pool.query(text)).rows, [{ backend_xid: null, backend_xmin: null }])
  })
})

/** A waiting statement holds a snapshot, which blocks the index build. The provider therefore ends such a statement. */
const WAITING = "SELECT count(*)::int AS n FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"

/** The timeouts are shorter than a waiting statement, which lasts for ten seconds. */
async function buildIndex(t) {
  const pool = openPool(t, pg.url, { lock_timeout: 8000, statement_timeout: 8000, max: 1 })
  await pool.query('CREATE TABLE IF NOT EXISTS orders AS SELECT 1 AS customer')
  await pool.query('CREATE INDEX CONCURRENTLY ON orders (customer)')
}

for (const options of [{}, { shared: true }]) {
  const how = options.shared ? 'a shared' : 'an exclusive'
  test(`CREATE INDEX CONCURRENTLY finishes under ${how} Postgres lock while another process waits for that lock`, async (t) => {
    const pool = openPool(t, pg.url)
    const [one, other] = [openProvider(t, pg.url).provider, openProvider(t, pg.url).provider]
    const key = uniqueKey()
    let waiting
    const migrate = async () => {
      waiting = other.withLock(key, 60_000, () => 'next', { wait: 120_000 })
      await waitFor(async () => (await pool.query(WAITING)).rows[0].n === 1)
      await buildIndex(t)
    }
    await one.withLock(key, 60_000, migrate, options)
    assert.equal(await waiting, 'next')
  })
}

test('all waiters that are older than an index build give way to it together', async (t) => {
  const { provider: holder, pool: admin } = openProvider(t, pg.url)
  const { provider } = openProvider(t, pg.url, {}, { max: 30 })
  const lock = await holder.acquire(Array.from({ length: 24 }, uniqueKey), 60_000)
  const calls = lock.key.map((key) => provider.withLock(key, 60_000, () => {}, { wait: 120_000 }))
  await waitFor(async () => (await admin.query(WAITING)).rows[0].n === calls.length)

  await buildIndex(t)
  await Promise.all([lock.release(), ...calls])
})

test('a standby does not hold up an index build, even if its pool has no connection to spare', async (t) => {
  const { provider: leader } = openProvider(t, pg.url)
  const { provider: standby, pool } = openProvider(t, pg.url, {}, { max: 1 })
  const lock = await leader.acquire(uniqueKey(), 60_000)
  const election = standby.runAsLeader(lock.key, 60_000, () => {})
  await waitFor(() => pool.totalCount === 1)

  for (let build = 0; build < 3; build += 1) await buildIndex(t)
  await Promise.all([lock.release(), election])
})

test('a role that may not look for index builds does not try again at once, and its calls are served', async (t) => {
  const { provider: holder, pool: admin } = openProvider(t, pg.url)
  await admin.query('CREATE ROLE blind LOGIN; REVOKE SELECT ON pg_locks FROM PUBLIC')
  const { provider, pool } = openProvider(t, pg.url.replace(/\/\/\w+@/, '//blind@'))
  const removed = t.mock.fn()
  pool.on('remove', removed)
  const lock = await holder.acquire(uniqueKey(), 60_000)
  const startedAt = performance.now()
  const waiting = provider.withLock(lock.key, 60_000, () => {}, { wait: 120_000 })

  await waitFor(() => removed.mock.callCount() > 0)
  await sleep(1500)
  await Promise.all([lock.release(), waiting])
  assert.ok(removed.mock.callCount() <= 1 + (performance.now() - startedAt) / 10_000)
})
