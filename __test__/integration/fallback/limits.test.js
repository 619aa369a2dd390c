'use strict'

// maxTtl and maxHold of a Redlock with a fallback. A fallback with a smaller maxTtl is refused before it is needed.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { PostgresLockProvider } = require('./postgres')
const { createRedlock, FallbackLock } = require('../../helpers/quorlock')
const { openWithFallback } = require('../../unit/test-redlock/helpers')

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
