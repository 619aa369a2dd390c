'use strict'

// The network between the client and a node drops, delays or resets traffic. A lock must stay valid for as long as its
// holder believes it is, and must leave no keys behind.
// Cases from other projects: redis/node-redis#3185, PowerDNS/weakforced#313, StackExchange/StackExchange.Redis#1848,
// redis/redis#11856, zalando-zmon/zmon-worker#338

const { spawn, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { text } = require('node:stream/consumers')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const {
  waitUntilAllNodesVote,
  describeFault,
  assertSucceedsInTime,
  waitUntilFree,
  waitUntilOnAllNodes,
  lockByHand,
} = require('./fault')
const { setUp, startCluster, assertLocksWork, LONG_TIMEOUT, NO_POLL } = require('./fault')
const { startProxies, getUrls } = require('../../testbed/cluster')
const { connectAllNodes, waitForWaiters, uniqueKey } = require('../helpers/quorlock')
const { sleep, measureCall, waitFor, withTimeout } = require('../../testbed/wait')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { findToken } = require('../helpers/token')

const TUNNEL = path.join(__dirname, 'fixtures', 'tunnel.js')

const describeNetworkFault = (what, inject) =>
  describeFault(what, { inject, heal: ({ proxy }) => proxy.heal(), code: ['TIMEOUT', 'CONNECT'], silent: true })

describeNetworkFault('requests are lost', ({ proxy }) => proxy.toServer.swallow())
describeNetworkFault('replies are lost', ({ proxy }) => proxy.toClient.swallow())
describeNetworkFault('the connection is half open', ({ proxy }) => proxy.halfOpen())
describeNetworkFault('replies are held back', ({ proxy }) => proxy.toClient.hold())

describe('the network is slow', SIDE_BY_SIDE, () => {
  test('locking works on a network that delivers one byte at a time, and lock.remaining accounts for the delay', async (t) => {
    // A script takes thousands of turns of the event loop to arrive, so no fixed timeout is patient enough for it.
    const { redlock, nodes, changes } = await setUp(t, { options: { nodeTimeout: 600_000 } })
    for (const { proxy } of nodes) {
      proxy.toServer.slice(1)
      proxy.toClient.slice(1)
    }
    for (let i = 0; i < 20; i++) {
      const received = nodes.map(({ proxy }) => proxy.received)
      const asking = redlock.acquire(uniqueKey(), 60_000, { wait: 120_000 })
      const isSent = () => nodes.every(({ proxy }, node) => proxy.received > received[node])
      await waitFor(isSent, { every: 1, what: 'the request has been sent' })
      const since = performance.now()
      const lock = await asking
      const ms = performance.now() - since
      assert.ok(
        lock.attempts > 1 || lock.remaining <= 60_000 * 0.99 - ms,
        `${lock.remaining} ms are left after ${ms} ms`,
      )
      await lock.extend()
      assert.equal(await lock.release(), 'released')
    }
    assert.deepEqual(changes, [])
  })

  test('acquire() resolves as soon as two of three nodes have answered, without waiting for the slowest', async (t) => {
    const { redlock, nodes } = await setUp(t)
    for (const [i, ms] of [20, 60, 3000].entries()) nodes[i].proxy.toClient.delay(ms)
    const { value: lock, ms } = await measureCall(() => redlock.acquire(uniqueKey(), 20_000))
    assert.ok(ms >= 55 && ms < 2900, `it took ${ms} ms`)
    // One percent is for the drift of clocks.
    assert.ok(lock.remaining <= 20_000 * 0.99 - 55, `${lock.remaining} ms are left`)
    assert.equal(await lock.release(), 'released')
  })
})

describe('the network loses large packets', SIDE_BY_SIDE, () => {
  const SIZE = 1400

  test('locking works on a network that drops large replies', async (t) => {
    const cluster = await startCluster(t)
    const proxies = await startProxies(t, cluster)
    for (const { toClient } of proxies) toClient.corrupt((chunk) => (chunk.length > SIZE ? null : chunk))
    const redlock = await connectAllNodes(t, getUrls(proxies))
    await redlock.withLock(uniqueKey(), 5000, () => {})
  })

  // New network and PID namespaces, so that nothing outlives the child process.
  const UNSHARE_ARGS = ['--net', '--pid', '--fork', '--kill-child', 'sh', '-c']
  const rule = `iptables -A INPUT -p tcp -m length --length ${SIZE + 1}:65535 -j DROP`
  const prepare = `ip link set lo up mtu 1500 gso_max_segs 1 && ${rule}`
  const noNamespace = spawnSync('unshare', [...UNSHARE_ARGS, prepare]).status !== 0
  const skip =
    noNamespace && 'this takes root, unshare, ip and iptables: transport/tcp.rs tests the size of the packets'

  test('locking works through a tunnel that silently drops packets above its MTU', { skip }, async (t) => {
    const words = [...UNSHARE_ARGS, `${prepare} && exec "$@"`, 'sh', process.execPath, TUNNEL]
    const child = spawn('unshare', words, { stdio: ['ignore', 'pipe', 'inherit'] })
    t.after(() => child.kill('SIGKILL'))
    const output = withTimeout(60_000, text(child.stdout), 'the process')
    assert.deepEqual(JSON.parse(await output), { info: 'is lost', locks: 'work' })
  })
})

describe('two of three nodes run a request, and their replies are lost', SIDE_BY_SIDE, () => {
  const loseReplies = (nodes, key) => Promise.all(nodes.slice(1).map(({ proxy }) => proxy.loseReply(key)))

  test('an acquire whose replies are lost is retried with a new lock ID, and leaves no key of the first attempt', async (t) => {
    const { redlock, nodes, cluster } = await setUp(t)
    const key = uniqueKey()
    const ids = []
    nodes[0].proxy.toServer.corrupt((chunk) => {
      // The ids of the acquires. The release of the round before may be in the same chunk, but never comes first.
      for (const [, id] of chunk.toString('latin1').matchAll(/\r\nSET\r\n.*?([0-9a-f]{32}) /gs)) ids.push(id)
      return chunk
    })
    const lost = loseReplies(nodes, key)
    const lock = await redlock.acquire(key, 30_000)
    await lost
    assert.ok(lock.attempts > 1, 'the first round had no quorum')
    // With fencing, the IDs are arguments of a script, which this test does not parse.
    if (!findToken(lock)) {
      await waitFor(() => ids.includes(lock.id), { what: 'the last request has reached the first node' })
      assert.ok(ids.length > 1 && ids.at(-1) === lock.id, String(ids))
    }
    assert.equal(new Set(ids).size, ids.length, 'no id is sent twice')
    await waitFor(async () => {
      const found = await cluster.getLockIds(key)
      const isOurs = found.filter((id) => id === lock.id).length >= 2
      return isOurs && found.every((id) => [lock.id, null].includes(id))
    })
    assert.equal(await lock.release(), 'released')
    await waitUntilFree(cluster, key)
  })

  test('a lock stays held when the replies to a renewal are lost', async (t) => {
    const { redlock, nodes, cluster } = await setUp(t)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 4500, { renew: true })
    await waitUntilOnAllNodes(cluster, key)
    await loseReplies(nodes, key)
    const before = redlock.stats().extended
    await waitFor(() => redlock.stats().extended >= before + 3, { what: 'it is renewed' })
    assert.equal(lock.isHeld, true)
    assert.equal(await lock.release(), 'released')
  })

  test('release() still succeeds when its first replies are lost', async (t) => {
    const { redlock, nodes, cluster } = await setUp(t)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 30_000)
    await waitUntilOnAllNodes(cluster, key)
    const lost = loseReplies(nodes, key)
    assert.equal(await assertSucceedsInTime('release', () => lock.release()), 'released')
    await lost
    await waitUntilFree(cluster, key)
  })
})

