'use strict'

// A TestRedlock with the 'local' fallback, which runs on the same virtual clock.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { FallbackLock, QuorumUnavailableError, RedlockClosedError } = require('../../..')
const { PARTS } = require('../../../dist/runtime/symbols')
const { open, openWithFallback, outcome } = require('./helpers')

test('a FallbackLock that wraps a TestRedlock falls back as advance() moves time through an outage, and uses the nodes again once they recover', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const first = outcome(redlock.acquire('a', 5000, { wait: 60_000 }))
  const short = outcome(redlock.acquire('c', 5000, { wait: 400 }))
  await nodes.advance(400)
  assert.equal(short.value.degraded, true)
  await nodes.advance(2600)
  assert.equal(first.value.degraded, true)
  const isDegraded = () => redlock.withLock('b', 5000, (lock) => lock.degraded)
  assert.equal(await isDegraded(), true)
  await nodes.failNodes(0)
  await nodes.advance(3000)
  assert.equal(await isDegraded(), false)
  assert.equal(redlock.stats().degraded, false)
})

test('after an outage, all calls that arrive together ask the nodes, and the next outage begins with a new period of grace', async (t) => {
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

const isDegraded = ({ degraded }) => degraded

/** Another instance holds `key` on the nodes, and a call of `redlock` waits for it. */
async function waitBehindHolder(t, nodes, redlock, key) {
  await open(t, { with: nodes }).acquire(key, 60_000, { renew: true })
  const waiter = outcome(redlock.withLock(key, 5000, isDegraded, { wait: 600_000 }))
  await nodes.settled()
  return waiter
}

test("the engine's pause after a restart ends well before waiters go to the fallback", async (t) => {
  // Sentinel takes a second to notice a promotion, during which the engine pauses too.
  for (const [nodeCount, earlierPauseMs] of [
    [1, 1500],
    [3, 500],
  ]) {
    const { nodes, redlock } = openWithFallback(t, 'local', { nodes: nodeCount })
    const waiter = await waitBehindHolder(t, nodes, redlock, 'busy')

    await nodes.failNodes(nodeCount)
    await nodes.advance(earlierPauseMs)
    for (let node = 0; node < nodeCount; node += 1) await nodes.restartNode(node)
    await nodes.failNodes(0)
    assert.equal(redlock.stats().hasQuorum, false)

    await nodes.advance(10_000)
    assert.equal(waiter.state, 'pending')
  }
})

test('a blip soon after a restart moves no waiter, although the quorum came back without an event', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  const waiter = await waitBehindHolder(t, nodes, redlock, 'busy')

  for (const node of [1, 2]) await nodes.restartNode(node)
  await nodes.advance(2700)
  assert.equal(redlock.stats().hasQuorum, true)

  await nodes.failNodes(3)
  await nodes.advance(1000)
  await nodes.failNodes(0)
  assert.equal(waiter.state, 'pending')
})

test('a try-lock that falls back in a blip does not move the waiters for other keys in the next one', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  const waiter = await waitBehindHolder(t, nodes, redlock, 'busy')

  for (const key of ['first', 'second']) {
    await nodes.failNodes(3)
    assert.equal((await redlock.tryAcquire(key, 5000)).degraded, true)
    await nodes.advance(400)
    await nodes.failNodes(0)
    await nodes.advance(400)
  }
  assert.equal(waiter.state, 'pending')
})

test('a quorum that is lost within three seconds is the same outage', async (t) => {
  for (const [quorumMs, state] of [
    [2900, 'resolved'],
    [3100, 'pending'],
  ]) {
    const { nodes, redlock } = openWithFallback(t, 'local')
    await nodes.failNodes(3)
    await nodes.advance(3000)
    await nodes.failNodes(0)
    await nodes.advance(quorumMs)

    await nodes.failNodes(3)
    const call = outcome(redlock.withLock('key', 5000, isDegraded))
    await nodes.advance(100)
    assert.equal(call.state, state)
  }
})

test('the waiters that follow a call into the fallback keep their order, whichever key has taken them along', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const order = []
  for (const key of ['b', ['a', 'b']]) outcome(redlock.withLock(key, 5000, () => order.push(key)))

  await redlock.tryAcquire('a', 100).then((lock) => lock?.release())
  await nodes.advance(100)
  assert.deepEqual(order, ['b', ['a', 'b']])
})

test('a call that is made at the moment of the move back does not overtake the waiters that return', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  await nodes.advance(3000)
  const lock = await redlock.acquire('key', 60_000)

  const order = []
  const call = (name) => outcome(redlock.withLock('key', 5000, () => order.push(name)))
  call('old')
  await nodes.failNodes(0)
  await nodes.advance(2950)
  nodes[PARTS]().settings.clock.after(50, () => call('new'))
  await nodes.advance(100)

  await lock.release()
  await nodes.settled()
  assert.deepEqual(order, ['old', 'new'])
})

test('a waiter whose TTL is too long for restarted servers keeps its place in the queue of the fallback', async (t) => {
  const fallback = open(t)
  const { nodes, redlock } = openWithFallback(t, fallback)
  await restartTwoNodes(nodes)
  const lock = await fallback.acquire('key', 60_000)
  const first = outcome(redlock.acquire('key', 60_000))
  await nodes.advance(7000)
  await fallback.settled()

  const second = outcome(fallback.acquire('key', 60_000))
  await nodes.advance(1000)
  await lock.release()
  await fallback.settled()
  assert.deepEqual([first.state, second.state], ['resolved', 'pending'])
})

