'use strict'

// A TestRedlock with the 'local' fallback, which runs on the same virtual clock.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { RedlockClosedError } = require('../../..')
const { openWithFallback, outcome } = require('./helpers')

test('a FallbackLock that wraps a TestRedlock falls back as advance() moves time through an outage, and uses the nodes again once they recover', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const first = outcome(redlock.acquire('a', 5000, { wait: 60_000 }))
  const short = outcome(redlock.acquire('c', 5000, { wait: 400 }))
  await nodes.advance(400)
  assert.equal(short.value.degraded, true)
  await nodes.advance(600)
  assert.equal(first.value.degraded, true)
  const isDegraded = () => redlock.withLock('b', 5000, (lock) => lock.degraded)
  assert.equal(await isDegraded(), true)
  await nodes.failNodes(0)
  assert.equal(await isDegraded(), false)
  assert.equal(redlock.stats().degraded, false)
})

test('after an outage, all calls that arrive together ask the nodes, and the next outage begins with a new second of grace', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  const fallsBack = (key, wait) => redlock.withLock(key, 5000, ({ degraded }) => degraded, { wait })
  const liveThroughOutage = async () => {
    await nodes.failNodes(3)
    assert.equal(await fallsBack('key', 0), true)
    await nodes.failNodes(0)
    await nodes.advance(2500)
  }

  await liveThroughOutage()
  const together = await Promise.all(Array.from({ length: 10 }, (_, index) => fallsBack(`key:${index}`, 0)))
  assert.deepEqual(together, Array(10).fill(false))

  await liveThroughOutage()
  await nodes.failNodes(3)
  const duringBlip = Promise.all([fallsBack('one', 5000), fallsBack('other', 5000)])
  await nodes.advance(100)
  await nodes.failNodes(0)
  assert.deepEqual(await duringBlip, [false, false])
})

test("the 'local' fallback excludes TestRedlock instances from each other only if they share their nodes", async (t) => {
  const { nodes, redlock: one } = openWithFallback(t, 'local')
  const { redlock: other } = openWithFallback(t, 'local', { with: nodes })
  const { nodes: distant, redlock: elsewhere } = openWithFallback(t, 'local')
  await Promise.all([nodes.failNodes(3), distant.failNodes(3)])
  await one.acquire('key', 5000, { wait: 0 })
  assert.equal(await other.tryAcquire('key', 5000), null)
  assert.equal((await elsewhere.tryAcquire('key', 5000)).degraded, true)
  await nodes.advance(5000)
  assert.equal((await other.tryAcquire('key', 5000)).degraded, true)
})

test("TestRedlock.reset() ends the locks of the 'local' fallback, and the next call uses the nodes again", async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const lock = await redlock.acquire('a', 60_000, { wait: 0 })
  const waiting = outcome(redlock.acquire('a', 1000, { wait: 60_000 }))
  await nodes.settled()
  await nodes.reset()
  assert.equal(lock.signal.reason.reason, 'closed')
  assert.ok(waiting.error instanceof RedlockClosedError)
  assert.equal((await redlock.tryAcquire('a', 1000)).degraded, false)
  assert.equal(redlock.stats().degraded, false)
})

/** Restarts two of three nodes, and waits until they vote on locks with a TTL of a second. */
async function restartTwoNodes(nodes) {
  await nodes.settled()
  await nodes.restartNode(0)
  await nodes.restartNode(1)
  await nodes.advance(10_000)
}

test('a FallbackLock uses Redis again as soon as the restarted servers are old enough to grant the call', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await restartTwoNodes(nodes)
  assert.equal(await redlock.withLock('a', 1000, (lock) => lock.degraded), false)
})

test('after nodes restart, a call uses the fallback only if its TTL is longer than those nodes can grant yet', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await restartTwoNodes(nodes)
  const isDegraded = (ttl) => redlock.withLock('a', ttl, (lock) => lock.degraded, { wait: 0 })
  for (const ttl of [60_000, 60_000, 1000, 60_000, 1000]) assert.equal(await isDegraded(ttl), ttl === 60_000)
})
