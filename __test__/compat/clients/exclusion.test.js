'use strict'

// If quorlock and another library use the same key on the same nodes, only one of them gets the lock. Neither can extend or
// release the lock of the other.
// Cases from other projects: bsm/redislock#18

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { getUrls, useCluster } = require('../../../testbed/cluster')
const { peers } = require('../../../testbed/peers')
const { connectIoredis } = require('../../helpers/peers')
const { connectAllNodes, createRedlock, uniqueKey, Redlock } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')
const { quorlock, others, likeFive } = require('./holders')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

/** How clients in every language give back only their own lock. */
const RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"

describe('quorlock and another library', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)
  const TTL = 60_000
  const SHORT = 20_000

  /**
   * A call ends as soon as a quorum has replied, so this waits for the other nodes. `id` is that of a lock of ours, the
   * whole value of another library's lock, or null for a free key.
   */
  const onEveryNode = (key, id, servers = cluster.servers) =>
    waitFor(
      async () => (await Promise.all(servers.map((server) => server.getLockId(key)))).every((found) => found === id),
      {
        what: `every node has ${id} in ${key}`,
      },
    )

  for (const [name, makeOther] of Object.entries(others)) {
    test(`quorlock and ${name} respect each other's locks, and quorlock acquires the lock once it is released`, async (t) => {
      const [ours, theirs] = [await quorlock(t, cluster.urls), await makeOther(t, cluster.urls)]
      const redlock = await connectAllNodes(t, cluster.urls)
      const key = uniqueKey()
      const first = await ours.take(key, TTL)
      await onEveryNode(key, first.id)
      assert.equal(await theirs.take(key, TTL), null)
      assert.equal(first.isHeld, true)
      assert.equal(await ours.release(first), true)
      // The other library asks each node only once, so it would never get a node that still has our key.
      await onEveryNode(key, null)
      const lock = await theirs.take(key, TTL)
      assert.ok(lock, 'the key is free after the release')
      await onEveryNode(key, theirs.valueOf(lock))
      assert.equal(await ours.take(key, TTL), null)
      for (const { isHeld, id } of await redlock.inspectLock(key)) assert.deepEqual([isHeld, id], [true, undefined])
      const waiting = redlock.acquire(key, TTL, { wait: 30_000 })
      await waitFor(() => redlock.stats().waiting === 1)
      assert.equal(await theirs.release(lock), true)
      assert.equal((await waiting).isHeld, true)
    })

    test(`${name} cannot extend or release a lock that quorlock holds`, async (t) => {
      const [ours, theirs] = [await quorlock(t, cluster.urls), await makeOther(t, cluster.urls)]
      const key = uniqueKey()
      const lock = await ours.take(key, SHORT)
      await onEveryNode(key, lock.id)
      const forged = theirs.adopt(key, 'f'.repeat(32), TTL)
      assert.equal(await theirs.extend(forged, TTL), false)
      assert.equal(await theirs.release(forged), false)
      assert.equal(lock.isHeld, true)
      // A node that got the lock later may keep it a little longer than the first ones.
      for (const left of await cluster.all('PTTL', key)) assert.ok(left > 0 && left < TTL / 2, `not extended: ${left}`)
      assert.equal(await ours.extend(lock, TTL), true)
      assert.equal(await ours.release(lock), true)
    })

    test(`quorlock cannot extend or release a lock that ${name} holds`, async (t) => {
      const [ours, theirs] = [await quorlock(t, cluster.urls), await makeOther(t, cluster.urls)]
      const key = uniqueKey()
      const lost = await ours.take(key, SHORT)
      await onEveryNode(key, lost.id)
      await cluster.all('DEL', key)
      const lock = await theirs.take(key, SHORT)
      assert.ok(lock)
      await onEveryNode(key, theirs.valueOf(lock))
      assert.equal(await ours.extend(lost, TTL), false)
      assert.equal(await ours.release(lost), false)
      assert.deepEqual(await cluster.all('GET', key), Array(3).fill(theirs.valueOf(lock)))
      for (const left of await cluster.all('PTTL', key)) assert.ok(left > 0 && left <= SHORT, `not extended: ${left}`)
      assert.equal(await theirs.extend(lock, TTL), true)
      assert.equal(await theirs.release(lock), true)
    })
  }

  // As RedLock.net and DistributedLock of .NET, redsync of Go, and redis-py write them.
  for (const [language, value] of Object.entries({
    'C#': '0b7c3f0a-6b43-4d0e-9b52-1d3c6c0e2d11',
    'another C# library': 'WEB-01_4711_0b7c3f0a6b434d0e9b521d3c6c0e2d11',
    Go: 'q83vEjRWeJCrze8SNFZ4kA==',
    Python: '8f14e45fceea11efa0d40242ac120002',
  })) {
    test(`quorlock and a client for ${language} respect each other's locks when that client is simulated with SET NX PX`, async (t) => {
      const redlock = await connectAllNodes(t, cluster.urls)
      const key = uniqueKey()
      const take = () => cluster.all('SET', key, value, 'NX', 'PX', TTL)
      const release = () => cluster.all('EVAL', RELEASE, 1, key, value)
      assert.deepEqual(await take(), ['OK', 'OK', 'OK'])
      assert.equal(await redlock.tryAcquire(key, TTL), null)
      const waiting = redlock.acquire(key, TTL, { wait: 30_000 })
      await waitFor(() => redlock.stats().waiting === 1)
      assert.deepEqual(await release(), [1, 1, 1])
      const lock = await waiting
      await onEveryNode(key, lock.id)
      assert.deepEqual(await take(), [null, null, null])
      assert.deepEqual(await release(), [0, 0, 0])
      assert.equal(await lock.release(), 'released')
      await onEveryNode(key, null)
    })
  }

  test('@sesamecare-oss/redlock always locks in database 0, whichever database its client selects', async (t) => {
    const theirs = await likeFive(peers.sesamecare, { db: 3 })(t, cluster.urls)
    const ours = await quorlock(t, cluster.urls)
    const urls = cluster.urls.map((url) => `${url}/3`)
    const inDb3 = await quorlock(t, urls)
    const key = uniqueKey()
    const lock = await theirs.take(key, TTL)
    assert.equal(await ours.take(key, TTL), null, 'it holds the key in database 0')
    const elsewhere = await inDb3.take(key, TTL)
    assert.ok(elsewhere, 'the key is free in database 3')
    assert.equal(await theirs.release(lock), true)
  })

  test("quorlock and redis-semaphore exclude each other when quorlock uses keyPrefix: 'mutex:'", async (t) => {
    const { Mutex, RedlockMutex } = peers.semaphore.api
    const clients = await connectIoredis(t, cluster.urls)
    const options = { acquireAttemptsLimit: 1, lockTimeout: TTL, refreshInterval: 0 }
    for (const [servers, makeMutex] of [
      [cluster.servers, (key) => new RedlockMutex(clients, key, options)],
      [[cluster.servers[0]], (key) => new Mutex(clients[0], key, options)],
    ]) {
      const redlock = await connectAllNodes(t, getUrls(servers), { keyPrefix: 'mutex:' })
      const key = uniqueKey()
      const mutex = makeMutex(key)
      const lock = await redlock.acquire(key, TTL)
      await onEveryNode(`mutex:${key}`, lock.id, servers)
      assert.equal(await mutex.tryAcquire(), false)
      assert.equal(lock.isHeld, true)
      assert.equal(await lock.release(), 'released')
      await onEveryNode(`mutex:${key}`, null, servers)
      assert.equal(await mutex.tryAcquire(), true)
      assert.equal(await redlock.tryAcquire(key, TTL), null)
      await mutex.release()
      const after = await redlock.tryAcquire(key, TTL)
      assert.ok(after, 'the key is free after the release')
      assert.equal(await makeMutex(key).release(), undefined)
      assert.equal(after.isHeld, true)
      assert.equal(await after.release(), 'released')
    }
  })

  test('the keyPrefix options of ioredis and quorlock produce the same lock keys', async (t) => {
    const [client] = await connectIoredis(t, [cluster.urls[0]], { keyPrefix: 'app:' })
    const theirs = new peers.redlock5.Redlock([client], { retryCount: 0 })
    assert.throws(
      () => new Redlock({ nodes: [client] }),
      /^TypeError: keyPrefix must be given, .*"app:" to share locks/,
    )
    const ours = createRedlock(t, [client], { keyPrefix: 'app:' })
    const key = uniqueKey()
    const lock = await theirs.acquire([key], TTL)
    assert.equal(await ours.tryAcquire(key, TTL), null)
    await lock.release()
    assert.ok(await ours.tryAcquire(key, TTL))
  })
})
