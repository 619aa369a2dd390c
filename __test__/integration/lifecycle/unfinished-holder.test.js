'use strict'

// Only its holder frees a key early. Here a holder ends while its write is on its way to a warehouse, where the write
// lands although its client has gone. A second buyer must not count the stock before that.
//
// The TTL outlasts each test. crates/core/src/tests/let_expire.rs shows in virtual time when the keys go.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { createServer } = require('node:http')
const path = require('node:path')
const { describe, test } = require('node:test')
const { REVOKED_ID } = require('../../../dist/storage/lock-value')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const SCRIPT = path.join(__dirname, 'fixtures', 'buyer.js')
const TTL = 60_000

/** Has one item. A write that it receives lands when the test calls `finishWrite()`. */
async function startWarehouse(t) {
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => void server.close().closeAllConnections())
  await once(server, 'listening')

  const warehouse = { url: `http://127.0.0.1:${server.address().port}`, stock: 1 }
  server.once('request', (_request, response) => {
    warehouse.finishWrite = () => {
      warehouse.stock -= 1
      response.end()
    }
  })
  return warehouse
}

describe('a holder ends during its write', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)

  const FAULTS = {
    'the deletion of its other key': (key) => cluster.all('DEL', `${key}:other`),
    'the revocation of its other key': (key) => cluster.all('SET', `${key}:other`, REVOKED_ID, 'KEEPTTL'),
  }

  /** Resolves once the first buyer has ended, and the second has tried to buy. The first one's write then lands. */
  async function sellLastItem(t, call, ending) {
    const key = uniqueKey()
    const [warehouse, rival] = await Promise.all([startWarehouse(t), connectRedlock(t, cluster.urls)])
    const task = { call, ending, key, nodes: cluster.urls, ttl: TTL, warehouse: warehouse.url }
    const buyer = new Child(SCRIPT, { args: [JSON.stringify(task)] })
    t.after(() => buyer.stop())
    await waitFor(() => warehouse.finishWrite, { deadline: 60_000, what: 'the first buyer writes' })

    if (ending in FAULTS) {
      await waitFor(async () => (await cluster.countHolding(`${key}:other`)) === 3)
      await FAULTS[ending](key)
    }
    const limit = call === 'a semaphore' ? 2 : 1
    if (limit === 2) await rival.acquire(key, TTL, { limit })

    buyer.send('end')
    await Promise.any([buyer.message(), buyer.ended])

    const buy = () => {
      if (warehouse.stock > 0) warehouse.stock -= 1
    }
    await rival.tryWithLock(key, TTL, buy, { limit, wait: 300 })
    warehouse.finishWrite()
    return { key, rival, stock: warehouse.stock }
  }

  for (const [call, ending] of [
    ['withLock', 'an uncaught exception'],
    ['withLock', 'an unhandled rejection'],
    ['withLock', 'process.exit(0)'],
    ['acquire', 'process.exit(0)'],
    ['batch', 'process.exit(0)'],
    ['a read lock', 'process.exit(0)'],
    ['a semaphore', 'process.exit(0)'],
    ['withLock', 'an exception in its worker thread'],
    ['withLock', 'worker.terminate()'],
    ['acquire', 'the timeout of close()'],
    ['withLock, whose write gets the signal', 'the timeout of close()'],
    ['@LeaderElection', 'shutdownTimeout'],
  ]) {
    test(`the last item is sold once if ${ending} ends a holder that uses ${call}`, async (t) => {
      const { stock } = await sellLastItem(t, call, ending)
      assert.equal(stock, 0)
    })
  }

  for (const [call, ending] of [
    ['two keys', 'the deletion of its other key'],
    ['two keys', 'the revocation of its other key'],
    ['two keys with deferRelease', 'the deletion of its other key'],
  ]) {
    test(`after ${ending}, a lock on ${call} keeps its first key until its holder has finished`, async (t) => {
      const { key, rival, stock } = await sellLastItem(t, call, ending)
      assert.equal(stock, 0)
      await rival.acquire(key, TTL, { wait: TTL / 3 })
    })
  }
})
