'use strict'

// Changes between the nodes and the fallback: calls do not wait each time for nodes that give no votes, and the nodes are
// asked again. The tests look at what reaches the nodes, not at the clock.
// Cases from other projects: b13/distributed-locks#34, CortexReach/memory-lancedb-pro#704

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { recordDegradedEvents, fallsBack } = require('./unreachable-nodes')
const { getUrls, startProxies, useCluster } = require('../../../testbed/cluster')
const {
  connectAllNodes,
  overrideTiming,
  uniqueKey,
  waitForWaiters,
  FallbackLock,
  LockContendedError,
  QuorumUnavailableError,
} = require('../../helpers/quorlock')
const { lockByHand, startCluster } = require('../../faults/fault')
const { blockEventLoop, sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const cluster = useCluster(3)
/** The nodes of these tests stop answering, which an instance notices after `nodeTimeout`. */
const WITH_FALLBACK = { nodeTimeout: 1000, fallback: 'local' }

/** Pauses all servers until the returned function is called, or the test ends. */
function pauseServers(t) {
  const resume = () => {
    for (const server of cluster.servers) server.resume()
  }
  for (const server of cluster.servers) server.pause()
  t.after(resume)
  return resume
}

/** Makes the servers refuse every lock for lack of memory, until the returned function is called or the test ends. */
async function refuseVotes(t) {
  const vote = () => cluster.all('CONFIG', 'SET', 'maxmemory', '0')
  t.after(vote)
  await cluster.all('CONFIG', 'SET', 'maxmemory', '1')
  return vote
}

const waitForLockFromNodes = (redlock) =>
  waitFor(async () => (await fallsBack(redlock)) === false, { what: 'the nodes give a lock' })

test('calls go straight to the fallback during an outage, and use the nodes again once they recover', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls, WITH_FALLBACK)
  const changes = recordDegradedEvents(redlock)
  await cluster.all('CONFIG', 'RESETSTAT')
  const resume = pauseServers(t)
  for (let i = 0; i < 500; i++) assert.equal(await fallsBack(redlock), true)
  assert.equal(redlock.stats().degraded, true)

  resume()
  await cluster.all('PING') // the servers have carried out by now what they were asked before
  const setCounts = await Promise.all(cluster.servers.map((server) => server.countCalls('set')))
  for (const count of setCounts) assert.ok(count <= 5, `500 calls asked the nodes for ${setCounts} locks`)

  await waitForLockFromNodes(redlock)
  for (let i = 0; i < 5; i++) assert.equal(await fallsBack(redlock), false)
  assert.deepEqual(
    changes.map(({ degraded, cause }) => [degraded, cause?.code]),
    [
      [true, 'ERR_QUORUM_UNAVAILABLE'],
      [false, undefined],
    ],
  )
})

test('calls switch from the fallback back to the recovered nodes even if their key is locked without a break', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls, WITH_FALLBACK)
  const resume = pauseServers(t)
  const key = uniqueKey()
  let isBack = false
  const work = async ({ degraded }) => {
    await sleep(2)
    isBack ||= !degraded
  }
  const caller = async () => {
    while (!isBack) await redlock.withLock(key, 20_000, work, { wait: 600_000 })
  }
  const callers = Promise.all(Array.from({ length: 5 }, caller))
  await waitFor(() => redlock.stats().degraded)
  resume()
  await withTimeout(20_000, callers, 'the return to the nodes')
})

test('calls on a FallbackLock fall back when the nodes are down, while calls on its Redlock keep waiting for the nodes', async (t) => {
  const strict = await connectAllNodes(t, cluster.urls, { nodeTimeout: 1000, wait: 600_000 })
  const redlock = new FallbackLock(strict, 'local')
  const resume = pauseServers(t)
  const longWaiter = fallsBack(strict)
  const calls = Array.from({ length: 50 }, () => fallsBack(redlock))
  assert.deepEqual(new Set(await withTimeout(20_000, Promise.all(calls))), new Set([true]))
  await assert.rejects(strict.acquire(uniqueKey(), 1000, { wait: 0 }), QuorumUnavailableError)
  resume()
  assert.equal(await withTimeout(20_000, longWaiter), false)
})

