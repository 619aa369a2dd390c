'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { runInLockContext, currentLock } = require('../../dist/nestjs/current-lock')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { waitFor } = require('../../testbed/wait')

test('currentLock() returns the innermost lock of the running method, whose signal stops work that outlives it', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const [outer, inner] = await Promise.all([uniqueKey(), uniqueKey()].map((key) => redlock.acquire(key, 5000)))
  assert.equal(currentLock(), undefined)
  let later
  await runInLockContext(outer, async () => {
    await runInLockContext(inner, async () => {
      await new Promise(setImmediate)
      assert.equal(currentLock(), inner)
      await inner.release()
      assert.equal(currentLock(), inner)
    })
    assert.equal(currentLock(), outer)
    later = waitFor(() => !outer.isHeld).then(() => currentLock()?.signal.throwIfAborted())
  })
  assert.equal(currentLock(), undefined)
  await Promise.all([outer.release(), assert.rejects(later, { name: 'AbortError' })])
})

test('currentLock() still returns a lock after it has been lost', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const lock = await redlock.acquire(uniqueKey(), 100)
  await runInLockContext(lock, async () => {
    await waitFor(() => lock.signal.aborted)
    assert.equal(currentLock(), lock)
  })
})
