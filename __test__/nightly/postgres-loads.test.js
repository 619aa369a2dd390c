'use strict'

// `quorlock/postgres` serves every load that plain advisory locks serve. Each seed draws a load, which then runs on both
// at the same time. To replay one, set QUORLOCK_TEST_SEED.

const assert = require('node:assert/strict')
const { randomInt } = require('node:crypto')
const { test } = require('node:test')
const { openPool, openProvider, usePostgres } = require('../integration/fallback/postgres')
const { randomFrom } = require('../property/multi-process/random')
const { sleep } = require('../../testbed/wait')

const pg = usePostgres()

const LOAD_COUNT = 10

/** Longer than a wait, or a call that starves would be served when the load ends. */
const LOAD_MS = 35_000

/**
 * A plain call counts as served if it has waited for at most `PLAIN_WAIT_MS`, and ours get longer. Which call is unlucky
 * differs between two runs, and an array gives its keys back between its turns, which a plain one never does.
 */
const PLAIN_WAIT_MS = 5000
const WAIT_MS = 20_000

function drawLoad(seed) {
  const random = randomFrom(seed)
  const pick = (...values) => values[Math.floor(random() * values.length)]

  const keyCount = pick(1, 3, 5, 20)
  const workMs = pick(5, 50, 300, 900)
  return {
    processCount: pick(2, 3, 4),
    poolSize: pick(2, 4, 10),
    // With long work, more callers would only overload both.
    callerCount: workMs < 100 ? pick(1, 4, 16) : pick(1, 2, keyCount),
    keyCount,
    workMs,
    pauseMs: pick(0, workMs),
    arrayShare: pick(0, 0.1, 0.5),
    readerShare: pick(0, 0.2, 0.9),
  }
}

function openOurs(t, { poolSize }, namespace) {
  const { provider } = openProvider(t, pg.url, { namespace, answerTimeout: undefined }, { max: poolSize })
  return (keys, shared, work) => provider.withLock(keys.map(String), 60_000, work, { shared, wait: WAIT_MS })
}

function openPlain(t, { poolSize }) {
  const pool = openPool(t, pg.url, { max: poolSize })

  return async (keys, shared, work) => {
    const client = await pool.connect()
    const locks = keys.toSorted().map((key) => `SELECT pg_advisory_xact_lock${shared ? '_shared' : ''}(${key})`)
    await client.query(`BEGIN; ${locks.join('; ')}`)
    await work()
    await client.query('COMMIT')
    client.release()
  }
}

/** Resolves with the longest wait, the errors, and how often a call has found another inside. */
async function runLoad(seed, load, open) {
  const result = { callCount: 0, longestWaitMs: 0, errors: [], overlapCount: 0 }
  const holders = new Set()
  const end = performance.now() + LOAD_MS

  async function call(withLock, random) {
    const drawKey = () => Math.floor(random() * load.keyCount)
    const keys = [...new Set(Array.from({ length: random() < load.arrayShare ? 3 : 1 }, drawKey))]
    const holder = { keys, shared: random() < load.readerShare }
    const workMs = load.workMs * (0.5 + random())
    const conflicts = (other) => !(other.shared && holder.shared) && other.keys.some((key) => keys.includes(key))

    const startedAt = performance.now()
    await withLock(keys, holder.shared, async () => {
      result.callCount += 1
      result.longestWaitMs = Math.max(result.longestWaitMs, Math.round(performance.now() - startedAt))
      result.overlapCount += Number(holders.values().some(conflicts))

      holders.add(holder)
      await sleep(workMs)
      holders.delete(holder)
    })
  }

  async function runCaller(withLock, random) {
    while (performance.now() < end) {
      await call(withLock, random).catch((error) => result.errors.push(error.detail ?? error))
      await sleep(2 * load.pauseMs * random())
    }
  }

  const processes = Array.from({ length: load.processCount }, open)
  const callers = processes.flatMap((withLock) => Array(load.callerCount).fill(withLock))
  await Promise.all(callers.map((withLock, index) => runCaller(withLock, randomFrom(seed * 100 + index))))
  return result
}

const { QUORLOCK_TEST_SEED } = process.env
const seeds = QUORLOCK_TEST_SEED?.split(',').map(Number) ?? Array.from({ length: LOAD_COUNT }, () => randomInt(1e7))
const slowSeeds = []

for (const seed of seeds) {
  test(`Postgres locks serve the load of seed ${seed} if plain advisory locks do`, async (t) => {
    const load = drawLoad(seed)

    const [ours, plain] = await Promise.all([
      runLoad(seed, load, () => openOurs(t, load, String(seed))),
      runLoad(seed, load, () => openPlain(t, load)),
    ])

    t.diagnostic(JSON.stringify({ load, ours, plain }))
    assert.deepEqual([ours.overlapCount, plain.errors], [0, []])
    if (plain.longestWaitMs <= PLAIN_WAIT_MS) assert.deepEqual(ours.errors, [])
    else slowSeeds.push(seed)
  })
}

test('plain advisory locks serve at least half of the loads in time, since the others prove nothing', () => {
  assert.ok(slowSeeds.length <= seeds.length / 2, `they were too slow for the seeds ${slowSeeds}`)
})
