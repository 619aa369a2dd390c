'use strict'

// lib/runtime/clock.ts evades mocked timers on purpose, so a test of its users replaces its exports instead.

const clockModule = require('../../dist/runtime/clock')
const { PARTS } = require('../../dist/runtime/symbols')
const { TestRedlock } = require('../../dist/testing')

/**
 * Stops the real time of `lib/` until the test ends, and returns a TestRedlock whose `advance()` moves it. The native
 * engine of a plain Redlock keeps its real time. No other test of the file may run meanwhile.
 */
function useVirtualTime(t) {
  const time = new TestRedlock()
  const { clock } = time[PARTS]().settings
  const real = { ...clockModule }

  clockModule.systemClock = { ...real.systemClock, now: () => clock.now(), after: (ms, fn) => clock.after(ms, fn) }
  clockModule.now = () => clock.now()
  clockModule.sleep = (ms) => new Promise((resolve) => clock.after(ms, resolve))

  t.after(async () => {
    await time.advance(60_000) // Otherwise a test that has failed might hang in its clean-up.
    Object.assign(clockModule, real)
    await time.close()
  })
  return time
}

module.exports = { useVirtualTime }
