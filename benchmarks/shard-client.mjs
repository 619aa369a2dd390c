// A process of shards.mjs. It connects to a Redis Cluster with one of the compared clients, and locks new keys.

import { once } from 'node:events'
import { peers } from '../testbed/peers.js'
import { serveTasks } from './forked.mjs'
import { titleOf } from './libraries.mjs'

export const CLIENT_FILE = import.meta.filename
export const PEER = 'redlock-4'
export const SHARDED = 'quorlock, sharded'

const TTL = 10_000

/** The compared clients, in the order of the table. Each resolves with `cycle`, which acquires and releases a key, and `close`. */
export const clients = {
  'quorlock, one hash tag': ({ url }) => openOurs({ nodes: url, keyPrefix: '{locks}:' }),
  [SHARDED]: ({ url }) => openOurs({ nodes: url, sharded: true }),
  [titleOf(PEER)]: openPeer,
}

async function openOurs(options) {
  const { Redlock } = await import('../index.js')
  // The processes share the cores with the servers, which must not look like a failing server.
  const redlock = new Redlock({ ...options, nodeTimeout: 5000 })
  await redlock.connect({ timeout: 60_000 })
  return { cycle: (key) => redlock.withLock(key, TTL, () => {}), close: () => redlock.close() }
}

async function openPeer({ url, isPipelined }) {
  const cluster = new peers.ioredis6.api.Cluster([url], { enableAutoPipelining: isPipelined })
  await once(cluster, 'ready')
  const redlock = new peers.redlock4.Redlock([cluster])
  const cycle = async (key) => {
    const lock = await redlock.lock(key, TTL)
    await lock.unlock()
  }
  return { cycle, close: () => cluster.quit() }
}

function createTasks() {
  let client
  let keys = 0
  return {
    async open(name, setup) {
      client = await clients[name](setup)
    },
    /** Resolves with the number of locks. */
    async lock(callers, windowMs) {
      const before = keys
      const end = performance.now() + windowMs
      const caller = async () => {
        while (performance.now() < end) await client.cycle(`bench:${process.pid}:${keys++}`)
      }
      await Promise.all(Array.from({ length: callers }, caller))
      return keys - before
    },
    async close() {
      await client.close()
    },
  }
}

if (process.argv[1] === CLIENT_FILE) await serveTasks(createTasks())
