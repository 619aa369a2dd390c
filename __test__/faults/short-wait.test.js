'use strict'

// Calls for one key queue up in their process. These tests check which error they report when their wait ends before
// the request to a hanging server has timed out.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { connectRedlock, uniqueKey } = require('../helpers/quorlock')
const { startServer } = require('./fault')

const codesOf = (redlock, key) =>
  Promise.all([1, 2, 3].map(() => redlock.withLock(key, 30_000, () => 'ran', { wait: 500 }).catch(({ code }) => code)))

test('calls for a free key report an unavailable quorum, not contention, when the server hangs', async (t) => {
  const server = await startServer(t)
  const redlock = await connectRedlock(t, server.url, { nodeTimeout: 1000 })
  await redlock.withLock(uniqueKey(), 30_000, () => {})
  server.pause()
  assert.deepEqual(await codesOf(redlock, uniqueKey()), Array(3).fill('ERR_QUORUM_UNAVAILABLE'))
})

test('while the server hangs, calls for a key that this process holds fail with ERR_LOCK_CONTENDED instead of getting a local fallback lock', async (t) => {
  const server = await startServer(t)
  const redlock = await connectRedlock(t, server.url, { fallback: 'local' })
  const { key } = await redlock.acquire(uniqueKey(), 60_000)
  server.pause()
  assert.deepEqual(await codesOf(redlock, key), Array(3).fill('ERR_LOCK_CONTENDED'))
})
