'use strict'

// The end of an outage, in virtual time: the holders in the fallback take their keys on the nodes too, and calls stay in
// the fallback for three more seconds.

const assert = require('node:assert/strict')
const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const { test } = require('node:test')
const { LockContendedError, Redlock, RedlockClosedError } = require('../../..')
const { FAKE_CLUSTER, PARTS } = require('../../../dist/runtime/symbols')
const { captureWarnings } = require('../../helpers/warnings')
const { open, openWithFallback, outcome } = require('./helpers')

const isDegraded = ({ degraded }) => degraded

/** `redlock` and `rival` share their fallback, and have switched to it. `nodes` has no fallback. */
async function beginOutage(t) {
  const nodes = open(t)
  const [redlock, rival] = [0, 1].map(() => openWithFallback(t, 'local', { with: nodes }).redlock)
  await nodes.failNodes(3)
  await nodes.advance(3000)
  return { nodes, redlock, rival }
}

/** Whether the nodes would grant this call. */
async function isFree(nodes, key, options) {
  const lock = await nodes.tryAcquire(key, 5000, options)
  await lock?.release()
  return lock !== null
}

for (const [kind, key, options, rivalKey, rivalOptions] of [
  ['a key', 'a', {}, 'a', {}],
  ['an array', ['a', 'b'], {}, 'b', {}],
  ['a read lock', 'a', { shared: true }, 'a', {}],
  ['a write lock', 'a', {}, 'a', { shared: true }],
]) {
  test(`the holder of ${kind} in the fallback keeps out the waiters that return to the nodes`, async (t) => {
    const { nodes, redlock, rival } = await beginOutage(t)
    const lock = await redlock.acquire(key, 5000, { ...options, renew: true })
    const waiter = outcome(rival.withLock(rivalKey, 5000, isDegraded, rivalOptions))

    await nodes.failNodes(0)
    await nodes.advance(20_000)
    assert.deepEqual([waiter.state, lock.isHeld], ['pending', true])

    await lock.release()
    await nodes.settled()
    assert.equal(waiter.value, false)
  })
}

test('a reader in the fallback admits readers on the nodes, and a semaphore takes only its own permits', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  await redlock.acquire('read', 60_000, { shared: true })
  await redlock.acquire('permits', 60_000, { limit: 2 })
  await nodes.failNodes(0)

  assert.equal(await isFree(nodes, 'read', { shared: true }), true)
  assert.notEqual(await nodes.tryAcquire('permits', 5000, { limit: 2 }), null)
  assert.equal(await isFree(nodes, 'permits', { limit: 2 }), false)
})

test('calls use the fallback until the quorum has been back for three seconds without a break', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  const fallsBack = () => redlock.withLock('key', 5000, isDegraded)

  await nodes.failNodes(0)
  await nodes.advance(2900)
  await nodes.failNodes(3)
  assert.equal(await fallsBack(), true)

  await nodes.failNodes(0)
  await nodes.advance(2999)
  assert.deepEqual([await fallsBack(), redlock.stats().degraded], [true, true])

  await nodes.advance(1)
  assert.deepEqual([await fallsBack(), redlock.stats().degraded], [false, false])
})

test('in those seconds, a call takes both locks before it runs, and has freed both when it ends', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  await nodes.failNodes(0)
  const onNodes = await nodes.acquire('key', 60_000)

  assert.equal(await redlock.tryAcquire('key', 5000), null)
  await assert.rejects(redlock.acquire('key', 5000, { wait: 0 }), LockContendedError)
  const waiter = outcome(redlock.withLock('key', 5000, async (lock) => [lock.degraded, await isFree(nodes, 'key')]))
  await nodes.advance(1000)
  assert.equal(waiter.state, 'pending')

  await onNodes.release()
  await nodes.settled()
  assert.deepEqual(waiter.value, [true, false])
  assert.equal(await isFree(nodes, 'key'), true)
})

for (const ttl of [500, 2000]) {
  test(`a lock of ${ttl} ms has its whole TTL after its call has waited for the nodes' holder`, async (t) => {
    const { nodes, redlock } = await beginOutage(t)
    const losses = []
    redlock.on('lost', (loss) => losses.push(loss))
    await nodes.failNodes(0)
    const onNodes = await nodes.acquire('key', 60_000)

    const call = outcome(redlock.acquire('key', ttl))
    await nodes.advance(1500)
    await onNodes.release()
    await nodes.settled()

    assert.ok(call.value.remaining > 0.9 * ttl, `${call.value.remaining} ms remain`)
    assert.deepEqual(losses, [])
  })
}

