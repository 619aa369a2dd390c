'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { runInLockContext, currentLock } = require('../../dist/nestjs/current-lock')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { waitFor } = require('../../testbed/wait')

test('currentLock() returns the innermost lock of the running method until that lock is released', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const [outer, inner] = await Promise.all([uniqueKey(), uniqueKey()].map((key) => redlock.acquire(key, 5000)))
  assert.equal(currentLock(), undefined)
  let later
  await runInLockContext(outer, async () => {
    await runInLockContext(inner, async () => {
      await new Promise(setImmediate)
      assert.equal(currentLock(), inner)
      await inner.release()
      assert.equal(currentLock(), undefined)
    })
    assert.equal(currentLock(), outer)
    later = waitFor(() => !outer.isHeld).then(currentLock)
  })
  assert.equal(currentLock(), undefined)
  await outer.release()
  assert.equal(await later, undefined)
})

test('currentLock() still returns a lock after it has been lost', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const lock = await redlock.acquire(uniqueKey(), 100)
  await runInLockContext(lock, async () => {
    await waitFor(() => lock.signal.aborted)
    assert.equal(currentLock(), lock)
  })
})
