'use strict'

// A single node with failover, either behind Sentinel or as a Redis Cluster. Locks are stored on the current primary.
// When it dies, the new primary takes over, and holders keep their locks.
// Cases from other projects: mike-marcacci/node-redlock#294, mike-marcacci/node-redlock#64, redis/redis#1083,
// bitnami/charts#3472, redis/redis-py#3284, redis/ioredis#754, redis/redis-py#892,
// bitnami/bitnami-docker-redis-sentinel#28, redis/redis#7366, redis/redis#12271,
// valkey-io/valkey#1322

const { createRequire } = require('node:module')
const path = require('node:path')
const { after, before, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { assertCannotLock, lockByHand, startServer, stateOf, NO_POLL } = require('./fault')
const { makeCertificates, readPem } = require('../helpers/pem')
const { freePort } = require('../../testbed/ports')
const {
  connectRedlock,
  AS_OTHER_PROCESS,
  enableRestartGuard,
  waitForWaiters,
  createRedlock,
  uniqueKey,
} = require('../helpers/quorlock')
const { TcpProxy } = require('../../testbed/proxy')
const { hasTls, isBeforeRedis7 } = require('../../testbed/redis-server')
const { GROUP, getAddress, moveSlot, findSlotOwner, startSentinels, startSharded } = require('../helpers/topologies')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { sleep, waitFor } = require('../../testbed/wait')
const { captureWarnings } = require('../helpers/warnings')

const load = createRequire(path.join(__dirname, '../../testbed/packages/package.json'))

enableRestartGuard()
const Redis = load('ioredis')

const skipTls =
  (!process.env.CI && !hasTls() && 'the server was built without TLS') ||
  (isBeforeRedis7() && 'Redis 6 announces no host names')
const PREFIX = '{locks}:'
/** Long enough for a call to outlast a failover. */
const LONG_WAIT = { wait: 120_000 }

/** An attempt to connect to a frozen server hangs for longer than the test runs. */
const HANGING = { nodeTimeout: 1000, connectTimeout: 600_000 }

// The certificates are made before any test runs, because openssl blocks the event loop on which the proxies run.
let files
/** The certificates of two servers, which have only the name locks.test in common. */
const ownCertificates = []
before(async () => {
  if (skipTls) return
  files = await makeCertificates()
  for (const name of ['redis-0', 'redis-1']) {
    ownCertificates.push(await files.make(name, [`subjectAltName=DNS:${name}.test,DNS:locks.test`]))
  }
})
after(() => files?.remove())

/**
 * Acquires a lock. The returned function asserts that it was never lost, extends it on the current primary, and
 * releases it.
 */
async function holdLock(redlock) {
  const lock = await redlock.acquire(uniqueKey(), 60_000)
  return async () => {
    assert.equal(lock.signal.aborted, false, 'running work keeps its lock')
    await lock.extend(60_000)
    // Sentinels may end the connection once more, so the answer can be 'unknown'.
    assert.notEqual(await lock.release(), 'expired')
  }
}

/** Kills the primary once its replica is in sync, and asserts that the new primary grants locks and keeps old ones. */
async function failOver(redlock, { speedUpFailureDetection }, primary, next) {
  const end = await holdLock(redlock)
  await primary.command('SET', `${PREFIX}last`, 1)
  assert.equal(await primary.command('WAIT', 1, 60_000), 1)
  await speedUpFailureDetection()
  await primary.kill()
  const key = uniqueKey()
  const lock = await redlock.acquire(key, 5000, LONG_WAIT)
  assert.ok(await next(lock, key), 'the lock is at the next primary')
  await lock.release()
  await end()
}

/** Resolves when this client gets new locks from this server. */
async function waitForLocksAt(redlock, server, prefix = '') {
  const isThere = () =>
    redlock.withLock(uniqueKey(), 5000, async ({ id, key }) => (await server.getLockId(prefix + key)) === id, LONG_WAIT)
  await waitFor(isThere, { deadline: 60_000, every: 10, what: 'locks are at the next primary' })
  // That lock may only have been restored there. The server starts to grant new locks a second later.
  await redlock.withLock(uniqueKey(), 5000, () => {}, LONG_WAIT)
}

/** Resolves when the client has renewed this lock, which it cannot do at a frozen primary. */
const waitForRenewal = (lock) =>
  waitFor(() => lock.extend(60_000).then(() => true), { deadline: 50_000, what: 'the next primary renews the lock' })

describe('locking behind Redis Sentinel', SIDE_BY_SIDE, () => {
  test('after a Sentinel failover, the new primary grants locks and existing holders keep theirs', async (t) => {
    const servers = await startSentinels(t)
    const { primary, replica, hosts } = servers
    const client = new Redis({ sentinels: hosts, name: GROUP, lazyConnect: true })
    const redlock = await connectRedlock(t, [client])
    assert.equal(redlock.stats().nodes[0].name, GROUP)
    await failOver(redlock, servers, primary, async (lock, key) => (await replica.getLockId(key)) === lock.id)
  })

  test('a holder that is reconnecting to a frozen primary renews its lock on the new primary that Sentinel elects', async (t) => {
    const { primary, replica, hosts, speedUpFailureDetection } = await startSentinels(t)
    const proxy = await TcpProxy.start(primary.port)
    t.after(() => proxy.stop())
    const natMap = { [`127.0.0.1:${primary.port}`]: getAddress(proxy) }
    const redlock = await connectRedlock(t, [{ sentinels: hosts, group: GROUP, natMap }], HANGING)
    const lock = await redlock.acquire(uniqueKey(), 60_000)

    primary.pause()
    const { accepted } = proxy
    proxy.reset()
    await waitFor(() => proxy.accepted > accepted + 1, { what: 'the holder dials the frozen primary again' })
    await speedUpFailureDetection()
    await waitForRenewal(lock)
    assert.equal(await replica.getLockId(lock.key), lock.id)
  })

  test('locks follow the primary through two manual Sentinel failovers while the old primary keeps running', async (t) => {
    const { primary, replica, sentinels, hosts } = await startSentinels(t)
    const redlock = await connectRedlock(t, [{ sentinels: hosts, group: GROUP }])
    const end = await holdLock(redlock)
    for (const next of [replica, primary]) {
      const change = () => sentinels[0].command('SENTINEL', 'FAILOVER', GROUP).then(() => true)
      await waitFor(change, { deadline: 60_000, every: 100, what: 'the Sentinels begin a failover' })
      await waitForLocksAt(redlock, next)
    }
    await end()
  })

  // The old primary keeps accepting writes for about ten seconds.
  for (const [what, user] of [
    [' with all permissions', 'user default on nopass ~* &* +@all'],
    [' that may not SUBSCRIBE', 'user default on nopass ~* &* +@all -subscribe'],
  ]) {
    test(`a lock keeps a single holder through a manual Sentinel failover, for clients${what}`, async (t) => {
      const { replica, sentinels, hosts } = await startSentinels(t, {}, { config: user })
      const node = { sentinels: hosts, group: GROUP }
      const rival = await connectRedlock(t, [node], AS_OTHER_PROCESS)
      // Stagger the clients. Unless they are told of the failover, they then look up the primary three seconds apart.
      await sleep(3000)
      const holder = await connectRedlock(t, [node])
      const change = () => sentinels[0].command('SENTINEL', 'FAILOVER', GROUP).then(() => true)
      await waitFor(change, { deadline: 60_000, every: 100, what: 'the Sentinels begin a failover' })
      await waitFor(async () => (await replica.command('ROLE'))[0] === 'master', { deadline: 60_000 })
      const held = await holder.acquire(uniqueKey(), 60_000, LONG_WAIT)
      await waitForLocksAt(rival, replica)
      assert.equal(await rival.tryAcquire(held.key, 5000), null)
      assert.equal(held.isHeld, true)
    })
  }

  test('the client finds the new primary through other Sentinels when the only configured Sentinel has died', async (t) => {
    const servers = await startSentinels(t)
    const { primary, replica, sentinels, hosts } = servers
    const [first, ...others] = sentinels
    const proxies = await Promise.all(others.map(({ port }) => TcpProxy.start(port)))
    t.after(() => Promise.all(proxies.map((proxy) => proxy.stop())))
    const natMap = Object.fromEntries(others.map(({ port }, i) => [`127.0.0.1:${port}`, getAddress(proxies[i])]))
    const redlock = await connectRedlock(t, [{ sentinels: hosts.slice(0, 1), group: GROUP, natMap }])
    const speedUpFailureDetection = async () => {
      await servers.speedUpFailureDetection()
      await first.kill()
    }
    await failOver(
      redlock,
      { speedUpFailureDetection },
      primary,
      async (lock, key) => (await replica.getLockId(key)) === lock.id,
    )
    for (const { accepted } of proxies) assert.ok(accepted > 0, 'the client asks at the addresses of natMap')
  })

  test('the client reuses its connections to the Sentinels while it waits for a new primary', async (t) => {
    const { primary, sentinels } = await startSentinels(t)
    const proxies = await Promise.all(sentinels.map(({ port }) => TcpProxy.start(port)))
    t.after(() => Promise.all(proxies.map((proxy) => proxy.stop())))
    let asked = 0
    const password = () => `${++asked}`
    const redlock = await connectRedlock(t, [{ sentinels: proxies.map(getAddress), group: GROUP, password }])
    await primary.kill()
    const accepted = () => proxies.map((proxy) => proxy.accepted)
    const before = accepted()
    await redlock.acquire(uniqueKey(), 5000, { wait: 4000 }).catch(() => {})
    assert.ok(asked <= 5, `it asks for the password ${asked} times`)
    for (const [i, count] of accepted().entries()) assert.ok(count - before[i] <= 10, `${before} to ${accepted()}`)
  })

  test("when the Sentinels' password changes, a client with a password function survives a failover and one with a fixed password warns", async (t) => {
    const config = `requirepass first\nsentinel sentinel-pass first`
    const servers = await startSentinels(t, {}, { config, password: 'first' })
    const { primary, replica, sentinels, hosts } = servers
    const all = captureWarnings(t, 'NODE')
    const warned = () => all.filter((message) => message.includes('the Sentinels refuse it'))
    const given = { password: 'first' }
    const node = { sentinels: hosts, group: GROUP }
    const follower = await connectRedlock(t, [{ ...node, sentinelPassword: async () => given.password }])
    const key = uniqueKey()
    await lockByHand([primary], key)
    const waiting = follower.acquire(key, 5000, NO_POLL)
    await waitForWaiters([primary])
    await primary.command('DEL', key)
    await (await waiting).release()
    await connectRedlock(t, [{ ...node, sentinelPassword: 'first', name: 'fixed' }])
    const onAll = (...words) => Promise.all(sentinels.map((server) => server.command(...words)))
    // The Sentinels accept the old password from each other until all have the new one.
    await onAll('ACL', 'SETUSER', 'default', '>second')
    await onAll('SENTINEL', 'CONFIG', 'SET', 'sentinel-pass', 'second')
    given.password = 'second'
    await onAll('ACL', 'SETUSER', 'default', '<first')
    await waitFor(() => warned().length > 0, { deadline: 60_000, what: 'a warning' })
    await failOver(follower, servers, primary, async (lock, key) => (await replica.getLockId(key)) === lock.id)
    assert.match(warned().join(), /^fixed: .*the Sentinels refuse it: Sentinel [\d.:]+: WRONGPASS [^,]*$/)
  })

  test('the client uses the newest primary when one Sentinel still reports an outdated one', async (t) => {
    const { replica, sentinels, hosts } = await startSentinels(t)
    const [first, ...others] = sentinels
    await waitFor(() => others[0].command('SENTINEL', 'FAILOVER', GROUP), { every: 50 })
    const nameOf = async (server) => (await server.command('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', GROUP)).join(':')
    for (const server of others) await waitFor(async () => (await nameOf(server)) === `127.0.0.1:${replica.port}`)
    const earlier = await startServer(t)
    await first.command('SENTINEL', 'REMOVE', GROUP)
    await first.command('SENTINEL', 'MONITOR', GROUP, '127.0.0.1', earlier.port, 1)
    const key = uniqueKey()
    const lock = await (await connectRedlock(t, [{ sentinels: hosts, group: GROUP }])).acquire(key, 60_000)
    assert.equal(await replica.getLockId(key), lock.id)
  })

  test('the client picks the server that really is the primary when each Sentinel reports a different one', async (t) => {
    // Sentinels tell each other by PUBLISH which server is newest, and would soon agree.
    const args = ['--rename-command', 'PUBLISH', '']
    const primary = await startServer(t, { args })
    const replicas = await Promise.all([1, 2].map(() => startServer(t, { args, replicaOf: primary.port })))
    const sentinels = await Promise.all(
      [primary, ...replicas].map(async ({ port }, i) => {
        const lines = [
          `sentinel monitor ${GROUP} 127.0.0.1 ${port} 2`,
          `sentinel config-epoch ${GROUP} ${i}`,
          // A Sentinel considers a primary down if it reports itself as a replica, and would start a failover.
          `sentinel down-after-milliseconds ${GROUP} 3600000`,
        ]
        const sentinel = await startServer(t, { config: lines.join('\n'), args: ['--sentinel'] })
        const proxy = await TcpProxy.start(sentinel.port)
        t.after(() => proxy.stop())
        // The one that names the primary answers first.
        proxy.toClient.delay(20 * i)
        const knowsRole = async () =>
          (await sentinel.command('SENTINEL', 'MASTER', GROUP)).includes(i ? 'slave' : 'master')
        await waitFor(knowsRole, { deadline: 60_000, every: 50, what: 'the Sentinel knows the role of its server' })
        return proxy
      }),
    )
    const redlock = createRedlock(t, [{ sentinels: sentinels.map(getAddress), group: GROUP }])
    await redlock.withLock(
      uniqueKey(),
      5000,
      async ({ key, id }) => assert.equal(await primary.getLockId(key), id),
      LONG_WAIT,
    )
  })

  test('locking works when both the servers and the Sentinels use TLS', { skip: skipTls }, async (t) => {
    const tls = { ca: files.ca, ...files.server }
    const args = ['--tls-replication', 'yes']
    const { primary, hosts } = await startSentinels(t, { tls, args }, { tls, config: 'tls-replication yes' })
    const names = hosts.map(({ port }) => `localhost:${port}`).join()
    const trusted = { ca: readPem(files.ca) }
    for (const tls of [trusted, async () => trusted]) {
      const key = uniqueKey()
      const redlock = await connectRedlock(t, [{ url: `rediss+sentinel://${names}/${GROUP}`, tls }])
      const lock = await redlock.acquire(key, 60_000)
      assert.equal(await primary.getLockId(key), lock.id)
      // A listing connects anew, gives the Sentinels one second whatever the timeouts say, and has no `wait`.
      const locks = await waitFor(() => redlock.listLocks(), { what: 'the locks can be listed' })
      assert.equal(locks.length, 1)
      await lock.release()
    }
  })

  test("locking survives a Sentinel failover when tls.servername is a name that every server's certificate contains", {
    skip: skipTls,
  }, async (t) => {
    const [first, second] = ownCertificates.map((own) => ({ tls: { ca: files.ca, ...own } }))
    const args = ['--tls-replication', 'yes']
    const sentinel = { tls: { ca: files.ca, ...files.server }, config: 'tls-replication yes' }
    const servers = await startSentinels(t, { ...first, args }, sentinel, second)
    const { primary, replica, hosts } = servers
    const trusted = { ca: readPem(files.ca) }
    const node = { sentinels: hosts, group: GROUP, sentinelTLS: trusted }
    const message = /give tls\.servername a name that is in the certificate of each server that may answer here/
    await assertCannotLock(createRedlock(t, [{ ...node, tls: trusted }]), { code: 'TLS', message })
    const redlock = await connectRedlock(t, [{ ...node, tls: { ...trusted, servername: 'locks.test' } }])
    await failOver(redlock, servers, primary, async (lock, key) => (await replica.getLockId(key)) === lock.id)
  })

  test('the client connects through Sentinels with their own password and a natMap, and its errors explain wrong Sentinel settings', async (t) => {
    const aclfile = 'user default on >s3cret ~* &* +@all\nuser app on >app-s3cret ~* &* +@all\n'
    const options = { password: 's3cret', aclfile, args: ['--masterauth', 's3cret'] }
    const config = `requirepass watch\nsentinel auth-pass ${GROUP} s3cret\nsentinel sentinel-pass watch`
    const { primary, hosts } = await startSentinels(t, options, { config, password: 'watch' })
    const natMap = { [`127.0.0.1:${primary.port}`]: { host: 'localhost', port: primary.port } }
    const access = { username: 'app', password: 'app-s3cret', natMap }
    const client = new Redis({ sentinels: hosts, name: GROUP, ...access, sentinelPassword: 'watch', lazyConnect: true })
    const names = hosts.map(({ host, port }) => `${host}:${port}`).join()
    const url = `redis+sentinel://app:app-s3cret@${names}/${GROUP}/0?sentinel_password=watch`
    for (const node of [client, url]) {
      const key = uniqueKey()
      const lock = await (await connectRedlock(t, [node])).acquire(key, 60_000)
      assert.equal(await primary.getLockId(key), lock.id)
    }
    const natted = { sentinels: hosts, group: GROUP, ...access, sentinelPassword: 'watch' }
    const elsewhere = await startServer(t, options)
    natted.natMap = { [`127.0.0.1:${primary.port}`]: { host: '127.0.0.1', port: elsewhere.port } }
    const key = uniqueKey()
    const lock = await (await connectRedlock(t, [natted])).acquire(key, 60_000)
    assert.equal(await elsewhere.getLockId(key), lock.id)

    const nowhere = { [`127.0.0.1:${primary.port}`]: { host: '127.0.0.1', port: await freePort() } }
    for (const [wrong, code, message] of [
      [{ sentinelPassword: undefined }, 'AUTH', /^Sentinel 127\.0\.0\.1:\d+: NOAUTH/],
      [
        { natMap: nowhere },
        'CONNECT',
        /^connect to 127\.0\.0\.1:\d+: .*The Sentinels name this address, or one that natMap translates to it$/,
      ],
      [{ group: 'another' }, 'PROTOCOL', /^Sentinel 127\.0\.0\.1:\d+: it knows no group "another": SENTINEL MASTERS /],
      [
        { password: 'wrong' },
        'AUTH',
        new RegExp(`^127\\.0\\.0\\.1:${elsewhere.port}: WRONGPASS .*; tried with a user name and a password$`),
      ],
      [
        { sentinels: [{ host: '127.0.0.1', port: elsewhere.port }], sentinelPassword: 's3cret' },
        'PROTOCOL',
        /^Sentinel 127\.0\.0\.1:\d+: it is no Sentinel/,
      ],
    ]) {
      const redlock = createRedlock(t, [{ ...natted, ...wrong }])
      const { votes } = await redlock.acquire(uniqueKey(), 5000, { wait: 0 }).catch((error) => error)
      assert.equal(votes[0].code, code)
      assert.match(votes[0].message, message)
    }
    for (const db of [0, 2]) {
      const redlock = createRedlock(t, [{ ...hosts[0], password: 'watch', db }])
      const { votes } = await redlock.acquire(uniqueKey(), 5000, { wait: 0 }).catch((error) => error)
      assert.match(votes[0].message, /^the server is a Sentinel: give it as redis\+sentinel:/)
    }
  })
})

describe('locking on a Redis Cluster', SIDE_BY_SIDE, () => {
  test('multi-key locks and semaphores work on a Redis Cluster, and a holder keeps its lock when the primary dies', async (t) => {
    const cluster = await startSharded(t)
    const { servers, hosts } = cluster
    const client = new Redis.Cluster(hosts, { lazyConnect: true })
    const redlock = await connectRedlock(t, [client], { keyPrefix: PREFIX, fencing: true })
    await redlock.withLock(['a', 'b', 'c'], 5000, () => {})
    const permits = await Promise.all([1, 2].map(() => redlock.acquire('few', 5000, { limit: 2 })))
    assert.equal(await redlock.tryAcquire('few', 5000, { limit: 2 }), null)
    for (const permit of permits) await permit.release()

    const owner = await findSlotOwner(servers, PREFIX)
    await failOver(redlock, cluster, owner, async (lock, key) => {
      const next = await findSlotOwner(
        servers.filter((server) => server !== owner),
        PREFIX,
      )
      return (await next.getLockId(PREFIX + key)) === lock.id
    })
  })

  test('a holder renews its lock on the new primary when the primary of a Redis Cluster freezes', async (t) => {
    const { servers, speedUpFailureDetection } = await startSharded(t)
    const owner = await findSlotOwner(servers, PREFIX)
    const redlock = await connectRedlock(t, owner.url, { keyPrefix: PREFIX, ...HANGING })
    const lock = await redlock.acquire(uniqueKey(), 60_000)

    await speedUpFailureDetection()
    owner.pause()
    await waitForRenewal(lock)
  })

  test('a held lock still excludes other processes after a manual CLUSTER FAILOVER', async (t) => {
    const { servers } = await startSharded(t)
    const owner = await findSlotOwner(servers, PREFIX)
    const replica = servers[servers.indexOf(owner) + 3]
    const [holder, rival] = await Promise.all(
      [{}, AS_OTHER_PROCESS].map((more) => connectRedlock(t, servers[0].url, { keyPrefix: PREFIX, ...more })),
    )
    const held = await holder.acquire(uniqueKey(), 60_000)
    await replica.command('CLUSTER', 'FAILOVER')
    await waitForLocksAt(rival, replica, PREFIX)
    assert.equal(await rival.tryAcquire(held.key, 5000), null)
    await held.extend(60_000)
  })

  test('no lock is lost and no call fails while the hash slot of the locks migrates under load', async (t) => {
    const { servers } = await startSharded(t)
    const redlock = await connectRedlock(t, servers[0].url, { keyPrefix: PREFIX })
    const held = await Promise.all([1, 2, 3].map(() => holdLock(redlock)))
    let isDone = false
    let count = 0
    const load = Array.from({ length: 20 }, async (_, i) => {
      for (; !isDone; count += 1) await redlock.withLock(`key-${i % 5}`, 5000, () => sleep(1), LONG_WAIT)
    })
    for (let i = 0; i < 3; i += 1) {
      const from = await findSlotOwner(servers, PREFIX)
      const before = count
      await moveSlot(
        from,
        servers.slice(0, 3).find((server) => server !== from),
        PREFIX,
      )
      await waitFor(() => count > before + 100, { deadline: 60_000, what: 'calls get locks at the other server' })
    }
    isDone = true
    await Promise.all(load)
    for (const end of held) await end()
  })

  test("a waiting call is notified of a release after the lock's hash slot has moved to another server", async (t) => {
    const { servers, hosts } = await startSharded(t)
    const nodes = [{ cluster: hosts }]
    const [holder, waiter] = await Promise.all(
      [{}, AS_OTHER_PROCESS].map((more) => connectRedlock(t, nodes, { keyPrefix: PREFIX, ...more })),
    )
    const key = uniqueKey()
    const lock = await holder.acquire(key, 60_000)
    const waiting = waiter.acquire(key, 5000, { wait: 120_000, retryDelay: 100_000 })
    const from = await findSlotOwner(servers, PREFIX)
    await moveSlot(
      from,
      servers.slice(0, 3).find((server) => server !== from),
      PREFIX,
    )
    const to = await findSlotOwner(servers, PREFIX)
    await holder.withLock(uniqueKey(), 5000, () => {}, LONG_WAIT)
    await waitForWaiters([to])
    const before = await to.countCalls('publish', 'spublish')
    await lock.release()
    await waiting
    assert.ok((await to.countCalls('publish', 'spublish')) > before, 'the release has notified the waiter')
  })

  test('notifications on a Redis Cluster use sharded pub/sub instead of being broadcast', {
    skip: isBeforeRedis7(),
  }, async (t) => {
    const { servers } = await startSharded(t)
    const owner = await findSlotOwner(servers, PREFIX)
    const both = await Promise.all(
      [{}, AS_OTHER_PROCESS].map((more) => connectRedlock(t, servers[0].url, { keyPrefix: PREFIX, ...more })),
    )
    const lock = await both[0].acquire('hot', 60_000)
    const waiting = both[1].acquire('hot', 5000, NO_POLL)
    await waitForWaiters([owner])
    const before = await owner.countCalls('spublish')
    await lock.release()
    await waiting

    assert.ok((await owner.countCalls('spublish')) > before)
    assert.equal(await owner.countCalls('publish', 'subscribe'), 0)
  })

  test('the client finds the new primary of a Redis Cluster when the only configured server dies', async (t) => {
    const cluster = await startSharded(t)
    const owner = await findSlotOwner(cluster.servers, PREFIX)
    const redlock = await connectRedlock(t, owner.url, { keyPrefix: PREFIX })
    await failOver(redlock, cluster, owner, () => true)
  })

  test('the client survives a Redis Cluster failover when its only configured address now leads to another server', async (t) => {
    const cluster = await startSharded(t)
    const { servers } = cluster
    const owner = await findSlotOwner(servers, PREFIX)
    const endpoint = await TcpProxy.start(owner.port)
    t.after(() => endpoint.stop())
    const redlock = await connectRedlock(t, endpoint.url, { keyPrefix: PREFIX })
    endpoint.target = servers.find((server) => server !== owner).port
    await failOver(redlock, cluster, owner, () => true)
  })

  test('connecting to a Redis Cluster without a hash tag in keyPrefix fails with an error that shows how to add one', async (t) => {
    const { servers } = await startSharded(t)
    for (const { url } of [servers[0], servers[3]]) {
      const redlock = createRedlock(t, url)
      await waitFor(() => stateOf(redlock, 0) !== 'connecting', { what: 'the node has been tried' })
      await assert.rejects(redlock.connect({ timeout: 1000 }), {
        detail: /give keyPrefix a hash tag, as in keyPrefix: '{locks}:'/,
      })
    }
  })

  test('the error explains when a Redis Cluster server has no slots or announces an unreachable address', async (t) => {
    const bus = isBeforeRedis7() ? [] : ['--cluster-port', await freePort()]
    const port = await freePort()
    const args = ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1', '--cluster-announce-port', port]
    const server = await startServer(t, { args: [...args, ...bus] })
    const faultOf = async () => {
      const redlock = createRedlock(t, server.url, { keyPrefix: PREFIX })
      return (await redlock.acquire('a', 5000, { wait: 0 }).catch((error) => error)).votes[0].message
    }
    assert.match(await faultOf(), /^the server knows no cluster with slots$/)
    await server.command('CLUSTER', 'ADDSLOTS', ...Array(16_384).keys())
    const unreachable = new RegExp(`^connect to 127\\.0\\.0\\.1:${port}: .*The cluster names this address$`)
    await waitFor(async () => unreachable.test(await faultOf()), { what: 'the error says who named the address' })
  })

  test('a keyPrefix with a hash tag works on a standalone server, even if the CLUSTER command is disabled', async (t) => {
    for (const args of [[], ['--rename-command', 'CLUSTER', '']]) {
      const { url } = await startServer(t, { args })
      const redlock = await connectRedlock(t, url, { keyPrefix: PREFIX })
      await redlock.withLock(['a', 'b'], 5000, () => {})
    }
  })

  test('locking works on a Redis Cluster with TLS whose servers announce host names', { skip: skipTls }, async (t) => {
    const tls = { ca: files.ca, ...files.server }
    const own = [
      '--tls-cluster',
      'yes',
      '--tls-client-cert-file',
      files.client.cert,
      '--tls-client-key-file',
      files.client.key,
    ]
    const names = ['--cluster-announce-hostname', 'localhost', '--cluster-preferred-endpoint-type', 'hostname']
    const args = [...own, ...names, '--tls-replication', 'yes', '--masterauth', 's3cret']
    const { servers } = await startSharded(t, { password: 's3cret', tls, args })
    const ca = readPem(files.ca)
    for (const { port } of servers.slice(0, 3)) {
      const node = { url: `rediss://:s3cret@localhost:${port}`, tls: { ca } }
      const redlock = await connectRedlock(t, [node], { keyPrefix: PREFIX })
      await redlock.withLock('a', 5000, () => {})
    }
  })
})
