'use strict'

// What `quorlock` says when it is called wrongly, and how it behaves in a pipe.
// Cases from other projects: heroku/toolbelt#164

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { text } = require('node:stream/consumers')
const { startCluster } = require('../../faults/fault')
const { connectAllNodes, Redlock } = require('../../helpers/quorlock')
const { RedisServer, getRedisSkipReason } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')
const { main, quorlock } = require('./command')

test('the command line exits with 64 and explains the mistake on wrong usage, and exits with 0 for --help', async () => {
  for (const words of [['nothing'], ['inspect'], ['doctor', '--bad'], ['doctor', 'redis://:secret@a']]) {
    const { code, stderr } = await quorlock(['redis://127.0.0.1:1'], ...words)
    assert.equal(code, 64, words.join(' '))
    assert.match(stderr, /Usage: quorlock/)
    assert.doesNotMatch(stderr, /secret/)
  }
  for (const [words, message] of [
    [['unlock', 'a', '--permit', 'abc'], /--permit must be an integer .*; got NaN/],
    [['list', ''], /pattern must be a string of 1 to 512 UTF-8 bytes; got ""/],
    [['unlock', 'a:quorlock:token'], /key must not contain "quorlock:"/],
    [['doctor', '--ca', '/nowhere.pem'], /--ca must name a readable file \(ENOENT\)/],
  ]) {
    const { code, stderr } = await quorlock(['redis://127.0.0.1:1'], ...words)
    assert.equal(code, 64, stderr)
    assert.match(stderr, message)
  }
  assert.match((await quorlock([], 'inspect', 'key')).stderr, /--nodes must name your Redis, as in redis:/)
  const { code, stdout } = await quorlock([], 'inspect', '--help')
  assert.equal(code, 0)
  assert.match(stdout, /--nodes URLS .*\n/)
})

test('the command line applies REDIS_PASSWORD when --nodes or --user is given, but not when only QUORLOCK_NODES is set', {
  skip: getRedisSkipReason(),
}, async (t) => {
  const server = await RedisServer.start()
  t.after(() => server.stop())
  await server.command('CONFIG', 'SET', 'requirepass', 's3cret')
  process.env.REDIS_PASSWORD = 's3cret'
  t.after(() => delete process.env.REDIS_PASSWORD)
  const url = `redis://127.0.0.1:${server.port}`
  const { code, stdout } = await quorlock([url], 'doctor')
  assert.equal(code, 2, stdout)
  assert.match(stdout, /^NO LOCKS from here: [\s\S]* AUTH /)
  const service = Redlock.fromEnv({ ...process.env, QUORLOCK_NODES: url })
  t.after(() => service.close())
  await waitFor(() => service.connect({ timeout: 100 }).catch(({ detail }) => detail.includes(' AUTH ')))
  for (const words of [
    ['--nodes', url],
    ['--user', 'default'],
  ])
    assert.equal((await quorlock([url], 'doctor', ...words)).code, 0)
})

test('the command line prints no error and keeps its exit code when its output pipe is closed early', async () => {
  const child = spawn(process.execPath, [main, 'doctor', '--nodes', 'redis://127.0.0.1:1'])
  child.stdout.destroy()
  const [said, [code]] = await Promise.all([text(child.stderr), once(child, 'exit')])
  assert.deepEqual([said, code], ['', 2])
})

test('the command line refuses a node in the wrong place, and never prints its password', async () => {
  const [a, b] = [1, 2].map((port) => `redis://:S3cret@127.0.0.1:${port}`)
  const several = /separate several with commas/

  for (const [words, message] of [
    [['list', '--nodes', a, b], several],
    [['list', a], several],
    [['list', `QUORLOCK_NODES=${a}`], several],
    [['list', 'unix:///tmp/none.sock?password=S3cret'], several],
    [['inspect', 'key', '--prefix', a], several],
    [['unlock', '--nodes', a, b], several],
    [['unlock', '--nodes', 'redis://127.0.0.1:1,', 'redis://127.0.0.1:2'], several],
    [['unlock', '--nodes', 'localhost:1', 'redis-2:1'], several],
    [['unlock', '--nodes', 'redis://127.0.0.1:1', '127.0.0.1:2'], several],
    [['list', '--nodes', 'redis://127.0.0.1:1', ',redis://127.0.0.1:2'], several],
    [['doctor', `--nodes ${a}`], /begins with --nodes\. An option and its value are two arguments/],
    [['doctor', `--nodes${a}`], /unknown option/],
    [['doctor', `--node=${a}`], /unknown option --node\n/],
    [['doctor', `--json=${a}`], /--json/],
    [['doctor', '--prefix', 'a:', '--prefix', 'b:'], /--prefix is given more than once/],
    [['doctor', '--nodes', `${a},${b},`], /--nodes \(URL 3\) must not be empty/],
    [['doctor', '--nodes', a, '--nodes', ''], /--nodes \(URL 2\) must not be empty/],
  ]) {
    const { code, stdout, stderr } = await quorlock(['redis://127.0.0.1:1'], ...words)
    assert.equal(code, 64, words.join(' '))
    assert.match(stderr, message)
    assert.doesNotMatch(stdout + stderr, /S3cret/)
  }
})

test('the command line prints no argument that has matched nothing, however a password is spelled in it', async (t) => {
  const { urls } = await startCluster(t)
  const slips = ['default:S3cret@redis-2:6379', 'rediss://redis-2?ssl_password=S3cret', 'S3cret*']
  const invalid = ['S3cret quorlock:', 'S3cret'.repeat(100)]

  const runs = []
  for (const command of [['list'], ['inspect'], ['unlock', '--yes']]) {
    for (const slip of [...slips, ...invalid]) runs.push([urls, ...command, '--', slip])
    runs.push([urls, ...command, '--json', slips[0]], [['redis://127.0.0.1:1'], ...command, slips[0]])
    runs.push([urls, ...command, '--json', '--prefix', slips[0], 'key'])
  }
  runs.push(
    [urls, 'doctor', '--prefix', slips[0]],
    [['redis://127.0.0.1:1?addr=127.0.0.1:2'], 'list', '--prefix', slips[0]],
  )

  for (const [nodes, ...words] of runs) {
    const { stdout, stderr } = await quorlock(nodes, ...words)
    assert.notEqual(stdout + stderr, '')
    assert.doesNotMatch(stdout + stderr, /S3cret/, words.join(' '))
  }
})

test('the command line counts every --nodes, and takes a key that contains a URL', async (t) => {
  const { urls } = await startCluster(t)
  const nodes = urls.flatMap((url) => ['--nodes', url])
  const redlock = await connectAllNodes(t, urls)

  for (const words of [['lock:https://example.com:8443/@ann'], ['--', 'redis://cache']]) {
    await redlock.acquire(words.at(-1), 60_000)
    const { key, nodes: asked } = JSON.parse((await quorlock([], 'inspect', '--json', ...nodes, ...words)).stdout)
    assert.deepEqual([key, asked.length], [words.at(-1), 3])
  }
})

test('an empty entry in a list of nodes is refused as such', () => {
  for (const [list, position] of [
    ['redis://a,redis://b,', 3],
    ['redis://a, ,redis://b', 2],
    [',redis://a', 1],
    ['a:6379,b:6379,', 3],
  ]) {
    const message = new RegExp(`^QUORLOCK_NODES \\(URL ${position}\\) must not be empty`)
    assert.throws(() => Redlock.fromEnv({ QUORLOCK_NODES: list }), { message })
    assert.throws(() => new Redlock({ nodes: list.split(',') }), /nodes\[\d\] must not be empty/)
  }
})
