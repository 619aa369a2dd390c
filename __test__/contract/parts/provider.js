'use strict'

// The reusable locks that createLock() returns.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { measureCall, waitFor } = require('../../../testbed/wait')

module.exports = (backend) => {
  test('a lock from createLock() can be acquired and released repeatedly', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey('{group}')
    for (const resource of [key, [uniqueKey('{group}'), key]]) {
      const lock = redlock.createLock(resource, { ttl: 5000 })
      assert.deepEqual(lock.resource, resource)
      assert.equal(lock.isHeld, false)
      assert.equal(await lock.release(), undefined)
      for (const release of [() => lock.release(), () => lock[Symbol.asyncDispose]()]) {
        assert.equal(await lock.tryAcquire(), true)
        assert.equal(lock.isHeld, true)
        await assert.rejects(lock.tryAcquire(), { code: 'ERR_LOCK_CONTENDED', reentrant: true })
        await release() // that of the refused caller
        assert.equal(await redlock.tryAcquire(key, 20_000), null)
        assert.equal(await release(), undefined)
        assert.equal(lock.isHeld, false)
      }
      assert.equal(await lock.release(), undefined)
    }
    assert.ok(await redlock.tryAcquire(key, 20_000))
  })

  test('createLock().tryAcquire() resolves with false if another caller holds the key until the timeout', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const resource = uniqueKey()
    const [one, other] = [redlock.createLock(resource, { ttl: 5000 }), redlock.createLock(resource, { ttl: 5000 })]
    assert.equal(await one.tryAcquire(), true)
    assert.equal(await other.tryAcquire(), false)
    assert.equal(other.isHeld, false)
    const refused = await measureCall(() => other.tryAcquire(200))
    assert.equal(refused.value, false)
    assert.ok(refused.ms >= 150 && refused.ms < 15_000, `${refused.ms} ms`)
    const waiting = other.tryAcquire(20_000)
    await waitFor(() => redlock.stats().waiting === 1)
    await one.release()
    assert.equal(await waiting, true)
    assert.equal(one.isHeld, false)
  })

  test('a waiting createLock().tryAcquire() rejects with the abort reason when its signal aborts', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const resource = uniqueKey()
    await redlock.acquire(resource, 20_000)
    const reason = new Error('enough')
    const controller = new AbortController()
    const waiting = measureCall(() =>
      redlock.createLock(resource, { ttl: 5000 }).tryAcquire(20_000, { signal: controller.signal }),
    )
    await waitFor(() => redlock.stats().waiting === 1)
    controller.abort(reason)
    assert.equal((await waiting).error, reason)
  })

  test('a lock from createLock() can be acquired again after it has expired', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lock = redlock.createLock(uniqueKey(), { ttl: 500 })
    assert.equal(await lock.tryAcquire(20_000), true)
    assert.ok(redlock.heldLocks().every(({ remaining }) => remaining <= 500))
    await waitFor(() => !lock.isHeld)
    assert.equal(await lock.extend(), false)
    assert.equal(await lock.tryAcquire(20_000), true)
  })

  test('a lock from createLock() ends up released if release() is called while tryAcquire() is pending', async (t) => {
    const lock = createRedlock(t, backend.nodes).createLock(uniqueKey(), { ttl: 5000 })
    const acquiring = lock.tryAcquire()
    await lock.release()
    assert.equal(await acquiring, true)
    assert.equal(lock.isHeld, false)
  })

  test('createLock().extend() resolves with true while the lock is held, and with false otherwise', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lock = redlock.createLock(uniqueKey(), { ttl: 5000 })
    assert.equal(await lock.extend(), false)
    await lock.tryAcquire(20_000)
    assert.equal(await lock.extend(20_000), true)
    assert.equal(await lock.extend(), true)
    await lock.release()
    assert.equal(await lock.extend(), false)
    assert.equal(lock.isHeld, false)
  })
}
