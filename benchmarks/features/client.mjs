// A process of the section "Features". It sends the calls of a contender, and counts them.

import { setTimeout as sleep } from 'node:timers/promises'
import { serveTasks } from '../forked.mjs'
import { now } from '../processes.mjs'
import { FEATURES } from './features.mjs'
import { OTHER_INTERFACES } from './others.mjs'
import { OUR_INTERFACES } from './ours.mjs'

export const CLIENT_FILE = import.meta.filename

/**
 * @typedef {import('./features.mjs').Call} Call
 * @typedef {import('./table.mjs').Contender & Partial<import('./features.mjs').Setup>} Role What a process calls, and how.
 * @typedef {string | string[]} Key
 * @typedef {{ from: number, until: number, isShared?: boolean }} Span A time in milliseconds of `now()`.
 * @typedef {{ calls: number, grants: number, elapsedMs: number, cpuUs: number }} Tally
 */

/** @type {Map<string, Promise<{ call: Call, setup: import('./features.mjs').Setup }>>} */
const opened = new Map()

/** Each role is opened once, so that its connections and its compiled code stay warm. */
function open(/** @type {Role} */ role) {
  return opened.getOrInsertComputed(JSON.stringify(role), async () => {
    const feature = FEATURES[role.feature]
    const setup = { ...feature, ...role, nodes: role.nodes.slice(0, feature.nodeCount) }
    const call = await (OUR_INTERFACES[role.via] ?? OTHER_INTERFACES[role.via])(setup)
    return { call, setup }
  })
}

/**
 * A closed loop with a caller for each of `keys`. It awaits the open calls, so that none runs into the next turn.
 * @param {Key[]} keys
 * @param {number} until
 * @param {(key: Key) => Promise<unknown>} call
 * @returns {Promise<Omit<Tally, 'grants'>>}
 */
async function repeat(keys, until, call) {
  const since = now()
  const cpuBefore = process.cpuUsage()
  let calls = 0

  // This clock is cheaper to read than the one that the processes share.
  const deadline = performance.now() + until - since
  const caller = async (key) => {
    do {
      await call(key)
      calls++
    } while (performance.now() < deadline)
  }
  await Promise.all(keys.map(caller))

  const { user, system } = process.cpuUsage(cpuBefore)
  return { calls, elapsedMs: now() - since, cpuUs: user + system }
}

/** @type {(() => Promise<unknown>) | undefined} */
let releaseHeldKeys

const tasks = {
  /** @type {(role: Role) => Promise<void>} */
  async open(role) {
    await open(role)
  },

  /** @type {(role: Role, load: { keys: Key[], until: number }) => Promise<Tally>} Calls without any work. */
  async cycle(role, { keys, until }) {
    const { call, setup } = await open(role)
    let grants = 0
    const held = (lock) => {
      grants++
      return setup.whileHeld?.(lock)
    }

    const tally = await repeat(keys, until, (key) => call(key, held))
    return { ...tally, grants }
  },

  /**
   * Calls that work under the lock, and record when they did.
   * @param {Role} role
   * @param {{ keys: Key[], until: number, workMs: number }} load
   * @returns {Promise<Omit<Tally, 'grants'> & { spans: Span[], callsInTime: number, slowestMs: number }>}
   */
  async contend(role, { keys, until, workMs }) {
    const { call, setup } = await open(role)
    const spans = []
    let callsInTime = 0
    let slowestMs = 0

    const held = async (lock) => {
      const from = now()
      await setup.whileHeld?.(lock)
      await sleep(workMs)
      spans.push({ from, until: now(), isShared: setup.shared })
    }
    const tally = await repeat(keys, until, async (key) => {
      const calledAt = now()
      await call(key, held)
      const endedAt = now()
      slowestMs = Math.max(slowestMs, endedAt - calledAt)
      if (endedAt <= until) callsInTime++
    })
    return { ...tally, spans, callsInTime, slowestMs }
  },

  /** @type {(role: Role, keys: Key[]) => Promise<void>} Takes the keys, and keeps them until the task `release`. */
  async hold(role, keys) {
    const { call } = await open(role)
    const end = Promise.withResolvers()
    const calls = []

    const take = (key) =>
      new Promise((resolve, reject) => {
        const held = () => {
          resolve()
          return end.promise
        }
        calls.push(call(key, held).then(() => reject(new Error(`${role.via} did not get the free key ${key}`)), reject))
      })
    await Promise.all(keys.map(take))

    releaseHeldKeys = () => {
      end.resolve()
      return Promise.all(calls)
    }
  },

  /** @type {() => Promise<void>} */
  async release() {
    await releaseHeldKeys()
  },
}

if (process.argv[1] === CLIENT_FILE) await serveTasks(tasks)
