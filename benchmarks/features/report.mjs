// Turns the windows of the section "Features" into tables, and writes that section of RESULTS.md.

import { titleOf } from '../libraries.mjs'
import { AGAINST_BEST, compareWithBest, medians } from '../measurements.mjs'
import { thousands } from '../output.mjs'
import { describeRun, tableOf, writeSection } from '../results.mjs'
import { FEATURES, TTL_MS } from './features.mjs'
import { CONTENDING_PROCESSES, WORK_MS } from './loads.mjs'
import { MIN_PIPELINED_CALLS, POOL_SIZE, RETRY_DELAY_MS } from './others.mjs'

/**
 * @typedef {import('./table.mjs').Contender} Contender
 * @typedef {import('./table.mjs').Size} Size
 * @typedef {import('./loads.mjs').Figures} Figures
 * @typedef {{ table: string, size: Size, ours: Contender[], others: Contender[], windows: Map<Contender, Figures[]> }} Result
 * @typedef {Contender & Figures} Summary The medians of a contender.
 */

const TITLES = { withLock: 'plain withLock', pg: 'advisory locks', 'redlock-5': 'redlock 5' }

/** @type {(us: number) => string} */
const formatUs = (us) => (us < 100 ? us.toFixed(1) : thousands(us))

/** @type {Record<string, (summary: Summary) => string>} Each of these columns shows quorlock's figure and the other's. */
const COLUMNS = {
  'calls per second': ({ rate }) => thousands(rate),
  'Redis µs per call': ({ feature, redisUs }) => (FEATURES[feature].store ? '–' : formatUs(redisUs)),
  'client µs per call': ({ clientUs }) => formatUs(clientUs),
}
/** @type {typeof COLUMNS} */
const CONTENDED_COLUMNS = { ...COLUMNS, 'slowest call, ms': ({ slowestMs }) => thousands(slowestMs) }

/** @type {(contender: Contender, size: Size) => string} Such as 'array, withLock, 32 calls of 6 keys'. */
export function describeRow({ feature, via }, { calls, keys, permits }) {
  const title = `${feature}, ${via}, ${calls} calls`
  if (keys) return `${title} of ${keys} keys`
  return permits ? `${title} with ${permits} permits` : title
}

/** @type {(results: Result[]) => string[][][]} */
export function toTables(results) {
  return [...Map.groupBy(results, ({ table }) => table)].map(([title, ofTable]) => {
    const columns = title === 'contended key' ? CONTENDED_COLUMNS : COLUMNS
    // The sizes of a contender go below each other, because that shows a cost which grows.
    const contenders = new Set(ofTable.flatMap(({ ours }) => ours))
    const rows = [...contenders].flatMap((contender) =>
      ofTable.filter(({ ours }) => ours.includes(contender)).map((result) => toRow(contender, result, columns)),
    )
    return [[title, 'best other', ...Object.keys(columns), AGAINST_BEST], ...rows]
  })
}

/** @type {(contender: Contender, result: Result, columns: typeof COLUMNS) => string[]} */
function toRow(contender, { size, others, windows }, columns) {
  const summarize = (one) => ({ ...one, ...medians(windows.get(one)) })
  const ratesOf = (one) => windows.get(one).map(({ rate }) => rate)
  const [best] = others.toSorted((a, b) => summarize(b).rate - summarize(a).rate)

  return [
    describeRow(contender, size),
    TITLES[best.via] ?? titleOf(best.via),
    ...Object.values(columns).map((format) => [contender, best].map(summarize).map(format).join(' / ')),
    compareWithBest(ratesOf(contender), [ratesOf(best)]),
  ]
}

/** @param {{ tables: string[][][], machine: object, settings: import('./section.mjs').Settings }} run */
export function writeResults({ tables, machine, settings }) {
  const { rounds, warmUpMs, windowMs } = settings
  writeSection('Features', [
    'Each row times a feature through one interface, at a usual size or at ten times that. It is compared with the best ' +
      'other library that does the same work, or else with a plain `withLock` of quorlock. A cell with two figures shows ' +
      "the row's first, and then the other's. `npm run bench -- features` measures only this section, and " +
      "`npm run bench -- --rows 'free.*fencing'` only the rows that match.",
    ...tables.map(tableOf),
    [
      `- **The rounds:** the figures are medians of ${rounds} windows of ${windowMs} ms, after ${warmUpMs} ms to warm up. Each contender ` +
        'has its own processes, and they take turns in rotating order. Each caller calls again as soon as its call has ended. ' +
        `The TTL is ${TTL_MS / 1000} s, and there are three Redis servers unless the row says otherwise. The other libraries use ` +
        `ioredis's auto-pipelining where a process has at least ${MIN_PIPELINED_CALLS} calls in flight, because it makes them faster there.`,
      '- **Free keys:** each caller of one process has its own key, and does no work.',
      '- **Held keys:** the same, but another process holds the keys, and each call gives up after one attempt. With Postgres, ' +
        `the callers share ${POOL_SIZE} held keys, because each needs a connection.`,
      `- **Contended key:** the callers are spread over ${CONTENDING_PROCESSES} processes, or are in one for *memory*. They want the same key or ` +
        `array, and hold it for ${WORK_MS} ms. With *shared*, one process writes and the others read, and a *batch* does the work once ` +
        `for all its calls. The other Redis libraries retry every ${RETRY_DELAY_MS} ms. No holder overlapped another that it must exclude. ` +
        'A library can raise its rate by letting one caller keep the key, which the slowest call shows, although no new calls compete with it ' +
        'after the end of its window. [Crowds](#crowds) has busy semaphores.',
      '- **µs per call:** the CPU time of all Redis servers, as `INFO` reports it, and that of the calling processes with all their threads.',
      "- **Interfaces:** `RedlockService` and the decorators run in a NestJS application, and check the lock's `signal`. The drop-in " +
        "is quorlock-redlock, with redlock 4's `lock` or redlock 5's `using`. A *ticket* call acquires, transfers, redeems and releases.",
      '- **Features:** *extend* extends each lock once. *Fallback* is a `FallbackLock` whose servers are up. *prom-client* and ' +
        '*OpenTelemetry* record metrics, which nobody scrapes.',
      `- **Postgres:** each process has a pool of ${POOL_SIZE}. *Advisory locks* are two prepared statements, such as \`pg_advisory_lock\` ` +
        'and `pg_advisory_unlock`, which have no TTL or timeout.',
    ].join('\n'),
    describeRun(machine),
  ])
}
