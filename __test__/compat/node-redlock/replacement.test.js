'use strict'

// What the originals do with any client, and quorlock-redlock in a way of its own.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const path = require('node:path')
const { test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { loadPeer } = require('../../../testbed/peers')
const { startCluster } = require('../../faults/fault')
const { connectIoredis } = require('../../helpers/peers')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { startOneShard } = require('../../helpers/topologies')
const { captureWarnings } = require('../../helpers/warnings')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')
const { makeProject, PATIENT_QUORLOCK, peers, requireRedlock } = require('./project')

const Redlock = requireRedlock()
const { Cluster } = require(path.join(peers, 'ioredis'))
const Mock = require(path.join(peers, 'ioredis-mock'))
const OldRedlock = require(path.join(peers, 'redlock-5')).default

const cluster = useCluster(1)
const TTL = 60_000

for (const [name, open] of Object.entries({
  'a real Redis server': async (t) => (await connectIoredis(t, cluster.urls))[0],
  'ioredis-mock': () => new Mock(),
})) {
  test(`quorlock-redlock on ${name} refuses a lock that is held, and grants it again after FLUSHALL`, async (t) => {
    const client = await open(t)
    const keys = [uniqueKey()]
    for (let i = 0; i < 3; i++) {
      await new Redlock([client]).acquire(keys, TTL)
      await assert.rejects(new Redlock([client], { retryCount: 0 }).acquire(keys, TTL), /achieve a quorum/)
      await client.flushall()
    }
  })
}

test('acquire() fails while Redis is down, but with retryCount: -1 it waits until Redis is back', async (t) => {
  const server = await RedisServer.start()
  t.after(() => server.stop())
  const [client] = await connectIoredis(t, [server.url])
  await server.kill()
  const waiting = new Redlock([client], { retryCount: -1 }).acquire(['key'], TTL)
  await assert.rejects(
    new Redlock([client]).acquire(['other'], TTL),
    ({ cause }) => cause.code === 'ERR_QUORUM_UNAVAILABLE',
  )
  await server.launch()
  await (await waiting).release()
})

test('release() succeeds while Redis is unresponsive, and the lock is freed once Redis responds again', async (t) => {
  const [server] = cluster.servers
  const WithDefaultTimeouts = requireRedlock({})
  const redlock = new WithDefaultTimeouts(await connectIoredis(t, cluster.urls), { retryCount: 100 })
  const keys = [uniqueKey()]
  const lock = await redlock.acquire(keys, TTL)
  t.after(() => server.resume())
  server.pause()
  await lock.release()
  server.resume()
  await redlock.acquire(keys, TTL)
})

test('acquire() applies the retry settings of the call when the resource is a single string', async (t) => {
  const [client] = await connectIoredis(t, cluster.urls)
  const key = uniqueKey()
  await new Redlock([client]).acquire(key, TTL)
  await assert.rejects(
    new Redlock([client], { retryCount: -1 }).acquire(key, TTL, { retryCount: 0 }),
    /^LockError: Exceeded 0 attempts/,
  )
})

test('a lock of quorlock-redlock stays in Redis after its process exits without releasing it', async () => {
  const key = uniqueKey()
  const job = `const { Redis } = require(${JSON.stringify(path.join(peers, 'ioredis'))})
    const Redlock = require('redlock')
    new Redlock([new Redis(${cluster.ports[0]})]).acquire(['${key}'], ${TTL}).then(() => process.exit())`
  execFileSync(process.execPath, ['-e', job], { cwd: makeProject(PATIENT_QUORLOCK) })
  assert.ok((await cluster.servers[0].command('PTTL', key)) > TTL / 2)
})

test('a lock of quorlock-redlock keeps its extension after its process exits without releasing it', async () => {
  const key = uniqueKey()
  const job = `const { Redis } = require(${JSON.stringify(path.join(peers, 'ioredis'))})
    const Redlock = require('redlock')
    new Redlock([new Redis(${cluster.ports[0]})]).acquire(['${key}'], ${TTL})
      .then((lock) => lock.extend(${10 * TTL}))
      .then(() => process.exit())`
  execFileSync(process.execPath, ['-e', job], { cwd: makeProject(PATIENT_QUORLOCK) })
  assert.ok((await cluster.servers[0].command('PTTL', key)) > 5 * TTL)
})

// Many instances of quorlock slow each other down: with 2,000 of them, calls waited for seconds.
test('Redlock objects that are created with the same client share one quorlock instance', async (t) => {
  const [client] = await connectIoredis(t, cluster.urls)
  const used = new Set()
  const note = ({ redlock }) => used.add(redlock)
  subscribe('quorlock:acquire', note)
  t.after(() => unsubscribe('quorlock:acquire', note))
  for (let i = 0; i < 3; i++) await new Redlock([client]).acquire([uniqueKey()], TTL)
  assert.equal(used.size, 1)
})

test("on a Redis Cluster, quorlock-redlock and redlock 5 respect each other's locks once keyPrefix has the required hash tag", async (t) => {
  const server = await RedisServer.start({ args: ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'] })
  t.after(() => server.stop())
  await server.command('CLUSTER', 'ADDSLOTS', ...Array(16_384).keys())
  const open = (options) => {
    const client = new Cluster([server.url], options)
    t.after(() => client.disconnect())
    return client
  }
  assert.throws(() => new Redlock([open()]), /keyPrefix: '\{locks\}:'/)
  const keys = ['a', 'b']
  const [old, ours] = [OldRedlock, Redlock].map(
    (Class) => new Class([open({ keyPrefix: '{locks}:' })], { retryCount: 0 }),
  )
  const lock = await old.acquire(keys, TTL)
  await assert.rejects(ours.acquire(keys, TTL), /achieve a quorum/)
  await lock.release()
  await ours.acquire(keys, TTL)
  await assert.rejects(old.acquire(keys, TTL), /achieve a quorum/)
})

test('on a Redis Cluster, a hash tag or sharded lets a new process get a lock that redlock 5 holds, unless it takes both locks', async (t) => {
  const server = await startOneShard(t, { args: ['--cluster-announce-ip', '127.0.0.1'] })
  const open = (Class, options) => {
    const client = new Cluster([server.url], options)
    t.after(() => client.disconnect())
    return new Class([client], { retryCount: 0 })
  }
  assert.throws(() => open(Redlock), /in a rolling deployment, an old and a new process can both get the same lock/)

  const old = open(OldRedlock)
  const tagged = await connectRedlock(t, [server.url], { keyPrefix: '{locks}:', wait: 0 })
  const sharded = await connectRedlock(t, [server.url], { sharded: true, wait: 0 })
  for (const renamed of [open(Redlock, { keyPrefix: '{locks}:' }), tagged, sharded]) {
    const keys = [uniqueKey()]
    const locks = [await old.acquire(keys, TTL), await renamed.acquire(keys, TTL)]

    // Whoever has both locks keeps out the version before it and the version after it.
    for (const other of [old, renamed])
      await assert.rejects(other.acquire(keys, TTL), /achieve a quorum|could not lock/)
    for (const lock of locks) await lock.release()
  }

  // A hash tag that the keys already have can become the prefix.
  await old.acquire(['{locks}:report'], TTL)
  assert.equal(await tagged.tryAcquire('report', TTL), null)
})

test('quorlock-redlock logs in with the username and password of a node-redis 3 client', async (t) => {
  const server = await RedisServer.start({ aclfile: 'user default on nopass +@all\nuser ann on >s3cret ~* &* +@all\n' })
  const client = loadPeer('redis-3').createClient({ port: server.port, user: 'ann', password: 's3cret' })
  t.after(() => {
    client.end(true)
    return server.stop()
  })
  const lock = await new Redlock([client]).acquire(['key'], TTL)
  await lock.release()
})

test('acquire() with an invalid duration rejects and also emits the error as a process warning', async (t) => {
  const [client] = await connectIoredis(t, cluster.urls)
  const warned = new Promise((resolve) => process.once('warning', resolve))
  const error = await new Redlock([client]).acquire(['key'], 1e9).catch((reason) => reason)
  assert.match(error.message, /^ttl must/)
  assert.equal(await warned, error)
})

test('new Redlock.Lock() throws when it is called to rebuild a lock from its random value', async (t) => {
  const redlock = new Redlock(await connectIoredis(t, cluster.urls))
  assert.throws(() => new Redlock.Lock(redlock, ['key'], 'f'.repeat(32), [], Date.now() + TTL), /by its value/)
})

test('the signal of using() stays silent at the release, as that of redlock does', async (t) => {
  const clients = await connectIoredis(t, cluster.urls)
  for (const Library of [OldRedlock, Redlock]) {
    const signal = await new Library(clients).using([uniqueKey()], TTL, async (signal) => signal)
    assert.equal(signal.aborted, false)
  }
})

test('acquire() takes split votes for a taken lock once its retries are used up', async (t) => {
  const three = await startCluster(t)
  const clients = await connectIoredis(t, three.urls)
  await Promise.all(['a', 'b'].map((holder, i) => clients[i].set('key', holder, 'PX', TTL)))

  const { cause } = await new Redlock(clients, { retryCount: 0 }).acquire(['key'], TTL).catch((error) => error)
  assert.deepEqual([cause.code, cause.attempts], ['ERR_LOCK_CONTENDED', 1])
})

test('a lock that expires causes no warning, even if the program releases it afterwards', async (t) => {
  const warnings = captureWarnings(t, 'LOST')
  const clients = await connectIoredis(t, cluster.urls)
  const lock = await new Redlock(clients, { retryCount: -1 }).acquire([uniqueKey()], 1000)
  await waitFor(async () => (await clients[0].exists(lock.resources)) === 0)

  await assert.rejects(lock.release(), /achieve a quorum/)
  await new Promise(setImmediate)
  assert.deepEqual(warnings, [])
})
