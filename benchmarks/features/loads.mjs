// The loads under which a feature is timed. Each measures one window of one contender, and checks what the calls got.

import { readCpuSeconds, sum } from '../measurements.mjs'
import { now, overlaps } from '../processes.mjs'
import { FEATURES } from './features.mjs'
import { POOL_SIZE } from './others.mjs'

export const CONTENDING_PROCESSES = 4
export const WORK_MS = 1

/**
 * @typedef {import('./client.mjs').Role} Role
 * @typedef {import('./client.mjs').Tally} Tally
 * @typedef {import('./table.mjs').Size} Size
 * @typedef {(task: string, ...args: unknown[]) => Promise<any>} Process
 * @typedef {{ fleet: Process[], role: Role, size: Size, windowMs: number, cluster: object }} Turn
 * @typedef {{ rate: number, redisUs: number, clientUs: number, slowestMs?: number }} Figures
 *
 * @typedef {object} Load
 * @property {'free keys' | 'held keys' | 'contended key'} table where its rows go
 * @property {number} processes for each contender
 * @property {(turn: Turn) => Promise<Figures>} measure
 */

const CONTENDED = { table: 'contended key', measure: measureContended }

/** @type {Record<string, Load>} */
export const LOADS = {
  free: { table: 'free keys', processes: 1, measure: measureFree },
  held: { table: 'held keys', processes: 2, measure: measureHeld },
  contended: { ...CONTENDED, processes: CONTENDING_PROCESSES },
  'contended in one process': { ...CONTENDED, processes: 1 },
}

/** @type {(turn: Turn) => Promise<Figures>} Each caller has a key of its own. */
async function measureFree(turn) {
  const keys = Array.from({ length: turn.size.calls }, () => createKey(turn.size))

  const { figures, calls, grants } = await cycle(turn, keys)
  if (grants !== calls) throw new Error(`${describe(turn)}: only ${grants} of ${calls} calls got their free key`)
  return figures
}

/** @type {(turn: Turn) => Promise<Figures>} A second process holds the keys, so that only the server knows of that. */
async function measureHeld(turn) {
  const { fleet, role, size } = turn
  const [, holder] = fleet
  // Postgres needs a connection for each held key.
  const count = FEATURES[role.feature].store === 'postgres' ? POOL_SIZE : size.calls
  const heldKeys = Array.from({ length: count }, () => createKey(size))
  const keys = Array.from({ length: size.calls }, (_, caller) => heldKeys[caller % count])

  await holder('hold', role, heldKeys)
  const { figures, grants } = await cycle(turn, keys)
  await holder('release')

  if (grants > 0) throw new Error(`${describe(turn)}: ${grants} calls got a key that was held`)
  return figures
}

/** @type {(turn: Turn) => Promise<Figures>} All callers want the same key. */
async function measureContended(turn) {
  const { fleet, role, size, windowMs, cluster } = turn
  const keys = Array(size.calls / fleet.length).fill(createKey(size))
  // Readers alone would not contend, so the first process always writes.
  const writer = FEATURES[role.feature].shared ? { ...role, shared: false } : role
  const roles = fleet.map(() => role).with(0, writer)
  await Promise.all(fleet.map((run, index) => run('open', roles[index])))

  const { tallies, costs } = await measureCosts(cluster, () => {
    const load = { keys, until: now() + windowMs, workMs: WORK_MS }
    return fleet.map((run, index) => run('contend', roles[index], load))
  })

  if (overlaps(tallies.flatMap(({ spans }) => spans))) {
    throw new Error(`${describe(turn)}: two callers held the lock at once`)
  }
  return {
    ...costs,
    // Callers that poll leave the key idle once the crowd thins out, so calls that end after the window do not count.
    rate: (sum(tallies.map(({ callsInTime }) => callsInTime)) / windowMs) * 1000,
    slowestMs: Math.max(...tallies.map(({ slowestMs }) => slowestMs)),
  }
}

/** @type {(turn: Turn, keys: import('./client.mjs').Key[]) => Promise<Tally & { figures: Figures }>} */
async function cycle({ fleet: [run], role, windowMs, cluster }, keys) {
  await run('open', role)
  const { tallies, costs } = await measureCosts(cluster, () => [run('cycle', role, { keys, until: now() + windowMs })])

  const [tally] = tallies
  return { ...tally, figures: { ...costs, rate: (tally.calls / tally.elapsedMs) * 1000 } }
}

/**
 * @template {{ calls: number, cpuUs: number }} Result
 * @param {object} cluster
 * @param {() => Promise<Result>[]} start gives a task to each process
 * @returns {Promise<{ tallies: Result[], costs: { redisUs: number, clientUs: number } }>} `costs` are those of one call
 */
async function measureCosts(cluster, start) {
  const secondsBefore = await readCpuSeconds(cluster)
  const tallies = await Promise.all(start())
  const redisUs = ((await readCpuSeconds(cluster)) - secondsBefore) * 1e6

  const calls = sum(tallies.map((tally) => tally.calls))
  const clientUs = sum(tallies.map((tally) => tally.cpuUs))
  return { tallies, costs: { redisUs: redisUs / calls, clientUs: clientUs / calls } }
}

let lastKey = 0

/** @type {(size: Size) => import('./client.mjs').Key} Keys are new, so that no turn inherits a queue or a lease. */
function createKey({ keys }) {
  const createName = () => `feature:${++lastKey}`
  return keys ? Array.from({ length: keys }, createName) : createName()
}

/** @type {(turn: Turn) => string} */
const describe = ({ role }) => `${role.feature}, ${role.via}`
