'use strict'

// With NODE_DEBUG=quorlock, a process explains on stderr what happens to its locks, without revealing any secret.

const assert = require('node:assert/strict')
const path = require('node:path')
const { test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')

const SCRIPT = path.join(__dirname, 'fixtures', 'debug-log.js')
const cluster = useCluster(3)

function start(t, scenario, { nodes = cluster.urls, debug = 'quorlock' } = {}) {
  const env = { NODE_DEBUG: debug }
  const child = new Child(SCRIPT, { args: [scenario, ...nodes], execArgv: ['--no-warnings'], env })
  t.after(() => child.stop())
  return child
}

/** Waits for the child to succeed, and returns its log without the prefixes and the ids of calls. */
async function readLog(child) {
  const { code, stdout, stderr } = await child.ended
  assert.deepEqual({ code, stdout }, { code: 0, stdout: 'done\n' }, stderr)

  const prefix = `QUORLOCK ${child.pid}: `
  const lines = stderr.split('\n').slice(0, -1)
  for (const line of lines) assert.ok(line.startsWith(prefix), line)
  return lines.map((line) => line.slice(prefix.length).replace(/ \(call \d+\.\d+\)/, '')).join('\n')
}

test('the debug log names the nodes, and shows an acquisition and its release', async (t) => {
  const log = await readLog(start(t, 'plain'))

  const names = cluster.ports.map((port, index) => `node ${index} is 127.0.0.1:${port}`)
  assert.equal(log.split('\n')[0], `new Redlock: ${names.join(', ')}`)
  assert.match(log, /^node \d is up$/m)
  assert.match(log, /^"plain" requested with a ttl of 60000 ms and a wait of 0 ms$/m)
  assert.match(log, /^"plain" acquired in round 1: .*node \d granted.*node \d granted/m)
  assert.match(log, /^"plain" released$/m)
})

for (const debug of ['', 'other']) {
  test(`the debug log writes nothing when NODE_DEBUG is '${debug}'`, async (t) => {
    const { code, stderr } = await start(t, 'plain', { debug }).ended
    assert.deepEqual({ code, stderr }, { code: 0, stderr: '' })
  })
}

test('the debug log shows a call waiting behind another call of the same process, and the lock being handed over', async (t) => {
  const log = await readLog(start(t, 'handover'))

  assert.match(log, /^"handover" waits behind another call of this process$/m)
  assert.match(log, /^"handover" released by a handover /m)
  assert.match(log, /^"handover" acquired by a handover /m)
})

test('the debug log shows why a waiter went to sleep and why it woke up', async (t) => {
  const child = start(t, 'notification')
  await waitFor(async () => (await cluster.countHolding('notification:quorlock:queue')) > 0)
  child.send('release')
  const log = await readLog(child)

  assert.match(log, /^"notification" failed in round 1: .*node \d refused/m)
  assert.match(log, /^"notification" sleeps in the remote queue until it is notified, for at most \d+ ms$/m)
  assert.match(log, /^"notification" woke: (a node has notified it|.* says that the key is free)$/m)
})

test('the debug log shows why a waiter gave up, but not the value stored under the key', async (t) => {
  await cluster.all('SET', 'taken', 'private data', 'PX', 600_000)
  const log = await readLog(start(t, 'taken'))

  assert.match(log, /^"taken" woke: it checks the remote queue, /m)
  assert.match(log, /^"taken" woke: its wait is over$/m)
  assert.match(log, /^"taken" gave up after round \d+: the key is taken$/m)
  assert.match(log, /^"taken" gave up: it was aborted/m)
  assert.doesNotMatch(log, /private/)
})

test('the debug log shows why a lock was lost', async (t) => {
  const log = await readLog(start(t, 'lost'))

  assert.match(log, /^"lost" lost: it expired, /m)
  assert.match(log, /^"lost" released, but it was already lost$/m)
})

test('the debug log shows that a node rejected the login, and never prints the password', async (t) => {
  const server = await RedisServer.start({ password: 'right-s3cret' })
  t.after(() => server.stop())
  const runWith = (password) => readLog(start(t, 'plain', { nodes: [`redis://:${password}@127.0.0.1:${server.port}`] }))

  const refused = await runWith('wrong-s3cret')
  assert.match(refused, /^node 0 is not counted: AUTH /m)
  assert.match(refused, /^"plain" failed in round 1: node 0 was not counted \(AUTH /m)
  assert.match(refused, /^"plain" gave up after round 1: too few nodes could vote$/m)

  const accepted = await runWith('right-s3cret')
  assert.match(accepted, /^"plain" acquired /m)

  assert.doesNotMatch(refused + accepted, /s3cret|redis:\/\//)
})

test('the debug log escapes control characters in keys', async (t) => {
  const log = await readLog(start(t, 'escapes'))
  assert.ok(log.includes(String.raw`"a\nb\u{1b}[2J\"" released`), log)
})

test('locks keep working if the debug log is on and stderr is closed', async (t) => {
  const child = start(t, 'flood', { nodes: ['memory'] })
  child.process.stderr.destroy()

  const { code, stdout } = await child.ended
  assert.deepEqual({ code, stdout }, { code: 0, stdout: 'done\n' })
})

test('locks keep working if the debug log is on and nobody reads stderr', {
  skip: process.platform === 'win32',
}, async (t) => {
  const child = start(t, 'flood', { nodes: ['memory'] })
  child.process.stderr.pause()

  await waitFor(() => child.stdout === 'done\n', { deadline: 60_000 })
  child.process.stderr.resume()
  assert.equal((await child.ended).code, 0)
})