test('after a blip, only the keys that are in use in the fallback stay there', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(3)
  const lock = await redlock.tryAcquire('busy', 60_000)
  const waiter = outcome(redlock.withLock('busy', 5000, isDegraded))

  await nodes.failNodes(0)
  assert.equal(await redlock.withLock('free', 5000, isDegraded), false)
  await nodes.advance(10_000)
  assert.equal(waiter.state, 'pending')

  await lock.release()
  await nodes.settled()
  assert.equal(waiter.value, false)
})

test('restarted servers get the key of a long lock before they grant it to a short one', async (t) => {
  const { nodes, redlock, rival } = await beginOutage(t)
  await redlock.acquire('key', 60_000)
  const waiter = outcome(rival.acquire('key', 1000))

  for (const node of [0, 1]) await nodes.restartNode(node)
  await nodes.failNodes(0)
  await nodes.advance(20_000)
  assert.equal(waiter.state, 'pending')
})

test('a holder whose key is taken on the nodes is not disturbed, and gets the key once it is free', async (t) => {
  const nodes = open(t)
  const onNodes = await nodes.acquire('key', 60_000)
  const { redlock } = openWithFallback(t, 'local', { with: nodes })
  await nodes.failNodes(3)
  const lock = await redlock.acquire('key', 60_000, { wait: 0 })

  await nodes.failNodes(0)
  await nodes.advance(40_000)
  await onNodes.release()
  await nodes.settled()
  assert.deepEqual([lock.signal.aborted, await isFree(nodes, 'key')], [false, false])
})

test('a holder takes its key again after a second outage, and nothing reports a loss', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  const warnings = captureWarnings(t, 'LOST')
  const losses = []
  redlock.on('lost', (loss) => losses.push(loss))
  const lock = await redlock.acquire('key', 60_000)

  for (const count of [0, 3, 0]) {
    await nodes.failNodes(count)
    await nodes.advance(5000)
  }
  assert.deepEqual([await isFree(nodes, 'key'), lock.isHeld], [false, true])
  assert.deepEqual([losses, warnings, redlock.stats().lost], [[], [], 0])
})

test('the key on the nodes is free when the lock expires', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  await redlock.acquire('key', 10_000)
  await nodes.failNodes(0)

  await nodes.advance(9000)
  assert.equal(await isFree(nodes, 'key'), false)
  await nodes.advance(1000)
  assert.equal(await isFree(nodes, 'key'), true)
})

test('after an early loss, the key stays on the nodes until the holder is done, or expires there', async (t) => {
  const fallback = open(t)
  const { nodes, redlock } = openWithFallback(t, fallback)
  await nodes.failNodes(3)
  const [done] = await Promise.all(['done', 'hung'].map((key) => redlock.acquire(key, 60_000, { wait: 0 })))
  await nodes.failNodes(0)

  for (const key of ['done', 'hung']) await fallback.loseLock(key)
  assert.equal(await isFree(nodes, 'done'), false)
  await done.release()
  assert.deepEqual([await isFree(nodes, 'done'), await isFree(nodes, 'hung')], [true, false])

  await nodes.advance(2000)
  assert.equal(await isFree(nodes, 'hung'), true)
})

for (const isDoneFirst of [true, false]) {
  const when = isDoneFirst ? 'before' : 'after'

  test(`with holdForTtl, work that ends ${when} the return keeps its key for the rest of the TTL`, async (t) => {
    const { nodes, redlock } = await beginOutage(t)
    const work = Promise.withResolvers()
    const call = redlock.withLock('key', 20_000, () => work.promise, { holdForTtl: true })

    if (isDoneFirst) work.resolve()
    await nodes.advance(5000)
    await nodes.failNodes(0)
    work.resolve()
    await call

    await nodes.advance(14_900)
    assert.equal(await isFree(nodes, 'key'), false)
    await nodes.advance(100)
    assert.equal(await isFree(nodes, 'key'), true)
  })
}