describe('a NAT forgets its connections, and lets new ones through', SIDE_BY_SIDE, () => {
  // Only a timeout reveals that a connection is gone.
  const options = { nodeTimeout: LONG_TIMEOUT }

  test('new calls succeed and held locks are renewed after a NAT silently drops all connections', async (t) => {
    const { redlock, nodes } = await setUp(t, { options })
    const held = await redlock.acquire(uniqueKey(), 15_000, { renew: true })
    for (const { proxy } of nodes) proxy.vanish()
    const lock = await redlock.acquire(uniqueKey(), 30_000, { wait: 20_000 })
    assert.equal(await lock.release(), 'released')
    const before = redlock.stats().extended
    await waitFor(() => redlock.stats().extended > before, { what: 'the lock is renewed' })
    assert.equal(held.isHeld, true)
  })

  test('waiting calls get a freed lock after a NAT silently drops all connections', async (t) => {
    const { redlock, nodes, cluster } = await setUp(t, { options })
    const wait = async (key) => {
      await lockByHand(cluster.servers, key)
      return redlock.acquire(key, 5000, NO_POLL)
    }
    const [first, second] = [uniqueKey(), uniqueKey()]
    const waiting = [wait(first)]
    await waitForWaiters(cluster.servers)
    for (const { proxy } of nodes) proxy.vanish()
    waiting.push(wait(second))
    await waitForWaiters(cluster.servers, 2)
    await cluster.all('DEL', first, second)
    for (const lock of await withTimeout(20_000, Promise.all(waiting), 'both calls')) await lock.release()
  })
})

