'use strict'

// Nodes that are slow or silent, but not down. crates/core/src/tests/slow.rs has the exact times. Here, a `nodeTimeout` that
// never ends shows that a reaction does not wait for it.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { awaitInspections } = require('../../dist/engine/health-check')
const { getControl } = require('../../dist/runtime/control')
const { sleep, withTimeout } = require('../../testbed/wait')
const { connectRedlock, uniqueKey, waitForWaiters } = require('../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { startSharded } = require('../helpers/topologies')
const { lockByHand, NO_POLL, setUp } = require('./fault')

const NEVER_DOWN = { options: { nodeTimeout: 3_600_000 } }

/** Whether each node has replied to the inspection of a health check. */
async function checkHealth(redlock) {
  const inspections = await withTimeout(20_000, getControl(redlock).nodes.inspectEverywhere('key'), 'the check')
  return inspections.map(({ error }) => error === undefined)
}

describe('nodes that are slow or silent', SIDE_BY_SIDE, () => {
  test('a dropped connection is replaced without an outage', async (t) => {
    const { nodes, redlock, changes } = await setUp(t, NEVER_DOWN)
    for (const { proxy } of nodes) proxy.vanish()

    await redlock.withLock(uniqueKey(), 5000, () => {}, { wait: 120_000 })
    assert.deepEqual(changes, [])
  })

  test('a waiter moves to the queue of another node if its own is silent', async (t) => {
    const { cluster, nodes, redlock, changes } = await setUp(t, NEVER_DOWN)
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

  test('a health check waits for the slowest partition of the only shard', async () => {
    const reply = (delayMs) => ({ node: 'shard', result: sleep(delayMs).then(() => ({ node: 'shard' })) })
    const stats = { quorum: 1, nodes: [{ name: 'shard', state: 'up' }] }

    const inspections = await awaitInspections([reply(0), reply(600)], () => stats)
    assert.ok(inspections.every(({ error }) => error === undefined))
  })

  test('inspectLock waits for a slow node beside a quorum', async (t) => {
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    nodes[0].proxy.toClient.delay(600)
    assert.ok((await redlock.inspectLock(uniqueKey())).every(({ error }) => error === undefined))
  })

  test('close() waits neither for a holder nor for silent nodes for long', async (t) => {
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    for (const { proxy } of nodes) proxy.toClient.hold()

    await withTimeout(50_000, redlock.close(), 'close()')
    assert.equal(lock.isHeld, false)
  })
})
