'use strict'

// listLocks() finds what `quorlock list` finds, for a service.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { SLICE_LENGTH } = require('../../../dist/admin/slices')
const lockValue = require('../../../dist/storage/lock-value')
const { Cluster, useCluster } = require('../../../testbed/cluster')
const {
  AS_OTHER_PROCESS,
  connectAllNodes,
  connectRedlock,
  createRedlock,
  hasNoLeftoverKeys,
  uniqueKey,
  waitForWaiters,
} = require('../../helpers/quorlock')
const { countPerTurn } = require('../../helpers/turns')
const { startSharded } = require('../../helpers/topologies')
const { waitFor } = require('../../../testbed/wait')
const { runForJson, quorlock, startProcess } = require('./command')

/** Waits for the next millisecond, because lock ids are ordered only by their timestamp. */
const waitForNextMs = (since = Date.now()) => waitFor(() => Date.now() > since)

describe('listLocks()', () => {
  const cluster = useCluster(3)

  test('listLocks() finds the same locks as quorlock list, including those of other processes, and filters by pattern', async (t) => {
    const keyPrefix = `${uniqueKey('app')}[1]:`
    const stock = startProcess(t, 'stock', { nodes: cluster.urls, keyPrefix })
    const redlock = await connectAllNodes(t, cluster.urls, { keyPrefix, fencing: false })
    const { permit } = await redlock.acquire('job', 30_000, { limit: 2 })
    await waitForNextMs()
    assert.equal(await stock.do('forget', 'lock:seat:1', 30_000, { shared: true }), 'holds')
    await waitForNextMs()
    await redlock.acquire('lock:seat:1', 30_000, { shared: true })
    await waitForNextMs()
    assert.equal(await stock.do('forget', 'lock:order:7', 30_000), 'holds')
    const locks = await waitFor(async () => {
      const found = await redlock.listLocks()
      return found.length === 4 && found.every(({ nodeCount }) => nodeCount === 3) && found
    })
    const service = ({ heldBy }) => (heldBy.endsWith(`:${stock.child.pid}`) ? 'stock' : 'own')
    assert.deepEqual(
      locks.map((lock) => [lock.key, service(lock), lock.shared, lock.permit]),
      [
        ['job', 'own', false, permit],
        ['lock:seat:1', 'stock', true, 0],
        ['lock:seat:1', 'own', true, 0],
        ['lock:order:7', 'stock', false, 0],
      ],
    )
    for (const { heldFor, remaining } of locks) assert.ok(heldFor >= 0 && remaining > 0 && remaining <= 34_000)
    const listed = await runForJson(cluster.urls, 'list', '--prefix', keyPrefix)
    assert.deepEqual(
      listed.locks.map(({ id }) => id),
      [0, 1, 3].map((i) => locks[i].id),
    )
    assert.equal((await redlock.listLocks('lock:order:*')).length, 1)
    assert.deepEqual(await redlock.listLocks('nothing'), [])
  })

  test('listLocks() returns every holder of a semaphore for any pattern that matches its key', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const key = uniqueKey('partner')
    for (let i = 0; i < 3; i += 1) await redlock.acquire(key, 30_000, { limit: 3 })
    for (const pattern of [key, `*${key.slice(1)}`, `${key}*`]) {
      const locks = await redlock.listLocks(pattern)
      assert.deepEqual(locks.map(({ permit }) => permit).sort(), [0, 1, 2], pattern)
    }
  })

  test('listLocks() returns many locks oldest first, and lets the event loop run while it works through them', async (t) => {
    const { urls, servers } = await Cluster.start(1)
    t.after(() => servers[0].stop())
    const redlock = await connectRedlock(t, urls)
    const count = 8 * SLICE_LENGTH
    const fill = `for i = 1, ARGV[1] do redis.call('SET', 'lock:' .. i, string.format('%032x shop@pod:1', i), 'EX', 600) end`
    await servers[0].command('EVAL', fill, 0, count)

    // Each step parses the value of each lock, so this is a measure of the work.
    const work = countPerTurn(t)
    const { parseLockValue } = lockValue
    lockValue.parseLockValue = work.counting(parseLockValue)
    t.after(() => Object.assign(lockValue, { parseLockValue }))
    const locks = await redlock.listLocks()

    assert.equal(locks.length, count)
    assert.ok(locks.every(({ key }, i) => key === `lock:${i + 1}`))
    assert.ok(work.most > 0 && work.most < count / 2, `${work.most} values were parsed in one turn`)
  })

  test('listLocks() still finds a lock with one of three servers down, and rejects with two down', async (t) => {
    const { urls, servers } = await Cluster.start(3)
    t.after(() => Promise.all(servers.map((server) => server.stop())))
    const redlock = await connectAllNodes(t, urls)
    await redlock.acquire('lock:a', 30_000)
    await waitFor(async () => (await redlock.listLocks())[0]?.nodeCount === 3)
    await servers[0].stop()
    assert.equal((await redlock.listLocks())[0].nodeCount, 2)
    await servers[1].stop()
    await assert.rejects(redlock.listLocks(), (error) => {
      assert.equal(error.code, 'ERR_QUORUM_UNAVAILABLE')
      assert.match(error.detail, /^could not list the locks: a majority of the nodes is needed, but 2 of 3 failed \(/)
      assert.deepEqual(
        error.votes.map(({ vote, code }) => [vote, code]),
        Array(2).fill(['faulted', 'CONNECT']),
      )
      return true
    })
  })

  test('listLocks() skips keys that its Redis user may not read, and rejects if it cannot log in or run SCAN', async (t) => {
    const { urls, servers } = await Cluster.start(1)
    t.after(() => servers[0].stop())
    await servers[0].command('ACL', 'SETUSER', 'app', 'on', '>secret', '~lock:*', '~:quorlock:*', '+@all')
    await servers[0].command('SET', 'cache:1', 'a text')
    let password = () => 'secret'
    const node = { url: urls[0], username: 'app', password: () => password() }
    const redlock = await connectRedlock(t, [node])
    await redlock.acquire('lock:a', 30_000)
    assert.equal((await redlock.listLocks()).length, 1)
    password = () => JSON.parse('wrong')
    await assert.rejects(redlock.listLocks(), {
      detail: /is unavailable: AUTH the password function of .* failed: SyntaxError/,
    })
    password = () => 'secret'
    await servers[0].command('ACL', 'SETUSER', 'app', '-scan')
    await assert.rejects(redlock.listLocks(), { detail: /NOPERM .*scan/ })
  })

  describe('on a server that also holds a cache', () => {
    /** Starts a server with one lock and this many other keys, which are set with these further arguments. */
    async function startCache(t, keyCount, ...setArguments) {
      const { urls, servers } = await Cluster.start(1)
      const [server] = servers
      t.after(() => server.stop())
      const fill = "for i = 1, ARGV[1] do redis.call('SET', 'cache:' .. i, 'a text', unpack(ARGV, 2)) end"
      await server.command('EVAL', fill, 0, keyCount, ...setArguments)
      await server.command('SET', 'lock:a', LOCK_VALUE, 'PX', 600_000)
      return { urls, server, redlock: await connectRedlock(t, urls) }
    }

    const LOCK_VALUE = '0123456789abcdef0123456789abcdef'
    const keysOf = (locks) => locks.map(({ key }) => key).sort()

    async function countCalls(server, command) {
      const stats = await server.command('INFO', 'commandstats')
      return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0)
    }

    test('listLocks() scans 100,000 unrelated keys in at most 25 SCAN calls', async (t) => {
      const { server, redlock } = await startCache(t, 100_000)
      assert.deepEqual(keysOf(await redlock.listLocks('lock:*')), ['lock:a'])
      assert.ok((await countCalls(server, 'scan')) <= 25)
    })

    test('listLocks() skips keys without an expiry if thousands of them match the pattern, but reads them if only a few match', async (t) => {
      const { urls, server, redlock } = await startCache(t, 6000)
      await server.command('SET', 'lock:stuck', LOCK_VALUE)
      assert.deepEqual(keysOf(await redlock.listLocks()), ['lock:a'])
      assert.equal(await countCalls(server, 'getrange'), 1)

      const { code, stdout } = await quorlock(urls, 'list')
      assert.equal(code, 0)
      assert.match(
        stdout,
        /^More than 1000 matching keys never expire, so they were not read\. .* narrower pattern\.$/m,
      )
      assert.equal((await runForJson(urls, 'list')).nodes[0].skipsPersistentKeys, true)
      assert.deepEqual(keysOf(await redlock.listLocks('lock:*')), ['lock:a', 'lock:stuck'])
    })

    test('listLocks() does not make cached keys look recently used, on Redis 7.2 or later', async (t) => {
      const { server, redlock } = await startCache(t, 1, 'PX', 600_000)
      if (!(await server.command('CLIENT', 'NO-TOUCH', 'OFF').catch(() => false))) return t.skip('needs Redis 7.2')

      // With this policy, a key counts its reads, and the first one always counts.
      await server.command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu')
      await server.command('SET', 'cache:new', 'a text', 'PX', 600_000)
      const before = await server.command('OBJECT', 'FREQ', 'cache:new')
      assert.deepEqual(keysOf(await redlock.listLocks()), ['lock:a'])
      assert.ok((await server.command('OBJECT', 'FREQ', 'cache:new')) <= before)
    })
  })

  test('listLocks() finds the locks on a Redis Cluster, whichever of its servers the URL names', async (t) => {
    const { servers } = await startSharded(t)
    for (const server of servers.slice(0, 2)) {
      const redlock = await connectRedlock(t, server.url, { keyPrefix: '{locks}:' })
      await redlock.acquire(uniqueKey('lock'), 30_000)
      assert.ok((await redlock.listLocks()).length > 0)
    }
  })

  test('listLocks() closes the connections that it has opened', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    await redlock.listLocks()
    await waitFor(async () => (await cluster.all('CLIENT', 'LIST')).every((list) => !list.includes('quorlock-admin')))
  })

  test('listLocks() rejects for an invalid pattern, on the in-memory backend and on a closed instance', async (t) => {
    const redlock = createRedlock(t, cluster.urls)
    await assert.rejects(redlock.listLocks(null), {
      code: 'ERR_INVALID_ARG_TYPE',
      message: /^pattern must be a string/,
    })
    await assert.rejects(redlock.listLocks(''), { code: 'ERR_INVALID_ARG_VALUE' })
    await assert.rejects(createRedlock(t, 'memory').listLocks(), /nodes must be Redis servers .*; got "memory"/)
    redlock[Symbol.for('quorlock.control')].drain()
    await assert.rejects(redlock.listLocks(), { code: 'ERR_REDLOCK_CLOSED' })
  })
})

