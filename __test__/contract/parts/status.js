'use strict'

// What isLocked(), inspectLock() and stats() report.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { connectAllNodes, AS_OTHER_PROCESS, createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { measureCall, waitFor } = require('../../../testbed/wait')

const WAIT = { wait: 60_000 }

module.exports = (backend) => {
  test('isLocked() reports whether another instance holds a key, for exclusive locks, semaphores and shared locks', async (t) => {
    const [redlock, other] = await Promise.all([
      createRedlock(t, backend.nodes, { fencing: false }),
      connectAllNodes(t, backend.nodes, AS_OTHER_PROCESS),
    ])
    for (const options of [{}, { limit: 3 }, { shared: true }]) {
      const key = uniqueKey()
      assert.equal(await other.isLocked(key), false)
      const first = await redlock.acquire(key, 60_000, options)
      const last = Object.keys(options).length === 0 ? first : await redlock.acquire(key, 60_000, options)
      if (last !== first) await first.release()
      assert.equal(await other.isLocked(key), last.permit === 0, 'without a limit, it checks one permit')
      assert.equal(await other.isLocked(key, { limit: options.limit }), true, JSON.stringify(options))
      await last.release()
      await waitFor(async () => !(await other.isLocked(key, { limit: options.limit })))
    }
  })

  test('stats() lists every node with a unique name, its state and its round-trip times', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    await redlock.connect()
    const lock = await redlock.acquire(uniqueKey(), 20_000)
    await lock.release()
    await waitFor(() => redlock.stats().nodes.every((node) => node.state === 'up'))
    const { nodes } = redlock.stats()
    assert.equal(nodes.length, backend.count)
    assert.equal(new Set(nodes.map((node) => node.name)).size, backend.count)
    for (const node of nodes) {
      assert.equal(node.error, undefined)
      assert.ok(node.rtt.p50 >= 0 && node.rtt.p99 >= node.rtt.p50, JSON.stringify(node))
    }
  })

  test('inspectLock() reports the id and remaining time of a held lock on each node, without releasing the lock', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes)
    const other = await connectAllNodes(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    for (const instance of [redlock, other]) {
      // A quorum of the nodes is enough for the grant. The others store the key later.
      await waitFor(async () => (await instance.inspectLock(key)).every((node) => node.isHeld))
      for (const node of await instance.inspectLock(key)) {
        assert.equal(node.id, lock.id)
        assert.ok(node.remaining > 40_000 && node.remaining <= 60_050, String(node.remaining))
      }
    }
    assert.equal(await lock.release(), 'released')
  })

  test('stats() counts acquired, contended, timed-out, aborted, extended and released locks', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    assert.equal(await lock.extend(20_000), lock)
    const controller = new AbortController()
    const { signal } = controller
    const waiting = Array.from({ length: 2 }, () => redlock.withLock(key, 20_000, () => {}, WAIT))
    const aborted = measureCall(() => redlock.acquire(key, 20_000, { ...WAIT, signal }))
    await waitFor(() => redlock.stats().waiting === 3)
    assert.equal(redlock.heldLocks().find(({ id }) => id === lock.id).waiting, 3)
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    controller.abort()
    await aborted
    await lock.release()
    await Promise.all(waiting)
    const { held, acquired, contended, timedOut, extended, released, quorum, ...stats } = redlock.stats()
    assert.deepEqual([held, stats.waiting, stats.aborted, stats.lost, timedOut], [0, 0, 1, 0, 1])
    assert.deepEqual([acquired, contended, extended, released], [3, 4, 1, 3])
    assert.equal(quorum, Math.floor(backend.count / 2) + 1)
  })
}
