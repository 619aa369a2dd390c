// Measures keys that far more callers want than they can serve: a mutex in an overloaded sale across zones, and a busy
// semaphore. It writes its section of RESULTS.md.

import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../testbed/cluster.js'
import { CLIENT_FILE, PEER, TTL_MS } from './crowds-client.mjs'
import { startProcess } from './forked.mjs'
import { OURS, titleOf } from './libraries.mjs'
import { AGAINST_BEST, compareWithBest, readCpuSeconds, takeTurns, withQuartiles } from './measurements.mjs'
import { delayNetwork } from './network.mjs'
import { showProgress, textTable, thousands } from './output.mjs'
import { now, overlaps } from './processes.mjs'
import { describeMachine, describeRun, tableOf, writeSection } from './results.mjs'

/**
 * @typedef {import('./crowds-client.mjs').Span} Span
 * @typedef {{ leadMs: number, windowMs: number }} Timing The load runs for `leadMs` before the window that counts.
 * @typedef {{ rounds: number, warmUpMs: number, sale: Timing, semaphore: Timing }} Settings
 * @typedef {{ permits: number, workMs: number }} Semaphore
 * @typedef {{ rate: number, cpuUs: number, holders: number }} SemaphoreFigures
 * @typedef {(task: string, load: object) => Promise<Span[]>} RunEverywhere Gives a task to each process of a library.
 */

const CONTENDERS = [OURS, PEER]
const SALE = { zones: 3, delayMs: 5, ordersPerSecond: 1500, workMs: 5, timeoutMs: 1000 }
const SEMAPHORE_PROCESSES = 4
/** @type {Semaphore[]} */
const SEMAPHORES = [16, 128].flatMap((permits) => [2, 20].map((workMs) => ({ permits, workMs })))

/** @type {Settings} */
const FULL = {
  rounds: 5,
  warmUpMs: 1000,
  // No order times out in the first second, so the sale only reaches its steady state after that.
  sale: { leadMs: 2000, windowMs: 3000 },
  semaphore: { leadMs: 300, windowMs: 1000 },
}
/** @type {Settings} */
const QUICK = {
  rounds: 1,
  warmUpMs: 50,
  sale: { leadMs: 100, windowMs: 300 },
  semaphore: { leadMs: 50, windowMs: 150 },
}

/**
 * @param {{ isQuick: boolean }} options
 * @returns {Promise<void>}
 */
export async function benchCrowds({ isQuick }) {
  const settings = isQuick ? QUICK : FULL
  const machine = describeMachine([PEER])

  const cluster = await Cluster.start(SALE.zones)
  const network = await delayNetwork(cluster, SALE.delayMs)
  const sale = await measureSale(cluster.urls, network.urls, settings)
  await network.stop()
  const semaphores = await measureSemaphores(cluster, settings)
  await cluster.stop()

  const header = (title) => [title, ...CONTENDERS.map(titleOf), AGAINST_BEST]
  const rows = (toRow) => [...semaphores].map(([semaphore, windows]) => toRow(describeSemaphore(semaphore), windows))
  const tables = [
    [header('overloaded sale'), compareFigure('grants per second', sale, 'rate')],
    [
      header('busy semaphore'),
      ...rows((title, windows) => compareFigure(`grants per second, ${title}`, windows, 'rate')),
      ...rows((title, windows) => compareFigure(`Redis µs per grant, ${title}`, windows, 'cpuUs')),
      ...rows((title, windows) => [
        `most holders, ${title}`,
        ...CONTENDERS.map((id) => thousands(Math.max(...windows.get(id).map(({ holders }) => holders)))),
        '',
      ]),
    ],
  ]
  console.log(`\n${tables.map(textTable).join('\n\n')}`)
  if (isQuick) return

  writeResults({ tables, machine, settings, roundTripMs: network.roundTripMs })
  console.log('written: benchmarks/RESULTS.md')
}

/**
 * @param {string[]} nearUrls the server of each zone, as its own zone reaches it
 * @param {string[]} farUrls the same servers, as the other zones reach them
 * @param {Settings} settings
 * @returns {Promise<Map<string, { rate: number }[]>>} the grants per second of each library, by round
 */
