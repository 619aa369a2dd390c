'use strict'

// The scripts that the workflows run on each platform, as far as they can run on this one.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { createHash } = require('node:crypto')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')
const { parsePackReport } = require('../../../scripts/support/npm-pack.cjs')
const { RedisServer } = require('../../../testbed/redis-server')
const { pack, root, temporaryFolder } = require('./packed')

test('the scripts can parse the JSON output of "npm pack" from npm 11 and 12', () => {
  const report = { name: 'quorlock', filename: 'quorlock-0.1.0.tgz' }
  assert.deepEqual(parsePackReport(JSON.stringify([report])), report)
  assert.deepEqual(parsePackReport(JSON.stringify({ quorlock: report })), report)
})

test('the release smoke test passes, and acquires locks on the server that it is given', async (t) => {
  const server = await RedisServer.start()
  t.after(() => server.stop())

  const args = [path.join(root, 'scripts/release/smoke.mjs'), pack().tarball, '--server', server.url]
  const env = { ...process.env, TMPDIR: temporaryFolder('smoke') }
  const { stdout } = await promisify(execFile)(process.execPath, args, { env })

  assert.ok(stdout.includes('memory: works'), stdout)
  assert.ok(stdout.includes(`${server.url}: works`), stdout)
  assert.ok((await server.countCalls('eval', 'evalsha')) >= 20)
})

describe('a pinned download', () => {
  const sha256 = createHash('sha256').update('expected').digest('hex')

  test('a downloaded file is saved if its checksum matches the pinned one', async () => {
    const { download } = require('../../../scripts/support/download.mjs')
    const file = path.join(temporaryFolder('download'), 'file')
    await download({ url: 'data:,expected', sha256 }, file)
    assert.equal(fs.readFileSync(file, 'utf8'), 'expected')
  })

  test('a downloaded file is rejected and not saved if its checksum differs from the pinned one', async () => {
    const { download } = require('../../../scripts/support/download.mjs')
    const file = path.join(temporaryFolder('download'), 'file')
    await assert.rejects(download({ url: 'data:,changed', sha256 }, file), /has the SHA-256 checksum/)
    assert.equal(fs.existsSync(file), false)
  })
})