test('when the nodes are out of memory, the first call falls back after its wait, and later calls fall back at once', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls, { fallback: 'local' })
  const changes = recordDegradedEvents(redlock)
  const vote = await refuseVotes(t)
  await waitFor(() => fallsBack(redlock, { wait: 100 })) // a busy server may answer too late for one call
  const calls = Array.from({ length: 20 }, () => fallsBack(redlock, { wait: 600_000 }))
  assert.deepEqual(new Set(await withTimeout(20_000, Promise.all(calls))), new Set([true]))
  await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'refusing'))
  assert.deepEqual(new Set(changes[0].cause.votes.map(({ code }) => code)), new Set(['OOM']))

  const countRefusedSets = async () => {
    const stats = await cluster.servers[0].command('INFO', 'commandstats')
    return Number(/cmdstat_set:.*rejected_calls=(\d+)/.exec(stats)?.[1] ?? 0)
  }
  const before = await countRefusedSets()
  await waitFor(async () => {
    assert.equal(await fallsBack(redlock), true)
    return (await countRefusedSets()) > before
  })
  await vote()
  await waitForLockFromNodes(redlock)
  assert.equal(changes.length, 2)
})

test('a call that probes the recovered nodes tries again if the event loop is blocked until its grant has expired', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls, WITH_FALLBACK)
  const vote = await refuseVotes(t)
  await waitFor(() => fallsBack(redlock, { wait: 100 }))
  await vote()
  await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'up'))

  const call = redlock.withLock(uniqueKey(), 200, () => 'done', { renew: false, wait: 60_000 })
  await new Promise(process.nextTick)
  blockEventLoop(220)

  assert.equal(await call, 'done')
})

test('if the replies of the nodes are always too late, a call falls back when its wait ends, and later calls return', async (t) => {
  overrideTiming(t, { fallbackAfter: 600_000 })
  const proxies = await startProxies(t, cluster)
  const redlock = await connectAllNodes(t, getUrls(proxies), { fallback: 'local', nodeTimeout: 250 })

  for (const proxy of proxies) proxy.toClient.delay(600)
  assert.equal(await fallsBack(redlock, { wait: 3000 }), true)

  for (const proxy of proxies) proxy.toClient.pass()
  await waitForLockFromNodes(redlock)
})

/** Two of three servers are out of memory until `setMaxMemory('0')`, and the instance has fallen back. */
async function fallBackFromFullServers(t) {
  const own = await startCluster(t)
  // With the write probe denied, only a call can find out that the nodes have recovered.
  await own.all('ACL', 'SETUSER', 'default', 'resetkeys', '~lock:*')
  const redlock = await connectAllNodes(t, own.urls, { fallback: 'local' })
  const [healthy, ...full] = own.servers
  const setMaxMemory = (bytes) => Promise.all(full.map((server) => server.command('CONFIG', 'SET', 'maxmemory', bytes)))
  await setMaxMemory('1')
  await waitFor(() => redlock.withLock('lock:first', 20_000, ({ degraded }) => degraded, { wait: 0 }))
  await waitFor(() => redlock.stats().nodes.filter(({ state }) => state === 'refusing').length === 2)
  await redlock.withLock('lock:second', 20_000, () => {}, { wait: 600_000 }) // new calls use the fallback after this
  return { redlock, healthy, full, setMaxMemory }
}

test('a call does not fall back from refusing nodes that have recovered, if a bare quorum reports a holder', async (t) => {
  const { redlock, healthy, full, setMaxMemory } = await fallBackFromFullServers(t)
  await setMaxMemory('0')
  await lockByHand(full, 'lock:busy')
  healthy.pause()
  await assert.rejects(redlock.withLock('lock:busy', 20_000, assert.fail, { wait: 0 }), LockContendedError)
  healthy.resume()
})

test('a call waits for a holder on refusing nodes that have recovered, and does not count as timed out', async (t) => {
  const { redlock, healthy, full, setMaxMemory } = await fallBackFromFullServers(t)
  await setMaxMemory('0')
  const servers = [healthy, ...full]
  await lockByHand(servers, 'lock:busy')
  assert.equal(await redlock.tryWithLock('lock:busy', 20_000, () => 'ran'), undefined)

  const { timedOut } = redlock.stats()
  let isFree = false
  const waiter = redlock.withLock('lock:busy', 20_000, () => isFree, { wait: 600_000 })
  await waitForWaiters(servers)
  isFree = true
  await Promise.all(servers.map((server) => server.command('DEL', 'lock:busy')))
  assert.equal(await waiter, true)
  assert.equal(redlock.stats().timedOut, timedOut)
})

test('a call does not fall back from refusing nodes that have recovered, if their votes stay split', async (t) => {
  const { redlock, healthy, full, setMaxMemory } = await fallBackFromFullServers(t)
  await setMaxMemory('0')
  await Promise.all(full.map((server, i) => server.command('SET', 'lock:busy', `holder ${i}`, 'PX', 60_000)))
  await healthy.stop()
  await assert.rejects(redlock.tryAcquire('lock:busy', 20_000, { wait: 0 }), /the votes were split/)
})
