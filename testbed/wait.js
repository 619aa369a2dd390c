'use strict'

// Helpers that wait for a condition instead of a fixed time. A healthy run continues as soon as the condition holds, so
// the timeouts only matter when a test fails.

const { setTimeout: sleep } = require('node:timers/promises')
const { performance } = require('node:perf_hooks')

/**
 * Resolves with the first truthy value of `condition` (sync or async). Rejects after `deadline` ms. A condition that
 * throws counts as "not yet", and the rejection shows its last error.
 */
async function waitFor(condition, { deadline = 20_000, every = 5, what = String(condition) } = {}) {
  const end = performance.now() + deadline
  let last
  for (;;) {
    try {
      const value = await condition()
      if (value) return value
      last = undefined
    } catch (error) {
      last = error
    }
    if (performance.now() >= end) {
      throw new Error(`still not true after ${deadline} ms: ${what}${last ? ` (${last.message})` : ''}`, {
        cause: last,
      })
    }
    await sleep(every)
  }
}

/** Settles like `promise`, but rejects if that takes longer than `ms`. */
async function withTimeout(ms, promise, what = 'the promise') {
  const timer = new AbortController()
  try {
    return await Promise.race([
      promise,
      sleep(ms, undefined, { signal: timer.signal }).then(() => {
        throw new Error(`${what} did not settle within ${ms} ms`)
      }),
    ])
  } finally {
    timer.abort()
  }
}

/** Runs `call` and resolves with `{ value | error, ms }`: the outcome and the time it took. */
async function measureCall(call) {
  const start = performance.now()
  try {
    const value = await call()
    return { value, ms: performance.now() - start }
  } catch (error) {
    return { error, ms: performance.now() - start }
  }
}

/** The state of a promise after at most `ms`: 'pending', 'resolved' or 'rejected'. */
async function getStateAfter(ms, promise) {
  const timer = new AbortController()
  const state = await Promise.race([
    promise.then(
      () => 'resolved',
      () => 'rejected',
    ),
    sleep(ms, 'pending', { signal: timer.signal }).catch(() => 'pending'),
  ])
  timer.abort()
  return state
}

/** Blocks the JavaScript thread, as a long synchronous computation does, but leaves the core to the other tests. */
function blockEventLoop(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

module.exports = { waitFor, withTimeout, measureCall, getStateAfter, blockEventLoop, sleep }
