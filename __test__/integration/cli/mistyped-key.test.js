'use strict'

// A key that looks free only because of how it was copied, or because `--prefix` is missing, gets an explanation.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { Cluster, useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')
const { waitUntilOnAllNodes } = require('../../faults/fault')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { startSharded } = require('../../helpers/topologies')
const { quorlock } = require('./command')

const TTL = 60_000

/** What has happened to the key, what the held key ends with, how it is typed, and the cause in the message. */
const SLIPS = [
  ['a carriage return', '', (key) => `${key}\r`, /carriage return/],
  ['a space before it', '', (key) => ` ${key}`, /white space/],
  ['the quotes of an error', '', (key) => `"${key}"`, /quotes/],
  ['the quotes and escapes of an error', '\\"', JSON.stringify, /quotes/],
  ['the quotes and colon of an error', '', (key) => `"${key}":`, /punctuation.*quotes/],
  ['curly quotes around a space', '', (key) => `“ ${key}”`, /quotes.*white space/],
  ['its end cut off by a message', '', (key) => `"${key.slice(0, -1)}…"`, /cut it short/],
  ['the permit from list', '', (key) => `${key} (permit 1)`, /--permit 1/],
  ['the escapes of list', '\r', (key) => key.replace('\r', '\\u000d'), /control characters/],
  ['several slips', '', (key) => `app:${key} (permit 1)\r`, /carriage return.*--permit 1.*--prefix is prepended/],
]

describe('a mistyped key', () => {
  const cluster = useCluster(3)
  const run = (...words) => quorlock(cluster.urls, ...words, '--prefix', 'app:')

  for (const [slip, suffix, mistype, cause] of SLIPS) {
    test(`unlock exits with 1 for a held key with ${slip}, and names the cause, as inspect does`, async (t) => {
      const key = uniqueKey() + suffix
      const lock = await (await connectAllNodes(t, cluster.urls, { keyPrefix: 'app:' })).acquire(key, TTL)

      const { code, stdout } = await run('unlock', mistype(key), '--yes')

      assert.equal(code, 1)
      assert.match(stdout, cause)
      await lock.extend()
      assert.match((await run('inspect', mistype(key))).stdout.replaceAll('\n', ' '), cause)
    })
  }

  test('unlock takes a key literally if a lock has exactly that key', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, { keyPrefix: 'app:' })
    const key = uniqueKey()
    const [plain, quoted] = [await redlock.acquire(key, TTL), await redlock.acquire(`"${key}"`, TTL)]
    await waitUntilOnAllNodes(cluster, `app:"${key}"`)

    assert.equal((await run('unlock', quoted.key, '--yes')).code, 0)
    await assert.rejects(quoted.extend())
    await plain.extend()
  })

  test('unlock calls a key free, without printing it, if it is free however it is read', async () => {
    for (const typed of ['"S3cret" (permit 1)\r', '""', ' ', '"S3cret\\"']) {
      const { code, stdout } = await run('unlock', typed, '--yes')
      assert.deepEqual({ code, stdout }, { code: 0, stdout: 'The key is free.\n' })
    }
  })
})

test('list suggests --prefix if it finds nothing, unless its pattern covers all prefixes', async (t) => {
  const cluster = await Cluster.start(1)
  t.after(() => cluster.stop())
  const list = async (...words) => (await quorlock(cluster.urls, 'list', ...words)).stdout
  const lock = await (await connectAllNodes(t, cluster.urls, { keyPrefix: 'shop:' })).acquire('lock:a', TTL)
  await waitFor(async () => (await cluster.servers[0].command('EXISTS', 'shop::quorlock:nodes')) === 1)
  const hint = 'The keyPrefix "shop:" is also in use. To see its locks, pass --prefix.\n'

  assert.equal(await list('lock:*'), `No locks match the pattern.\n${hint}`)
  assert.equal(await list('--prefix', 'other:'), `There are no locks.\n${hint}`)
  assert.equal(await list('job:*', '--prefix', 'shop:'), 'No locks match the pattern.\n')

  await lock.release()
  assert.equal(await list(), 'There are no locks.\n')
})

