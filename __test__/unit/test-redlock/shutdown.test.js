'use strict'

// Whom a shutdown waits for, and whom it refuses. faults/slow.test.js has its wait for silent nodes.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { RedlockClosedError } = require('../../..')
const { getControl } = require('../../../dist/runtime/control')
const { useVirtualTime } = require('../../helpers/virtual-time')
const { open, openWithFallback, outcome } = require('./helpers')

test('close() waits until every lock from acquire() is released, and no longer', async (t) => {
  const redlock = open(t)
  const locks = [await redlock.acquire('a', 60_000), await redlock.acquire('b', 60_000)]
  const closing = outcome(redlock.close({ timeout: 5000 }))

  for (const lock of locks) {
    await redlock.advance(2000)
    assert.deepEqual([closing.state, lock.isHeld], ['pending', true])
    await lock.release()
  }
  await redlock.settled()
  assert.equal(closing.state, 'resolved')
})

for (const [method, end] of Object.entries({
  'close()': (redlock) => redlock.close(),
  'reset()': (redlock) => redlock.reset(),
  'loseLock()': (redlock) => redlock.loseLock('a'),
})) {
  test(`${method} of a TestRedlock frees all keys of an unreleased lock, so that it cannot block the next test`, async (t) => {
    const redlock = open(t)
    const next = open(t, { with: redlock })
    await redlock.acquire(['a', 'b'], 60_000)

    await end(redlock)
    assert.notEqual(await next.tryAcquire(['a', 'b'], 60_000), null)
  })
}

test('close() rejects a query that is in flight', async (t) => {
  const redlock = open(t)
  const query = outcome(redlock.inspectLock('key'))
  await redlock.close()
  assert.ok(query.error instanceof RedlockClosedError)
})

test('during close(), a callback that has transferred its lock cannot wait for the key without the ticket', async (t) => {
  const redlock = open(t)
  const call = await redlock.withLock('key', 5000, async (lock) => {
    await lock.transfer(60_000)
    redlock.close({ timeout: 5000 })
    const call = outcome(redlock.acquire('key', 5000))
    await redlock.settled()
    return { ...call }
  })
  assert.ok(call.error instanceof RedlockClosedError)
})

for (const [place, downCount] of [
  ['at the nodes', 0],
  ['in the fallback', 3],
]) {
  test(`once a shutdown has begun, each call waits ${place} for the limit, and a free key is still granted`, async (t) => {
    const { nodes, redlock } = openWithFallback(t, 'local', { with: useVirtualTime(t) })
    await nodes.failNodes(downCount)
    await nodes.advance(3000)
    await redlock.acquire('busy', 60_000)

    const earlier = outcome(redlock.acquire('busy', 5000))
    await nodes.advance(5000)
    getControl(redlock).beginShutdown(1000)
    await nodes.advance(500)
    const later = outcome(redlock.acquire('busy', 5000))

    for (const call of [earlier, later]) {
      await nodes.advance(499)
      assert.equal(call.state, 'pending')
      await nodes.advance(1)
      assert.ok(call.error instanceof RedlockClosedError)
    }
    assert.equal((await redlock.acquire('free', 5000)).isHeld, true)
  })

  test(`the last step of a shutdown rejects a call that waits ${place}, and leaves the holder its lock`, async (t) => {
    const { nodes, redlock } = openWithFallback(t, 'local')
    await nodes.failNodes(downCount)
    await nodes.advance(3000)
    const lock = await redlock.acquire('busy', 60_000)
    const waiter = outcome(redlock.acquire('busy', 5000))

    getControl(redlock).drain()
    await nodes.settled()
    assert.ok(waiter.error instanceof RedlockClosedError)
    assert.equal(lock.isHeld, true)
  })
}

test('during a shutdown, the limit of a call that has ended does not end a later call', async (t) => {
  const redlock = useVirtualTime(t)
  await redlock.acquire('busy', 60_000)
  getControl(redlock).beginShutdown(1000)
  await redlock.withLock('free', 5000, () => {})
  await redlock.advance(500)

  const later = outcome(redlock.acquire('busy', 5000))
  await redlock.advance(999)
  assert.deepEqual([later.state, redlock.stats().waiting], ['pending', 1])
})
