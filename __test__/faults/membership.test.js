'use strict'

// Processes use different node lists, as in a rolling deployment, or start after a server restart that they have not
// seen. In both cases, they find out from the membership records on the nodes.

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { describe, test } = require('node:test')
const { startCluster, startServer, stateOf, waitUntilOnAllNodes } = require('./fault')
const { startProcess } = require('../integration/cli/command')
const { getClockSkipReason } = require('../helpers/clock-shim')
const { startServersWithUptimes } = require('../helpers/clocked-servers')
const { startProxies, getUrls } = require('../../testbed/cluster')
const { connectAllNodes, connectRedlock, enableRestartGuard, createRedlock, uniqueKey } = require('../helpers/quorlock')
const { freePort } = require('../../testbed/ports')
const { RedisServer, isBeforeRedis7 } = require('../../testbed/redis-server')
const { sleep, waitFor } = require('../../testbed/wait')
const { HEDGE_DELAY_MS, PATIENT } = require('../helpers/timeouts')
const { SIDE_BY_SIDE } = require('../helpers/suite')

enableRestartGuard()

// Each attempt would print a warning.
process.removeAllListeners('warning')

const TRIES = 200
/**
 * Each row has a change, the node list before and after it, and optionally the old quorum.
 * Most of these steps break the rule of docs/operations/maintenance.md, and only the records save them, provided that no
 * server fails meanwhile. The processes use a generous timeout, so that a slow server does not count as failed.
 */
const CHANGES = [
  ['grows from one node to three', [0], [0, 1, 2]],
  ['replaces one of three nodes', [0, 1, 2], [0, 1, 3]],
  ['adds a second node to a single one', [0], [0, 1]],
  ['removes the older of two nodes', [0, 1], [1]],
  ['adds two nodes to a Redis Cluster node', ['cluster'], ['cluster', 0, 1]],
  ['replaces the Redis Cluster among its three nodes', ['cluster', 0, 1], [2, 0, 1]],
  ['shrinks from three nodes with a quorum of three to one node', [0, 1, 2], [0], 3],
]
/** A cluster needs the hash tag. */
const keyPrefix = '{locks}:'

/** A cluster of one server. */
async function startOneShardCluster(t) {
  const bus = isBeforeRedis7() ? [] : ['--cluster-port', await freePort()]
  const server = await RedisServer.start({ args: ['--cluster-enabled', 'yes', ...bus] })
  t.after(() => server.stop())
  await server.command('CLUSTER', 'ADDSLOTS', ...Array(16_384).keys())
  await waitFor(async () => (await server.command('CLUSTER', 'INFO')).includes('cluster_state:ok'))
  return server
}

