'use strict'

// What captureAsyncContext() does for cls-hooked is tested in integration/lifecycle/cls-hooked.test.js, and what it keeps
// in memory in retention.test.js.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { test } = require('node:test')
const { setImmediate: nextTurn } = require('node:timers/promises')
const { captureAsyncContext } = require('../../dist/runtime/async-context')

test('each task runs in the captured context, even if an earlier task has changed its own', async () => {
  const storage = new AsyncLocalStorage()
  const run = storage.run('captured', captureAsyncContext)
  const readAndChange = () => {
    const seen = storage.getStore()
    storage.enterWith('changed')
    return seen
  }

  for (let round = 0; round < 2; round += 1) {
    const seen = await storage.run('caller', () => Promise.all([run(readAndChange), run(readAndChange)]))
    assert.deepEqual(seen, ['captured', 'captured'])
  }
})

test('tasks start once each, in order, and before the next turn of the event loop', async () => {
  const run = captureAsyncContext()
  const turn = nextTurn()
  const started = []

  run(() => started.push('first'))
  run(() => run(() => started.push('nested')))
  run(() => started.push('second'))

  await turn
  assert.deepEqual(started, ['first', 'second', 'nested'])
})

test('a task that throws, rejects or hangs does not affect other tasks', async () => {
  const run = captureAsyncContext()
  const error = new Error('broken')

  run(() => new Promise(() => {}))
  const failures = [() => assert.fail(error), () => Promise.reject(error)].map((task) =>
    assert.rejects(run(task), error),
  )
  assert.equal(await run(() => 'beside them'), 'beside them')

  await Promise.all(failures)
  assert.equal(await run(() => 'after them'), 'after them')
})
