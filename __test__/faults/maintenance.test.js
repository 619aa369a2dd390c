'use strict'

// Servers are restarted one after the other, without waiting for their quarantines. Once too few servers are trusted,
// the young ones vote in wide rounds, so locking goes on, and no lock has two holders. Processes agree on which servers
// to trust, whatever they have seen themselves.

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { waitUntilOnAllNodes, lockByHand, recordQuarantines, startCluster } = require('./fault')
const { startProcess } = require('../integration/cli/command')
const { getClockSkipReason } = require('../helpers/clock-shim')
const { startServersWithUptimes } = require('../helpers/clocked-servers')
const { startProxies, getUrls } = require('../../testbed/cluster')
const {
  connectAllNodes,
  createRedlock,
  enableRestartGuard,
  uniqueKey,
  AS_OTHER_PROCESS,
} = require('../helpers/quorlock')
const { sleep, waitFor } = require('../../testbed/wait')
const { PATIENT } = require('../helpers/timeouts')

enableRestartGuard()

/** No quarantine ends during a test, so whatever is granted after two restarts comes from young servers. */
const MAX_TTL = 600_000
/** Shared locks rule out fencing, so only the test of the tokens has it. */
const OPTIONS = { maxTtl: MAX_TTL, fencing: false }
/** A restarted server outlasts this TTL within seconds. With a shorter one, a round would get less than its full second. */
const SHORT_TTL = 4000
/** A lock with this TTL stays valid throughout a test, even if its holder is cut off. */
const LONG_TTL = MAX_TTL / 2
const PATIENTLY = { wait: 60_000 }
const HOUR = 3_600_000

const startOldServers = (t) => startServersWithUptimes(t, [HOUR, HOUR, HOUR])

const waitForStates = (redlock, ...states) =>
  waitFor(() => redlock.stats().nodes.every(({ state }, node) => state === states[node]), {
    what: `the nodes are ${states}`,
  })

/** An instance with connections of its own, which has seen nothing yet. It cannot reach the `unreachable` node. */
async function startNewcomer(t, cluster, { unreachable, ...options } = {}) {
  const proxies = await startProxies(t, cluster)
  await proxies[unreachable]?.refuse()
  return { redlock: createRedlock(t, getUrls(proxies), { ...OPTIONS, ...options }), proxies }
}

/**
 * Resolves with the result of `acquire`, whose locks are on the second and third node only. Their holder is then cut
 * off, so that it cannot restore them.
 */
async function holdOnBareQuorum(t, cluster, acquire, options) {
  const { redlock, proxies } = await startNewcomer(t, cluster, { unreachable: 0, ...options })
  const result = await acquire(redlock)
  await Promise.all(proxies.map((proxy) => proxy.refuse()))
  return result
}

const lockFreeKey = (redlock, ttl = SHORT_TTL) => redlock.withLock(uniqueKey(), ttl, () => {}, PATIENTLY)

