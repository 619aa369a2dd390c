'use strict'

// The warning about a key that was built from the wrong value.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { isSuspiciousKey } = require('../../dist/lock/suspicious-key')
const { createRedlock } = require('../helpers/quorlock')
const { sleep } = require('../../testbed/wait')

test('a key is suspicious if it contains an object, a promise, or the whole word undefined or NaN', () => {
  for (const value of [{ id: 7 }, Promise.resolve(7), undefined, Number('abc')]) {
    for (const key of [`${value}`, `lock:${value}`, `{${value}}-stock`, ['lock:7', `lock:${value}:stock`]]) {
      assert.ok(isSuspiciousKey(key), String(key))
    }
  }
  for (const key of ['lock:7', 'lock:undefinedness', 'lock:is_undefined', 'lock:object', 'lock:null', ['a', 'b']]) {
    assert.ok(!isSuspiciousKey(key), String(key))
  }
  for (const key of ['lock:user:NaNcy', 'lock:isNaN', 'lock:nan']) assert.ok(!isSuspiciousKey(key), key)
})

test('such a key is locked like any other, and only the first causes a warning', async (t) => {
  const warnings = []
  t.mock.method(process, 'emitWarning', (message, { code }) => warnings.push(`${code} ${message}`))

  for (const key of ['lock:7', ['lock:7', `lock:${{}}`], `lock:${undefined}`, `lock:${Number.NaN}`]) {
    const redlock = createRedlock(t, 'memory')
    assert.equal(await redlock.withLock(key, 60_000, () => redlock.tryAcquire(key, 60_000)), null)
  }
  await sleep(0)

  assert.equal(warnings.length, 1, String(warnings))
  assert.match(warnings[0], /^QUORLOCK_KEY the key "lock:\[object Object\]" may have been built from an object/)
})