test('a call whose wait is shorter than the outage so far takes the waiters for its key along', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.advance(10_000)
  await nodes.failNodes(3)
  const waiter = outcome(redlock.acquire('key', 5000))
  await nodes.advance(1200)

  await redlock.withLock('key', 5000, () => {}, { wait: 1000 })
  await nodes.advance(10)
  assert.equal(waiter.value?.degraded, true)
})

test('a call finds a quorum that came back without an event, and the next blip is not taken for an outage', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await open(t, { with: nodes }).acquire('busy', 60_000, { renew: true })

  // The first 100 ms let the quarantine end between two of the breaker's regular looks at the nodes.
  await nodes.failNodes(3)
  await nodes.advance(100)
  for (const node of [1, 2]) await nodes.restartNode(node)
  await nodes.failNodes(0)
  assert.equal((await redlock.tryAcquire('free', 5000)).degraded, true)
  await nodes.advance(2100)
  assert.equal(redlock.stats().hasQuorum, true)

  const waiter = outcome(redlock.acquire('busy', 1000))
  await nodes.settled()
  assert.equal(waiter.state, 'pending')

  await nodes.failNodes(3)
  await nodes.advance(1000)
  assert.equal(waiter.state, 'pending')
})

test('after a rolling restart, a backlog returns from the fallback once the nodes are old enough for its TTL', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  for (const node of [0, 1, 2]) {
    await nodes.restartNode(node)
    await nodes.advance(24_000)
  }

  const [holder, waiter] = [0, 1].map(() => outcome(redlock.acquire('busy', 60_000)))
  await nodes.advance(10_000)
  assert.deepEqual([holder.value.degraded, waiter.state], [true, 'pending'])

  // No further call arrives, whose grant could show that the nodes are back.
  await nodes.advance(10_000)
  await holder.value.release()
  await nodes.settled()
  assert.equal(waiter.value.degraded, false)
})

test('a waiter sits out a restart of the only server that takes 1.5 s, but not one of 2.5 s', async (t) => {
  for (const [awayMs, state] of [
    [1500, 'pending'],
    [2500, 'resolved'],
  ]) {
    const { nodes, redlock } = openWithFallback(t, 'local', { nodes: 1 })
    const waiter = await waitBehindHolder(t, nodes, redlock, 'busy')

    await nodes.failNodes(1)
    await nodes.advance(awayMs)
    await nodes.restartNode(0)
    await nodes.failNodes(0)
    await nodes.advance(10_000)
    assert.equal(waiter.state, state)
  }
})

test('a FallbackLock that is created in an outage switches after three seconds, and names the failed nodes', async (t) => {
  const nodes = open(t)
  await nodes.failNodes(2)
  const redlock = new FallbackLock(nodes, 'local')
  t.after(() => redlock.close())
  const faults = []
  redlock.on('degraded', ({ cause }) => faults.push(...cause.votes.map(({ node, code }) => `${node} ${code}`)))

  const call = outcome(redlock.withLock('key', 5000, isDegraded))
  await nodes.advance(3000)
  assert.equal(call.value, true)
  assert.deepEqual(faults, ['node-0 CONNECT', 'node-1 CONNECT'])
})

test('each call whose wait ends in a blip takes the waiters for its keys along, however long it has waited', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await open(t, { with: nodes }).acquire(['a', 'b'], 60_000)
  outcome(redlock.withLock('a', 5000, isDegraded, { wait: 5000 }))
  outcome(redlock.withLock(['b', 'c'], 5000, isDegraded, { wait: 5500 }))
  const waiters = ['a', 'b'].map((key) => outcome(redlock.withLock(key, 5000, isDegraded)))

  await nodes.advance(4000)
  await nodes.failNodes(3)
  await nodes.advance(2000)
  assert.deepEqual(
    waiters.map(({ value }) => value),
    [true, true],
  )
})

test('a call that gives up on slow nodes falls back alone, even if they are down at that moment', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  // Nodes in memory are never too slow, so the test fails the call itself.
  const { source, settings } = nodes[PARTS]()
  const tooSlow = new QuorumUnavailableError('too few nodes have voted in time')
  const giveUp = () => new Promise((_, reject) => settings.clock.after(6550, () => reject(tooSlow)))
  t.mock.method(source, 'acquire', giveUp, { times: 1 })

  const slow = outcome(redlock.withLock('key', 5000, isDegraded))
  await nodes.advance(6500)
  await nodes.failNodes(3)
  await nodes.advance(100)
  const next = outcome(redlock.withLock('other', 5000, isDegraded))
  await nodes.advance(100)
  assert.deepEqual([slow.value, next.state], [true, 'pending'])
})

test('an instance stays degraded until the nodes vote again, even if they only report a holder', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await open(t, { with: nodes }).acquire('busy', 60_000)
  await nodes.failNodes(3)
  await redlock.tryAcquire('free', 5000)
  await nodes.failNodes(0)
  await nodes.advance(1000)
  assert.equal(redlock.stats().degraded, true)

  assert.equal(await redlock.tryAcquire('busy', 5000), null)
  assert.equal(redlock.stats().degraded, false)
})

test("a call's signal still cancels its wait after it has moved to the fallback", async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const controller = new AbortController()
  outcome(redlock.acquire('key', 60_000))
  const waiter = outcome(redlock.acquire('key', 5000, { signal: controller.signal }))
  await nodes.advance(4000)

  controller.abort()
  await nodes.settled()
  assert.equal(waiter.error, controller.signal.reason)
})
