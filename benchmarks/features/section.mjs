// Times each feature through the interfaces that users call, as table.mjs lists them.

import { Cluster } from '../../testbed/cluster.js'
import { loadTool } from '../../testbed/peers.js'
import { startPostgres } from '../../testbed/postgres.mjs'
import { startProcess } from '../forked.mjs'
import { takeTurns } from '../measurements.mjs'
import { showProgress, textTable } from '../output.mjs'
import { describeMachine } from '../results.mjs'
import { CLIENT_FILE } from './client.mjs'
import { FEATURES } from './features.mjs'
import { CONTENDING_PROCESSES, LOADS } from './loads.mjs'
import { MIN_PIPELINED_CALLS } from './others.mjs'
import { describeRow, toTables, writeResults } from './report.mjs'
import { COMPARISONS } from './table.mjs'

/**
 * @typedef {import('./table.mjs').Comparison} Comparison
 * @typedef {import('./table.mjs').Contender} Contender
 * @typedef {import('./report.mjs').Result} Result
 * @typedef {{ rounds: number, warmUpMs: number, windowMs: number }} Settings
 * @typedef {{ cluster: Cluster, postgresUrl?: string, sharedFleet?: import('./loads.mjs').Process[] }} Testbed
 */

/** @type {Settings} */
const FULL = { rounds: 7, warmUpMs: 800, windowMs: 150 }
/** @type {Settings} */
const QUICK = { rounds: 1, warmUpMs: 0, windowMs: 20 }

/**
 * @param {{ isQuick: boolean, pattern?: RegExp }} options `pattern` picks rows, such as 'free keys: mutex, acquire, 32 calls'
 * @returns {Promise<void>}
 */
export async function benchFeatures({ isQuick, pattern }) {
  const settings = isQuick ? QUICK : FULL
  const machine = describeMachine(['redlock-4', 'redlock-5', 'redis-semaphore'])
  const comparisons = COMPARISONS.map((comparison) => pickRows(comparison, { isQuick, pattern })).filter(
    ({ ours }) => ours.length > 0,
  )
  if (comparisons.length === 0)
    throw new Error(`--rows: no row matches ${pattern}. benchmarks/RESULTS.md has their names.`)

  const needsPostgres = comparisons.some(({ ours }) =>
    ours.some(({ feature }) => FEATURES[feature].store === 'postgres'),
  )
  const [cluster, postgres, sharedFleet] = await Promise.all([
    Cluster.start(),
    needsPostgres ? startPostgres() : undefined,
    // Starting processes for each contender would take most of a quick run.
    isQuick ? startFleet(CONTENDING_PROCESSES) : undefined,
  ])

  if (postgres) machine.versions.push(...(await readPostgresVersions(postgres.url)))

  const results = []
  for (const comparison of comparisons) {
    results.push(
      ...(await measureComparison(comparison, { cluster, postgresUrl: postgres?.url, sharedFleet }, settings)),
    )
  }

  for (const run of sharedFleet ?? []) run.kill()
  await Promise.all([cluster.stop(), postgres?.stop()])

  const tables = toTables(results)
  console.log(`\n${tables.map(textTable).join('\n\n')}`)
  if (isQuick || pattern) return

  writeResults({ tables, machine, settings })
  console.log('written: benchmarks/RESULTS.md')
}

/** @type {(url: string) => Promise<string[]>} Those of the server and of its client. */
async function readPostgresVersions(url) {
  const pool = new (loadTool('pg').Pool)({ connectionString: url })
  const { rows } = await pool.query("SELECT split_part(current_setting('server_version'), ' ', 1) AS version")
  await pool.end()
  return [`Postgres ${rows[0].version}`, `pg ${loadTool('pg/package.json').version}`]
}

/**
 * A quick run only checks that each contender works, for which the usual size is enough.
 * @type {(comparison: Comparison, options: { isQuick: boolean, pattern?: RegExp }) => Comparison}
 */
function pickRows(comparison, { isQuick, pattern }) {
  const { table } = LOADS[comparison.load]
  const matches = (contender, size) => pattern?.test(`${table}: ${describeRow(contender, size)}`) ?? true

  const ours = comparison.ours.filter((contender) => comparison.sizes.some((size) => matches(contender, size)))
  const sizes = comparison.sizes.filter((size) => ours.some((contender) => matches(contender, size)))
  return { ...comparison, ours, sizes: isQuick ? sizes.slice(0, 1) : sizes }
}

/**
 * Each contender has processes of its own, so that it shares no heap, JIT or thread with the others.
 * @type {(comparison: Comparison, testbed: Testbed, settings: Settings) => Promise<Result[]>}
 */
async function measureComparison({ load, sizes, ours, others }, { cluster, postgresUrl, sharedFleet }, settings) {
  const { rounds, warmUpMs, windowMs } = settings
  const { table, processes, measure } = LOADS[load]
  const contenders = [...ours, ...others]
  const fleets = new Map()
  for (const contender of contenders) {
    fleets.set(contender, sharedFleet?.slice(0, processes) ?? (await startFleet(processes)))
  }

  const results = []
  for (const size of sizes) {
    const isPipelined = size.calls / processes >= MIN_PIPELINED_CALLS
    const measureTurn = (contender, durationMs) => {
      const role = { ...contender, nodes: cluster.urls, postgresUrl, isPipelined, limit: size.permits }
      return measure({ fleet: fleets.get(contender), role, size, windowMs: durationMs, cluster })
    }

    showProgress(`${table}: ${describeRow(ours[0], size)}`)
    // Compiling takes longest at the first size. A later one only has to grow its buffers and tables.
    const leadMs = size === sizes[0] ? warmUpMs : windowMs
    if (warmUpMs > 0) for (const contender of contenders) await measureTurn(contender, leadMs)

    const windows = await takeTurns(contenders, rounds, (contender) => measureTurn(contender, windowMs))
    results.push({ table, size, ours, others, windows })
  }

  if (!sharedFleet) for (const run of [...fleets.values()].flat()) run.kill()
  return results
}

/** @type {(processes: number) => Promise<Awaited<ReturnType<typeof startProcess>>[]>} */
const startFleet = (processes) => Promise.all(Array.from({ length: processes }, () => startProcess(CLIENT_FILE)))