function measureSale(nearUrls, farUrls, { rounds, warmUpMs, sale: { leadMs, windowMs } }) {
  const nodesByZone = nearUrls.map((url, zone) => farUrls.with(zone, url))
  const load = { ...SALE, ordersPerSecond: SALE.ordersPerSecond / SALE.zones }

  return withFleets(nodesByZone, warmUpMs, (fleets) =>
    takeTurns(CONTENDERS, rounds, async (id) => {
      const from = now() + leadMs
      const until = from + windowMs
      const spans = await fleets.get(id)('sell', { ...load, until })
      if (overlaps(spans)) throw new Error(`${id}: two callers held the lock at once`)

      const rate = (countGrants(spans, { from, until }) / windowMs) * 1000
      showProgress(`${id}, overloaded sale: ${thousands(rate)} grants/s`)
      return { rate }
    }),
  )
}

/**
 * @param {Cluster} cluster
 * @param {Settings} settings
 * @returns {Promise<Map<Semaphore, Map<string, SemaphoreFigures[]>>>} the figures of each library, by round
 */
function measureSemaphores(cluster, { rounds, warmUpMs, semaphore: timing }) {
  return withFleets(Array(SEMAPHORE_PROCESSES).fill(cluster.urls), warmUpMs, async (fleets) => {
    const results = new Map()
    for (const semaphore of SEMAPHORES) {
      const windows = await takeTurns(CONTENDERS, rounds, async (id) => {
        const figures = await measureSemaphore(fleets.get(id), cluster, semaphore, timing)
        // The peer counts permits on each server apart, so it can exceed the limit by design. The table shows by how much.
        if (id === OURS && figures.holders > semaphore.permits) {
          throw new Error(`${id}: ${figures.holders} callers held ${semaphore.permits} permits at once`)
        }

        showProgress(`${id}, ${describeSemaphore(semaphore)}: ${thousands(figures.rate)} grants/s`)
        return figures
      })
      results.set(semaphore, windows)
    }
    return results
  })
}

/**
 * @param {RunEverywhere} runEverywhere
 * @param {Cluster} cluster
 * @param {Semaphore} semaphore
 * @param {Timing} timing
 * @returns {Promise<SemaphoreFigures>}
 */
async function measureSemaphore(runEverywhere, cluster, semaphore, { leadMs, windowMs }) {
  const readCpuAfter = async (delayMs) => {
    await sleep(delayMs)
    const seconds = await readCpuSeconds(cluster)
    return { at: now(), seconds }
  }
  const [spans, before, after] = await Promise.all([
    runEverywhere('share', { ...semaphore, until: now() + leadMs + windowMs }),
    readCpuAfter(leadMs),
    readCpuAfter(leadMs + windowMs),
  ])

  // Busy servers answer late, so the readings bound the window. The grants and the CPU time then cover the same period.
  const grants = countGrants(spans, { from: before.at, until: after.at })
  return {
    rate: (grants / (after.at - before.at)) * 1000,
    cpuUs: ((after.seconds - before.seconds) * 1e6) / grants,
    holders: countMostHolders(spans),
  }
}

/**
 * Gives `use` warm processes of each library. They stay for all rounds, so that no window pays for a cold JIT.
 * @template Result
 * @param {string[][]} nodesByProcess
 * @param {number} warmUpMs
 * @param {(fleets: Map<string, RunEverywhere>) => Promise<Result>} use
 * @returns {Promise<Result>}
 */
async function withFleets(nodesByProcess, warmUpMs, use) {
  const processes = []
  const fleets = new Map()
  for (const id of CONTENDERS) {
    const fleet = await Promise.all(nodesByProcess.map((nodes) => startProcess(CLIENT_FILE, [id, ...nodes])))
    /** @type {RunEverywhere} */
    const runEverywhere = async (task, load) => {
      // Each turn has a new key, so that it inherits no queue or lease from the one before.
      const key = `crowd:${randomUUID()}`
      const spans = await Promise.all(fleet.map((run) => run(task, { ...load, key })))
      return spans.flat()
    }
    await runEverywhere('share', { ...SEMAPHORES[0], until: now() + warmUpMs })
    processes.push(...fleet)
    fleets.set(id, runEverywhere)
  }

  const result = await use(fleets)
  for (const run of processes) run.kill()
  return result
}

