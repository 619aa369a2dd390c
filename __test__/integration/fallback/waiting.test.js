'use strict'

// Calls that wait while a FallbackLock switches, and calls that are ended at the very moment at which the fallback grants
// their lock.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { openWithNodesDown } = require('./unreachable-nodes')
const { overrideTiming, uniqueKey, RedlockClosedError } = require('../../helpers/quorlock')
const { openWithFallback, outcome } = require('../../unit/test-redlock/helpers')

describe('while the nodes fail and recover', () => {
  const isDegraded = ({ degraded }) => degraded

  test('a try-lock that falls back in a blip takes no waiter with it, nor the new calls behind one', async (t) => {
    overrideTiming(t, { fallbackAfter: 3000 })
    const { nodes, redlock } = openWithFallback(t, 'local')
    const holder = await redlock.acquire('busy', 30_000)
    const before = redlock.withLock('busy', 5000, isDegraded)

    await nodes.failNodes(3)
    assert.equal((await redlock.tryAcquire('free', 5000)).degraded, true)
    const after = redlock.withLock('busy', 5000, isDegraded)
    await nodes.advance(100)
    await nodes.failNodes(0)

    await holder.release()
    await nodes.advance(1000)
    assert.deepEqual(await Promise.all([before, after]), [false, false])
  })

  test('a try-lock that falls back takes the waiters for its own key with it, and no others', async (t) => {
    overrideTiming(t, { fallbackAfter: 3000 })
    const { nodes, redlock } = openWithFallback(t, 'local')
    await nodes.failNodes(3)
    const waiters = ['a', ['a', 'b'], 'b', 'c'].map((key) => outcome(redlock.withLock(key, 5000, isDegraded)))

    await redlock.tryWithLock('a', 5000, () => {}, { wait: 0 })
    await nodes.advance(100)
    await nodes.failNodes(0)
    await nodes.advance(1000)
    assert.deepEqual(
      waiters.map(({ value }) => value),
      [true, true, true, false],
    )
  })

  test('a waiter stays in the fallback until restarted servers can grant its TTL, and no longer', async (t) => {
    const { nodes, redlock } = openWithFallback(t, 'local')
    await nodes.restartNode(2)
    await nodes.advance(11_000)
    await nodes.failNodes(2)
    const holder = await redlock.acquire('busy', 60_000, { wait: 0 })

    const grants = []
    const take = async (name) => {
      const lock = await redlock.acquire('busy', 30_000, { wait: 60_000 })
      grants.push([name, lock.degraded])
      return lock
    }
    const first = take('first')
    take('second')
    await nodes.restartNode(0)
    await nodes.restartNode(1)
    await nodes.failNodes(0)
    await nodes.advance(5000)
    assert.equal(redlock.stats().hasQuorum, true)

    await holder.release()
    await nodes.advance(100)
    assert.deepEqual(grants, [['first', true]])

    await nodes.advance(29_000)
    assert.equal(grants.length, 1)

    await (await first).release()
    await nodes.settled()
    assert.deepEqual(grants.at(-1), ['second', false])
  })
})

describe('at the moment at which the fallback grants a lock', () => {
  test('a call that is aborted just as the fallback grants its lock either gets the lock or leaves it free', async (t) => {
    const redlock = await openWithNodesDown(t)
    for (let turns = 0; turns < 40; turns += 1) {
      const key = uniqueKey()
      const controller = new AbortController()
      const { signal } = controller
      // The end of the first call aborts the second one, which began some microtasks later.
      const first = redlock.acquire(uniqueKey(), 60_000, { signal }).finally(() => controller.abort())
      for (let turn = 0; turn < turns; turn += 1) await undefined
      const second = redlock.acquire(key, 60_000, { signal })
      const answers = await Promise.allSettled([first, second])
      await Promise.all(answers.map(({ value }) => value?.release()))
      const lock = await redlock.acquire(key, 60_000, { wait: 1000 })
      await lock.release()
      assert.equal(redlock.stats().held, 0, `after ${turns} turns`)
    }
  })

  test("acquire() rejects with RedlockClosedError if a listener of the 'degraded' event calls close()", async (t) => {
    const redlock = await openWithNodesDown(t)
    const closed = new Promise((resolve) => {
      redlock.once('degraded', () => resolve(redlock.close({ timeout: 0 })))
    })
    await assert.rejects(redlock.acquire(uniqueKey(), 60_000), RedlockClosedError)
    await closed
  })
})
