'use strict'

// Some nodes grant a request, but the client gets no quorum.

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster, startProxies, getUrls } = require('../../../testbed/cluster')
const { freePort } = require('../../../testbed/ports')
const { peers, createUniversalAdapters } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const {
  connectAllNodes,
  connectRedlock,
  uniqueKey,
  waitForWaiters,
  LockContendedError,
} = require('../../helpers/quorlock')
const { getStateAfter, measureCall, waitFor, withTimeout } = require('../../../testbed/wait')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

// With an even number of nodes, two clients can hold half of them each. Neither can get a quorum, so a call that waits for
// a decision of the nodes never ends.
describe('half of an even number of nodes', SIDE_BY_SIDE, () => {
  const cluster = useCluster(4)

  /** Another client holds the key on half of these servers. */
  async function lockOnHalf(servers) {
    const key = uniqueKey('half')
    for (const server of servers.slice(servers.length / 2)) await server.command('SET', key, 'foreign', 'PX', 60_000)
    return key
  }

  for (const count of [2, 4]) {
    for (const peer of [peers.redlock5, peers.sesamecare]) {
      test(`${peer.name} hangs when another client holds the lock on exactly half of ${count} servers`, async (t) => {
        const servers = cluster.servers.slice(0, count)
        const key = await lockOnHalf(servers)
        const redlock = new peer.Redlock(
          await connectIoredis(
            t,
            servers.map((server) => server.url),
          ),
          { retryCount: 0 },
        )
        const state = await getStateAfter(2000, redlock.acquire([key], 5000))
        assertDefect(t, peer, {
          fails: state === 'pending',
          seen: `acquire with retryCount 0 is ${state} after 2,000 ms`,
        })
      })
    }

    test(`quorlock fails promptly and removes its keys when another client holds the lock on exactly half of ${count} servers`, async (t) => {
      const servers = cluster.servers.slice(0, count)
      const key = await lockOnHalf(servers)
      const redlock = await connectAllNodes(
        t,
        servers.map((server) => server.url),
      )
      assert.equal(await withTimeout(10_000, redlock.tryAcquire(key, 5000)), null)
      const error = await withTimeout(
        10_000,
        redlock.acquire(key, 5000, { wait: 0 }).catch((reason) => reason),
      )
      assert.ok(error instanceof LockContendedError, String(error))
      // It ends when no quorum is possible. Some nodes may not have answered by then.
      const votes = error.votes.map((vote) => vote.vote)
      assert.ok(votes.filter((vote) => vote === 'refused').length > 0, String(votes))
      assert.ok(votes.filter((vote) => vote === 'granted').length <= count / 2, String(votes))
      assert.ok(!votes.includes('faulted'), String(votes))
      await waitFor(async () => {
        const values = await Promise.all(servers.map((server) => server.command('GET', key)))
        return values.filter((value) => value !== null && value !== 'foreign').length === 0
      })
    })
  }
})

// A client must release the nodes of a failed round before the next round. Otherwise they refuse its own next request, and
// those of all other clients.
describe('nodes of a failed round', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)

  /** The key is free on node 0. Another client holds it on node 1 until release(). Node 2 is down. */
  async function prepareBriefContention() {
    const key = uniqueKey('brief')
    await cluster.servers[1].command('SET', key, 'foreign', 'PX', 60_000)
    return {
      key,
      urls: [cluster.urls[0], cluster.urls[1], `redis://127.0.0.1:${await freePort()}`],
      release: () => cluster.servers[1].command('DEL', key),
    }
  }

  for (const peer of [peers.redlock5, peers.sesamecare]) {
    test(`${peer.name} is blocked by the keys of its own failed attempt after another client briefly held the lock`, async (t) => {
      const { key, urls, release } = await prepareBriefContention()
      const clients = await connectIoredis(t, urls, {
        enableOfflineQueue: false,
        lazyConnect: true,
        retryStrategy: null,
      })
      await Promise.allSettled(clients.map((client) => client.connect()))
      const redlock = new peer.Redlock(clients, { retryCount: 30, retryDelay: 50, retryJitter: 0 })
      let isRefused = false
      redlock.on('error', ({ name }) => {
        isRefused ||= name === 'ResourceLockedError'
      })
      const acquiring = measureCall(() => redlock.acquire([key], 60_000))
      await waitFor(() => isRefused, { what: 'the first round is refused' })
      await release()
      const { error, ms } = await acquiring
      assertDefect(t, peer, {
        fails: error?.name === 'ExecutionError',
        seen: `the key was free after the first round, but 30 retries in ${Math.round(ms)} ms ended with: ${error?.message ?? 'a lock'}`,
      })
    })
  }

  test('quorlock acquires the lock on a retry after another client briefly held it', async (t) => {
    const { key, urls, release } = await prepareBriefContention()
    const redlock = await connectRedlock(t, urls)
    const acquiring = redlock.acquire(key, 60_000, { wait: 30_000 })
    await waitForWaiters(cluster.servers)
    await release()
    const lock = await acquiring
    assert.ok(lock.attempts > 1, 'the first round was refused')
    assert.equal(await lock.release(), 'released')
  })
})

