// The real timers and the real clock of Node.js, and the `Clock` interface through which an instance reads the time.
//
// Test runners replace the global timers with fake ones. Vitest and node:test also replace those of node:timers,
// possibly before this file is loaded. Locks expire in real time, so every other file takes its timers from here.

import { performance } from 'node:perf_hooks'
import { scheduler } from 'node:timers/promises'

/** The source of time of an instance: `systemClock`, or the manual clock of a `FakeCluster`. */
export interface Clock {
  /** Monotonic time in milliseconds. */
  now(): number

  /** Calls `fn` once after `ms` milliseconds, and returns a function that cancels the timer. */
  after(ms: number, fn: () => void, options?: TimerOptions): () => void

  /**
   * Calls `fn` once the work that is ready to run has run. In real time, that is at the end of the event loop's turn.
   */
  defer(fn: () => void): void
}

export interface TimerOptions {
  /** If true, the timer does not keep the process alive. */
  unref?: boolean
}

/**
 * The promise form of `setTimeout`. `node:test` replaces the method on `scheduler` itself, but not on its prototype,
 * and other test runners leave it alone.
 */
const wait: (ms: number, options?: { signal?: AbortSignal; ref: boolean }) => Promise<void> = (
  Object.getPrototypeOf(scheduler).wait ?? scheduler.wait
).bind(scheduler)

/** Resolves when `setImmediate` would call back. Unlike that function, no test runner replaces it. */
export const endOfTurn = (): Promise<void> => scheduler.yield()

/** Monotonic time in milliseconds. Fake timers replace the method on `performance` itself, but not on its prototype. */
export const now: () => number = (Object.getPrototypeOf(performance).now ?? performance.now).bind(performance)

/**
 * Node.js builds an error for each `wait` that is aborted, which takes as long as a query. Most timeouts are cancelled
 * almost at once, so a timer begins with a short wait that is simply left to run out.
 */
const FIRST_STAGE_MS = 10

const LONGEST_TIMER_MS = 2 ** 31 - 1

/** The clock of every instance except a `TestRedlock`. */
export const systemClock: Clock = Object.freeze({
  now,

  after(ms: number, fn: () => void, { unref = false }: TimerOptions = {}) {
    const dueAt = now() + ms
    let isCancelled = false
    let controller: AbortController | undefined

    // The timer can still be cancelled between its expiry and the microtask that calls `fn`.
    const fire = () => {
      if (!isCancelled) fn()
    }
    const waitForTheRest = () => {
      if (isCancelled) return

      controller = new AbortController()
      const ignoreCancellation = () => {}
      wait(Math.max(1, Math.ceil(dueAt - now())), { signal: controller.signal, ref: !unref }).then(
        fire,
        ignoreCancellation,
      )
    }
    // A deadline may have passed already, and Node.js warns of a negative delay.
    const firstStageMs = Math.max(0, Math.min(ms, FIRST_STAGE_MS))
    wait(firstStageMs, { ref: !unref }).then(ms > FIRST_STAGE_MS ? waitForTheRest : fire)

    return () => {
      isCancelled = true
      // Without a reason, each cancellation would create a DOMException, which is slow.
      controller?.abort('cancelled')
    }
  },

  defer(fn: () => void) {
    endOfTurn().then(fn)
  },
})

/** Keeps the process alive until a promise has settled whose own work does not do that. */
export function keepProcessAlive<T>(promise: Promise<T>): Promise<T> {
  return promise.finally(systemClock.after(LONGEST_TIMER_MS, () => {}))
}

export function sleep(ms: number): Promise<void> {
  return wait(ms)
}

/**
 * Waits for a promise for at most `ms` milliseconds, and then rejects with the code `TIMEOUT` and the message
 * "`problem` within `ms` ms".
 *
 * After the event loop has been blocked, Node.js runs timers before it reads sockets. The rejection therefore waits for
 * the end of the turn, so that a reply that arrived in the meantime still counts.
 */
export function withTimeout<T>(ms: number, promise: T | PromiseLike<T>, problem: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancelTimer = systemClock.after(ms, () => endOfTurn().then(() => reject(timeoutError(problem, ms))))
    const settleWith =
      <Value>(settle: (value: Value) => void) =>
      (value: Value) => {
        cancelTimer()
        settle(value)
      }
    Promise.resolve(promise).then(settleWith(resolve), settleWith(reject))
  })
}

export function timeoutError(problem: string, ms: number): Error {
  return Object.assign(new Error(`${problem} within ${Math.round(ms)} ms`), { code: 'TIMEOUT' })
}
