'use strict'

// A ttl below a second was probably meant in seconds. The process is warned once.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const path = require('node:path')
const { test } = require('node:test')
const { promisify } = require('node:util')

const SCRIPT = path.join(__dirname, 'fixtures', 'short-ttl.js')

async function warningsOf(kind, ttl) {
  const { stdout } = await promisify(execFile)(process.execPath, ['--no-warnings', SCRIPT, kind, String(ttl)])
  return JSON.parse(stdout)
}

for (const kind of ['withLock', 'tryWithLock', 'acquire', 'extend', 'createLock', 'batch', 'runAsLeader']) {
  test(`${kind}() with a TTL of 999 warns once that TTLs are in milliseconds`, async () => {
    const [warning, ...others] = await warningsOf(kind, 999)
    assert.match(
      warning,
      /^ttl is in milliseconds, and a call passed a ttl of 999 ms\. .* For 999 seconds, write 999000$/,
    )
    assert.deepEqual(others, [])
  })
}

test('a TTL of 1000 ms causes no warning about a short TTL', async () =>
  assert.deepEqual(await warningsOf('withLock', 1000), []))
