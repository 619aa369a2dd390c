'use strict'

// A node does not answer because it is killed, frozen, paused or slow, or refuses connections. Two of three nodes are
// enough for every call. With fewer, calls fail promptly and held locks expire.
// Cases from other projects: simstudioai/sim#6864, hashicorp/consul#1290, redis/redis#1154, redisson/redisson#4025

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const {
  assertCannotLock,
  waitUntilAllNodesVote,
  describeFault,
  assertSucceedsInTime,
  waitUntilFree,
  waitUntilOnAllNodes,
} = require('./fault')
const {
  setUp,
  startCluster,
  startServer,
  assertUnavailable,
  assertLocksWork,
  MAX_CALL_MS,
  LONG_TIMEOUT,
  SILENT_NODE_TIMEOUTS,
} = require('./fault')
const { freePort } = require('../../testbed/ports')
const {
  connectAllNodes,
  getLeftoverKeys,
  hasNoLeftoverKeys,
  createRedlock,
  uniqueKey,
  QuorumUnavailableError,
} = require('../helpers/quorlock')
const { getStateAfter, sleep, measureCall, waitFor, withTimeout } = require('../../testbed/wait')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { useVirtualTime } = require('../helpers/virtual-time')

/** The client may time out while it waits for an answer or while it connects again. */
const LATE = ['TIMEOUT', 'CONNECT']

describeFault('the server is killed', {
  inject: ({ server }) => server.kill(),
  heal: ({ server }) => server.launch(),
  code: LATE,
  silent: true,
})

describeFault('connections are refused', {
  inject: ({ proxy }) => proxy.refuse(),
  heal: ({ proxy }) => proxy.accept(),
  code: 'CONNECT',
  silent: true,
})

describeFault('the server is frozen by SIGSTOP', {
  inject: ({ server }) => server.pause(),
  heal: ({ server }) => server.resume(),
  code: LATE,
  silent: true,
})

describeFault('writes are paused by CLIENT PAUSE', {
  inject: ({ server }) => server.command('CLIENT', 'PAUSE', 60_000, 'WRITE'),
  heal: ({ server }) => server.command('CLIENT', 'UNPAUSE'),
  code: LATE,
  announced: false, // It answers new connections, so it may be announced up again meanwhile.
})

describeFault('replies take longer than nodeTimeout', {
  inject: ({ proxy }) => proxy.toClient.delay(2 * LONG_TIMEOUT),
  heal: ({ proxy }) => proxy.toClient.pass(),
  code: LATE,
  announced: false,
  silent: true,
})

describe('two of three nodes do not answer', SIDE_BY_SIDE, () => {
  for (const [what, end, begin] of [
    ['killed', (server) => server.kill(), (server) => server.launch()],
    ['frozen', (server) => server.pause(), (server) => server.resume()],
  ]) {
    test(`a lock expires when two of three nodes are ${what}, and a waiting call acquires it once they are back`, async (t) => {
      const context = await setUp(t, { options: SILENT_NODE_TIMEOUTS })
      const { redlock, nodes } = context
      const lost = []
      redlock.on('lost', ({ key, reason }) => lost.push({ key, reason }))
      const key = uniqueKey()
      const lock = await redlock.acquire(key, 800, { renew: true, wait: 60_000 })
      const { signal } = lock
      const down = nodes.slice(1)
      await Promise.all(down.map(({ server }) => end(server)))
      const began = performance.now()
      await waitFor(() => signal.aborted && lost.length > 0)
      const ms = performance.now() - began
      assert.ok(ms < 8000, `the holder was told after ${ms} ms`)
      assert.equal(lock.isHeld, false)
      assert.deepEqual(lost, [{ key, reason: 'expired' }])
      assert.equal(await assertSucceedsInTime('release', () => lock.release()), 'unknown')

      await assertUnavailable(() => redlock.acquire(key, 5000, { wait: 0 }), { code: LATE }, down)
      const waiting = redlock.acquire(key, 30_000, { wait: 60_000 })
      await waitFor(() => redlock.stats().waiting === 1)
      await Promise.all(down.map(({ server }) => begin(server)))
      const successor = await withTimeout(20_000, waiting, 'the waiting call')
      assert.equal(successor.isHeld, true)
      await waitUntilAllNodesVote(context)
    })
  }

  test("release() returns 'unknown' while two of three nodes refuse connections, and the key is deleted once they are back", async (t) => {
    const { redlock, nodes, cluster } = await setUp(t, { options: SILENT_NODE_TIMEOUTS })
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    await waitUntilOnAllNodes(cluster, key)
    await Promise.all(nodes.slice(1).map(({ proxy }) => proxy.refuse()))
    assert.equal(await assertSucceedsInTime('release', () => lock.release()), 'unknown')
    assert.equal(await lock.release(), 'unknown', 'the first answer stays')
    assert.equal(lock.isHeld, false)
    await Promise.all(nodes.slice(1).map(({ proxy }) => proxy.accept()))
    await waitUntilFree(cluster, key)
  })
})

