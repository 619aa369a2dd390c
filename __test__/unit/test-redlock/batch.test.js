'use strict'

// batch() of a TestRedlock, with its nodes and with its fallbacks.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { TestRedlock } = require('../../../dist/testing')
const { openWithFallback } = require('./helpers')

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
