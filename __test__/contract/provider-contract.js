'use strict'

// What every kind of instance promises, wherever its locks come from. Some warnings appear only once per process, so each
// kind runs this contract in a test file of its own.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { Readable } = require('node:stream')
const { describe, test } = require('node:test')
const { describeContention } = require('./contention-contract')
const { LockContendedError, LockLostError, RedlockClosedError, uniqueKey } = require('../helpers/quorlock')
const { captureWarnings } = require('../helpers/warnings')
const { recordMessages } = require('../integration/metrics/helpers')
const { waitFor } = require('../../testbed/wait')

const TTL = 20_000

/**
 * @param {object} kind
 * @param {(t, options?) => Promise<{ locks, subject? }>} kind.open creates an instance that is closed after test `t`.
 * `subject` is what its diagnostics messages name, if that is not the instance itself
 * @param {(t) => Promise<object>} [kind.openInOutage] creates an instance that cannot reach its store
 * @param {boolean} [kind.isDegraded] whether the locks come from a fallback
 * @param {boolean} [kind.hasTickets] whether the locks can be transferred
 */
function describeProviderContract(name, { open, openInOutage, isDegraded = false, hasTickets = !isDegraded }) {
  describe(name, () => {
    describeContention({ open, openInOutage })

    test('withLock holds the lock while the callback runs, and resolves with its result', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()

      const seen = await locks.withLock(key, TTL, async (lock) => [lock.degraded, await locks.tryAcquire(key, TTL)])

      assert.deepEqual(seen, [isDegraded, null])
      assert.ok(await locks.tryAcquire(key, TTL))
    })

    test('transfer() gives a ticket only for a lock on the nodes, and leaves any other lock held', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const lock = await locks.acquire(key, TTL)

      if (hasTickets) {
        await locks.withLock(key, TTL, () => {}, { ticket: await lock.transfer(TTL) })
      } else {
        await assert.rejects(lock.transfer(TTL), { code: 'ERR_INVALID_STATE', message: /Postgres|fallback/ })
        assert.equal(lock.isHeld, true)
        assert.equal(await lock.release(), 'released')
      }
    })

    test("withLock releases the lock and rejects with the callback's own error", async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const failure = new LockContendedError('about some other lock')

      for (const method of ['withLock', 'tryWithLock']) {
        const call = locks[method](key, TTL, () => Promise.reject(failure))
        await assert.rejects(call, (error) => error === failure)
      }
      assert.ok(await locks.tryAcquire(key, TTL))
    })

    test('withLock passes a returned stream on, but rejects a generator, whose work would not begin under the lock', async (t) => {
      const { locks } = await open(t)
      const stream = Readable.from(['a row'])
      function* rows() {}

      assert.deepEqual(await (await locks.withLock(uniqueKey(), TTL, () => stream)).toArray(), ['a row'])
      await assert.rejects(
        locks.withLock(uniqueKey(), TTL, () => rows()),
        { code: 'ERR_INVALID_ARG_VALUE' },
      )
    })

    test('the signal aborts with an AbortError when the lock is released or kept, which is not a loss', async (t) => {
      const { locks } = await open(t)
      const lost = []
      locks.on('lost', (loss) => lost.push(loss))

      for (const options of [{}, { holdForTtl: true }, { throwIfLost: true }]) {
        const { signal } = await locks.withLock(uniqueKey(), TTL, ({ signal }) => ({ signal }), options)
        assert.equal(signal.aborted, true)
        assert.throws(() => signal.throwIfAborted(), { name: 'AbortError', message: /has been released/ })
      }

      const unread = await locks.acquire(uniqueKey(), TTL)
      await unread.release()
      assert.equal(unread.signal.reason.name, 'AbortError')
      assert.deepEqual(lost, [])
    })

    test('a held lock makes acquire and withLock reject, and tryAcquire and tryWithLock skip', async (t) => {
      const { locks, subject = locks } = await open(t)
      const key = uniqueKey()
      const published = recordMessages(t, 'quorlock:acquire', subject)
      await locks.acquire(key, TTL)

      await assert.rejects(locks.acquire(key, TTL, { wait: 0 }), LockContendedError)
      await assert.rejects(locks.withLock(key, TTL, assert.fail, { wait: 0 }), LockContendedError)
      assert.equal(await locks.tryAcquire(key, TTL), null)
      assert.equal(await locks.tryWithLock(key, TTL, assert.fail), undefined)

      const outcomes = published.map(({ outcome }) => outcome)
      assert.deepEqual(outcomes, ['acquired', 'contended', 'contended', 'skipped', 'skipped'])
      assert.equal(published[0].degraded, isDegraded)
    })

    test('every method that adds a listener rejects an unknown event', async (t) => {
      const { locks } = await open(t)

      for (const method of ['on', 'once', 'addListener', 'prependListener', 'prependOnceListener']) {
        assert.throws(() => locks[method]('lose', assert.fail), { code: 'ERR_INVALID_ARG_VALUE' }, method)
      }
    })

    test('a signal ends a waiting call with its reason', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      await locks.acquire(key, TTL)

      const controller = new AbortController()
      const call = locks.withLock(key, TTL, assert.fail, { wait: Infinity, signal: controller.signal })
      controller.abort(new Error('enough'))

      await assert.rejects(call, (error) => error === controller.signal.reason)
    })

    test('a signal that has already aborted refuses a call whose key is free', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const signal = AbortSignal.abort(new Error('enough'))
      const isReason = (error) => error === signal.reason

      await assert.rejects(locks.withLock(key, TTL, assert.fail, { signal }), isReason)
      await assert.rejects(locks.tryWithLock(key, TTL, assert.fail, { signal }), isReason)
      await assert.rejects(locks.acquire(key, TTL, { signal }), isReason)
      await assert.rejects(locks.tryAcquire(key, TTL, { signal }), isReason)

      assert.equal(await locks.withLock(key, TTL, () => 'undone'), 'undone')
    })

    test('holdForTtl keeps the key taken after the callback, and the release message says so', async (t) => {
      const { locks, subject = locks } = await open(t)
      const key = uniqueKey()
      const published = recordMessages(t, 'quorlock:release', subject)

      await locks.withLock(key, TTL, () => {}, { holdForTtl: true })

      assert.equal(await locks.tryAcquire(key, TTL), null)
      assert.deepEqual(
        published.map(({ outcome }) => outcome),
        ['heldForTtl'],
      )
    })

    test('deferRelease keeps the lock after the call has resolved, until release is called', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const releases = []

      assert.equal(
        await locks.withLock(key, TTL, () => 'done', { maxHold: Infinity, deferRelease: (fn) => releases.push(fn) }),
        'done',
      )
      assert.equal(await locks.tryAcquire(key, TTL), null)

      releases[0]()
      await locks.acquire(key, TTL, { wait: TTL / 2 })
    })

    test('a deferRelease hook that rejects causes a warning, and the lock is released', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const warnings = captureWarnings(t, 'DEFER_RELEASE')

      await locks.withLock(key, TTL, () => {}, {
        maxHold: Infinity,
        deferRelease: () => Promise.reject(new Error('no transaction')),
      })

      await locks.acquire(key, TTL, { wait: TTL / 2 })
      await waitFor(() => warnings.length === 1)
      assert.match(warnings[0], /no transaction$/)
    })

    test('an expired lock emits lost, publishes one message and causes no warning', async (t) => {
      const { locks, subject = locks } = await open(t)
      const published = recordMessages(t, 'quorlock:lost', subject)
      const warnings = captureWarnings(t, 'LOST')
      const events = []
      locks.on('lost', (event) => events.push(event))

      const outlive = (lock) => waitFor(() => events.length > 0).then(() => lock)
      const { key, id } = await locks.withLock(uniqueKey(), 1000, outlive, { renew: false })
      await new Promise(setImmediate) // Node.js emits warnings in the next tick

      assert.deepEqual(events, [{ key, permit: 0, id, reason: 'expired' }])
      assert.deepEqual([published.length, warnings], [1, []])
    })

    test('throwIfLost rejects the result of a callback whose lock close() has ended', async (t) => {
      const { locks } = await open(t)
      const lost = once(locks, 'lost')

      const closeAndReturn = () => locks.close({ timeout: 0 }).then(() => 'result')
      const call = locks.withLock(uniqueKey(), TTL, closeAndReturn, { throwIfLost: true })

      await assert.rejects(call, (error) => error instanceof LockLostError && error.result === 'result')
      assert.equal((await lost)[0].reason, 'closed')
    })

    test('a loss that nobody watches for causes a warning while the callback is still running', async (t) => {
      const { locks } = await open(t)
      const warnings = captureWarnings(t, 'LOST')

      await locks.withLock(uniqueKey(), 1000, () => waitFor(() => warnings.length > 0), { renew: false })

      assert.match(warnings[0], /^lost the lock .* Some of its work may have run without it/)
    })

    test('batch serves the callers that wait for a key under one lock', async (t) => {
      const { locks } = await open(t)
      const countBatch = locks.batch(uniqueKey(), TTL, (items) => items.map(() => items.length))

      assert.deepEqual(await Promise.all([countBatch(), countBatch(), countBatch()]), [3, 3, 3])
    })

    test('createLock returns an object that can be acquired again after its release', async (t) => {
      const { locks } = await open(t)
      const key = uniqueKey()
      const [lock, rival] = [locks.createLock(key, { ttl: TTL }), locks.createLock(key, { ttl: TTL })]

      assert.deepEqual([await lock.tryAcquire(), await rival.tryAcquire(), await lock.extend()], [true, false, true])
      await lock.release()
      assert.equal(await lock.tryAcquire(), true)
    })

    test(`runAsLeader ${isDegraded ? 'elects nobody' : 'elects a leader'}, and ends on close()`, async (t) => {
      const { locks } = await open(t)
      const warnings = captureWarnings(t, 'LEADER')
      const lead = t.mock.fn(({ signal }) => once(signal, 'abort'))

      const campaign = locks.runAsLeader(uniqueKey(), TTL, lead)
      await waitFor(() => (isDegraded ? warnings.length : lead.mock.callCount()) > 0)
      await locks.close()
      await campaign

      assert.equal(lead.mock.callCount(), isDegraded ? 0 : 1)
    })

    test('on() rejects an event that is not public', async (t) => {
      const { locks } = await open(t)

      for (const event of ['refused', 'warned', 'failure', 'warning']) {
        assert.throws(() => locks.on(event, () => {}), { code: 'ERR_INVALID_ARG_VALUE' })
      }
    })

    test('disposing of the instance closes it', async (t) => {
      const { locks } = await open(t)

      await locks[Symbol.asyncDispose]()

      await assert.rejects(locks.acquire(uniqueKey(), TTL), RedlockClosedError)
      await assert.rejects(locks.tryWithLock(uniqueKey(), TTL, assert.fail), RedlockClosedError)
    })
  })
}

module.exports = { describeProviderContract }
