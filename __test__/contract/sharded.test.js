'use strict'

// The contract on a Redis Cluster with `sharded: true`. The parts that read a lock's key on every server are left out.

const assert = require('node:assert/strict')
const { before, describe, test } = require('node:test')
const quorlock = require('../helpers/quorlock')
const { PARTITION_TAGS, getPartition } = require('../../dist/storage/partitions')
const { SIDE_BY_SIDE, createSuiteScope } = require('../helpers/suite')
const { needsRedis } = require('../helpers/platform')
const { PATIENT } = require('../helpers/timeouts')
const { startSharded } = require('../helpers/topologies')

const { AS_OTHER_PROCESS, connectRedlock, Redlock, uniqueKey } = quorlock
const TTL = 20_000

quorlock.enableRestartGuard()
quorlock.setDefaultOptions({ sharded: true })

describe('the API on a Redis Cluster with sharded: true', needsRedis, () => {
  const scope = createSuiteScope()
  const backend = { servers: [] }
  let primaries

  before(async () => {
    primaries = (await startSharded(scope)).servers.slice(0, 3)
    backend.nodes = primaries[0].url
  })

  for (const part of ['acquiring', 'callbacks', 'listeners', 'shutdown', 'batch', 'provider']) {
    describe(part, SIDE_BY_SIDE, () => require(`./parts/${part}`)(backend))
  }

  test('Redis puts each hash tag in the middle of its range, and each key in the range of its partition', async () => {
    const getSlot = (key) => primaries[0].command('CLUSTER', 'KEYSLOT', key)

    for (const [index, tag] of PARTITION_TAGS.entries()) assert.equal(await getSlot(`{${tag}}`), index * 1024 + 512)
    for (const key of ['lock:order:42', 'größe:🔒', '{a}b', 'a{b}{c}', '{}{a}', '{{a}}', 'a}{', '{a\nb}']) {
      assert.equal(getPartition(key), Math.floor((await getSlot(key)) / 1024), key)
    }
  })

  test('locks spread over all shards, exclude another process, and add up in stats()', async (t) => {
    const redlock = Redlock.fromEnv(
      { QUORLOCK_NODES: backend.nodes },
      { ...PATIENT, sharded: true, keyPrefix: 'spread:' },
    )
    t.after(() => redlock.close({ timeout: 0 }))
    const other = await connectRedlock(t, primaries[1].url, { keyPrefix: 'spread:' })
    const keys = Array.from({ length: 48 }, (_, index) => `lock:order:${index}`)

    await Promise.all(keys.map((key) => redlock.acquire(key, TTL)))

    for (const key of keys) assert.equal(await other.tryAcquire(key, TTL), null)
    const stored = await Promise.all(primaries.map((server) => server.command('KEYS', 'spread:*:lock:order:?')))
    assert.ok(stored.every(({ length }) => length > 0))
    const { held, acquired, nodes } = redlock.stats()
    assert.deepEqual([held, acquired, nodes.length], [48, 48, 3])
    assert.deepEqual(new Set(redlock.heldLocks().map(({ key }) => key)), new Set(keys))
  })

  test('semaphores, shared locks and locks on a group of keys exclude another process', async (t) => {
    const redlock = await connectRedlock(t, backend.nodes, { fencing: false })
    const other = await connectRedlock(t, backend.nodes, { fencing: false, ...AS_OTHER_PROCESS })
    const [pool, document, cart, stock] = ['pool', 'document', '{shop}:cart', '{shop}:stock'].map(uniqueKey)

    const permit = await redlock.acquire(pool, TTL, { limit: 2 })
    await other.acquire(pool, TTL, { limit: 2 })
    assert.equal(await other.tryAcquire(pool, TTL, { limit: 2 }), null)
    await permit.release()
    assert.equal(await redlock.isLocked(pool, { limit: 2 }), true)

    await redlock.acquire(document, TTL, { shared: true })
    await other.withLock(document, TTL, () => {}, { shared: true })
    assert.equal(await other.tryAcquire(document, TTL), null)

    await redlock.acquire([cart, stock], TTL)
    assert.equal(await other.tryAcquire(stock, TTL), null)
  })

  test('the fencing tokens of a key grow from one process to the next', async (t) => {
    const first = await connectRedlock(t, backend.nodes, { fencing: true })
    const second = await connectRedlock(t, backend.nodes, { fencing: true, ...AS_OTHER_PROCESS })
    const key = uniqueKey()

    let previous = 0
    for (const redlock of [first, second, first, second]) {
      const token = await redlock.withLock(key, TTL, (lock) => lock.fencingToken)
      assert.ok(token > previous)
      previous = token
    }
  })
})
