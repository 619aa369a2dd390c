'use strict'

// Some servers must not vote: a replica, a server that is still loading its data, a Redis Cluster server without a hash
// tag, or a server that is listed twice. The client detects each case and reports it.
// Cases from other projects: mike-marcacci/node-redlock#294, shlinkio/shlink#1701

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { assertCannotLock, startCluster, startServer, stateOf, assertLocksWork } = require('./fault')
const { getUrls } = require('../../testbed/cluster')
const { connectAllNodes, createRedlock, uniqueKey } = require('../helpers/quorlock')
const { isBeforeRedis7 } = require('../../testbed/redis-server')
const { measureCall, waitFor } = require('../../testbed/wait')
const { captureWarnings } = require('../helpers/warnings')
const { SIDE_BY_SIDE } = require('../helpers/suite')

describe('servers that may not vote', SIDE_BY_SIDE, () => {
  test('a replica has no vote until it becomes a primary', async (t) => {
    const primary = await startServer(t)
    const replica = await startServer(t, { replicaOf: primary.port })
    const other = await startServer(t)
    const redlock = createRedlock(t, [primary.url, replica.url, other.url])
    await waitFor(() => stateOf(redlock, 1) === 'down')
    await assertLocksWork(redlock)
    await other.kill()
    await assertCannotLock(redlock, { code: 'NOT_MASTER' }, 1)
    await replica.command('REPLICAOF', 'NO', 'ONE')
    const lock = await redlock.acquire(uniqueKey(), 5000, { wait: 20_000 })
    assert.equal(await lock.release(), 'released')
  })

  for (const [what, urlsOf] of [
    ['three addresses', ({ url, port, socket }) => [url, `redis://localhost:${port}`, `unix://${socket}`]],
    ['two databases', ({ url }) => [`${url}/0`, `${url}/1`]],
  ]) {
    test(`${what} of the same server get only one vote between them, and each extra entry is reported as DUPLICATE`, async (t) => {
      const urls = urlsOf(await startServer(t))
      const { error } = await measureCall(() => createRedlock(t, urls).acquire(uniqueKey(), 5000, { wait: 0 }))
      assert.equal(error?.code, 'ERR_QUORUM_UNAVAILABLE')
      assert.equal(error.votes.filter((vote) => vote.code === 'DUPLICATE').length, urls.length - 1, error.detail)
    })
  }

  test('locking works when two of three configured nodes are the same server', async (t) => {
    const [one, other] = (await startCluster(t, 2)).servers
    await assertLocksWork(createRedlock(t, [one.url, `redis://localhost:${one.port}`, other.url]))
  })

  test('a server has no vote while it is loading its data from disk', async (t) => {
    const [slow, ...others] = (await startCluster(t, 3, { args: ['--rdbcompression', 'no'] })).servers
    // A server that loads its data answers after each 2 MiB, which Redis 7 lets us lower. Here it answers after each key.
    const [count, bytes, args] = isBeforeRedis7()
      ? [40, 2_200_000, []]
      : [600, 2200, ['--loading-process-events-interval-bytes', 1024]]
    await slow.command('EVAL', `for i = 1, ${count} do redis.call('SET', 'k' .. i, string.rep('x', ${bytes})) end`, 0)
    await slow.command('SAVE')
    await slow.kill()
    // It pauses for 200 ms after each key, until the setting changes.
    await slow.launch({ loading: true, args: ['--key-load-delay', 200_000, ...args] })
    const nodes = [slow, ...others].map(({ url }) => url)
    const redlock = createRedlock(t, nodes)
    await assertLocksWork(redlock)
    await others[0].kill()
    await assertCannotLock(redlock, { code: 'LOADING' })
    // Redis 6.2 refuses settings while it loads, so it takes eight seconds for its 40 keys.
    await slow.command('CONFIG', 'SET', 'key-load-delay', 0).catch(() => {})
    const lock = await redlock.acquire(uniqueKey(), 5000, { wait: 30_000 })
    assert.equal(await lock.release(), 'released')
  })

  test('a Redis Cluster server has no vote if keyPrefix has no hash tag, and the error shows how to add one', async (t) => {
    const redlock = createRedlock(t, (await startServer(t, { args: ['--cluster-enabled', 'yes'] })).url)
    await waitFor(() => stateOf(redlock, 0) === 'down')
    assert.match(
      redlock.stats().nodes[0].error,
      /one of a cluster.* keyPrefix: '\{locks\}:'.* sharded: true.* rolling deployment$/,
    )
  })

  test('a server that may evict keys causes a QUORLOCK_EVICTION warning, but still grants locks', async (t) => {
    const server = await startServer(t, { args: ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru'] })
    await server.command('ACL', 'SETUSER', 'default', isBeforeRedis7() ? '-script' : '-script|load')
    const warned = [captureWarnings(t, 'EVICTION'), captureWarnings(t, 'NODE')]
    const redlock = await connectAllNodes(t, server.url)
    const findOwn = (messages) => messages.find((message) => message.startsWith(`127.0.0.1:${server.port}: `))
    await waitFor(() => warned.every(findOwn), { what: 'a warning with each code' })
    const [eviction, other] = warned.map(findOwn)
    assert.match(eviction, /: the server evicts keys .*allkeys-lru\), so locks may be lost$/)
    assert.match(other, /: the server refuses SCRIPT LOAD[^;]*$/)
    const lock = await redlock.acquire(uniqueKey(), 5000)
    assert.equal(await lock.release(), 'released')
  })

  test('nodeDown is emitted only once for a node that stays unusable', async (t) => {
    const [primary, gone, ...others] = (await startCluster(t, 4)).servers
    const closed = await startServer(t, { password: 'open sesame' })
    const replica = await startServer(t, { replicaOf: primary.port })
    await gone.kill()
    for (const node of [closed, replica, gone]) {
      const redlock = createRedlock(t, getUrls([...others, node]))
      const changes = []
      redlock.on('nodeDown', ({ node: name, error }) => changes.push(`down ${name} ${error.code}`))
      redlock.on('nodeUp', ({ node: name }) => changes.push(`up ${name}`))
      // Time for several tries to connect, whose pauses double from 20 ms.
      const end = performance.now() + 700
      while (performance.now() < end) await assertLocksWork(redlock)
      const about = () => changes.filter((change) => change.includes(`:${node.port}`))
      await waitFor(() => about().length > 0, { what: 'the node is announced down' })
      assert.equal(about().length, 1, about().join())
      assert.match(about()[0], /^down .+ (AUTH|NOT_MASTER|CONNECT)$/)
    }
  })
})
