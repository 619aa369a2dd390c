'use strict'

// quorlock-redlock locks in the database and under the prefix that the original uses with the same clients and settings.

const assert = require('node:assert/strict')
const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const { once } = require('node:events')
const path = require('node:path')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { loadPeer } = require('../../../testbed/peers')
const { connectIoredis } = require('../../helpers/peers')
const { uniqueKey } = require('../../helpers/quorlock')
const { findSlotOwner, moveSlot, startSharded } = require('../../helpers/topologies')
const { classOf, originals, peers, requireRedlock } = require('./project')

const replacement = requireRedlock()
const [FOUR, FIVE, FORK] = Object.keys(originals)

const ioredis = (options) => async (t, url) => (await connectIoredis(t, [url], options))[0]

const nodeRedis3 = (options) => (t, url) => {
  const client = loadPeer('redis-3').createClient({ url, ...options })
  t.after(() => client.end(false))
  return client
}

const nodeRedis4 =
  (options, urlPath = '') =>
  async (t, url) => {
    const client = loadPeer('redis-4').createClient({ url: url + urlPath, legacyMode: true, ...options })
    await client.connect()
    t.after(() => client.disconnect())
    return client
  }

/** Its reply is not awaited. */
const select = (client) => void Promise.resolve(client.select(2)).catch(() => {})

const SETUPS = [
  ['select() of ioredis', FIVE, ioredis(), {}, select],
  ['select() of an ioredis that began in another database', FOUR, ioredis({ db: 1 }), {}, select],
  ['select() of a lazy ioredis', FIVE, ioredis({ lazyConnect: true }), {}, select],
  ['select() of node-redis 3', FOUR, nodeRedis3(), {}, select],
  [
    'an earlier select() of node-redis 3',
    FOUR,
    nodeRedis3(),
    {},
    (client) => new Promise((done) => client.select(2, done)),
  ],
  ['select() of node-redis 4', FOUR, nodeRedis4({}, '/1'), {}, select],
  ['select() of node-redis 4, whose URL has a query', FOUR, nodeRedis4({}, '/1?x=1'), {}, select],
  ['a database in the URL of node-redis 4', FOUR, nodeRedis4({}, '/1'), {}],
  ['select(), which the fork ignores', FORK, ioredis(), {}, select],
  ['db: 2', FORK, ioredis({ db: 3 }), { db: 2 }],
  ["db: '2'", FORK, ioredis(), { db: '2' }],
  ['db: 16', FORK, ioredis(), { db: 16 }],
  ['db: undefined', FORK, ioredis({ db: 3 }), { db: undefined }],
  ['db: 2, which it ignores', FOUR, ioredis(), { db: 2 }],
  ['db: 2, which it ignores', FIVE, ioredis(), { db: 2 }],
  ['the prefix of node-redis 3', FOUR, nodeRedis3({ prefix: 'a:', keyPrefix: 'b:' }), {}],
  ['a prefix that node-redis 4 ignores', FOUR, nodeRedis4({ prefix: 'a:', keyPrefix: 'b:' }), {}],
  ['a prefix of ioredis that ends with a space', FIVE, ioredis({ keyPrefix: 'shop ' }), {}],
  ['a prefix of node-redis 3 that ends with a space', FOUR, nodeRedis3({ prefix: 'shop ' }), {}],
  ['a prefix that ioredis ignores', FIVE, ioredis({ prefix: 'a:' }), {}],
]

describe('the place of a lock', () => {
  const single = useCluster(1)

  for (const [what, version, connect, settings, prepare = () => {}] of SETUPS) {
    test(`quorlock-redlock respects a lock of ${version} with ${what}`, async (t) => {
      const keys = [uniqueKey()]
      const acquire = async (library) => {
        const client = await connect(t, single.urls[0])
        const redlock = new (classOf(library, version))([client], { retryCount: 0, ...settings })
        await prepare(client)
        return redlock.acquire(keys, 60_000)
      }

      await acquire(require(path.join(peers, originals[version])))
      await assert.rejects(acquire(replacement), ({ cause }) => cause.code === 'ERR_LOCK_CONTENDED')
    })
  }

  test('the database that ioredis has selected also applies while it reconnects', async (t) => {
    const client = await ioredis()(t, single.urls[0])
    const key = uniqueKey()
    await client.select(2)
    await client.set(key, 'f'.repeat(32), 'PX', 60_000)
    const redlock = new replacement([client], { retryCount: 0 })

    client.disconnect(true)
    await once(client, 'connect')
    const ready = once(client, 'ready')
    await assert.rejects(redlock.acquire([key], 60_000), ({ cause }) => cause.code === 'ERR_LOCK_CONTENDED')
    // ioredis handles no rejection of the SELECT that it sends by itself, so that one must be answered before the end.
    await ready
    await client.ping()
  })

  test('a select() of node-redis 4 also applies after the first lock', async (t) => {
    const client = await nodeRedis4()(t, single.urls[0])
    const key = uniqueKey()
    const redlock = new replacement([client], { retryCount: 0 })
    await redlock.lock(uniqueKey(), 60_000)

    await client.v4.select(2)
    await client.v4.set(key, 'f'.repeat(32), { PX: 60_000 })
    await assert.rejects(redlock.acquire([key], 60_000), ({ cause }) => cause.code === 'ERR_LOCK_CONTENDED')
  })

  test('the database that node-redis 4 has selected also applies if it reconnects before the first lock', async (t) => {
    const client = await nodeRedis4()(t, single.urls[0])
    const admin = await ioredis({ db: 2 })(t, single.urls[0])
    const key = uniqueKey()
    await client.v4.select(2)
    await admin.set(key, 'f'.repeat(32), 'PX', 60_000)
    const redlock = new replacement([client], { retryCount: 0 })

    const dropped = new Promise((resolve) => client.on('error', resolve))
    const killed = admin.client('KILL', 'ID', await client.v4.clientId())
    await dropped
    await assert.rejects(redlock.acquire([key], 60_000), ({ cause }) => cause.code === 'ERR_LOCK_CONTENDED')
    await killed
  })

  test('instances that share a client but not a database do not create a quorlock for each call', async (t) => {
    const client = await ioredis()(t, single.urls[0])
    const forks = [1, 2].map((db) => new replacement.Redlock([client], { db }))
    const instances = new Set()
    const note = ({ redlock }) => instances.add(redlock)
    subscribe('quorlock:acquire', note)
    t.after(() => unsubscribe('quorlock:acquire', note))

    for (const fork of [...forks, ...forks]) await fork.using([uniqueKey()], 60_000, async () => {})
    assert.equal(instances.size, 2)
  })

  test('clients with different prefixes are refused', async (t) => {
    const clients = await Promise.all(['a:', undefined].map((keyPrefix) => ioredis({ keyPrefix })(t, single.urls[0])))
    assert.throws(() => new replacement(clients), /needs the same key prefix in all clients/)
  })
})

