'use strict'

// What an instance with `sharded: true` does and reports when shards fail, fail over, or exchange slots.

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { before, describe, test } = require('node:test')
const { isDeepStrictEqual } = require('node:util')
const { PARTITION_TAGS, getPartition } = require('../../dist/storage/partitions')
const quorlock = require('../helpers/quorlock')
const { createSuiteScope } = require('../helpers/suite')
const { DEFAULT_TIMEOUTS } = require('../helpers/timeouts')
const { moveSlot, startOneShard, startSharded } = require('../helpers/topologies')
const { captureWarnings } = require('../helpers/warnings')
const { RedisServer } = require('../../testbed/redis-server')
const { startRedisCluster } = require('../../testbed/redis-cluster')
const { sleep, waitFor, withTimeout } = require('../../testbed/wait')

const { connectAllNodes, connectRedlock, createRedlock, QuorumUnavailableError } = quorlock
const TTL = 20_000

quorlock.setDefaultOptions({ sharded: true })

const nameOf = ({ port }) => `127.0.0.1:${port}`

/** Partitions 0 to 4 begin on the first shard, 5 to 10 on the second, and the others on the third. */
function findKey(partition) {
  for (let id = 0; ; id += 1) if (getPartition(`key:${id}`) === partition) return `key:${id}`
}

function recordNodeEvents(redlock) {
  const events = []
  redlock.on('nodeUp', ({ node }) => events.push([node, 'up']))
  redlock.on('nodeDown', ({ node, state }) => events.push([node, state]))
  return events
}

/** Waits until `stats()` lists exactly these servers, each once. */
function waitForShards(redlock, up, down = []) {
  const expected = [...up.map((server) => `${nameOf(server)} up`), ...down.map((server) => `${nameOf(server)} down`)]
  const getShards = () => redlock.stats().nodes.map(({ name, state }) => `${name} ${state}`)
  return waitFor(() => isDeepStrictEqual(getShards(), expected.toSorted()), { what: `the shards are ${expected}` })
}

