'use strict'

// Clients of ioredis and node-redis, and the options of BullMQ, say where the nodes are.

const assert = require('node:assert/strict')
const { X509Certificate } = require('node:crypto')
const { rootCertificates } = require('node:tls')
const path = require('node:path')
const { createRequire } = require('node:module')
const { test } = require('node:test')
const { parseNodes } = require('../../../dist/options/nodes')
const { createRedlock } = require('../../helpers/quorlock')
const { RedisServer } = require('../../../testbed/redis-server')

const load = createRequire(path.join(__dirname, '../../../testbed/packages/package.json'))
const Redis = load('ioredis')
const { createClient, createSentinel } = load('redis')
const { Queue, Worker } = load('bullmq')

const idle = { lazyConnect: true }
const clients = {
  ioredis: (url, tls) => new Redis(url, { ...idle, ...(tls && { tls }) }),
  'node-redis': (url, tls) => createClient({ url, ...(tls && { socket: { tls: true, ...tls } }) }),
}

for (const [name, client] of Object.entries(clients)) {
  test(`quorlock takes the address, database, credentials and CA certificates from a given ${name} client`, () => {
    const native = (url) => parseNodes([client(url)]).nodeConfigs[0]
    assert.deepEqual(native('redis://redis-1:7000/3'), { host: 'redis-1', port: 7000, db: 3 })
    const { username, password } = native('redis://ann:s3cret@redis-1')
    assert.deepEqual([username, password], ['ann', 's3cret'])
    assert.equal(native('redis://:s3cret@redis-1').password, 's3cret')
    assert.equal(parseNodes([client('rediss://redis-1', { ca })]).nodeConfigs[0].tls.ca.trim(), ca.trim())
  })
}

const hosts = [
  { host: 'a', port: 7000 },
  { host: '10.0.0.2', port: 7001 },
]
const natMap = { '10.0.0.1:6379': { host: 'c', port: 7002 } }
const auth = { username: 'ann', password: 's3cret' }
const ca = new X509Certificate(rootCertificates[0]).toString()
const secure = { ca, rejectUnauthorized: true }

test('an ioredis Cluster client with an empty list of servers is rejected', () => {
  assert.throws(() => parseNodes([new Redis.Cluster([], idle)]), /cluster must /)
})

test('quorlock takes the Sentinel addresses, credentials and TLS settings from an ioredis client that uses Sentinels', () => {
  const sentinel = { sentinelUsername: 'eve', sentinelPassword: 'watch', sentinelTLS: { ca } }
  const options = { ...idle, sentinels: hosts, name: 'mymaster', db: 2, ...auth, ...sentinel, natMap, tls: { ca } }
  const native = (more) => parseNodes([new Redis({ ...options, ...more })]).nodeConfigs[0]
  const sentinels = { hosts, group: 'mymaster', username: 'eve', password: 'watch', tls: secure }
  const { providerId, isProviderLazy, ...fixed } = native({})
  assert.deepEqual(fixed, { sentinels, db: 2, natMap, ...auth })
  assert.deepEqual(native({ enableTLSForSentinelMode: true }).tls, secure)
})

test('quorlock takes the server addresses and credentials from an ioredis Cluster client', () => {
  const [{ host, port }, ...seeds] = hosts
  const expected = { host, port, seeds, db: 0, natMap, ...auth, tls: secure }
  const dnsLookup = (name, done) => done(null, name)
  for (const client of [
    new Redis.Cluster(hosts, { ...idle, natMap, dnsLookup, redisOptions: { ...auth, tls: { ca } } }),
    new Redis.Cluster(['redis://ann:s3cret@a:7000', 'redis://ann:s3cret@10.0.0.2:7001'], {
      ...idle,
      natMap,
      redisOptions: { password: undefined, tls: { ca } },
    }),
  ]) {
    const { providerId, isProviderLazy, ...native } = parseNodes([client]).nodeConfigs[0]
    assert.deepEqual(native, expected)
  }
})

test("BullMQ's connection options are accepted as the address of a Redis server", () => {
  const connection = { host: 'a', port: 7000, ...auth, maxRetriesPerRequest: null, retryStrategy: () => 1 }
  const native = { host: 'a', port: 7000, db: 0, ...auth }
  assert.deepEqual(parseNodes([connection]).nodeConfigs[0], native)
  const url = 'redis://ann:s3cret@a:7000'
  assert.deepEqual(parseNodes([{ url, maxRetriesPerRequest: null }]).nodeConfigs[0], native)
})

test('locks and BullMQ jobs can share one Redis server without interfering with each other', async (t) => {
  const server = await RedisServer.start({ args: ['--maxmemory', '100mb', '--maxmemory-policy', 'noeviction'] })
  t.after(() => server.stop())
  const connection = { host: '127.0.0.1', port: server.port, maxRetriesPerRequest: null }
  const redlock = createRedlock(t, [connection])
  let running = 0
  const overlaps = []
  const work = () =>
    redlock.withLock('bull', 30_000, async () => {
      overlaps.push(running)
      running += 1
      await new Promise(setImmediate)
      running -= 1
    })
  const queue = new Queue('jobs', { connection })
  const worker = new Worker('jobs', work, { connection, concurrency: 10 })
  t.after(() => Promise.all([worker.close(true), queue.close()]))
  let completed = 0
  const done = new Promise((resolve) => {
    worker.on('completed', () => {
      completed += 1
      if (completed === 20) resolve()
    })
  })
  const held = await redlock.acquire('another', 60_000)
  await queue.addBulk(Array.from({ length: 20 }, (_, i) => ({ name: `job ${i}`, data: {} })))
  await done
  assert.deepEqual(overlaps, Array(20).fill(0))
  await queue.obliterate({ force: true })
  assert.equal(await held.release(), 'released')
})

const mapNothing = () => undefined
const rejectIdentity = () => new Error('another name')
for (const [what, client, message] of [
  [
    'checkServerIdentity',
    () => new Redis({ ...idle, tls: { checkServerIdentity: rejectIdentity } }),
    /give servername/,
  ],
  [
    'checkServerIdentity',
    () => createClient({ socket: { host: 'a', tls: true, checkServerIdentity: rejectIdentity } }),
  ],
  ['pfx', () => new Redis({ ...idle, tls: { pfx: 's3cret' } }), /give tls\.cert and tls\.key/],
  ['Connector', () => new Redis({ ...idle, Connector: class {} })],
  ['credentialsProvider', () => createClient({ credentialsProvider: { type: 'async-credentials-provider' } })],
  ['useSRVRecords', () => new Redis.Cluster(hosts, { ...idle, useSRVRecords: true })],
  ['dnsLookup', () => new Redis.Cluster(hosts, { ...idle, dnsLookup: (_, done) => done(null, '10.0.0.1') })],
  ['natMap', () => new Redis.Cluster(hosts, { ...idle, natMap: mapNothing })],
  ['natMap', () => new Redis({ ...idle, sentinels: hosts, name: 'mymaster', natMap: mapNothing })],
  ['role', () => new Redis({ ...idle, sentinels: hosts, name: 'mymaster', role: 'slave' })],
  ['createSentinel', () => createSentinel({ name: 'mymaster', sentinelRootNodes: hosts }), /write \{ sentinels: /],
]) {
  test(`a Redis client that uses the unsupported feature ${what} is rejected with an error that names it`, () => {
    assert.throws(
      () => parseNodes([client()]),
      (error) => {
        assert.match(error.message, new RegExp(`^nodes\\[0\\].*${what}`))
        assert.match(error.message, message ?? /./)
        assert.doesNotMatch(error.message, /s3cret/)
        return true
      },
    )
  })
}
