// The compared libraries, with their defaults, in the order of the tables. Each one locks on three servers.

import { once } from 'node:events'
import { createUniversalAdapters, getPeerVersion, peers } from '../testbed/peers.js'

/** The README's call: `RedlockService`, and a function that checks its signal. */
export const OURS = 'quorlock'
/** A plain `Redlock`, and a function that ignores its signal. */
export const PLAIN = 'quorlock, plain'
export const FENCED = 'quorlock, fencing: true'
export const NO_LOCK = 'no lock'

/** How each of the others acquires the key of a slot. Resolves with the function that releases it. Objects are reused for speed. */
const others = {
  'redlock-4'(clients, { ttl, keyOf }) {
    const redlock = new peers.redlock4.Redlock(clients)
    return async (slot) => {
      const lock = await redlock.lock(keyOf(slot), ttl)
      return () => lock.unlock()
    }
  },
  'redis-semaphore'(clients, { ttl, keyOf }) {
    const { RedlockMutex } = peers.semaphore.api
    const mutexes = []
    return async (slot) => {
      mutexes[slot] ??= new RedlockMutex(clients, keyOf(slot), { lockTimeout: ttl })
      await mutexes[slot].acquire()
      return () => mutexes[slot].release()
    }
  },
  'redlock-universal'(clients, { ttl, keyOf }) {
    const { createRedlock } = peers.universal.api
    const adapters = createUniversalAdapters(clients)
    const locks = []
    return async (slot) => {
      locks[slot] ??= createRedlock({ adapters, key: keyOf(slot), ttl })
      const handle = await locks[slot].acquire()
      return () => locks[slot].release(handle)
    }
  },
}

export const libraries = [OURS, ...Object.keys(others)]

/** Such as 'redlock 4.2'. Patches do not change what a comparison says. */
export const titleOf = (id) => (others[id] ? getPeerVersion(id).replace(/\.\d+$/, '') : id)

/** These end a wait. */
const refusals = new Set(['LockError', 'TimeoutError', 'LockAcquisitionError'])

/**
 * `isPipelined` lets ioredis send the commands of one event loop turn together, which is off by default.
 * @returns {Promise<(slot: number, held: () => unknown) => Promise<number>>} locks the key of a slot, and calls `held` meanwhile. It
 * asks again until it gets the lock, and resolves with the number of refusals.
 */
export async function openLibrary(id, { nodes, ttl, keyOf, isPipelined = false }) {
  if (!others[id]) return openOurs(id, { nodes, ttl, keyOf })
  const clients = await connectClients(nodes, { isPipelined })
  const acquire = others[id](clients, { ttl, keyOf })
  return async (slot, held) => {
    for (let refused = 0; ; refused++) {
      const release = await acquire(slot).catch((error) => {
        if (!refusals.has(error.name)) throw error
      })
      if (!release) continue
      await held()
      await release()
      return refused
    }
  }
}

/**
 * Connects the ioredis clients that the other libraries lock with.
 * @param {string[]} nodes
 * @param {{ isPipelined: boolean }} options
 * @returns {Promise<object[]>} one client for each node
 */
export async function connectClients(nodes, { isPipelined }) {
  const clients = nodes.map((url) => new peers.ioredis6.api.Redis(url, { enableAutoPipelining: isPipelined }))
  await Promise.all(clients.map((client) => once(client, 'ready')))
  return clients
}

async function openOurs(id, { nodes, ttl, keyOf }) {
  if (id !== PLAIN) {
    const { RedlockService } = await import('../dist/nestjs/index.js')
    return lockAsInReadme(new RedlockService({ nodes, fencing: id === FENCED }), { ttl, keyOf })
  }

  const { Redlock } = await import('../index.js')
  const redlock = new Redlock({ nodes })
  await redlock.connect()
  return async (slot, held) => {
    await redlock.withLock(keyOf(slot), ttl, held)
    return 0 // a refusal would end the measurement
  }
}

/** Like `openLibrary`, for a `RedlockService`. */
export async function lockAsInReadme(service, { ttl, keyOf }) {
  await service.connect()
  return async (slot, held) => {
    await service.withLock(keyOf(slot), ttl, ({ signal }) => {
      signal.throwIfAborted()
      return held()
    })
    return 0 // a refusal would end the measurement
  }
}
