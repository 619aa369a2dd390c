'use strict'

// maxTtl and maxHold of a Redlock with a fallback. A fallback with a smaller maxTtl is refused before it is needed.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { openProvider, PostgresLockProvider, usePostgres } = require('./postgres')
const { openWithNodesDown } = require('./unreachable-nodes')
const { waitFor } = require('../../../testbed/wait')
const { createRedlock, FallbackLock, uniqueKey } = require('../../helpers/quorlock')
const { open, openWithFallback } = require('../../unit/test-redlock/helpers')

test('the FallbackLock constructor rejects a fallback whose maxTtl is smaller than that of the Redlock', (t) => {
  const fallback = new PostgresLockProvider({ pool: { connect: assert.fail, totalCount: 0 }, maxTtl: 100_000 })
  const redlock = (maxTtl) => createRedlock(t, 'memory', { maxTtl })
  const message = 'the fallback must take every ttl up to maxTtl (100001); got one whose own maxTtl is 100000'
  assert.throws(() => new FallbackLock(redlock(100_001), fallback), { name: 'RangeError', message })
  assert.equal(new FallbackLock(redlock(100_000), fallback).maxTtl, 100_000)
})

test("a renewed lock of the 'local' fallback ends after maxHold", async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local', { maxHold: 60_000 })
  await nodes.failNodes(3)
  const short = await redlock.acquire('short', 5000, { wait: 0, renew: true, maxHold: 10_000 })
  const usual = await redlock.acquire('usual', 5000, { renew: true })
  await nodes.advance(10_100)
  assert.deepEqual([short.isHeld, usual.isHeld], [false, true])
  await nodes.advance(50_000)
  assert.equal(usual.signal.reason.reason, 'maxHold')
})

test('in another Redlock, the maxHold of the call applies, or else that of the primary, or else its own', async (t) => {
  const fallback = open(t, { maxHold: 30_000 })
  const acquire = async (key, ofPrimary, ofCall) => {
    const { nodes, redlock } = openWithFallback(t, fallback, { maxHold: ofPrimary })
    await nodes.failNodes(3)
    return redlock.acquire(key, 5000, { wait: 0, renew: true, maxHold: ofCall })
  }
  const locks = [await acquire('a', 20_000, 10_000), await acquire('b', 20_000), await acquire('c')]

  await fallback.advance(100)
  for (const heldCount of [2, 1, 0]) {
    await fallback.advance(10_000)
    assert.equal(locks.filter(({ isHeld }) => isHeld).length, heldCount)
  }
})

describe('a Postgres fallback', () => {
  const pg = usePostgres()

  test("a lock in a Postgres fallback ends after its call's maxHold", async (t) => {
    const redlock = await openWithNodesDown(t, { fallback: openProvider(t, pg.url).provider })
    const { signal } = await redlock.acquire(uniqueKey(), 4000, { renew: true, maxHold: 4000 })

    await waitFor(() => signal.aborted)
    assert.equal(signal.reason.reason, 'maxHold')
  })
})