/** The table in the guide: the name of each change, and the lists that it goes through. */
function readProcedures() {
  const page = readFileSync(require.resolve('../../docs/operations/maintenance.md'), 'utf8')
  const parseList = (cell) => ({
    names: /\[(.*)\]/.exec(cell)[1].split(', '),
    quorum: Number(/quorum: (\d+)/.exec(cell)?.[1]) || undefined,
  })

  const rows = [...page.matchAll(/^\| ([^|]+) \| (`\[.*) \|$/gm)]
  assert.notEqual(rows.length, 0)
  return rows.map(([, change, cells]) => ({ change, lists: cells.split(' | ').map(parseList) }))
}

describe('the steps in the guide, on servers that hide INFO', SIDE_BY_SIDE, () => {
  for (const { change, lists } of readProcedures()) {
    test(`${change}: a lock that only a quorum of one list has excludes the next list, and the other way round`, async (t) => {
      const names = [...new Set(lists.flatMap((list) => list.names))]
      const servers = await Promise.all(
        names.map((name) => (name === 'cluster' ? startOneShardCluster(t) : startServer(t))),
      )
      await Promise.all(servers.map((server) => server.command('ACL', 'SETUSER', 'default', '-info')))

      const connect = async (list) => {
        const own = list.names.map((name) => servers[names.indexOf(name)])
        return { own, redlock: await connectAllNodes(t, getUrls(own), { keyPrefix, quorum: list.quorum }) }
      }
      const [before, during, after] = await Promise.all(lists.map(connect))

      await assertExcludes(before, during)
      await assertExcludes(during, before)
      await assertExcludes(during, after)
      await assertExcludes(after, during)
    })
  }

  async function assertExcludes(holder, rival) {
    const key = uniqueKey()
    await holder.redlock.acquire(key, 60_000)
    for (const server of holder.own) await waitFor(() => server.command('EXISTS', keyPrefix + key))

    // The lock loses as many of the rival's servers as it can spare.
    const shared = holder.own.filter((server) => rival.own.includes(server))
    const spareCount = holder.own.length - holder.redlock.stats().quorum
    for (const server of shared.slice(0, spareCount)) await server.command('DEL', keyPrefix + key)

    assert.equal(await rival.redlock.tryAcquire(key, 60_000), null)
  }
})

describe('a rolling deployment changes the nodes', SIDE_BY_SIDE, () => {
  for (const [what, before, after, quorum] of CHANGES) {
    test(`old and new processes never hold the same lock when a deployment ${what}`, async (t) => {
      const { urls } = await startCluster(t, 4)
      if (before.includes('cluster')) urls.cluster = (await startOneShardCluster(t)).url
      const [old, now] = [before, after].map((list) => list.map((node) => urls[node]))
      const first = await connectRedlock(t, old, { keyPrefix, quorum })
      const reachesOldNodesInTime = async (next, startedAt) => {
        const isAwaited = (url, i) => old.includes(url) && stateOf(next, i) === 'connecting'
        await waitFor(() => !now.some(isAwaited), { every: 1, what: 'the new process has reached the old nodes' })
        return performance.now() - startedAt < HEDGE_DELAY_MS
      }

      let checkedTries = 0
      for (let i = 0; i < TRIES; i += 1) {
        const key = uniqueKey()
        // A try-lock takes a second to refuse a lock that is on few of its nodes, so most tries make a single attempt.
        const options = i % 50 === 0 ? {} : { retryCount: 0 }
        const startedAt = performance.now()
        const next = createRedlock(t, now, { keyPrefix })
        // Both ask at the same time, or one after the other.
        const both = [first, next].map((redlock) => redlock.tryAcquire(key, 10_000, options))
        const [hasConnectedInTime, ...results] = await Promise.all([reachesOldNodesInTime(next, startedAt), ...both])
        const locks = results.filter((lock) => lock !== null)
        if (locks.length === 0) locks.push(await (i % 2 ? first : next).acquire(key, 10_000))

        // The guide warns that a process may notice the change too late. That happens if it locks before it has reached
        // an old node, so such a try is only checked if the quorums overlap.
        const quorumsOverlap = first.stats().quorum + next.stats().quorum > new Set([...old, ...now]).size
        if (quorumsOverlap || hasConnectedInTime) {
          assert.equal(locks.length, 1, `two holders in try ${i + 1}`)
          const other = locks[0] === results[0] ? next : first
          assert.equal(await other.tryAcquire(key, 10_000, options), null, `two holders in try ${i + 1}`)
          checkedTries += 1
        }

        for (const lock of locks) await lock.release()
        await next.close()
      }
      assert.notEqual(checkedTries, 0, 'every try was too slow to be checked')
      t.diagnostic(`${checkedTries} of ${TRIES} tries were checked`)
    })
  }

  test('a process with a slow network keeps its lock while another process uses other nodes', async (t) => {
    const cluster = await startCluster(t, 3)
    await connectRedlock(t, cluster.urls.slice(0, 1))
    const proxies = await startProxies(t, cluster)
    for (const proxy of proxies) proxy.toClient.delay(30)
    const redlock = await connectAllNodes(t, getUrls(proxies))
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    await waitUntilOnAllNodes(cluster, lock.key)
    assert.equal(redlock.stats().otherNodes, true)

    // The holder must not mistake its own repair of this node for another holder.
    await cluster.servers[2].command('DEL', lock.key)
    await lock.extend(60_000)
    await waitUntilOnAllNodes(cluster, lock.key)
    await lock.extend(60_000)
    assert.equal(lock.isHeld, true)
  })

  test('locking a key that holds a Redis list fails with error.foreign set, even while clients are configured with different nodes', async (t) => {
    const cluster = await startCluster(t, 3)
    await connectRedlock(t, cluster.urls.slice(0, 1))
    const redlock = await connectRedlock(t, cluster.urls)
    for (let i = 0; i < 20; i++) {
      const key = uniqueKey()
      await cluster.all('LPUSH', key, 'x')
      await assert.rejects(redlock.tryAcquire(key, 5000), { foreign: true })
    }
  })

  test('stats().otherNodes becomes true in both processes when they use different node lists', async (t) => {
    const { urls } = await startCluster(t, 3)
    const both = [await connectRedlock(t, urls[0]), await connectRedlock(t, urls)]
    // A process that holds no locks reads the membership records only rarely.
    for (const one of both) await one.acquire(uniqueKey(), 60_000)
    await waitFor(() => both.every((one) => one.stats().otherNodes), { deadline: 200_000, every: 200 })
  })
})

test('a lock that holdForTtl left in Redis is not granted to a new process after two nodes restart while no client is connected', {
  skip: getClockSkipReason(),
}, async (t) => {
  // In the first seconds, a restart looks like the start of the whole cluster.
  const { cluster, clocks } = await startServersWithUptimes(t, [5000, 5000, 5000])
  const options = { ...PATIENT, nodes: cluster.urls, maxTtl: 600_000 }
  const key = uniqueKey()
  const first = await connectAllNodes(t, cluster.urls, options)
  await first.withLock(key, 600_000, () => {}, { holdForTtl: true })
  await waitUntilOnAllNodes(cluster, key)
  await first.close()
  for (const clock of clocks) clock.step(70_000)
  for (const server of cluster.servers.slice(1)) await server.restart()
  await sleep(2000) // uptimes are in whole seconds
  const second = startProcess(t, 'second', options)
  assert.match(await second.do('tryAcquire', key, 600_000), /QUARANTINED/)
})

describe('a process starts after a node has restarted without its data', SIDE_BY_SIDE, () => {
  // The run without the guard gets two holders, which proves that the fault is real.
  for (const restartGuard of ['observed', false]) {
    test(`a process that starts after a node has lost its data ${restartGuard ? 'cannot take a held lock' : 'takes a held lock if restartGuard is off'}`, async (t) => {
      const cluster = await startCluster(t, 3)
      const { urls, servers } = cluster
      const proxies = await startProxies(t, cluster)
      const holder = await connectAllNodes(t, getUrls(proxies), { restartGuard })
      await sleep(5000) // in the first seconds, a restart looks like the start of the whole cluster
      await servers[2].kill()
      const lock = await holder.acquire(uniqueKey(), 60_000)
      // Cut the holder off, because it would otherwise restore its keys.
      for (const proxy of proxies) proxy.halfOpen()
      await servers[1].restart()
      await servers[2].launch()
      const newcomer = startProcess(t, 'newcomer', { ...PATIENT, nodes: urls, restartGuard })
      const answer = await newcomer.do('tryAcquire', lock.key, 10_000)
      assert.equal(lock.isHeld, true)
      // All three servers are young enough for a full restart, which needs the vote of the one that has the key.
      if (restartGuard) assert.match(answer, /^taken$|QUARANTINED/)
      else assert.equal(answer, 'granted')
    })
  }
})
