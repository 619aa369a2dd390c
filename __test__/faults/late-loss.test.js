'use strict'

// The warning about a lost lock appears once per process, so this test has a file of its own.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { startServer } = require('./fault')
const { connectRedlock, uniqueKey } = require('../helpers/quorlock')
const { captureWarnings } = require('../helpers/warnings')

test('a loss that only the release discovers causes a warning, even if the callback has checked the signal', async (t) => {
  const warnings = captureWarnings(t, 'LOST')
  const server = await startServer(t)
  const redlock = await connectRedlock(t, server.url)

  const work = async ({ key, signal }) => {
    await server.command('DEL', key)
    signal.throwIfAborted()
  }
  await redlock.withLock(uniqueKey(), 60_000, work, { wait: 60_000 })

  await new Promise(setImmediate)
  assert.equal(warnings.length, 1)
})