test('unlock exits with 1 and names the prefix if the key is only held under another one', async (t) => {
  const cluster = await Cluster.start(1)
  t.after(() => cluster.stop())
  const unlock = (...words) => quorlock(cluster.urls, 'unlock', ...words, '--yes')
  const [shop, blog] = await Promise.all(
    ['shop:', 'blog:'].map((keyPrefix) => connectAllNodes(t, cluster.urls, { keyPrefix })),
  )
  const lock = await shop.acquire('lock:a', TTL)
  await blog.acquire('lock:b', TTL)
  await cluster.all('SET', 'shop:data', 'no lock')
  await waitFor(
    async () => (await cluster.servers[0].command('EXISTS', 'shop::quorlock:nodes', 'blog::quorlock:nodes')) === 2,
  )

  for (const words of [[], ['--prefix', 'shpo:'], ['--id', lock.id]]) {
    const { code, stdout } = await unlock('lock:a', ...words)
    assert.equal(code, 1, stdout)
    assert.match(stdout, /only held under the keyPrefix "shop:"\. Pass .* --prefix/)
  }
  for (const words of [['lock:a', '--prefix', 'blog:'], ['lock:free'], ['data']]) {
    const { code, stdout } = await unlock(...words)
    assert.equal(code, 0, stdout)
  }
  await lock.extend()

  // Without SCAN, only the empty prefix and the given one can be found.
  await (await connectAllNodes(t, cluster.urls)).acquire('lock:a', TTL)
  await waitFor(async () => (await cluster.servers[0].command('EXISTS', ':quorlock:nodes')) === 1)
  await cluster.all('ACL', 'SETUSER', 'default', '-scan')
  assert.equal((await unlock('lock:a', '--prefix', 'blog:')).code, 0)
})

for (const [obstacle, denied, database, words, key = 'lock:a'] of [
  ['may not scan', '-scan', 0, []],
  ['lacks the prefix, and the key has quotes', '+@all', 0, [], '"lock:a"'],
  ['may not run INFO', '-info', 0, []],
  ['looks in another database', '+@all', 2, []],
  ['looks in another database, with the right prefix', '+@all', 2, ['--prefix', 'shop:']],
  ['may not list the databases', '-info', 2, ['--prefix', 'shop:']],
]) {
  test(`unlock does not call a held key free if it ${obstacle}`, async (t) => {
    const cluster = await Cluster.start(1)
    t.after(() => cluster.stop())
    const redlock = await connectAllNodes(t, [`${cluster.urls[0]}/${database}`], { keyPrefix: 'shop:' })
    await redlock.acquire('lock:a', TTL)
    await cluster.all('ACL', 'SETUSER', 'default', denied)

    const { code, stdout } = await quorlock(cluster.urls, 'unlock', key, '--yes', ...words)
    assert.equal(code, 1, stdout)
    assert.match(stdout, /^Cannot tell whether the key is free, .* --prefix.* database/)
  })
}

test('unlock calls a key free without --prefix if services lock there without one', async (t) => {
  const cluster = await Cluster.start(1)
  t.after(() => cluster.stop())
  await (await connectAllNodes(t, cluster.urls)).acquire('lock:a', TTL)
  await waitFor(async () => (await cluster.servers[0].command('EXISTS', ':quorlock:nodes')) === 1)

  const { code, stdout } = await quorlock(cluster.urls, 'unlock', 'lock:b', '--yes')
  assert.deepEqual({ code, stdout }, { code: 0, stdout: 'The key is free.\n' })
})

test('unlock trusts an operator who names both the prefix and the database, even if no service is running', async (t) => {
  const cluster = await Cluster.start(1)
  t.after(() => cluster.stop())
  await cluster.all('SET', 'cached', 'data')
  await cluster.all('MOVE', 'cached', 1)

  const unlock = (url) => quorlock([url], 'unlock', 'lock:a', '--yes', '--prefix', 'shop:')
  assert.deepEqual([(await unlock(cluster.urls[0])).code, (await unlock(`${cluster.urls[0]}/2`)).code], [1, 0])
})

test('unlock does not call a key free on a Redis Cluster, unless it has been told where the locks are', async (t) => {
  const { servers } = await startSharded(t)
  const redlock = await connectAllNodes(t, servers[0].url, { sharded: true, keyPrefix: 'shop:' })
  const lock = await redlock.acquire('lock:a', TTL)
  const unlock = ({ url }, ...words) => quorlock([url], 'unlock', 'lock:a', ...words, '--yes')

  for (const server of servers) assert.notEqual((await unlock(server)).code, 0)
  await waitFor(async () =>
    /only held under the keyPrefix "shop:"/.test((await unlock(servers[0], '--sharded')).stdout),
  )
  await lock.extend()
})
