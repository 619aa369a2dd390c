'use strict'

// The `deferRelease` option of withLock(), when it calls `release` early or never, or when it fails.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { test } = require('node:test')
const { open, outcome } = require('./helpers')

const never = () => {}

test('a renewed lock with `deferRelease` needs a `maxHold`, on the call, or a finite one on the instance', async (t) => {
  const redlock = open(t)
  for (const instance of [redlock, open(t, { maxHold: Infinity })]) {
    for (const method of ['withLock', 'tryWithLock']) {
      await assert.rejects(instance[method]('key', 1000, assert.fail, { deferRelease: never }), {
        code: 'ERR_INVALID_ARG_VALUE',
        message: /^maxHold must be set beside deferRelease, in the same call, .* for ever/,
      })
    }
  }
  assert.equal(await redlock.isLocked('key'), false)

  assert.equal(await redlock.withLock('a', 1000, () => 1, { deferRelease: never, maxHold: Infinity }), 1)
  assert.equal(await redlock.withLock('b', 1000, () => 2, { deferRelease: never, renew: false }), 2)
  assert.equal(await open(t, { maxHold: 30_000 }).withLock('c', 1000, () => 3, { deferRelease: never }), 3)
})

test('if `deferRelease` releases early, the lock is still held until the callback has ended', async (t) => {
  const redlock = open(t)
  let finish
  const work = () => new Promise((resolve) => (finish = resolve))
  const call = redlock.withLock('key', 1000, work, { maxHold: Infinity, deferRelease: (release) => release() })

  await redlock.advance(2500)
  assert.equal(await redlock.isLocked('key'), true)

  finish()
  await call
  await redlock.settled()
  assert.equal(await redlock.isLocked('key'), false)
})

test('if `deferRelease` releases early, the caller can still check the signal that the callback returns', async (t) => {
  const signal = await open(t).withLock('key', 1000, (lock) => lock.signal, {
    maxHold: Infinity,
    deferRelease: (release) => release(),
  })
  assert.equal(signal.aborted, false)
})

test('`deferRelease` creates no signal unless the holder reads it', async (t) => {
  const redlock = open(t)
  const { mock } = t.mock.method(AbortController.prototype, 'abort')
  const countReleased = () => mock.calls.filter(({ arguments: [reason] }) => reason?.code === 'ABORT_ERR').length
  const options = { maxHold: Infinity, deferRelease: (release) => release() }

  await redlock.withLock('key', 1000, () => {}, options)
  await redlock.settled()
  assert.equal(countReleased(), 0)

  await redlock.withLock('key', 1000, (lock) => lock.signal, options)
  await redlock.settled()
  assert.equal(countReleased(), 1)
})

test('if `deferRelease` never releases, the lock is lost after `maxHold`, and close() returns without waiting', async (t) => {
  const redlock = open(t)
  const lock = await redlock.withLock('key', 1000, (held) => held, { deferRelease: never, maxHold: 3000 })
  await redlock.advance(2500)
  assert.ok(lock.isHeld, 'it is renewed')
  await redlock.advance(2000)
  assert.equal(lock.signal.reason.reason, 'maxHold')
  const closed = outcome(redlock.close({ timeout: 60_000 }))
  await new Promise(setImmediate)
  assert.equal(closed.state, 'resolved')
})

test('if the promise of `deferRelease` rejects, the lock is released after the callback, and a warning says why', async (t) => {
  const redlock = open(t)
  const warned = once(process, 'warning')
  const wrong = async (_release, result) => (await result).getStream()
  assert.equal(await redlock.withLock('key', 1000, () => 'text', { maxHold: Infinity, deferRelease: wrong }), 'text')
  const [{ code, message }] = await warned
  assert.deepEqual([code, /getStream is not a function/.test(message)], ['QUORLOCK_DEFER_RELEASE', true])
  await redlock.settled()
  assert.equal(redlock.stats().held, 0)

  // The caller hears of its own error.
  const unexpected = (warning) => assert.fail(warning)
  process.on('warning', unexpected)
  t.after(() => process.off('warning', unexpected))
  const failure = new Error('mine')
  await assert.rejects(
    redlock.withLock('key', 1000, () => Promise.reject(failure), { maxHold: Infinity, deferRelease: wrong }),
    (error) => error === failure,
  )
  await redlock.settled()
  assert.equal(redlock.stats().held, 0)
})

test('withLock() does not mistake a result with a `subscribe` method for an Observable', async (t) => {
  const user = { subscribe: () => assert.fail('the user was subscribed') }
  // The caller would wait for this promise if the result were an Observable.
  const deferRelease = () => new Promise(never)
  assert.equal(await open(t).withLock('key', 1000, () => user, { maxHold: Infinity, deferRelease }), user)
})

test('withLock() rejects a deferRelease option that is not a function', async (t) => {
  const message = /^deferRelease must be a function, like \(release\) => runOnTransactionComplete\(release\); got true$/
  await assert.rejects(open(t).withLock('key', 1000, assert.fail, { deferRelease: true }), {
    name: 'TypeError',
    message,
  })
})