// The tests share a cluster, which takes seconds to start, and the later ones use up its servers.
describe('a cluster of three shards', () => {
  const scope = createSuiteScope()
  let primaries
  let replicas

  before(async () => {
    const { servers } = await startSharded(scope, { args: ['--cluster-require-full-coverage', 'no'] })
    primaries = servers.slice(0, 3)
    replicas = servers.slice(3)
  })

  test('each shard is announced once and warned of once, by its address', async (t) => {
    const setPolicy = (policy) => primaries[1].command('CONFIG', 'SET', 'maxmemory-policy', policy)
    await primaries[1].command('CONFIG', 'SET', 'maxmemory', '1gb')
    await setPolicy('allkeys-lru')
    t.after(() => setPolicy('noeviction'))
    const warnings = captureWarnings(t, 'EVICTION')
    const redlock = createRedlock(t, { url: primaries[0].url, name: 'cluster' })
    const events = recordNodeEvents(redlock)

    await redlock.connect({ timeout: 60_000 })
    await waitFor(() => events.length >= 3 && warnings.length > 0)

    assert.deepEqual(events.toSorted(), primaries.map((server) => [nameOf(server), 'up']).sort())
    assert.equal(warnings.length, 1)
    assert.ok(warnings[0].startsWith(`${nameOf(primaries[1])}: `), warnings[0])
    assert.equal((await redlock.inspectLock(findKey(15)))[0].node, nameOf(primaries[2]))
  })

  test('a slot move keeps the lock, and leaves every shard up', async (t) => {
    const redlock = createRedlock(t, primaries[0].url, { restartGuard: 'reclaim' })
    const events = recordNodeEvents(redlock)
    const key = findKey(0)
    const lock = await redlock.acquire(key, TTL)

    await moveSlot(primaries[0], primaries[1], `{${PARTITION_TAGS[0]}}`)
    await waitFor(async () => {
      const [{ node, id }] = await redlock.inspectLock(key)
      return node === nameOf(primaries[1]) && id === lock.id
    })

    await waitForShards(redlock, primaries)
    await waitFor(() => [...new Map(events).values()].join() === 'up,up,up')
    assert.equal(await lock.release(), 'released')
  })

  test('a primary that hangs is down until its replica replaces it, even if only one of its keys is used', async (t) => {
    const redlock = await connectRedlock(t, primaries[0].url, { ...DEFAULT_TIMEOUTS, nodeTimeout: 1000 })
    const events = recordNodeEvents(redlock)
    const hanging = primaries[1]

    hanging.pause()
    t.after(() => hanging.kill())
    await assert.rejects(redlock.acquire(findKey(7), TTL, { wait: 0 }), QuorumUnavailableError)
    await waitFor(() => new Map(events).get(nameOf(hanging)) === 'down')
    await replicas[1].command('CLUSTER', 'FAILOVER', 'TAKEOVER')
    primaries[1] = replicas[1]

    await waitForShards(redlock, primaries)
    await waitFor(() => new Map(events).get(nameOf(primaries[1])) === 'up')
  })

  test('while a shard is down, only its keys fail or fall back, and it is reported once', async (t) => {
    const [first, second, failing] = primaries
    const [healthyKey, failingKey, otherFailingKey] = [2, 15, 14].map(findKey)
    const strict = await connectAllNodes(t, first.url)
    const redlock = await connectRedlock(t, first.url, { fallback: 'local' })
    const isDegraded = (key) => redlock.withLock(key, TTL, (lock) => lock.degraded)
    await waitForShards(strict, primaries)
    const events = recordNodeEvents(strict)
    const switches = []
    redlock.on('degraded', ({ degraded }) => switches.push(degraded))

    await replicas[2].kill()
    await failing.kill()
    await waitForShards(strict, [first, second], [failing])

    const namesTheShard = (error) => error instanceof QuorumUnavailableError && error.votes[0].node === nameOf(failing)
    await assert.rejects(strict.acquire(failingKey, TTL, { wait: 0 }), namesTheShard)
    await assert.rejects(strict.isLocked(failingKey), namesTheShard)
    await assert.rejects(strict.connect({ timeout: 100 }), namesTheShard)
    assert.equal(strict.stats().hasQuorum, true)
    await waitFor(() => events.length > 0)
    assert.deepEqual(events, [[nameOf(failing), 'down']])

    for (const key of [failingKey, healthyKey, otherFailingKey, healthyKey]) {
      assert.equal(await isDegraded(key), key !== healthyKey, key)
    }
    await assert.rejects(redlock.acquire([failingKey, otherFailingKey], TTL), /the same \{group\}/)
    assert.deepEqual([switches, redlock.stats().degraded], [[true], true])

    const latecomer = createRedlock(t, first.url, { keyPrefix: 'late:', maxTtl: 30_000 })
    await waitForShards(latecomer, [first, second], [failing])

    // The degraded state ends although no call uses a key of that shard again.
    const inFallback = await redlock.acquire(failingKey, 60_000)
    await failing.launch()
    await waitFor(async () => !(await isDegraded(healthyKey)) && !redlock.stats().degraded, { every: 20 })
    assert.deepEqual(switches, [true, false])
    await waitForShards(strict, primaries)

    // The shard that has returned knows the key of the holder in the fallback.
    await waitFor(() => strict.isLocked(failingKey))
    assert.equal(await redlock.tryAcquire(failingKey, TTL), null)
    await inFallback.release()
    assert.equal(await strict.isLocked(failingKey), false)
  })
})

test('while one shard has stopped a whole cluster, only its keys fall back, and the partitions share their queries', async (t) => {
  const cluster = await startRedisCluster({ shards: 3 })
  t.after(() => cluster.stop())
  const [first, second, failing] = cluster.servers
  const redlock = await connectRedlock(t, first.url, { fallback: 'local' })
  const isDegraded = (key, wait) => redlock.withLock(key, TTL, (lock) => lock.degraded, { wait })

  await failing.kill()
  for (const server of [first, second]) await server.command('CONFIG', 'SET', 'cluster-node-timeout', 500)
  for (const server of [first, second]) {
    await waitFor(async () => (await server.command('CLUSTER', 'INFO')).includes('cluster_state:fail'))
  }

  // This instance never gets a connection, so its calls show what discovery has found.
  const latecomer = createRedlock(t, first.url, { fallback: 'local', maxTtl: 30_000 })
  await assert.rejects(latecomer.withLock(findKey(7), TTL, assert.fail, { wait: 0 }), /CLUSTERDOWN/)
  await assert.rejects(isDegraded(findKey(7), 2000), /CLUSTERDOWN/)
  assert.equal(await isDegraded(findKey(15), 60_000), true)

  const countConnections = async () =>
    Number(/connections_received:(\d+)/.exec(await first.command('INFO', 'stats'))[1])
  const startedAt = performance.now()
  const before = await countConnections()
  await sleep(2000)
  const rate = ((await countConnections()) - before) / ((performance.now() - startedAt) / 1000)
  assert.ok(rate < 60, `${rate} connections a second, where 22 partitions on their own would open over 100`)

  // A call that waits without a limit falls back once its own server stops serving, although that was down already.
  const waiting = isDegraded(findKey(7), Infinity)
  await sleep(1500)
  await second.command('CONFIG', 'SET', 'requirepass', 'unknown')
  assert.equal(await withTimeout(20_000, waiting, 'the waiting call'), true)

  // A key that has fallen back stays there until the cluster is up, even if its server replies again.
  await second.command('CONFIG', 'SET', 'requirepass', '')
  const isWaitingForCluster = ({ name, error }) => name !== nameOf(second) || error?.includes('CLUSTERDOWN')
  await waitFor(() => redlock.stats().nodes.every(isWaitingForCluster))
  assert.equal(await isDegraded(findKey(7), 0), true)
})

