'use strict'

// The command line objects to settings with which locks seem to work, but do not.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { connectRedlock } = require('../../helpers/quorlock')
const { startCluster } = require('../../faults/fault')
const { quorlock } = require('./command')

test('doctor warns of an ACL without GETRANGE, which a try-lock needs', async (t) => {
  const { urls, servers } = await startCluster(t)
  for (const server of servers) await server.command('ACL', 'SETUSER', 'default', '-getrange')
  const { code, stdout } = await quorlock(urls, 'doctor')
  assert.equal(code, 1, stdout)
  assert.match(stdout, /Allow\s+GETRANGE/)
})

test('--prefix with a carriage return is refused', async (t) => {
  const { urls } = await startCluster(t)
  const { stderr } = await quorlock(urls, 'list', '--prefix', 'shop:\r')
  assert.match(stderr, /--prefix must not contain a carriage return/)
})

test('--prefix with a stray space is accepted if services lock under it', async (t) => {
  const { urls } = await startCluster(t)
  const nodes = urls.map((url) => ({ host: '127.0.0.1', port: Number(new URL(url).port), keyPrefix: 'shop ' }))
  const redlock = await connectRedlock(t, nodes, { keyPrefix: 'shop ' })
  await redlock.acquire('report', 60_000)

  const { code, stdout, stderr } = await quorlock(urls, 'list', '--prefix', 'shop ')
  assert.equal(code, 0, stderr)
  assert.match(stdout, /report/)
})
