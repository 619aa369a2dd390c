// The other libraries, behind the same function as the interfaces of quorlock.

import { loadTool, peers } from '../../testbed/peers.js'
import { connectClients } from '../libraries.mjs'
import { TTL_MS } from './features.mjs'

/**
 * @typedef {import('./features.mjs').Setup} Setup
 * @typedef {import('./features.mjs').Call} Call
 * @typedef {import('./features.mjs').Interface} Interface
 */

/** The default of redis-semaphore. With its own 200 ms, redlock would sleep through most of a window. */
export const RETRY_DELAY_MS = 10
/** About as long as quorlock waits. */
const MAX_WAIT_MS = 25_000
/** With few calls in a process, auto-pipelining makes ioredis slower. With many, it makes it faster. */
export const MIN_PIPELINED_CALLS = 8
/** The default of pg. */
export const POOL_SIZE = 10

/** @type {Record<string, Interface>} */
export const OTHER_INTERFACES = {
  'redis-semaphore': openSemaphore,
  'redlock-4': (setup) => lockAsInRedlock4(peers.redlock4.Redlock, setup),
  'redlock-5': openRedlock5,
  pg: openAdvisoryLocks,
}

/** @type {Interface} */
async function openSemaphore({ nodes, isPipelined, limit, triesOnce }) {
  const { Mutex, RedlockMutex, RedlockSemaphore } = peers.semaphore.api
  const clients = await connectClients(nodes, { isPipelined })
  const retries = triesOnce ? { acquireAttemptsLimit: 1, retryInterval: 0 } : { retryInterval: RETRY_DELAY_MS }
  const settings = { lockTimeout: TTL_MS, acquireTimeout: MAX_WAIT_MS, ...retries }

  function createLock(key) {
    if (limit) return new RedlockSemaphore(clients, key, limit, settings)
    return clients.length === 1 ? new Mutex(clients[0], key, settings) : new RedlockMutex(clients, key, settings)
  }

  return async (key, held) => {
    const lock = createLock(key)
    if (!triesOnce) await lock.acquire()
    else if (!(await lock.tryAcquire())) return
    await held(lock)
    await lock.release()
  }
}

/**
 * Creates an instance of redlock 4, of redlock 5 or of the drop-in, which take the same settings.
 * @type {(Redlock: Function, setup: Setup) => Promise<object>}
 */
export async function createRedlock(Redlock, { nodes, isPipelined, triesOnce }) {
  return new Redlock(await connectClients(nodes, { isPipelined }), {
    retryCount: triesOnce ? 0 : MAX_WAIT_MS / RETRY_DELAY_MS,
    retryDelay: RETRY_DELAY_MS,
    retryJitter: RETRY_DELAY_MS / 2,
  })
}

/** @type {(Redlock: Function, setup: Setup) => Promise<Call>} */
export async function lockAsInRedlock4(Redlock, setup) {
  const redlock = await createRedlock(Redlock, setup)

  return async (key, held) => {
    let lock
    try {
      lock = await redlock.lock(key, TTL_MS)
    } catch (error) {
      if (setup.triesOnce && error instanceof Redlock.LockError) return
      throw error
    }
    await held(lock)
    await lock.unlock()
  }
}

/** @type {Interface} */
async function openRedlock5(setup) {
  const redlock = await createRedlock(peers.redlock5.Redlock, setup)

  return async (key, held) => {
    const lock = await redlock.acquire([key].flat(), TTL_MS)
    await held(lock)
    await lock.release()
  }
}

/** @type {Interface} One prepared statement locks, and one unlocks. */
async function openAdvisoryLocks({ postgresUrl, shared, triesOnce }) {
  const pool = getPool(postgresUrl)
  const prepare = (name) => {
    const one = { name, text: `SELECT ${name}(hashtextextended($1, 0)) AS result` }
    const many = {
      name: `${name}_all`,
      text: `SELECT ${name}(hashtextextended(key, 0)) AS result FROM unnest($1::text[]) AS key`,
    }
    return (client, key) => client.query(Array.isArray(key) ? many : one, [key])
  }
  const mode = shared ? '_shared' : ''
  const lock = prepare(`${triesOnce ? 'pg_try' : 'pg'}_advisory_lock${mode}`)
  const unlock = prepare(`pg_advisory_unlock${mode}`)

  return async (key, held) => {
    const client = await pool.connect()
    const { rows } = await lock(client, key)
    if (!triesOnce || rows[0].result) {
      await held()
      await unlock(client, key)
    }
    client.release()
  }
}

const pools = new Map()

/**
 * A process has one pool, because in a quick run it serves many contenders, and Postgres limits its connections.
 * @type {(url: string) => object}
 */
export function getPool(url) {
  const { Pool } = loadTool('pg')
  return pools.getOrInsertComputed(url, () => new Pool({ connectionString: url, max: POOL_SIZE }))
}
