'use strict'

// A call that makes a single attempt is in no queue. It must still neither starve a waiter nor be refused for nothing.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../helpers/cluster')
const { connectAllNodes, uniqueKey, useLongNodeTimeout } = require('../../helpers/quorlock')
const { waitFor } = require('../../helpers/wait')
const { TTL } = require('./helpers')

useLongNodeTimeout({ fencing: false })
const cluster = useCluster(3)

test('a reader that tries once is refused while a writer of its process waits for other readers', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = uniqueKey()
  const reader = await redlock.acquire(key, TTL, { shared: true })
  const writer = redlock.withLock(key, TTL, () => 'written')
  await waitFor(() => redlock.stats().waiting === 1)

  assert.equal(await redlock.tryAcquire(key, TTL, { shared: true }), null)
  await reader.release()
  assert.equal(await writer, 'written')
})
