'use strict'

// batch() of a TestRedlock, with its nodes and with its fallbacks.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { createBatch } = require('../../../dist/calls/batch')
const { PARTS } = require('../../../dist/runtime/symbols')
const { TestRedlock } = require('../../../dist/testing')
const { open, openWithFallback } = require('./helpers')

const KEY = 'lock:novel'

/** Makes three callers wait while the key is held, and returns the batches in which they are served. */
async function collectBatches(redlock, nodes) {
  const batches = []
  const serve = (items, { degraded }) => {
    batches.push([degraded, ...items.toSorted()])
    return items
  }
  const call = redlock.batch(KEY, 5000, serve)
  const lock = await redlock.acquire(KEY, 5000, { renew: true })
  const answers = Promise.all([1, 2, 3].map((item) => call(item)))
  await nodes.settled()
  await lock.release()
  await nodes.advance(2000)
  assert.deepEqual(await answers, [1, 2, 3])
  return batches
}

test('batch() collects the items of all waiting callers into one batch, whether the nodes or a fallback grant the lock', async (t) => {
  const provider = new TestRedlock()
  t.after(() => provider.close())
  for (const fallback of ['local', provider]) {
    const { nodes, redlock } = openWithFallback(t, fallback)
    assert.deepEqual(await collectBatches(redlock, nodes), [[false, 1, 2, 3]])
    await nodes.failNodes(3)
    await nodes.advance(3000)
    assert.deepEqual(await collectBatches(redlock, nodes), [[true, 1, 2, 3]])
  }
})

test('a caller of batch() gives up after its `wait` if every lock expires before the function starts', async (t) => {
  const redlock = open(t)
  redlock.on('lost', () => {}) // instead of a warning
  const waits = []

  // Virtual time cannot pass between two microtasks, so this host lets each lock expire before it hands it over.
  const host = {
    async withLock(key, ttl, serve, { wait }) {
      assert.ok(waits.push(wait) < 10, 'the caller does not give up')
      const lock = await redlock.acquire(key, ttl)
      await redlock.advance(2 * ttl)
      return serve(lock)
    },
    runInLockContext: (_lock, run) => run(),
  }
  const call = createBatch(redlock[PARTS]().settings, host, { key: KEY, ttl: 2000, fn: assert.fail })

  await assert.rejects(call(1, { wait: 10_000 }), { code: 'ERR_QUORUM_UNAVAILABLE', attempts: 3 })
  assert.deepEqual(waits, [10_000, 6000, 2000])
})
