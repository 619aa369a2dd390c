'use strict'

// Nodes that are slow or silent, but not down. Here, a `nodeTimeout` that never ends shows that a reaction does not wait
// for it. The exact times are in crates/core/src/tests/slow.rs and unit/health-check.test.js.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { getControl } = require('../../dist/runtime/control')
const { withTimeout } = require('../../testbed/wait')
const { connectRedlock, uniqueKey, waitForWaiters } = require('../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { DEFAULT_TIMEOUTS } = require('../helpers/timeouts')
const { startSharded } = require('../helpers/topologies')
const { useVirtualTime } = require('../helpers/virtual-time')
const { outcome } = require('../unit/test-redlock/helpers')
const { lockByHand, NO_POLL, setUp } = require('./fault')

const NEVER_DOWN = { options: { nodeTimeout: 3_600_000 } }

/** Whether each node has replied to the inspection of a health check. */
async function checkHealth(redlock) {
  const inspections = await withTimeout(20_000, getControl(redlock).nodes.inspectEverywhere('key'), 'the check')
  return inspections.map(({ error }) => error === undefined)
}

/**
 * Only a quorum that is known to be fast makes a silent node a straggler. The first round sets the smoothed RTTs, and may
 * have been slow. After these rounds, it accounts for less than 1% of them.
 */
async function settleRtts(redlock) {
  for (let round = 0; round < 40; round += 1) await redlock.withLock(uniqueKey(), 5000, () => {}, { wait: 60_000 })
}

describe('nodes that are slow or silent', SIDE_BY_SIDE, () => {
  test('with the default options, calls get their locks although every reply is later than the hedge delay', async (t) => {
    const { nodes, redlock } = await setUp(t, { options: { ...DEFAULT_TIMEOUTS, restartGuard: undefined } })
    for (const { proxy } of nodes) proxy.toClient.delay(400)

    // The first call opens the hedges, and the later ones run beside them.
    for (let call = 0; call < 3; call += 1) {
      assert.equal(await redlock.withLock(uniqueKey(), 5000, (lock) => lock.isHeld), true)
    }
  })

  test('a dropped connection is replaced without an outage', async (t) => {
    const { nodes, redlock, changes } = await setUp(t, NEVER_DOWN)
    for (const { proxy } of nodes) proxy.vanish()

    await redlock.withLock(uniqueKey(), 5000, () => {}, { wait: 120_000 })
    assert.deepEqual(changes, [])
  })

  test('a waiter moves to the queue of another node if its own is silent', async (t) => {
    const { cluster, nodes, redlock, changes } = await setUp(t, NEVER_DOWN)
    await settleRtts(redlock)
    const key = uniqueKey()
    await lockByHand(cluster.servers, key)
    redlock.acquire(key, 5000, NO_POLL).catch(() => {})
    await waitForWaiters(cluster.servers)

    const hasQueue = await cluster.all('EXISTS', `${key}:quorlock:queue`)
    nodes[hasQueue.indexOf(1)].proxy.toClient.hold()
    await waitForWaiters(cluster.servers, 2)
    assert.deepEqual(changes, [])
  })

  test('a health check does not wait for a silent node beside a quorum, but does if the quorum needs it', async (t) => {
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    nodes[0].server.pause()
    assert.deepEqual(await checkHealth(redlock), [false, true, true])

    nodes[1].proxy.toClient.delay(600)
    assert.deepEqual(await checkHealth(redlock), [false, true, true])
  })

  test('a health check does not wait for a silent shard', async (t) => {
    const { servers } = await startSharded(t, { args: ['--cluster-require-full-coverage', 'no'] })
    const redlock = await connectRedlock(t, [servers[0].url], { ...NEVER_DOWN.options, sharded: true })

    servers[1].pause()
    assert.deepEqual(new Set(await checkHealth(redlock)), new Set([true, false]))
  })

  test('inspectLock waits for a slow node beside a quorum', async (t) => {
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    nodes[0].proxy.toClient.delay(600)
    assert.ok((await redlock.inspectLock(uniqueKey())).every(({ error }) => error === undefined))
  })
})

describe('close() beside silent nodes, in virtual time', () => {
  for (const [timeout, holderMs, totalMs] of [
    [undefined, 4000, 4500],
    [10_000, 10_000, 10_500],
    [1000, 1000, 4000],
  ]) {
    test(`close() with timeout: ${timeout} gives a holder ${holderMs} ms, and ends after ${totalMs} ms`, async (t) => {
      const time = useVirtualTime(t)
      const { nodes, redlock } = await setUp(t, NEVER_DOWN)
      const lock = await redlock.acquire(uniqueKey(), 60_000)
      const finished = await redlock.acquire(uniqueKey(), 60_000)
      for (const { proxy } of nodes) proxy.toClient.hold()
      finished.release()
      await time.advance(1000)

      const closing = outcome(redlock.close({ timeout }))
      await time.advance(holderMs - 1)
      assert.equal(lock.isHeld, true)
      await time.advance(1)
      assert.equal(lock.isHeld, false)

      await time.advance(totalMs - holderMs - 5)
      assert.equal(closing.state, 'pending')
      await time.advance(10)
      assert.equal(closing.state, 'resolved')
    })
  }

  test('close() does not wait for silent nodes on behalf of a lock that it leaves to expire', async (t) => {
    const time = useVirtualTime(t)
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    for (const { proxy } of nodes) proxy.toClient.hold()
    const extending = outcome(lock.extend())

    const closing = outcome(redlock.close({ timeout: 1000 }))
    await time.advance(1000)
    assert.deepEqual([closing.state, extending.error?.reason], ['resolved', 'closed'])
  })

  test('close() also waits for the last node, although a quorum has confirmed the releases', async (t) => {
    const time = useVirtualTime(t)
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    nodes[0].proxy.toClient.hold()
    await redlock.withLock(uniqueKey(), 60_000, () => {})

    const closing = outcome(redlock.close())
    await time.advance(3995)
    assert.equal(closing.state, 'pending')
  })

  test('close() waits for the last node for at most nodeTimeout, once a quorum has confirmed the releases', async (t) => {
    const time = useVirtualTime(t)
    const { nodes, redlock } = await setUp(t, { options: { nodeTimeout: 2000 } })
    nodes[0].proxy.toClient.hold()
    await redlock.withLock(uniqueKey(), 60_000, () => {})

    const closing = outcome(redlock.close())
    await time.advance(2005)
    assert.equal(closing.state, 'resolved')
  })
})
