'use strict'

// Routine operations on real servers. Holders keep their locks through them, so a call that waits for such a lock must not
// go to the fallback. A slow machine can stretch any pause into an outage, so crates/core/src/tests/failover.rs has the
// exact time that the engine adds to each operation.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { startServer } = require('../../faults/fault')
const { AS_OTHER_PROCESS, connectAllNodes, enableRestartGuard } = require('../../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../../helpers/suite')
const {
  findSlotOwner,
  GROUP,
  moveSlot,
  startOneShard,
  startSentinels,
  startSharded,
} = require('../../helpers/topologies')

/** The figure of the guide, less the time that an event may take to reach the test. */
const LONGEST_PAUSE_MS = 2900
/** Ten times the usual pause. */
const PAUSE_DEADLINE_MS = 20_000
const KEY_PREFIX = '{locks}:'
const LONG_DEADLINE = { deadline: 120_000, every: 50 }

enableRestartGuard()

/** Each starts its servers, and returns the options to lock on them and a function that carries the operation out. */
const OPERATIONS = {
  async 'the only server restarts at once'(t) {
    const server = await startServer(t)
    return [{ nodes: [server.url] }, () => server.restart()]
  },

  async 'a slot moves'(t) {
    const { servers } = await startSharded(t)
    const owner = await findSlotOwner(servers, KEY_PREFIX)
    const target = servers.find((server) => server !== owner)
    return [{ nodes: [owner.url], keyPrefix: KEY_PREFIX }, () => moveSlot(owner, target, KEY_PREFIX)]
  },

  async 'CLUSTER FAILOVER runs'(t) {
    const { servers } = await startSharded(t)
    const owner = await findSlotOwner(servers, KEY_PREFIX)
    const replica = servers[servers.indexOf(owner) + 3]
    return [{ nodes: [owner.url], keyPrefix: KEY_PREFIX }, () => replica.command('CLUSTER', 'FAILOVER')]
  },

  async 'SENTINEL FAILOVER runs'(t) {
    const { sentinels, hosts } = await startSentinels(t)
    await sentinels[0].command('SENTINEL', 'SET', GROUP, 'failover-timeout', 60_000)
    const failOver = () => waitFor(() => sentinels[0].command('SENTINEL', 'FAILOVER', GROUP), LONG_DEADLINE)
    return [{ nodes: [{ sentinels: hosts, group: GROUP }] }, failOver]
  },
}

/** Resolves with the length of the next period in which the only node does not vote. */
function measurePause(redlock) {
  return new Promise((resolve) => {
    redlock.once('nodeDown', () => {
      const since = performance.now()
      redlock.once('nodeUp', () => resolve(performance.now() - since))
    })
  })
}

describe('routine maintenance', SIDE_BY_SIDE, () => {
  for (const [name, prepare] of Object.entries(OPERATIONS)) {
    test(`if ${name}, locking resumes, and a waiter sits out a pause of less than three seconds`, async (t) => {
      const [{ nodes, ...options }, operate] = await prepare(t)
      const holder = await connectAllNodes(t, nodes, { ...options, ...AS_OTHER_PROCESS })
      const redlock = await connectAllNodes(t, nodes, { ...options, fallback: 'local' })
      const lock = await holder.acquire('invoice', 60_000)
      const waiter = redlock.withLock('invoice', 5000, ({ degraded }) => degraded, { wait: 600_000 })

      const pause = measurePause(redlock)
      await operate()
      const pauseMs = await withTimeout(PAUSE_DEADLINE_MS, pause, 'the pause')
      await lock.release()

      const hasFallenBack = await waiter
      t.diagnostic(`the pause took ${Math.round(pauseMs)} ms`)
      assert.ok(!hasFallenBack || pauseMs > LONGEST_PAUSE_MS, `the waiter fell back in a pause of ${pauseMs} ms`)
    })
  }

  test('calls that wait in the fallback do not fail while the server of a cluster comes back', async (t) => {
    const server = await startOneShard(t)
    const redlock = await connectAllNodes(t, [server.url], { keyPrefix: KEY_PREFIX, fallback: 'local' })
    await server.kill()

    // The engine fails a call at once if the outage is older than its wait for the nodes, which is 6.55 s by default.
    await sleep(7000)
    const lock = await redlock.acquire('stock', 60_000)
    const waiter = redlock.withLock('stock', 5000, ({ degraded }) => degraded)

    await server.restart()
    await waitFor(() => redlock.heldLocks()[0]?.waiting === 1, LONG_DEADLINE)
    await lock.release()
    assert.equal(await waiter, false)
  })
})