test('the ACL in SECURITY.md allows everything that holders and waiters send', async (t) => {
  const page = readFileSync(join(__dirname, '../../SECURITY.md'), 'utf8')
  const [, base] = page.match(/^ACL SETUSER \S+ on >\S+ (.+)$/m)
  const added = page.match(/^- (In a Redis Cluster|With \[`sharded).*/gm).flatMap((line) => line.match(/[+~&][^ `]+/g))
  const server = await startOneShard(t)
  for (const rule of ['on', '>secret', ...base.split(' '), ...added]) {
    await server.command('ACL', 'SETUSER', 'app', rule).catch(() => {}) // older servers do not know all commands
  }

  const node = { url: server.url, username: 'app', password: 'secret' }
  const [holder, waiter] = await Promise.all([30_000, 40_000].map((maxTtl) => connectRedlock(t, [node], { maxTtl })))
  const lock = await holder.acquire('lock:a', TTL)
  const waiting = waiter.withLock('lock:a', TTL, () => {})
  await waitFor(async () => (await server.command('INFO', 'commandstats')).includes('cmdstat_zadd'))
  await lock.release()
  await waiting

  assert.deepEqual(await server.command('ACL', 'LOG'), [])
})

test('a server that is not part of a cluster grants no locks, and the error says why', async (t) => {
  const server = await RedisServer.start()
  t.after(() => server.stop())
  const redlock = createRedlock(t, server.url)

  await assert.rejects(redlock.acquire('key', TTL, { wait: 0 }), { detail: /sharded: true needs a Redis Cluster/ })
  assert.equal(redlock.stats().nodes.length, 1)
})

test('the partitions share a call of the password function, and call it again if the password is wrong', async (t) => {
  const server = await startOneShard(t, { password: 'right' })
  let calls = 0
  const password = () => (++calls === 1 ? 'wrong' : 'right')
  const redlock = createRedlock(t, { host: '127.0.0.1', port: server.port, password })

  await waitForShards(redlock, [server])

  assert.ok(calls < PARTITION_TAGS.length, `${calls} calls`)
})

test('a shard stays up in stats() while close() waits for a holder', async (t) => {
  const server = await startOneShard(t)
  const redlock = await connectRedlock(t, server.url)
  const getStates = () => redlock.stats().nodes.map(({ state }) => state)
  const lock = await redlock.acquire('key', TTL)

  const closing = redlock.close({ timeout: TTL })
  // The partitions without a holder have nothing to wait for, and would be done after a few round trips.
  for (let i = 0; i < 20; i += 1) await lock.extend(TTL)
  const whileClosing = getStates()
  await lock.release()
  await closing

  assert.deepEqual([whileClosing, getStates()], [['up'], ['closed']])
})

test('an instance has 16 connections with sharded and one without it, and close() ends them all', async (t) => {
  const server = await startOneShard(t)

  for (const [options, count] of [
    [{ sharded: true }, 16],
    [{ sharded: false, keyPrefix: '{locks}:' }, 1],
  ]) {
    const redlock = await connectRedlock(t, server.url, { ...options, clientName: 'counted' })
    await waitFor(async () => (await server.countConnections('counted')) === count, { what: `${count} connections` })
    await redlock.close()
    await waitFor(async () => (await server.countConnections('counted')) === 0)
  }
})
