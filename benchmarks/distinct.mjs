// Measures how many different keys a library locks per second. Each library runs in its own process, so that it shares no heap,
// JIT or thread with the others.

import { serveTasks, startProcess } from './forked.mjs'
import { openLibrary } from './libraries.mjs'
import { takeTurns } from './measurements.mjs'
import { showProgress, thousands } from './output.mjs'

const FILE = import.meta.filename
const TTL = 10_000

/** @returns {Promise<Map<string, number[]>>} library -> locks per second in each round, if `depth` callers lock and release */
export async function measureDistinct(ids, nodes, depth, { rounds, windowMs }) {
  // With one caller, auto-pipelining makes ioredis slower. With many, it makes it faster.
  const setup = JSON.stringify({ nodes, isPipelined: depth > 1 })
  const processes = await Promise.all(ids.map((id) => startProcess(FILE, [id, setup])))
  for (const run of processes) await run('measure', depth, windowMs) // warms up

  const rates = await takeTurns(ids, rounds, async (id) => {
    const rate = await processes[ids.indexOf(id)]('measure', depth, windowMs)
    showProgress(`${id}, ${depth} at once: ${thousands(rate)} locks/s`)
    return rate
  })
  for (const run of processes) run.kill()
  return rates
}

async function createTasks(id, setup) {
  const cycle = await openLibrary(id, { ...setup, ttl: TTL, keyOf: (slot) => `bench:${process.pid}:${slot}` })
  return {
    async measure(depth, windowMs) {
      const since = performance.now()
      let count = 0
      const caller = async (_, slot) => {
        for (; performance.now() < since + windowMs; count++) await cycle(slot, () => {})
      }
      await Promise.all(Array.from({ length: depth }, caller))
      return (count / (performance.now() - since)) * 1000
    },
  }
}

const [id, setup] = process.argv.slice(2)
if (process.argv[1] === FILE) await serveTasks(await createTasks(id, JSON.parse(setup)))