describe('a list without a pattern', () => {
  const TTL = 60_000

  /** These two take a lock, and resolve with the function that ends it. */
  async function hold(redlock, key, options) {
    const lock = await redlock.acquire(key, TTL, options)
    return () => lock.release()
  }

  async function transfer(redlock, key) {
    const lock = await redlock.acquire(key, TTL)
    const ticket = await lock.transfer(3_600_000)
    return () => redlock.withLock(key, TTL, () => {}, { ticket })
  }

  const kinds = {
    'an exclusive lock': {},
    'a lock on several keys': { key: ['lock:a', 'lock:b'] },
    'a shared lock': { holders: 2, options: { shared: true } },
    'a semaphore': { holders: 2, options: { limit: 2 }, waiterOptions: { limit: 2 } },
    'a fenced lock': { fencing: true },
    'a ticket': { take: transfer },
    'a fenced ticket': { take: transfer, fencing: true },
  }

  /** The keys that listLocks() or the command shows, each once. */
  async function listKeys(redlock, urls) {
    const locks = [...(await redlock.listLocks()), ...(await runForJson(urls, 'list')).locks]
    return [...new Set(locks.map(({ key }) => key))].sort()
  }

  for (const [name, kind] of Object.entries(kinds)) {
    const { take = hold, key = 'lock:a', holders = 1, options, waiterOptions, fencing = false } = kind

    test(`it shows no internal key of ${name}, and nothing after its end`, async (t) => {
      const { urls, servers } = await Cluster.start(1)
      t.after(() => servers[0].stop())
      const redlock = await connectRedlock(t, urls, { fencing })
      const other = await connectRedlock(t, urls, { fencing, ...AS_OTHER_PROCESS })

      const ends = await Promise.all(Array.from({ length: holders }, () => take(redlock, key, options)))
      const waiter = other.withLock('lock:a', TTL, () => {}, { ...waiterOptions, wait: TTL })
      await waitForWaiters(servers)
      assert.deepEqual(await listKeys(redlock, urls), [key].flat())

      for (const end of ends) await end()
      await waiter
      await waitFor(() => hasNoLeftoverKeys(servers)) // which allows the records that outlive a lock
      assert.deepEqual(await listKeys(redlock, urls), [])
    })
  }
})
