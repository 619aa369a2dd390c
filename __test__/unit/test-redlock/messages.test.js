'use strict'

// Frameworks send an error's message to their clients, so the errors that are no `LockError` must not name a key either.
// errors.test.js checks those that are.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { inspect } = require('node:util')
const { open } = require('./helpers')

const KEY = 'lock:account:ann@example.com'

const failures = {
  'the signal of a released lock': async (redlock) =>
    (await redlock.withLock(KEY, 5000, ({ signal }) => signal)).throwIfAborted(),
  'a refused transfer': (redlock) => redlock.withLock([KEY, 'other'], 5000, (lock) => lock.transfer(1000)),
  'a ticket for another key': async (redlock) => {
    const ticket = await redlock.withLock('other', 5000, (lock) => lock.transfer(1000))
    await redlock.acquire(KEY, 5000, { ticket })
  },
  'a key that is too long': (redlock) => redlock.acquire(KEY + 'x'.repeat(600), 5000),
  'a key with the reserved infix': (redlock) => redlock.acquire([`${KEY}:quorlock:`], 5000),
  'a key with a lone surrogate': (redlock) => redlock.isLocked(`${KEY}\ud800`),
  'keys of different groups': (_redlock, t) => open(t, { sharded: true }).acquire([KEY, 'other'], 5000),
}

for (const [what, fail] of Object.entries(failures)) {
  test(`the error for ${what} has the key in what is logged, but not in its message`, async (t) => {
    const error = await fail(open(t), t).then(assert.fail, (reason) => reason)

    assert.doesNotMatch(error.message, /ann@/)
    for (const logged of [error.detail, error.stack, inspect(error)]) assert.match(logged, /ann@/)
  })
}

test('the error for an id in place of a key has that id only in its detail', async (t) => {
  for (const key of [4711, 4711n, ['lock:a', 4711]]) {
    await assert.rejects(open(t).acquire(key, 5000), { message: /; got a (number|bigint)$/, detail: /4711/ })
  }
})

test('the error for a wrong result of a batch does not quote that result', async (t) => {
  const refresh = open(t).batch('token', 5000, () => 'a secret token')
  await assert.rejects(refresh(), { message: /^the result of fn must be an array of 1: .*; got a string$/ })
})
