'use strict'

// A call that makes a single attempt is in no queue. It must still neither starve a waiter nor be refused for nothing.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../../testbed/cluster')
const { connectAllNodes, createRedlock, uniqueKey, setDefaultOptions } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')
const { TTL, connectInstances } = require('./helpers')

setDefaultOptions({ fencing: false })
const cluster = useCluster(3)

test('tryAcquire() for a shared lock returns null while a writer in the same process is waiting', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = uniqueKey()
  const reader = await redlock.acquire(key, TTL, { shared: true })
  const writer = redlock.withLock(key, TTL, () => 'written')
  await waitFor(() => redlock.stats().waiting === 1)

  assert.equal(await redlock.tryAcquire(key, TTL, { shared: true }), null)
  await reader.release()
  assert.equal(await writer, 'written')
})

test('concurrent isLocked() calls do not make tryWithLock() skip its callback, but a held shared lock does', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = uniqueKey()
  const tryToWork = () => redlock.tryWithLock(key, TTL, () => 'done')

  for (let round = 0; round < 30; round++) {
    const [, result] = await Promise.all([redlock.isLocked(key), tryToWork(), redlock.isLocked(key)])
    assert.equal(result, 'done')
  }

  assert.equal(await redlock.withLock(key, TTL, tryToWork, { shared: true }), undefined)
})

for (const nodeCount of [1, 3]) {
  test(`ten concurrent tryAcquire() calls all get a permit of a semaphore with limit 10, on ${nodeCount === 1 ? 'one node' : 'three nodes'}`, async (t) => {
    const keyPrefix = uniqueKey()
    const redlocks = await connectInstances(t, cluster.urls.slice(0, nodeCount), 10, { keyPrefix })
    await waitFor(() => redlocks.every((redlock) => redlock.stats().nodes.every(({ state }) => state === 'up')))

    for (let round = 0; round < 30; round++) {
      const key = uniqueKey()
      const locks = await Promise.all(redlocks.map((redlock) => redlock.tryAcquire(key, TTL, { limit: 10 })))
      assert.equal(locks.filter((lock) => lock !== null).length, 10)
      assert.equal(await redlocks[0].tryAcquire(key, TTL, { limit: 10 }), null)
    }
  })
}

test('the first of two tryAcquire() calls gets the lock when the instance is still connecting', async (t) => {
  // The instances share this one's engine, and reuse each other's slots in it.
  await connectAllNodes(t, cluster.urls)

  for (let i = 0; i < 20; i++) {
    const redlock = createRedlock(t, cluster.urls, { keyPrefix: uniqueKey() })
    const [first, second] = await Promise.all([redlock.tryAcquire('report', TTL), redlock.tryAcquire('report', TTL)])
    assert.deepEqual([first?.key, second], ['report', null])
    await redlock.close({ timeout: 0 })
  }
})
