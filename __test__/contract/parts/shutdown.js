'use strict'

// What happens to calls and held locks while an instance shuts down.

const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const { once } = require('node:events')
const { test } = require('node:test')
const assert = require('node:assert/strict')
const { createRedlock, uniqueKey, RedlockClosedError } = require('../../helpers/quorlock')
const { measureCall, waitFor, withTimeout } = require('../../../testbed/wait')

const WAIT = { wait: 60_000 }

module.exports = (backend) => {
  const isInMemory = () => String(backend.nodes).startsWith('memory')

  test('an instance that is shutting down rejects new and waiting calls, but renews held locks until their work ends', async (t) => {
    const [redlock, other] = [createRedlock(t, backend.nodes), createRedlock(t, backend.nodes)]
    const [held, taken] = [uniqueKey(), uniqueKey()]
    await other.acquire(taken, 20_000)
    let finish
    const running = redlock.withLock(held, 4000, () => new Promise((resolve) => (finish = resolve)))
    const waiting = measureCall(() => redlock.acquire(taken, 5000, WAIT))
    await waitFor(() => finish && redlock.stats().waiting === 1)
    const assertRejectsCalls = async () => {
      for (const call of [
        () => redlock.acquire(taken, 5000),
        () => redlock.tryAcquire(taken, 5000),
        () => redlock.withLock(taken, 5000, assert.fail),
        () => redlock.createLock(taken, { ttl: 5000 }).tryAcquire(),
        () => redlock.connect(),
        () => redlock.inspectLock(taken),
      ]) {
        await assert.rejects(call, { name: 'RedlockClosedError', code: 'ERR_REDLOCK_CLOSED' })
      }
    }
    redlock[Symbol.for('quorlock.control')].drain()
    assert.ok((await waiting).error instanceof RedlockClosedError)
    await assertRejectsCalls()
    const { extended } = redlock.stats()
    const closing = redlock.close({ timeout: 60_000 })
    await waitFor(() => redlock.stats().extended > extended + 1, { what: 'renewals during close()' })
    assert.equal(await other.tryAcquire(held, 20_000), null)
    finish('done')
    assert.equal(await running, 'done')
    await closing
    await assertRejectsCalls()
    assert.ok(redlock.stats().nodes.every((node) => node.state === 'closed'))
    assert.deepEqual(redlock.heldLocks(), [])
  })

  test('close() leaves the key of a lock with holdForTtl taken, even if it has to end that lock during its callback', async (t) => {
    const [redlock, other] = [createRedlock(t, backend.nodes), createRedlock(t, backend.nodes)]
    const [kept, plain] = [uniqueKey(), uniqueKey()]
    const startWork = (key, options) =>
      new Promise((onStart) => {
        const work = ({ signal }) => {
          onStart()
          return once(signal, 'abort')
        }
        redlock.withLock(key, 60_000, work, options)
      })
    await Promise.all([startWork(kept, { holdForTtl: true }), startWork(plain)])

    await redlock.close({ timeout: 0 })
    assert.equal(await other.tryAcquire(kept, 20_000), null)
    assert.equal(await other.isLocked(plain), !isInMemory())
  })

  test('close() frees an unreleased lock only in memory, and elsewhere does not count it as released', async (t) => {
    const [redlock, other] = [createRedlock(t, backend.nodes), createRedlock(t, backend.nodes)]
    const key = uniqueKey()
    const outcomes = []
    const record = (message) => message.key === key && outcomes.push(message.outcome)
    subscribe('quorlock:release', record)
    t.after(() => unsubscribe('quorlock:release', record))
    const lock = await redlock.acquire(key, 60_000)
    const released = once(lock.signal, 'abort').then(() => lock.release())

    await redlock.close({ timeout: 0 })
    assert.equal(lock.signal.reason.reason, 'closed')

    const result = isInMemory() ? 'released' : 'expired'
    assert.deepEqual([await released, outcomes], [result, [result]])
    assert.equal(redlock.stats().released, isInMemory() ? 1 : 0)
    assert.equal(await other.isLocked(key), !isInMemory())
  })

  test('close() does not wait for a withLock() callback that has already released its lock', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    let finish
    const running = redlock.withLock(uniqueKey(), 60_000, async (lock) => {
      await lock.release()
      await new Promise((resolve) => (finish = resolve))
    })
    await waitFor(() => finish)
    await withTimeout(20_000, redlock.close({ timeout: 60_000 }), 'close()')
    finish()
    await running
  })
}