test('close() does not wait for a key that is only kept because of holdForTtl', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  await nodes.failNodes(0)
  const work = Promise.withResolvers()
  redlock.withLock('key', 20_000, () => work.promise, { holdForTtl: true })
  await nodes.settled()

  const closing = outcome(redlock.close({ timeout: 60_000 }))
  work.resolve()
  await nodes.advance(100)
  assert.equal(closing.state, 'resolved')
})

test('a shutdown in those seconds rejects the waiters, and the holder keeps both locks until it is done', async (t) => {
  const { nodes, redlock, rival } = await beginOutage(t)
  const lock = await redlock.acquire('held', 60_000)
  await nodes.failNodes(0)
  const onNodes = await nodes.acquire('busy', 60_000)
  const waiters = ['held', 'busy'].map((key) => outcome(redlock.acquire(key, 5000)))
  await nodes.advance(500)

  const closing = outcome(redlock.close({ timeout: 60_000 }))
  await nodes.settled()
  await onNodes.release()
  assert.ok(waiters.every(({ error }) => error instanceof RedlockClosedError))
  assert.notEqual(await rival.tryAcquire('busy', 5000), null)

  await nodes.advance(10_000)
  assert.deepEqual([closing.state, await isFree(nodes, 'held')], ['pending', false])

  await lock.release()
  await nodes.settled()
  assert.deepEqual([closing.state, await isFree(nodes, 'held')], ['resolved', true])
})

test('calls move back at once if the fallback has no quorum either', async (t) => {
  const fallback = open(t)
  const { nodes, redlock } = openWithFallback(t, fallback)
  await Promise.all([nodes.failNodes(3), fallback.failNodes(3)])
  const waiter = outcome(redlock.withLock('key', 5000, isDegraded))
  await nodes.advance(4000)

  await nodes.failNodes(0)
  assert.equal(waiter.value, false)
})

test('a call that the fallback fails in those seconds gets its lock from the nodes', async (t) => {
  const nodes = open(t)
  const otherNodes = nodes[PARTS]().settings.fakeCluster.getFallbackCluster('other nodes')
  const fallback = new Redlock({ restartGuard: false, [FAKE_CLUSTER]: otherNodes })
  const { redlock } = openWithFallback(t, fallback, { with: nodes })
  await nodes.failNodes(3)
  await nodes.advance(3000)
  await nodes.failNodes(0)

  await otherNodes.failNodes(1)
  assert.equal((await redlock.tryAcquire('key', 5000)).degraded, false)
})

test('statistics, queries and messages show one lock for each call, with the id that its holder knows', async (t) => {
  const { nodes: strict, redlock } = openWithFallback(t, 'local')
  const messages = []
  const record = ({ id }, channel) => messages.push([channel, id])
  for (const channel of ['quorlock:acquire', 'quorlock:release', 'quorlock:lost']) {
    subscribe(channel, record)
    t.after(() => unsubscribe(channel, record))
  }
  await strict.failNodes(3)
  await strict.advance(3000)
  const before = redlock.stats()

  const lock = await redlock.acquire('key', 60_000)
  await strict.failNodes(0)
  await strict.advance(10_000)
  assert.deepEqual(
    redlock.heldLocks().map(({ key, id, heldFor }) => [key, id, heldFor]),
    [['key', lock.id, 10_000]],
  )
  assert.deepEqual([redlock.stats().held, strict.stats().held, strict.heldLocks()], [1, 0, []])

  await lock.release()
  await strict.settled()
  const getCounters = (stats) => Object.entries(stats).filter(([, value]) => typeof value === 'number')
  assert.deepEqual(getCounters(redlock.stats()), getCounters(before))
  assert.deepEqual(messages, [
    ['quorlock:acquire', lock.id],
    ['quorlock:release', lock.id],
  ])
})

test('TestRedlock.reset() leaves nothing of an outage to the next test', async (t) => {
  const { nodes, redlock } = await beginOutage(t)
  await redlock.acquire('held', 60_000)
  await redlock.withLock('kept', 60_000, () => {}, { holdForTtl: true })

  await nodes.reset()
  await nodes.advance(200)
  for (const key of ['held', 'kept']) assert.equal((await redlock.tryAcquire(key, 5000))?.degraded, false, key)
})
