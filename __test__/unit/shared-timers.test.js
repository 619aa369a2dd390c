'use strict'

// The timeouts of Postgres calls, which share their timers.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { test } = require('node:test')
const clock = require('../../dist/runtime/clock')
const { sharedTimers } = require('../../dist/runtime/shared-timers')
const { useVirtualTime } = require('../helpers/virtual-time')

test('each timeout ends at its own time, whichever of the others are cancelled', async (t) => {
  const time = useVirtualTime(t)
  const start = clock.now()
  const ended = []
  const cancels = []
  for (const name of 'abcde') {
    cancels.push(sharedTimers.after(1000, () => ended.push([name, clock.now() - start])))
    await time.advance(100)
  }

  for (const index of [0, 2, 2, 4]) cancels[index]()
  sharedTimers.after(1000, () => ended.push(['f', clock.now() - start]))
  await time.advance(2000)

  assert.deepEqual(Object.fromEntries(ended), { b: 1100, d: 1300, f: 1500 })
})

test('a stream of cancelled timeouts needs one timer, which is cancelled soon after the last of them', async (t) => {
  const time = useVirtualTime(t)
  const cancelTimer = t.mock.fn()
  const startTimer = t.mock.method(clock.systemClock, 'after', () => cancelTimer)

  for (let i = 0; i < 1000; i += 1) sharedTimers.after(2000, assert.fail)()
  await time.advance(100)

  assert.deepEqual([startTimer.mock.callCount(), cancelTimer.mock.callCount()], [1, 1])
})

test('a timeout does not end in the async context of another caller', async () => {
  const request = new AsyncLocalStorage()
  const { promise, resolve } = Promise.withResolvers()

  request.run('first', () => sharedTimers.after(20, () => {}))
  request.run('second', () => sharedTimers.after(20, () => resolve(request.getStore())))

  assert.equal(await promise, undefined)
})
