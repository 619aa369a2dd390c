// A process of crowds.mjs. It sends the calls of one library, and reports when each of them held the key.

import { setTimeout as sleep } from 'node:timers/promises'
import { peers } from '../testbed/peers.js'
import { serveTasks } from './forked.mjs'
import { connectClients, OURS } from './libraries.mjs'
import { now } from './processes.mjs'

export const CLIENT_FILE = import.meta.filename
export const PEER = 'redis-semaphore'
export const TTL_MS = 10_000

/**
 * @typedef {{ from: number, until: number }} Span A time in milliseconds of `now()`, which all processes share.
 * @typedef {{ signal?: AbortSignal, limit?: number }} CallOptions
 * @typedef {(key: string, held: () => Promise<void>, options: CallOptions) => Promise<void>} WithLock
 */

/**
 * @param {string[]} nodes
 * @returns {Promise<WithLock>} the README's call, as in the other sections
 */
async function openOurs(nodes) {
  const { RedlockService } = await import('../dist/nestjs/index.js')
  const service = new RedlockService({ nodes })
  await service.connect()

  return (key, held, options) =>
    service.withLock(
      key,
      TTL_MS,
      ({ signal }) => {
        signal.throwIfAborted()
        return held()
      },
      options,
    )
}

/**
 * @param {string[]} nodes
 * @returns {Promise<WithLock>}
 */
async function openPeer(nodes) {
  const { RedlockMutex, RedlockSemaphore } = peers.semaphore.api
  const clients = await connectClients(nodes, { isPipelined: true })
  const settings = { lockTimeout: TTL_MS }

  return async (key, held, { signal, limit }) => {
    // Each object has one identifier, so calls that run at the same time cannot share an object.
    const lock =
      limit === undefined
        ? new RedlockMutex(clients, key, settings)
        : new RedlockSemaphore(clients, key, limit, settings)
    await lock.acquire(signal)
    await held()
    await lock.release()
  }
}

/**
 * Works while it holds the key. The span is recorded within the lock, so that it also counts if the call rejects later.
 * @param {Span[]} spans
 * @param {number} workMs
 * @returns {Promise<void>}
 */
async function work(spans, workMs) {
  const from = now()
  await sleep(workMs)
  spans.push({ from, until: now() })
}

/**
 * Both tasks call until the time `until`, and then await the open calls, so that none runs into the next turn.
 * @param {WithLock} withLock
 */
function createTasks(withLock) {
  return {
    /**
     * An open loop: orders arrive as a Poisson process, however many are still waiting.
     * @param {{ key: string, until: number, ordersPerSecond: number, workMs: number, timeoutMs: number }} load
     * @returns {Promise<Span[]>}
     */
    async sell({ key, until, ordersPerSecond, workMs, timeoutMs }) {
      const spans = []
      const order = async () => {
        const signal = AbortSignal.timeout(timeoutMs)
        try {
          await withLock(key, () => work(spans, workMs), { signal })
        } catch (error) {
          // Most orders must time out, but any other failure would falsify the rate.
          if (!signal.aborted || error !== signal.reason) throw error
        }
      }
      const drawGapMs = () => (-Math.log(1 - Math.random()) * 1000) / ordersPerSecond

      // The schedule is absolute, so a process that falls behind catches up, and does not get a lighter load.
      const orders = []
      for (let dueAt = now() + drawGapMs(); dueAt < until; dueAt += drawGapMs()) {
        const earlyMs = dueAt - now()
        if (earlyMs > 0) await sleep(earlyMs)
        orders.push(order())
      }

      await Promise.all(orders)
      return spans
    },

    /**
     * A closed loop: there is a caller for each permit, which asks again as soon as it has released.
     * @param {{ key: string, until: number, permits: number, workMs: number }} load
     * @returns {Promise<Span[]>}
     */
    async share({ key, until, permits, workMs }) {
      const spans = []
      const caller = async () => {
        while (now() < until) await withLock(key, () => work(spans, workMs), { limit: permits })
      }

      await Promise.all(Array.from({ length: permits }, caller))
      return spans
    },
  }
}

if (process.argv[1] === CLIENT_FILE) {
  const [id, ...nodes] = process.argv.slice(2)
  const open = id === OURS ? openOurs : openPeer
  await serveTasks(createTasks(await open(nodes)))
}