// Two suites run at a time, each with two tests. The three rolling restarts mostly sleep, so they run together.
describe('locking while servers are restarted for maintenance', { concurrency: 2 }, () => {
  const withOldServers = { skip: getClockSkipReason() }

  describe('a rolling restart', { ...withOldServers, concurrency: 3 }, () => {
    /** Servers that all start within 10 s count as one full restart, which has a rule of its own. */
    const MIN_GAP = 6000

    /** Restarts each server when `afterEach` has finished for the previous one. */
    async function restartInTurn(cluster, redlock, afterEach) {
      const states = ['up', 'up', 'up']
      for (const [node, server] of cluster.servers.entries()) {
        await server.restart()
        states[node] = 'quarantined'
        await waitForStates(redlock, ...states)
        await Promise.all([afterEach(), sleep(MIN_GAP)])
      }
      await waitForStates(redlock, ...states)
    }

    test('a rolling restart neither stops running and new processes from locking nor interrupts runAsLeader()', async (t) => {
      const { cluster } = await startOldServers(t)
      const redlock = await connectAllNodes(t, cluster.urls, OPTIONS)
      const key = uniqueKey()
      const terms = []
      const stop = new AbortController()
      const lead = (lock) => {
        terms.push(lock)
        return new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
      }
      const leading = redlock.runAsLeader(key, 30_000, lead, { signal: stop.signal })
      await waitUntilOnAllNodes(cluster, key)

      await restartInTurn(cluster, redlock, async () => {
        const { redlock: newcomer } = await startNewcomer(t, cluster)
        await Promise.all([lockFreeKey(redlock), lockFreeKey(newcomer)])
        await waitUntilOnAllNodes(cluster, key)
        await terms[0].extend(30_000)
        assert.equal(await newcomer.tryAcquire(key, SHORT_TTL), null)
      })

      assert.deepEqual(
        terms.map((lock) => lock.isHeld),
        [true],
      )
      stop.abort()
      await leading
    })

    test('fencing tokens keep growing across processes during a rolling restart', async (t) => {
      const { cluster } = await startOldServers(t)
      const redlock = await connectAllNodes(t, cluster.urls, { ...OPTIONS, fencing: true })
      const key = uniqueKey()
      const tokens = []
      const takeToken = (from) => from.withLock(key, SHORT_TTL, (lock) => tokens.push(lock.fencingToken), PATIENTLY)
      await takeToken(redlock)

      await restartInTurn(cluster, redlock, async () => {
        const { redlock: newcomer } = await startNewcomer(t, cluster, { fencing: true })
        await takeToken(newcomer)
        await takeToken(redlock)
      })

      assert.equal(tokens.length, 7)
      assert.ok(
        tokens.slice(1).every((token, i) => token > tokens[i]),
        String(tokens),
      )
    })

    test('a shared lock stays held during a rolling restart, admits other readers, and keeps writers out', async (t) => {
      const { cluster } = await startOldServers(t)
      const holder = await connectAllNodes(t, cluster.urls, { ...OPTIONS, ...AS_OTHER_PROCESS })
      const other = await connectAllNodes(t, cluster.urls, OPTIONS)
      const key = uniqueKey()
      const lock = await holder.acquire(key, LONG_TTL, { ...PATIENTLY, shared: true })

      await restartInTurn(cluster, other, async () => {
        await waitUntilOnAllNodes(cluster, key)
        await other.withLock(key, SHORT_TTL, () => {}, { ...PATIENTLY, shared: true })
        assert.equal(await other.tryAcquire(key, SHORT_TTL), null)
      })

      assert.equal(await lock.release(), 'released')
      await other.withLock(key, SHORT_TTL, () => {}, PATIENTLY)
    })
  })

  describe('two of three servers have restarted recently', withOldServers, () => {
    /** Restarts these nodes, and resolves with an instance that has seen them restart. */
    async function restartUnder(t, cluster, nodes) {
      const { redlock, proxies } = await startNewcomer(t, cluster)
      await waitForStates(redlock, 'up', 'up', 'up')
      await Promise.all(nodes.map((node) => cluster.servers[node].restart()))
      await waitForStates(redlock, ...[0, 1, 2].map((node) => (nodes.includes(node) ? 'quarantined' : 'up')))
      return { rival: redlock, proxies }
    }

    test('a lock that only one of three servers still remembers after restarts keeps other processes out, whatever their TTL', async (t) => {
      const { cluster } = await startOldServers(t)
      const [exclusive, shared] = await holdOnBareQuorum(t, cluster, (holder) =>
        Promise.all([false, true].map((shared) => holder.acquire(uniqueKey(), LONG_TTL, { ...PATIENTLY, shared }))),
      )
      const { rival, proxies } = await restartUnder(t, cluster, [0, 1])
      await lockFreeKey(rival)

      assert.equal(await cluster.countHolding(exclusive.key), 1)
      assert.equal(await rival.tryAcquire(exclusive.key, SHORT_TTL), null)
      assert.equal(await rival.tryAcquire(exclusive.key, SHORT_TTL, { shared: true }), null)
      assert.equal(await rival.tryAcquire(shared.key, SHORT_TTL), null)

      // The two young servers would be a quorum, but the extra vote is missing.
      await proxies[2].refuse()
      await assert.rejects(rival.acquire(exclusive.key, SHORT_TTL, { wait: 1000 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
      assert.ok(exclusive.isHeld && shared.isHeld)
    })

    test('after both servers that stored a lock restart empty, a process with the same TTL gets the lock only once it has expired', async (t) => {
      const ttl = 6000
      const { cluster } = await startOldServers(t)
      const lock = await holdOnBareQuorum(t, cluster, (holder) => holder.acquire(uniqueKey(), ttl, PATIENTLY))
      const { rival } = await restartUnder(t, cluster, [1, 2])

      await rival.acquire(lock.key, ttl, { wait: 120_000 })
      assert.equal(lock.isHeld, false, 'two processes hold the lock at once')
    })

    // The guarantees name this exception.
    test('after both servers that stored a lock restart empty, another process is refused that lock with the same TTL but gets it with a shorter one', async (t) => {
      const { cluster } = await startOldServers(t)
      const lock = await holdOnBareQuorum(t, cluster, (holder) => holder.acquire(uniqueKey(), LONG_TTL, PATIENTLY))
      const { rival } = await restartUnder(t, cluster, [1, 2])
      await lockFreeKey(rival)

      const { code, retryAfter } = await rival.acquire(lock.key, LONG_TTL, { wait: 0 }).catch((error) => error)
      assert.equal(code, 'ERR_QUORUM_UNAVAILABLE')
      assert.ok(retryAfter > lock.remaining && retryAfter < MAX_TTL, `retryAfter is ${retryAfter}`)

      assert.equal(await rival.withLock(lock.key, SHORT_TTL, () => lock.isHeld, PATIENTLY), true)
    })
  })

  describe('a process starts after a server restart that it has not seen', withOldServers, () => {
    for (const [pace, gap] of [
      ['seconds', 12_000],
      ['hours', HOUR],
    ]) {
      test(`running and new processes can still lock when three servers were started ${pace} apart and the first of them dies`, async (t) => {
        const { cluster } = await startServersWithUptimes(t, [2 * gap, gap, 0])
        const proxies = await startProxies(t, cluster)
        // The youngest server is the last to connect. If it took longer than connectTimeout, it would be quarantined.
        proxies[2].toClient.delay(30)
        const first = await connectAllNodes(t, getUrls(proxies), OPTIONS)
        await lockFreeKey(first, MAX_TTL)
        await first.inspectLock(uniqueKey()) // Every node replies, so each has stored the record of the trusted servers.

        await cluster.servers[0].kill()
        const { redlock: newcomer } = await startNewcomer(t, cluster)
        await Promise.all([lockFreeKey(first, MAX_TTL), lockFreeKey(newcomer, MAX_TTL)])
      })
    }

    test('a new process quarantines a server that has just restarted, although nobody has locked for minutes', async (t) => {
      const { cluster, clocks } = await startOldServers(t)
      const service = await connectAllNodes(t, cluster.urls)
      await lockFreeKey(service)
      await service.close()
      for (const clock of clocks) clock.step(180_000)

      await cluster.servers[0].restart()
      const script = createRedlock(t, cluster.urls)
      await waitForStates(script, 'quarantined', 'up', 'up')
    })

    test('a server restart before a process starts does not make its stats().otherNodes report a different node list', async (t) => {
      const { cluster, clocks } = await startOldServers(t)
      const earlier = await connectAllNodes(t, cluster.urls, { maxTtl: 5000 })
      await lockFreeKey(earlier)
      await earlier.close()
      for (const clock of clocks) clock.step(5000)
      await cluster.servers[2].restart()
      for (const clock of clocks) clock.step(70_000)

      const key = uniqueKey()
      await lockByHand([cluster.servers[0]], key, MAX_TTL)
      const later = await connectAllNodes(t, cluster.urls, { maxTtl: 5000 })
      assert.equal(later.stats().otherNodes, false)
      await later.withLock(key, 5000, () => {}, PATIENTLY)
    })

    test('a restarted server stays barred from voting for an existing keyPrefix even after a client with a new keyPrefix has locked on it', async (t) => {
      const { cluster } = await startOldServers(t)
      const orders = { keyPrefix: 'orders:' }
      const lock = await holdOnBareQuorum(t, cluster, (holder) => holder.acquire('order', LONG_TTL, PATIENTLY), orders)
      await cluster.servers[1].restart()

      await lockFreeKey(await connectAllNodes(t, cluster.urls, { ...OPTIONS, keyPrefix: 'mail:' }))
      await lockFreeKey(createRedlock(t, cluster.urls, { ...OPTIONS, ...orders }))

      const { redlock: rival } = await startNewcomer(t, cluster, { unreachable: 2, ...orders })
      await assert.rejects(rival.acquire('order', LONG_TTL, { wait: 3000 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
      await waitForStates(rival, 'up', 'quarantined', 'down')
      assert.equal(lock.isHeld, true)
    })
  })

  const withSignals = { skip: process.platform === 'win32' && 'Windows cannot freeze a process' }
  test(
    'a process that was frozen during a restart of all servers does not quarantine them again when it resumes much later',
    withSignals,
    async (t) => {
      const ttl = 2000
      const options = { ...PATIENT, maxTtl: ttl, defaultTtl: ttl }
      const { servers, urls } = await startCluster(t)
      const watcher = await connectAllNodes(t, urls, { ...options, restartGuard: 'strict' }) // It shortens no quarantine.
      const frozen = startProcess(t, 'frozen', { ...options, nodes: urls })
      // If the process read a reply only after its pause, the old server would seem to have run beside the new one.
      await frozen.do('settle')
      const records = recordQuarantines(watcher)

      process.kill(frozen.child.pid, 'SIGSTOP')
      await sleep(1000) // uptimes are in whole seconds
      await Promise.all(servers.map((server) => server.restart()))
      await waitFor(() => records.every(({ changes }) => changes.at(-1) === 'up'), { what: 'the quarantines are over' })
      await sleep(2000) // Uptimes are rounded, so each process may be a second off in either direction.
      process.kill(frozen.child.pid, 'SIGCONT')

      const answers = []
      await waitFor(async () => {
        answers.push(await frozen.do('tryAcquire', uniqueKey(), ttl))
        return answers.at(-1) === 'granted'
      })
      assert.doesNotMatch(answers.join('\n'), /QUARANTINED/)
    },
  )
})
