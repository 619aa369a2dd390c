'use strict'

// A FallbackLock whose fallback fails to close.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { FallbackLock, Redlock } = require('../../helpers/quorlock')

test("close waits for the Redlock and emits its losses before it rejects with the fallback's error", async (t) => {
  const failure = new Error('the fallback could not close')
  const fallback = new Redlock({ nodes: 'memory:fallback' })
  t.mock.method(fallback, 'close', () => Promise.reject(failure))
  const redlock = new FallbackLock(new Redlock({ nodes: 'memory' }), fallback)
  const reasons = []
  redlock.on('lost', ({ reason }) => reasons.push(reason))
  await redlock.acquire('report', 30_000)

  await assert.rejects(redlock.close({ timeout: 20 }), failure)

  assert.deepEqual(reasons, ['closed'])
})
