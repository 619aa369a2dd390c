'use strict'

// The lock of createLock() must not let a rival in beside its holder: neither through a TTL that nobody has chosen, nor
// through a second request that shares the object by mistake.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { FallbackLock } = require('../../..')
const { open } = require('./helpers')

const TTL = 1000

/** Returns an object whose lock is held, and a function that tells whether another process can get its key. */
async function holdShared(t) {
  const redlock = open(t)
  const rival = open(t, { with: redlock })
  const mutex = redlock.createLock('report', { ttl: TTL })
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

test('createLock() needs a TTL that somebody has chosen, and points to withLock', async (t) => {
  const refusal = { name: 'TypeError', message: /^ttl must .*withLock/ }
  for (const redlock of [open(t), open(t, { defaultTtl: undefined }), new FallbackLock(open(t), 'local')]) {
    assert.throws(() => redlock.createLock('report'), refusal)
    assert.throws(() => redlock.createLock('report', { ttl: undefined, shared: true }), refusal)
  }

  const redlock = open(t, { defaultTtl: 7000 })
  assert.equal(await redlock.createLock('report').tryAcquire(), true)
  await redlock.advance(6500)
  assert.equal(await redlock.isLocked('report'), true)
})

test('createLock() takes neither renew nor maxHold', (t) => {
  for (const option of [{ renew: true }, { maxHold: 60_000 }]) {
    assert.throws(() => open(t).createLock('report', { ttl: TTL, ...option }), { code: 'ERR_INVALID_ARG_VALUE' })
  }
})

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

test('if a refused caller never calls release(), the lock expires, and the object works as before', async (t) => {
  const { redlock, mutex, isFree } = await holdShared(t)
  await assert.rejects(mutex.tryAcquire(), REFUSED)

  await mutex.release()
  assert.equal(await isFree(), false)
  await redlock.advance(2 * TTL)
  assert.equal(await isFree(), true)

  assert.equal(await mutex.tryAcquire(), true)
  await mutex.release()
  assert.equal(await isFree(), true)
})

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
  const { redlock, mutex, isFree } = await holdShared(t)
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
