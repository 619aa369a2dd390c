'use strict'

// `quorlock/postgres` beside the settings and the statistics of its server, and as its operators see it.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { countAdvisoryLocks, countWaiters, openPool, openProvider, startPostgres, usePostgres } = require('./postgres')
const { getUnreachableUrls } = require('./unreachable-nodes')
const { createRedlock, LockContendedError, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')

const pg = usePostgres()

const TTL = 60_000
const PATIENTLY = { wait: 60_000 }

test('a transaction_timeout ends neither a lock nor the wait for it', async (t) => {
  const { rowCount } = await openPool(t, pg.url).query("SELECT FROM pg_settings WHERE name = 'transaction_timeout'")
  if (rowCount === 0) return t.skip('needs Postgres 17, which the nightly run has')
  const open = () => openProvider(t, pg.url, {}, { options: '-c transaction_timeout=1000' })
  const [{ provider: holder, pool }, { provider: next }] = [open(), open()]
  const held = await holder.acquire(uniqueKey(), TTL, PATIENTLY)
  const waiting = next.acquire(held.key, TTL, PATIENTLY)

  await sleep(1500)
  await held.extend()
  assert.equal(await held.release(), 'released')

  const lock = await waiting
  await sleep(1500)
  await lock.extend()
  assert.deepEqual((await pool.query('SHOW transaction_timeout')).rows, [{ transaction_timeout: '1s' }])
})

test('waits for different keys add nothing to pg_stat_statements', async (t) => {
  const server = await startPostgres({ shared_preload_libraries: 'pg_stat_statements' })
  const [{ provider: holder, pool }, { provider }] = [openProvider(t, server.url), openProvider(t, server.url)]
  t.after(() => server.stop())
  await pool.query('CREATE EXTENSION pg_stat_statements')

  const waitAndCount = async (ttl) => {
    const held = await holder.acquire(uniqueKey(), ttl)
    const waiting = provider.withLock(held.key, ttl, (lock) => lock.extend(), PATIENTLY)
    await waitFor(async () => (await countWaiters(pool)) === 1)
    await Promise.all([held.release(), waiting])
    return (await pool.query('SELECT FROM pg_stat_statements')).rowCount
  }

  await waitAndCount(TTL)
  assert.equal(await waitAndCount(TTL - 1000), await waitAndCount(TTL - 2000))
})

test('a call for several keys whose statement fails halfway frees them before it closes its connection', async (t) => {
  const admin = openPool(t, pg.url)
  await admin.query(`CREATE SCHEMA failing;
    CREATE FUNCTION failing.pg_try_advisory_xact_lock(bigint) RETURNS boolean AS 'SELECT 1 / ($1 - $1) = 1' LANGUAGE sql`)
  const { provider, pool } = openProvider(t, pg.url, {}, { options: '-c search_path=failing,pg_catalog' })

  // As behind a pooler, the session outlives our end of the connection.
  const close = Promise.withResolvers()
  t.after(close.resolve)
  pool.on('connect', (client) => {
    const end = client.end.bind(client)
    client.end = (callback) => close.promise.then(() => end(callback))
  })

  await assert.rejects(provider.tryAcquire([uniqueKey(), uniqueKey(), uniqueKey()], TTL), /PROTOCOL unexpected reply/)
  const count = await countAdvisoryLocks(admin).finally(close.resolve)
  assert.equal(count, 0)
})

test('a function that the role may not call is reported as a missing permission', async (t) => {
  const admin = openPool(t, pg.url)
  await admin.query('CREATE ROLE denied LOGIN; REVOKE EXECUTE ON FUNCTION pg_try_advisory_lock(bigint) FROM PUBLIC')
  const { provider } = openProvider(t, pg.url.replace(/\/\/\w+@/, '//denied@'))

  await assert.rejects(provider.tryAcquire([uniqueKey(), uniqueKey()], TTL), /NOPERM permission denied/)
})

test('with log_lock_waits, a waiter writes only a few entries a second', async (t) => {
  const { provider: holder, pool: admin } = openProvider(t, pg.url)
  const options = '-c log_lock_waits=on -c deadlock_timeout=10 -c client_min_messages=log'
  const { provider, pool } = openProvider(t, pg.url, {}, { options })
  let entryCount = 0
  pool.on('connect', (client) => client.on('notice', ({ message }) => (entryCount += /still waiting/.test(message))))
  const held = await holder.acquire(uniqueKey(), TTL)

  const startedAt = performance.now()
  const waiting = provider.withLock(held.key, TTL, () => {}, PATIENTLY)
  await waitFor(async () => entryCount > 0 && (await countWaiters(admin)) === 1)
  await sleep(1500)
  await Promise.all([held.release(), waiting])

  const seconds = (performance.now() - startedAt) / 1000
  assert.ok(entryCount <= 2 + 4 * seconds, `${entryCount} entries in ${seconds} s`)
})

test('an evicted waiter has left the server before its connection is replaced', async (t) => {
  const { provider: holder, pool: admin } = openProvider(t, pg.url)
  await admin.query('CREATE ROLE limited LOGIN CONNECTION LIMIT 1')
  const { provider } = openProvider(t, pg.url.replace(/\/\/\w+@/, '//limited@'), {}, { max: 1 })
  const held = await holder.acquire(uniqueKey(), TTL)
  const waiting = provider.withLock(held.key, TTL, () => {}, PATIENTLY)

  for (let round = 0; round < 3; round += 1) {
    await waitFor(async () => (await countWaiters(admin)) === 1)
    assert.equal(await provider.tryWithLock(uniqueKey(), TTL, () => 'ran'), 'ran')
  }

  await Promise.all([held.release(), waiting])
})

for (const shared of [false, true]) {
  test(`a refused call holds none of its keys once Postgres has replied (shared: ${shared})`, async (t) => {
    const [{ provider: holder, pool: observer }, { provider, pool }] = [
      openProvider(t, pg.url),
      openProvider(t, pg.url),
    ]
    const counts = new Set()
    pool.on('connect', (client) => {
      const query = client.query.bind(client)
      client.query = (sql) => query(sql).finally(async () => counts.add(await countAdvisoryLocks(observer)))
    })

    // Postgres takes the keys in the order of their hashes, so each gets its turn as the held one.
    const keys = [uniqueKey(), uniqueKey(), uniqueKey()]
    for (const key of keys) {
      await holder.withLock(key, TTL, async () => {
        assert.equal(await provider.tryAcquire(keys, TTL, { shared }), null)
        await assert.rejects(provider.acquire(keys, TTL, { shared, wait: 100 }), LockContendedError)
      })
    }

    assert.deepEqual([...counts], [1])
  })
}

test("the queries of the troubleshooting page find and end the session of a key's holder", async (t) => {
  const page = fs.readFileSync(path.join(__dirname, '../../../docs/operations/troubleshooting.md'), 'utf8')
  const [find, end] = page.matchAll(/^```sql\n(.*?)^```$/gms).map(([, sql]) => sql)
  const [{ provider, pool }, { provider: next }] = [openProvider(t, pg.url), openProvider(t, pg.url)]
  await provider.acquire(uniqueKey(), TTL)

  // Half of all keys have a negative hash.
  for (const key of ['lock:report', 'lock:product:1', 'lock:größe', 'lock:a', 'lock:b']) {
    const lock = await provider.acquire(key, TTL)
    const waiting = next.withLock(key, TTL, () => {}, PATIENTLY)
    await waitFor(async () => (await countWaiters(pool)) === 1)

    const { rows } = await pool.query(find.replace('shop:lock:report', key))
    assert.deepEqual(
      rows.map(({ granted }) => granted),
      [true, false],
    )
    await pool.query(end.replace(/\d+/, rows[0].pid))

    await waiting
    await waitFor(() => lock.signal.reason?.reason === 'gone')
  }

  const redlock = createRedlock(t, await getUnreachableUrls(), { keyPrefix: 'shop:', fallback: provider })
  const findWithPrefix = () => pool.query(find)
  assert.equal((await redlock.withLock('lock:report', TTL, findWithPrefix)).rowCount, 1)
})