test('a call fails at once if the only node has already been down for longer than its wait option, but otherwise waits for the node', async (t) => {
  const server = await startServer(t)
  const redlock = await connectAllNodes(t, server.url)
  await server.kill()
  const WAIT = 3000
  await assert.rejects(redlock.acquire(uniqueKey(), 1000, { wait: WAIT }), QuorumUnavailableError)
  await sleep(100) // Now the outage has clearly lasted for longer than WAIT.
  const { ms } = await measureCall(() =>
    assert.rejects(redlock.acquire(uniqueKey(), 1000, { wait: WAIT }), QuorumUnavailableError),
  )
  assert.ok(ms < WAIT / 2, `it failed after ${ms} ms`)
  const longWaiter = redlock.acquire(uniqueKey(), 30_000, { wait: 120_000 })
  await server.launch()
  assert.equal(await (await longWaiter).release(), 'released')
})

describe('a frozen node executes old requests when it resumes', SIDE_BY_SIDE, () => {
  for (const fencing of [false, true]) {
    test(`a frozen node keeps no keys of already released locks after it resumes, ${fencing ? 'with' : 'without'} fencing tokens`, async (t) => {
      const { redlock, nodes, cluster } = await setUp(t, { options: { fencing } })
      const [{ server }] = nodes
      server.pause()
      const keys = Array.from({ length: 5 }, () => uniqueKey())
      for (const key of keys) {
        const lock = await assertSucceedsInTime('acquire', () => redlock.acquire(key, 60_000))
        assert.equal(await assertSucceedsInTime('release', () => lock.release()), 'released')
      }
      server.resume()
      for (const key of keys) await waitUntilFree(cluster, key)
      await sleep(300) // No late request may set the keys again.
      for (const key of keys) assert.equal(await cluster.countHolding(key), 0)
    })
  }

  test('frozen nodes keep no keys of failed or cancelled calls after they resume', async (t) => {
    const { redlock, nodes, cluster } = await setUp(t)
    const stopped = nodes.slice(1)
    for (const { server } of stopped) server.pause()
    const [failed, cancelled] = [uniqueKey(), uniqueKey()]
    const controller = new AbortController()
    const asking = measureCall(() => redlock.acquire(cancelled, 60_000, { signal: controller.signal, wait: 60_000 }))
    await assertUnavailable(() => redlock.acquire(failed, 60_000, { wait: 0 }), { code: LATE }, stopped)
    controller.abort(new Error('enough'))
    assert.equal((await asking).error.message, 'enough')
    for (const { server } of stopped) server.resume()
    for (const key of [failed, cancelled]) await waitUntilFree(cluster, key)
    await sleep(300) // No late request may set the keys again.
    for (const key of [failed, cancelled]) assert.equal(await cluster.countHolding(key), 0)
  })
})