describe('connections are idle or get reset', SIDE_BY_SIDE, () => {
  test('locks stay exclusive and a renewed lock stays held while connections are reset repeatedly', async (t) => {
    const context = await setUp(t)
    const { redlock, nodes, cluster } = context
    const held = await redlock.acquire(uniqueKey(), 7500, { renew: true })
    let next = 0
    const breaking = setInterval(() => nodes[next++ % 3].proxy.reset(), 250)
    t.after(() => clearInterval(breaking))
    const key = uniqueKey()
    let inside = 0
    const callback = async () => {
      inside += 1
      assert.equal(inside, 1)
      await sleep(5)
      inside -= 1
    }
    while (next < 12) await redlock.withLock(key, 5000, callback, { wait: 30_000 })
    clearInterval(breaking)
    await waitUntilAllNodesVote(context)
    assert.equal(held.isHeld, true)
    assert.equal(await held.release(), 'released')
    await waitUntilFree(cluster, key)
    await assertLocksWork(redlock)
  })

  test('a call that does not wait still succeeds after idle connections were reset, and no node is reported as down', async (t) => {
    const context = await setUp(t, { options: { fallback: 'local' } })
    const { redlock, nodes, changes } = context
    const closed = async () => {
      // A connection that ends within its first second counts as a failure of the server, so let all three get older.
      await waitUntilAllNodesVote(context)
      await sleep(1100)
      for (const { proxy } of nodes) proxy.reset()
    }
    await closed()
    const lock = await redlock.tryAcquire(uniqueKey(), 30_000)
    await closed()
    await lock.extend(30_000)
    await closed()
    assert.equal(await lock.release(), 'released')
    await closed()
    const other = await redlock.acquire(uniqueKey(), 30_000, { wait: 0 })
    assert.deepEqual([lock.degraded, other.degraded, changes], [false, false, []])
  })

  const skip = !fs.existsSync('/proc/net/tcp') && 'the kernel does not show its timers'
  test('idle connections have TCP keep-alive enabled', { skip }, async (t) => {
    const { redlock, nodes } = await setUp(t)
    await assertLocksWork(redlock)
    const ports = nodes.map(({ proxy }) => proxy.port)
    const areWatched = () => {
      const watched = new Set()
      for (const line of fs.readFileSync('/proc/net/tcp', 'utf8').split('\n').slice(1)) {
        const [, , remote, state, , timer] = line.trim().split(/\s+/)
        const port = Number.parseInt(remote?.split(':')[1] ?? '0', 16)
        // 01: the connection is established. 02: its running timer is that of keep-alive.
        if (state === '01' && timer.startsWith('02')) watched.add(port)
      }
      return ports.every((port) => watched.has(port))
    }
    await waitFor(areWatched, { what: 'the kernel watches all three connections' })
  })
})
