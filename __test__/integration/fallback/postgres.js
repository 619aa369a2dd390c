'use strict'

// A Postgres for the tests of a file, and pools of connections to it.

const { before, after } = require('node:test')
const { Pool, Client } = require('../../../testbed/peers').loadTool('pg')
const { PostgresLockProvider } = require('../../../dist/postgres')
const { startPostgres } = require('../../../testbed/postgres.mjs')
const { TcpProxy } = require('../../../testbed/proxy')

/** Runs a Postgres server for the tests of this file. Its `url` is set once the tests start. */
function usePostgres() {
  const server = { url: undefined }
  let started
  before(async () => {
    started = await startPostgres()
    server.url = started.url
  })
  after(() => started?.stop())
  return server
}

/** Starts a proxy in front of the Postgres at `url`, and resolves with the proxy and its URL. */
async function startPostgresProxy(t, url) {
  const { username, pathname, searchParams } = new URL(url.replace('@/', '@localhost/'))
  const proxy = await TcpProxy.start(`${searchParams.get('host')}/.s.PGSQL.5432`)
  t.after(() => proxy.stop())
  return { proxy, url: `postgres://${username}@127.0.0.1:${proxy.port}${pathname}` }
}

/** The connections that are checked out of each pool. */
const busyClients = new WeakMap()

/** Opens a pool that is ended after test `t`. Errors of its idle connections are ignored. */
function openPool(t, url, options = {}) {
  const pool = makePool(url, options)
  t.after(() => endPool(pool))
  return pool
}

function makePool(url, options) {
  const pool = new Pool({ connectionString: url, max: 10, ...options })
  pool.on('error', () => {})

  const clients = new Set()
  busyClients.set(pool, clients)
  pool.on('acquire', (client) => clients.add(client)).on('release', (_error, client) => clients.delete(client))
  return pool
}

/** Ends a pool without waiting for the TTL of the locks that a test has not released. */
function endPool(pool) {
  const ended = pool.end()
  for (const client of busyClients.get(pool)) client.connection.stream.destroy()
  return ended
}

/**
 * Opens a provider with its own pool, and with a timeout that a slow machine does not reach. After test `t`, the provider
 * is closed first, and then the pool.
 */
function openProvider(t, url, options = {}, poolOptions = {}) {
  const pool = makePool(url, poolOptions)
  const provider = new PostgresLockProvider({ pool, answerTimeout: 20_000, ...options })
  t.after(async () => {
    await provider.close({ timeout: 0 })
    await endPool(pool)
  })
  return { provider, pool }
}

/** Counts the advisory locks that are currently granted. */
async function countAdvisoryLocks(pool) {
  const { rows } = await pool.query("SELECT count(*)::int AS n FROM pg_locks WHERE locktype = 'advisory' AND granted")
  return rows[0].n
}

/** Counts the sessions that are waiting for an advisory lock. */
async function countWaiters(pool) {
  return (await pool.query("SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")).rowCount
}

module.exports = {
  startPostgres,
  startPostgresProxy,
  usePostgres,
  endPool,
  makePool,
  openPool,
  openProvider,
  countAdvisoryLocks,
  countWaiters,
  Pool,
  Client,
  PostgresLockProvider,
}
