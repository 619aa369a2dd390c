// Shows what happens to a busy key if more and more processes want it. `node benchmarks/processes.mjs --help` says how to
// compare builds of quorlock. quorum.mjs compares libraries.

import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { Cluster } from '../testbed/cluster.js'
import { serveTasks, startProcess } from './forked.mjs'
import { openLibrary } from './libraries.mjs'
import { infoOf, mapValues, medians, takeTurns } from './measurements.mjs'
import { textTable, thousands } from './output.mjs'

const FILE = import.meta.filename
const SETTLE_MS = 1000
const TTL = 5000

export const COMMANDS = 'commands/lock'
const RATE = 'locks/s'
const WAIT = 'longest wait ms'
const FAIR_WAIT = 'fair wait ms'
const OVERLAPS = 'overlaps'

const HELP = `Usage: node benchmarks/processes.mjs [options] [build or library] ..

  --processes <n,..>  default 2,4,8,16,48
  --callers <n>       in each process, default 1
  --seconds <n>       length of a window, default 6
  --rounds <n>        windows of each build, in turns. The figures are medians. Default 1
  --work <ms>         what a caller does with the lock, default 5
  --kind <name>       plain, shared (one call in ten wants the key alone), limit (of 5) or keys (one, the other, both)

A build is the path of an index.js. By default, it is that of this clone.`

/** What the calls of each caller ask for, one after the other. */
const kinds = {
  plain: [{ key: 'busy' }],
  shared: [...Array(9).fill({ name: ', shared', key: 'busy', shared: true }), { name: ', alone', key: 'busy' }],
  limit: [{ key: 'busy', limit: 5 }],
  keys: [
    { name: ', one', key: 'busy' },
    { name: ', other', key: 'other' },
    { name: ', both', key: ['busy', 'other'] },
  ],
}

/** The tasks of each process. */
async function createTasks(product, nodes) {
  const cycle = await open(product, nodes)
  const waiting = new Map()
  let spans = []
  let longest = {}
  const waited = ({ name = '', since }) => {
    longest[name] = Math.max(longest[name] ?? 0, now() - since)
  }

  /** Resolves with the time in which the lock was held. */
  async function call(slot, wanted, work) {
    let span
    const held = async () => {
      waited(waiting.get(slot))
      waiting.delete(slot)
      const from = now()
      if (work) await sleep(work)
      span = { from, until: now() }
    }
    waiting.set(slot, { name: wanted.name, since: now() })
    const refused = await cycle(slot, held, wanted)
    spans.push(span)
    return { ...span, refused }
  }

  return {
    /** `staggerMs` lets each process call a little later than the one before. */
    async once({ index, callers, work, staggerMs = 0 }) {
      if (staggerMs) await sleep(index * staggerMs)
      return Promise.all(Array.from({ length: callers }, (_, slot) => call(slot, kinds.plain[0], work)))
    },
    /** The callers call again and again until the process is killed. */
    start({ index, callers, kind, work }) {
      const loop = async (slot) => {
        for (let turn = index * callers + slot; ; turn++) await call(slot, kinds[kind][turn % kinds[kind].length], work)
      }
      for (let slot = 0; slot < callers; slot++) loop(slot)
    },
    begin() {
      spans = []
      longest = {}
    },
    end() {
      waiting.forEach(waited) // some may never get their turn
      return { spans, longest }
    },
  }
}

/** Milliseconds of a clock that all processes of this machine share. */
export const now = () => Number(process.hrtime.bigint()) / 1e6

async function open(product, nodes) {
  if (!product.endsWith('.js')) return openLibrary(product, { nodes, ttl: TTL, keyOf: () => 'busy' })
  const { Redlock } = await import(pathToFileURL(product))
  const redlock = new Redlock({ nodes, wait: 600_000 })
  await redlock.connect()
  return (_slot, held, { name, key, ...options }) => redlock.withLock(key, TTL, held, options)
}