// A node executes the SET, but its answer is lost. If the client does not release that key, it refuses all requests until
// the ttl has passed, also the next one of the same client.
describe('a SET without an answer', SIDE_BY_SIDE, () => {
  const TTL = 30_000
  const cluster = useCluster(3)
  const single = useCluster(1)

  /** Another client holds the key on nodes 0 and 1. Node 2 grants the request, but its answer is lost. */
  async function failWithLostReply(nodes, key, acquire) {
    await Promise.all(cluster.servers.slice(0, 2).map((server) => server.command('SET', key, 'foreign', 'PX', TTL)))
    const lost = nodes[2].loseReply(key)
    const { error } = await measureCall(acquire)
    await lost
    return error
  }

  test('redlock-universal leaves its key in Redis when the reply to a failed attempt is lost', async (t) => {
    const nodes = await startProxies(t, cluster)
    const key = uniqueKey()
    const { createRedlock: createUniversalLock } = peers.universal.api
    const adapters = createUniversalAdapters(await connectIoredis(t, getUrls(nodes)))
    const lock = createUniversalLock({ adapters, key, ttl: TTL, retryAttempts: 0 })
    const error = await failWithLostReply(nodes, key, () => lock.acquire())
    const left = await cluster.servers[2].command('PTTL', key)
    assertDefect(t, peers.universal, {
      fails: left > 1000,
      seen: `after "${error?.message}" its key stays for ${left} ms`,
    })
  })

  test('quorlock removes its key from Redis when the reply to a failed attempt is lost', async (t) => {
    const nodes = await startProxies(t, cluster)
    const redlock = await connectAllNodes(t, getUrls(nodes))
    const key = uniqueKey()
    const error = await failWithLostReply(nodes, key, () => redlock.acquire(key, TTL, { wait: 0 }))
    assert.equal(error?.code, 'ERR_LOCK_CONTENDED')
    await waitFor(async () => (await cluster.servers[2].command('EXISTS', key)) === 0, { what: 'the key is released' })
  })

  test('redlock-universal is blocked by its own key on every retry after a reply from Redis is lost', async (t) => {
    const [node] = await startProxies(t, single)
    const key = uniqueKey()
    const { createLock } = peers.universal.api
    const [adapter] = createUniversalAdapters(await connectIoredis(t, [node.url]))
    const lock = createLock({ adapter, key, ttl: TTL, retryAttempts: 5, retryDelay: 50 })
    const lost = node.loseReply(key)
    const { error } = await measureCall(() => lock.acquire())
    await lost
    const left = await single.servers[0].command('PTTL', key)
    assertDefect(t, peers.universal, {
      fails: error !== undefined && left > 1000,
      seen: `the key was free, but: "${error?.message}", and the key stays for ${left} ms`,
    })
  })

  test('quorlock acquires the lock on a retry after a reply from Redis is lost', async (t) => {
    const [node] = await startProxies(t, single)
    const redlock = await connectRedlock(t, node.url)
    const key = uniqueKey()
    const lost = node.loseReply(key)
    const lock = await redlock.acquire(key, TTL)
    await lost
    assert.equal(await single.servers[0].getLockId(key), lock.id)
    assert.equal(await lock.release(), 'released')
  })
})