/**
 * @param {Span[]} spans
 * @param {Span} window
 * @returns {number} how many spans began within the window
 */
const countGrants = (spans, window) => spans.filter(({ from }) => from >= window.from && from < window.until).length

/**
 * @param {Span[]} spans
 * @returns {number} the most spans that were open at the same moment
 */
function countMostHolders(spans) {
  const changes = spans.flatMap(({ from, until }) => [
    { at: from, step: 1 },
    { at: until, step: -1 },
  ])
  // A span that begins just as another ends does not overlap it, so ends come first.
  changes.sort((a, b) => a.at - b.at || a.step - b.step)

  let holders = 0
  let most = 0
  for (const { step } of changes) {
    holders += step
    most = Math.max(most, holders)
  }
  return most
}

/** @type {(semaphore: Semaphore) => string} */
const describeSemaphore = ({ permits, workMs }) => `${permits} permits, ${workMs} ms`

/**
 * @param {string} title
 * @param {Map<string, Record<string, number>[]>} windows the figures of each library, by round
 * @param {string} name of the figure
 * @returns {string[]} a row of a table
 */
function compareFigure(title, windows, name) {
  const [ours, theirs] = CONTENDERS.map((id) => windows.get(id).map((figures) => figures[name]))
  return [title, withQuartiles(ours, thousands), withQuartiles(theirs, thousands), compareWithBest(ours, [theirs])]
}

/** @param {{ tables: string[][][], machine: object, settings: Settings, roundTripMs: number }} run */
function writeResults({ tables, machine, settings, roundTripMs }) {
  const { rounds, sale, semaphore } = settings
  writeSection('Crowds', [
    'Here, far more callers want one key than it can serve. Both libraries lock on three Redis servers, with a TTL of ' +
      `${TTL_MS / 1000} s and their default retry settings. quorlock runs the README's call, and redis-semaphore uses ioredis's ` +
      'auto-pipelining. `npm run bench -- crowds` measures only this section.',
    ...tables.map(tableOf),
    [
      `- **The rounds:** the figures are medians of ${rounds} windows, with their quartiles in brackets. The libraries take turns in ` +
        'rotating order. A row has no ratio if a window without any grant leaves nothing to divide by.',
      `- **Overloaded sale:** each of ${SALE.zones} zones has a process and a server. Proxies delay the traffic between zones by ` +
        `${SALE.delayMs} ms each way, which makes a round trip take ${roundTripMs.toFixed(1)} ms, and they use the same cores as the clients. ` +
        `In all, ${thousands(SALE.ordersPerSecond)} orders per second arrive at random (Poisson), however many are still waiting. Each holds the key ` +
        `for ${SALE.workMs} ms, and has \`AbortSignal.timeout(${SALE.timeoutMs})\` as its signal, so most of them time out. A window of ` +
        `${sale.windowMs / 1000} s begins after the first ${sale.leadMs / 1000} s of a sale. redis-semaphore uses its \`RedlockMutex\`. No two holders overlapped.`,
      `- **Busy semaphore:** each of ${SEMAPHORE_PROCESSES} processes has as many callers as there are permits. A caller holds its permit for ` +
        `the given time, and asks again at once. A window of ${semaphore.windowMs / 1000} s begins after the first ${semaphore.leadMs / 1000} s. There is ` +
        'no network delay, and redis-semaphore uses its `RedlockSemaphore`.',
      '- **Redis µs per grant:** the CPU time of all three servers, as `INFO` reports it, divided by the grants. Lower is ' +
        'better, so here a ratio below 1 favours quorlock.',
      '- **Most holders:** the most callers that held a permit at the same moment, in any round. If quorlock exceeded the ' +
        'limit, the measurement would fail. redis-semaphore needs a permit on only two of the three servers, so it can exceed the limit.',
    ].join('\n'),
    describeRun(machine),
  ])
}
