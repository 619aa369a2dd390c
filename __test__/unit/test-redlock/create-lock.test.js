'use strict'

// Two requests share one object from createLock() by mistake. The refused one must not let a rival in beside the holder.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { open } = require('./helpers')

const TTL = 1000
const MAX_HOLD = 10 * TTL

/** Returns an object whose lock is held, and a function that tells whether another process can get its key. */
async function holdShared(t, options) {
  const redlock = open(t, { maxHold: MAX_HOLD })
  const rival = open(t, { with: redlock })
  const mutex = redlock.createLock('report', { ttl: TTL, ...options })
  assert.equal(await mutex.tryAcquire(), true)
  return { redlock, mutex, isFree: async () => (await rival.tryWithLock('report', TTL, () => true)) === true }
}

async function tryWithFinally(mutex) {
  try {
    await mutex.tryAcquire()
  } finally {
    await mutex.release()
  }
}

const REFUSED = { reentrant: true }

test('the release() of refused callers leaves the key to the holder, whose own release() frees it', async (t) => {
  const { mutex, isFree } = await holdShared(t)
  await Promise.all([1, 2, 3].map(() => assert.rejects(tryWithFinally(mutex), REFUSED)))
  assert.deepEqual([mutex.isHeld, await isFree()], [true, false])

  await mutex.release()
  assert.equal(await isFree(), true)
})

test('the release() of a caller that is refused during the acquisition leaves the key to the holder', async (t) => {
  const { mutex, isFree } = await holdShared(t)
  await mutex.release()

  const first = mutex.tryAcquire()
  await assert.rejects(tryWithFinally(mutex), REFUSED)
  assert.deepEqual([await first, await isFree()], [true, false])
})

test("a refused caller's release() does not stop the renewal of the holder's lock", async (t) => {
  const { redlock, mutex, isFree } = await holdShared(t, { renew: true })
  await assert.rejects(mutex.tryAcquire(), REFUSED)
  await redlock.advance(1)
  await mutex.release()
  await redlock.advance(5 * TTL)
  assert.deepEqual([mutex.isHeld, await isFree()], [true, false])
})

for (const renew of [false, true]) {
  test(`if a refused caller never calls release(), the lock expires, and the object works as before (renew: ${renew})`, async (t) => {
    const { redlock, mutex, isFree } = await holdShared(t, { renew })
    await assert.rejects(mutex.tryAcquire(), REFUSED)

    await mutex.release()
    assert.equal(await isFree(), false)
    await redlock.advance(renew ? MAX_HOLD + TTL : TTL)
    assert.equal(await isFree(), true)

    assert.equal(await mutex.tryAcquire(), true)
    await mutex.release()
    assert.equal(await isFree(), true)
  })
}

test('the late release() of a caller that was refused during a failed acquisition leaves the next holder alone', async (t) => {
  const { redlock, mutex, isFree } = await holdShared(t)
  await mutex.release()
  const other = await redlock.acquire('report', TTL)

  const first = tryWithFinally(mutex)
  await assert.rejects(mutex.tryAcquire(), REFUSED)
  await first
  await other.release()

  assert.equal(await mutex.tryAcquire(), true)
  await mutex.release() // that of the refused caller
  assert.equal(await isFree(), false)
  await mutex.release()
  assert.equal(await isFree(), true)
})

test('if neither a failed caller nor a refused one calls release(), the object works as before after a TTL', async (t) => {
  const { redlock, mutex, isFree } = await holdShared(t, { renew: true })
  await mutex.release()
  await redlock.acquire('report', TTL)

  const first = mutex.tryAcquire()
  await assert.rejects(mutex.tryAcquire(), REFUSED)
  assert.equal(await first, false)
  await redlock.advance(2 * TTL)

  assert.equal(await mutex.tryAcquire(), true)
  await mutex.release()
  assert.equal(await isFree(), true)
})

test('the late release() of a caller that has waited for longer than the TTL leaves the next holder alone', async (t) => {
  const { redlock, mutex, isFree } = await holdShared(t)
  await mutex.release()
  const other = await redlock.acquire('report', TTL, { renew: true })

  const first = mutex.tryAcquire(2 * TTL)
  await assert.rejects(mutex.tryAcquire(), REFUSED)
  await redlock.advance(2 * TTL + 100)
  assert.equal(await first, false)
  await other.release()

  assert.equal(await mutex.tryAcquire(), true)
  await mutex.release() // that of the first caller
  assert.equal(await isFree(), false)
})
