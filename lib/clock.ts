// The real timers and clock of Node.js, and the clocks of instances. Test runners replace the global timers, and Vitest
// also those of node:timers, even before this file is loaded. Locks need real time, so all other files use this one.

import { performance } from 'node:perf_hooks'
import timers from 'node:timers'

/** Jest and Vitest use @sinonjs/fake-timers. The clock of such a fake function has the real one. */
const real = (name) => timers[name].clock?.[`_${name}`] ?? timers[name]

export const setTimeout = real('setTimeout')
export const clearTimeout = real('clearTimeout')
export const setImmediate = real('setImmediate')

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

/** Milliseconds of a monotonic clock. Fake timers replace the method of the object, not of its prototype. */
export const now = (Object.getPrototypeOf(performance).now ?? performance.now).bind(performance)

/** The clock of an instance, unless a test has made a manual one. */
export const systemClock = Object.freeze({
  now,

  /**
   * Calls `fn` once after `ms`. The returned function cancels that. With `unref`, the timer does not keep the process
   * alive.
   */
  after(ms, fn, { unref = false } = {}) {
    const timer = setTimeout(fn, ms)
    if (unref) timer.unref()
    return () => clearTimeout(timer)
  },
})

/**
 * Waits for a promise, but not longer than `ms`. Then it rejects, and says `what` has happened. After a blocked event loop, Node.js
 * runs timers before it reads sockets. So an answer that has arrived meanwhile still counts.
 */
export async function withTimeout(ms, promise, what) {
  let timer
  const late = new Promise((_, reject) => {
    const error = Object.assign(new Error(`${what} within ${ms} ms`), { code: 'TIMEOUT' })
    timer = setTimeout(() => setImmediate(reject, error), ms)
  })
  try {
    return await Promise.race([promise, late])
  } finally {
    clearTimeout(timer)
  }
}

/** The name of a private option: the lab of a TestRedlock (testing/lab.js). */
export const FAKE_CLUSTER = Symbol('lab')

/**
 * The name of an instance's flag: its clock is manual, so a wait for it may never end. All copies of this package share
 * it.
 */
export const MANUAL_CLOCK = Symbol.for('quorlock.manualClock')
