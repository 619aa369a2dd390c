'use strict'

// A FallbackLock whose provider fails to close.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { FallbackLock, Redlock } = require('../../helpers/quorlock')

test("close waits for the Redlock and emits its losses before it rejects with the provider's error", async () => {
  const failure = new Error('the provider could not close')
  const provider = { acquire: assert.fail, withLock: assert.fail, close: () => Promise.reject(failure) }
  const redlock = new FallbackLock(new Redlock({ nodes: 'memory' }), provider)
  const reasons = []
  redlock.on('lost', ({ reason }) => reasons.push(reason))
  await redlock.acquire('report', 30_000)

  await assert.rejects(redlock.close({ timeout: 20 }), failure)

  assert.deepEqual(reasons, ['closed'])
})