/** Gives `use` new servers and processes. Its function `all` gives a task to each of them. */
export async function withProcesses(product, processes, use) {
  const cluster = await Cluster.start()
  const start = () => startProcess(FILE, [product, JSON.stringify(cluster.urls)])
  const members = await Promise.all(Array.from({ length: processes }, start))
  const all = (task, setup) => Promise.all(members.map((member, index) => member(task, { ...setup, index })))
  await all('once', { callers: 1, work: 0 })
  await sleep(SETTLE_MS)
  const result = await use(all, cluster)
  for (const member of members) member.kill()
  await cluster.stop()
  return result
}

function measure(product, { processes, callers, seconds, kind, work }) {
  return withProcesses(product, processes, async (all, cluster) => {
    await all('start', { callers, kind, work })
    await sleep(SETTLE_MS)
    const count = () => infoOf(cluster, 'total_commands_processed')
    const before = await count()
    const since = performance.now()
    await all('begin')
    await sleep(seconds * 1000)
    const elapsedMs = performance.now() - since
    const [after, windows] = await Promise.all([count(), all('end')])
    return figuresOf({ commands: after - before, windows, elapsedMs, kind, callers: processes * callers })
  })
}

function figuresOf({ commands, windows, elapsedMs, kind, callers }) {
  const each = windows.map(({ spans }) => spans.length)
  const sections = each.reduce((sum, one) => sum + one)
  const names = [...new Set(windows.flatMap(({ longest }) => Object.keys(longest)))].sort()
  const longest = (name) => Math.max(...windows.map((window) => window.longest[name] ?? 0))
  return {
    [COMMANDS]: commands / sections,
    [RATE]: (sections / elapsedMs) * 1000,
    ...Object.fromEntries(names.map((name) => [`${WAIT}${name}`, longest(name)])),
    [FAIR_WAIT]: (callers * elapsedMs) / sections,
    'fewest of a process': Math.min(...each),
    'most of a process': Math.max(...each),
    ...(kind === 'plain' && { [OVERLAPS]: overlaps(windows.flatMap(({ spans }) => spans)) }),
  }
}

/**
 * How many calls held the lock before an earlier one had ended. Shared calls may overlap each other.
 * @param {{ from: number, until: number, isShared?: boolean }[]} spans
 * @returns {number}
 */
export function overlaps(spans) {
  let count = 0
  let heldUntil = -Infinity
  let exclusiveUntil = -Infinity
  for (const { from, until, isShared } of spans.toSorted((a, b) => a.from - b.from)) {
    if (from < (isShared ? exclusiveUntil : heldUntil)) count++
    heldUntil = Math.max(heldUntil, until)
    if (!isShared) exclusiveUntil = Math.max(exclusiveUntil, until)
  }
  return count
}

/**
 * Measures builds or libraries in turns.
 * @returns {Promise<Map<string, object>>} the medians of each
 */
export async function compare(products, { rounds, ...setup }) {
  const windows = await takeTurns(products, rounds, (product) => measure(product, setup))
  return mapValues(windows, medians)
}

export const shown = (figure) => (Number.isFinite(figure) ? thousands(figure) : 'no lock')

/** One line for each product, with all figures. */
export function comparison(processes, results) {
  const titles = Object.keys([...results.values()][0])
  const rows = [...results].map(([product, figures]) => [product, ...titles.map((title) => shown(figures[title]))])
  return textTable([[`${processes} processes`, ...titles], ...rows])
}

async function runCommandLine() {
  const text = (value) => ({ type: 'string', default: value })
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      processes: text('2,4,8,16,48'),
      callers: text('1'),
      seconds: text('6'),
      rounds: text('1'),
      work: text('5'),
      kind: text('plain'),
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) return console.log(HELP)
  const { processes, kind, help, ...numbers } = values
  const setup = { kind, ...Object.fromEntries(Object.entries(numbers).map(([name, value]) => [name, Number(value)])) }
  const ours = resolve(import.meta.dirname, '../index.js')
  const products = positionals.map((name) => (name.endsWith('.js') ? resolve(name) : name))
  for (const count of processes.split(',').map(Number)) {
    const results = await compare(products.length ? products : [ours], { ...setup, processes: count })
    console.log(`${comparison(count, results)}\n`)
  }
}

if (process.argv[1] === FILE) {
  const [product, nodes] = process.argv.slice(2)
  if (process.send) await serveTasks(await createTasks(product, JSON.parse(nodes)))
  else await runCommandLine()
}