describe('the retry settings of redlock 4', () => {
  const single = useCluster(1)

  for (const [what, settings, call, attempts] of [
    ['null as options', null, (redlock, key) => Object.assign(redlock, { retryDelay: 1 }).lock(key, 5000), 11],
    ['an assignment to retryCount', {}, (redlock, key) => Object.assign(redlock, { retryCount: 0 }).lock(key, 5000), 1],
    [
      'retryCount: 0 for one call',
      { retryCount: 2 },
      (redlock, key) => redlock.lockWithOptions(key, 5000, { retryCount: 0 }),
      3,
    ],
  ]) {
    test(`${what} gives as many attempts as in the original`, async (t) => {
      const [client] = await connectIoredis(t, single.urls)
      const key = uniqueKey()
      await client.set(key, 'f'.repeat(32), 'PX', 60_000)

      for (const Library of [require(path.join(peers, originals[FOUR])), replacement]) {
        await assert.rejects(Promise.resolve(call(new Library([client], settings), key)), { attempts })
      }
    })
  }
})

describe('a server that has just restarted', () => {
  const one = useCluster(1)

  for (const settings of [{ retryCount: 0 }, { retryCount: 1, retryDelay: 10 }]) {
    test(`grants a lock to a call with ${JSON.stringify(settings)}`, async (t) => {
      await one.servers[0].restart()
      const redlock = new replacement(await connectIoredis(t, one.urls), settings)

      const lock = await redlock.acquire([uniqueKey()], 30_000)
      assert.ok(lock.expiration > Date.now())
      await lock.release()
    })
  }
})

describe('a lock that only one of the two live nodes has', () => {
  const three = useCluster(3)

  test('refuses a call with retryCount: 0 after one attempt', async (t) => {
    const clients = await connectIoredis(t, three.urls)
    for (const client of clients) client.on('error', () => {})
    const redlock = new replacement(clients, { retryCount: 0 })
    await (await redlock.acquire([uniqueKey()], 30_000, { retryCount: 100 })).release()

    const key = uniqueKey()
    await clients[1].set(key, 'another holder', 'PX', 60_000)
    await three.servers[2].kill()

    let attempts = 0
    const monitor = await clients[1].monitor()
    t.after(() => monitor.disconnect())
    const { promise: hasSeenAll, resolve } = Promise.withResolvers()
    monitor.on('monitor', (_time, [command, name]) => {
      if (command === 'SET' && name === key) attempts += 1
      if (command === 'echo') resolve()
    })

    await assert.rejects(redlock.acquire([key], 30_000), { name: 'ExecutionError' })
    await clients[1].echo('done')
    await hasSeenAll
    assert.equal(attempts, 1)
  })
})

describe('a server that replies with an error', () => {
  const one = useCluster(1)

  /** Counts the attempts of a call with `retryCount: 0` that fails after this command. */
  async function countAttemptsAfter(t, ...command) {
    const redlock = new replacement(await connectIoredis(t, one.urls), { retryCount: 0 })
    await (await redlock.acquire([uniqueKey()], 30_000)).release()
    await one.all(...command)

    let attempts = 0
    const count = (message) => (attempts += message.attempts)
    subscribe('quorlock:acquire', count)
    t.after(() => unsubscribe('quorlock:acquire', count))

    await assert.rejects(redlock.acquire([uniqueKey()], 30_000), { name: 'ExecutionError' })
    return attempts
  }

  for (const setting of ['maxmemory', 'min-replicas-to-write']) {
    test(`fails a call with retryCount: 0 after one attempt, if the error is due to ${setting}`, async (t) => {
      t.after(() => one.all('CONFIG', 'SET', setting, 0))
      assert.equal(await countAttemptsAfter(t, 'CONFIG', 'SET', setting, 1), 1)
    })
  }
})

test("a call with retryCount: 0 follows a Cluster's redirect, which the clients of redlock hide from it", async (t) => {
  const { servers } = await startSharded(t)
  const client = new (loadPeer('ioredis').Cluster)([servers[0].url], { keyPrefix: '{locks}:' })
  t.after(() => client.disconnect())
  const redlock = new replacement([client], { retryCount: 0 })
  await (await redlock.acquire([uniqueKey()], 30_000)).release()

  // These tags have slots of the first shard and of the last.
  await moveSlot(await findSlotOwner(servers, '{locks}'), await findSlotOwner(servers, '{a}'), '{locks}')
  await (await redlock.acquire([uniqueKey()], 30_000)).release()
})