// This test keeps the event loop busy and uses virtual time, so it must not run concurrently with others.
test('close() waits until a briefly frozen node has executed all releases', async (t) => {
  // close() gives the nodes four seconds, which on a slow machine would not be enough in real time.
  const time = useVirtualTime(t)
  const { servers, urls } = await startCluster(t)
  const [frozen, ...others] = servers
  const redlock = await connectAllNodes(t, urls, { nodeTimeout: 60_000, wait: 60_000, maxTtl: 600_000 })

  // These locks need so many releases that the socket's buffers are full while the server does not read.
  const key = uniqueKey().padEnd(500, '-')
  const locks = await Promise.all(Array.from({ length: 20_000 }, (_, i) => redlock.acquire(`${key}${i}`, 600_000)))

  frozen.pause()
  const releases = locks.map((lock) => lock.release())
  const closed = redlock.close({ timeout: 0 })
  await time.advance(1)
  await waitFor(() => hasNoLeftoverKeys(others), { deadline: 60_000, every: 100 })
  await Promise.all(releases) // waits for the quorum's replies
  await time.advance(1000)
  const stateWhileFrozen = await getStateAfter(0, closed)

  frozen.resume()
  assert.equal(stateWhileFrozen, 'pending')
  while ((await getStateAfter(50, closed)) === 'pending') await time.advance(2)
  await closed
  assert.deepEqual(await getLeftoverKeys(frozen), [])
})

describe('a service starts before its nodes', SIDE_BY_SIDE, () => {
  test('calls fail with a connection error before the servers have started, and succeed afterwards', async (t) => {
    const ports = await Promise.all([freePort(), freePort(), freePort()])
    const redlock = createRedlock(
      t,
      ports.map((port) => `redis://127.0.0.1:${port}`),
    )
    const error = await assertCannotLock(redlock, { code: 'CONNECT' }, 0, 1, 2)
    assert.equal(error.votes.length, 3)
    const notYet = await measureCall(() => redlock.connect({ timeout: 300 }))
    assert.ok(notYet.error instanceof QuorumUnavailableError, String(notYet.error))
    assert.ok(notYet.ms < 3000, `connect took ${notYet.ms} ms`)

    const connecting = redlock.connect({ timeout: 30_000 })
    const waiting = redlock.acquire(uniqueKey(), 30_000, { wait: 30_000 })
    await Promise.all(ports.map((port) => startServer(t, { port })))
    await withTimeout(20_000, connecting, 'connect')
    assert.equal((await withTimeout(20_000, waiting, 'acquire')).isHeld, true)
    await assertLocksWork(redlock)
  })

  test('close() rejects a connect() call that is still waiting for a server', async (t) => {
    const redlock = createRedlock(t, `redis://127.0.0.1:${await freePort()}`)
    const closed = measureCall(() => redlock.connect({ timeout: 30_000 }))
    await withTimeout(MAX_CALL_MS, redlock.close(), 'close()')
    assert.equal((await closed).error.code, 'ERR_REDLOCK_CLOSED')
  })

  test('locking works when the host name of one of three nodes does not exist, and that node is reported as down', async (t) => {
    const { urls } = await startCluster(t, 2)
    // On a machine without a DNS server, the lookup may hang instead of failing.
    const redlock = createRedlock(t, [...urls, 'redis://no-such-host.invalid:6379'], SILENT_NODE_TIMEOUTS)
    await redlock.connect({ timeout: 60_000 })
    await assertLocksWork(redlock)
    await waitFor(() => redlock.stats().nodes[2].state === 'down')
    assert.ok(redlock.stats().nodes[2].error)
    const inspected = await redlock.inspectLock(uniqueKey())
    assert.equal(inspected[2].isHeld, false)
    assert.ok(inspected[2].error, 'inspect does not report the key as free there')
  })
})

test('the client backs off between its attempts to reconnect to a node that stays down', async (t) => {
  const { redlock, nodes } = await setUp(t)
  const [{ proxy }] = nodes
  // The proxy cannot count refused connections, so make it accept each one and then close it.
  proxy.target = 1
  proxy.reset()
  const [before, since] = [proxy.accepted, performance.now()]
  await waitFor(() => redlock.stats().nodes[0].state === 'down')
  while (performance.now() < since + 2000) await assertLocksWork(redlock)
  // The backoff doubles from 20 ms to 250 ms, and jitter shortens it by up to half. From the fifth attempt on, each
  // pause therefore lasts at least 125 ms.
  const [tries, ms] = [proxy.accepted - before, performance.now() - since]
  assert.ok(tries >= 2 && tries <= 5 + ms / 125, `${tries} tries in ${ms} ms`)
})
