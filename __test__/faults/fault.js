'use strict'

// Shared helpers of the fault tests. `describeFault()` tests one fault on three real servers, each behind a proxy. If
// one node has the fault, every call must succeed without waiting for that node. If two have it, every call must fail
// promptly, with an error that gives the cause for each node. After the fault, every node must vote again and keep no
// leftover keys, and each change of a node's state must have been emitted once.

const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { Cluster, startProxies, getUrls } = require('../../testbed/cluster')
const { getLeftoverKeys, createRedlock, uniqueKey, QuorumUnavailableError } = require('../helpers/quorlock')
const { RedisServer } = require('../../testbed/redis-server')
const { measureCall, waitFor } = require('../../testbed/wait')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { PATIENT } = require('../helpers/timeouts')

const NODE_TIMEOUT = 500
/** The options for a test that has to sit out the timeout of a silent node. */
const SHORT_NODE_TIMEOUT = Object.freeze({ nodeTimeout: NODE_TIMEOUT })
/** While one node is silent, the two others must answer in time, even on a busy machine. */
const LONG_TIMEOUT = 4 * NODE_TIMEOUT
/**
 * The options for a test that waits until a silent node is reported as down, or is back. An attempt to connect that
 * began during the fault hangs as well, so `connectTimeout` decides how soon the client tries again.
 */
const SILENT_NODE_TIMEOUTS = Object.freeze({ nodeTimeout: LONG_TIMEOUT, connectTimeout: LONG_TIMEOUT })
/** A round waits for a node for one second at most. The factor of ten is for a busy machine. */
const MAX_CALL_MS = 10_000
/** A call with these options polls so rarely that only a notification can end its wait. */
const NO_POLL = Object.freeze({ wait: 120_000, retryDelay: 100_000 })

async function startServer(t, options) {
  const server = await RedisServer.start(options)
  t.after(() => server.stop())
  return server
}

async function startCluster(t, count = 3, options = {}) {
  const cluster = await Cluster.start(count, options)
  t.after(() => cluster.stop())
  return cluster
}

/** Starts three servers. The returned `nodes` log in as a user who may not SUBSCRIBE, and so gets no notifications. */
async function startClusterWithoutPubSub(t) {
  const aclfile = 'user default on nopass ~* &* +@all\nuser app on >secret ~* &* +@all -subscribe\n'
  const cluster = await startCluster(t, 3, { aclfile })
  return { cluster, nodes: cluster.urls.map((url) => ({ url, username: 'app', password: 'secret' })) }
}

/**
 * Connects a Redlock to three servers, each behind a proxy. All nodes are up, and `changes` records every later change
 * of state. The restart guard is off, so a node that comes back votes at once. lost-data.test.js tests the guard.
 */
async function setUp(t, { serverOptions, options } = {}) {
  const cluster = await startCluster(t, 3, serverOptions)
  const proxies = await startProxies(t, cluster)
  const redlock = createRedlock(t, getUrls(proxies), { restartGuard: false, ...options })
  const up = new Set()
  redlock.on('nodeUp', ({ node }) => up.add(node))
  await waitFor(() => up.size === 3, { deadline: 60_000, what: 'every node is announced up' })
  // The first call also waits until each node has reported which node lists are in use.
  const key = uniqueKey()
  await redlock.withLock(key, 5000, () => {}, { wait: 60_000 })
  await waitUntilFree(cluster, key) // Only a quorum has confirmed the release.
  const nodes = proxies.map((proxy, i) => ({ proxy, server: cluster.servers[i], name: redlock.stats().nodes[i].name }))
  return { cluster, nodes, redlock, changes: recordStateChanges(redlock) }
}

/**
 * Returns a live list such as `['down a', 'up a']`, for all nodes or only those in `names`. A node that is down emits
 * `nodeDown` again when the reason changes, but such repetitions are recorded only once.
 */
function recordStateChanges(redlock, names) {
  const changes = []
  const latest = new Map()
  const note = (what) => (event) => {
    if (latest.get(event.node) === what || (names && !names.includes(event.node))) return
    latest.set(event.node, what)
    changes.push(`${what} ${event.node}`)
  }
  redlock.on('nodeDown', note('down'))
  redlock.on('nodeUp', note('up'))
  return changes
}

/**
 * Records each node's quarantines from now on. A quarantine ends by itself, so a test that polls `stats()` can miss it.
 *
 * @returns for each node, `changes` as a live list such as `['quarantined', 'up']`, and the code and message of
 *   its last quarantine as `error`
 */
function recordQuarantines(redlock) {
  const records = redlock.stats().nodes.map(() => ({ changes: [], error: undefined }))
  const indexOf = (node) => redlock.stats().nodes.findIndex(({ name }) => name === node)
  redlock.on('nodeDown', ({ node, state, error }) => {
    if (state !== 'quarantined') return
    const index = indexOf(node)
    records[index].changes.push('quarantined')
    records[index].error = `${error.code} ${error.message}`
  })
  redlock.on('nodeUp', ({ node }) => records[indexOf(node)].changes.push('up'))
  return records
}

const stateOf = (redlock, node) => redlock.stats().nodes[node].state

/** Sets the key of a lock whose holder has died. Nobody renews or releases it. */
const lockByHand = (servers, key, ttl = 60_000) =>
  Promise.all(servers.map((server) => server.command('SET', key, 'f'.repeat(32), 'PX', ttl)))

const waitUntilFree = (cluster, key) =>
  waitFor(async () => (await cluster.countHolding(key)) === 0, { what: `${key} is free` })
const waitUntilOnAllNodes = (cluster, key) =>
  waitFor(async () => (await cluster.countHolding(key)) === cluster.servers.length, {
    every: 1,
    what: `${key} is on all nodes`,
  })

async function assertSucceedsInTime(what, call) {
  const { value, error, ms } = await measureCall(call)
  assert.equal(error, undefined, `${what}: ${error}`)
  assert.ok(ms < MAX_CALL_MS, `${what} took ${ms} ms`)
  return value
}

/** Acquires, extends and releases a lock `count` times. Resolves with the duration of each call in ms. */
async function assertLocksWork(redlock, count = 3) {
  const times = []
  const call = async (what, made) => {
    const start = performance.now()
    const value = await assertSucceedsInTime(what, made)
    times.push(performance.now() - start)
    return value
  }
  for (let i = 0; i < count; i++) {
    const lock = await call('acquire', () => redlock.acquire(uniqueKey(), 30_000, { wait: 0 }))
    await call('extend', () => lock.extend(30_000))
    assert.equal(await call('release', () => lock.release()), 'released')
  }
  return times
}

/** Asserts that 99 % of 600 calls end within the node timeout, which shows that they do not wait for a silent node. */
async function assertLocksWorkFast(redlock) {
  const times = await assertLocksWork(redlock, 200)
  const p99 = times.sort((a, b) => a - b)[Math.floor(times.length * 0.99)]
  assert.ok(p99 < LONG_TIMEOUT, `p99 ${p99} ms`)
}

/** Waits until a new lock is on every server. */
async function waitUntilAllNodesVote({ redlock, cluster }) {
  await waitFor(
    async () => {
      const key = uniqueKey()
      const lock = await redlock.acquire(key, 30_000)
      try {
        await waitFor(async () => (await cluster.countHolding(key)) === cluster.servers.length, { deadline: 300 })
        return true
      } finally {
        await lock.release()
      }
    },
    { what: 'every node votes again' },
  )
}

/**
 * Asserts that the call fails promptly, and that its error has the given `code` and `message` for each `faulty` node. A
 * call fails as soon as a quorum is impossible, so the error may omit the last of three faulty nodes.
 */
async function assertUnavailable(call, { code, message }, faulty) {
  const { error, ms } = await measureCall(call)
  assert.ok(error instanceof QuorumUnavailableError, String(error))
  assert.equal(error.code, 'ERR_QUORUM_UNAVAILABLE')
  assert.ok(ms < MAX_CALL_MS, `it took ${ms} ms to say so`)
  const names = faulty.map(({ name }) => name)
  const votes = error.votes.filter((vote) => names.includes(vote.node))
  assert.ok(votes.length >= Math.min(2, faulty.length), error.detail)
  for (const vote of votes) {
    assert.equal(vote.vote, 'faulted', error.detail)
    if (code) assert.ok([code].flat().includes(vote.code), `${vote.code} (${vote.message}) is not ${code}`)
    if (message) assert.match(vote.message, message)
    assert.ok(error.detail.includes(vote.node) && error.detail.includes(vote.code), error.detail)
    assert.ok(error.message.includes(vote.code) && !error.message.includes(vote.node), error.message)
  }
  return error
}

/**
 * Like assertUnavailable(), for a new lock and the nodes at the indexes `at` (by default the first). It first waits
 * until the client has tried those nodes, which can take long on a busy machine.
 */
async function assertCannotLock(redlock, expected, ...at) {
  const faulty = () => (at.length > 0 ? at : [0]).map((i) => redlock.stats().nodes[i])
  await waitFor(() => faulty().every(({ state }) => state !== 'connecting'), { what: 'the nodes have been tried' })
  return assertUnavailable(() => redlock.acquire(uniqueKey(), 5000, { wait: 0 }), expected, faulty())
}

/**
 * Kills a server, removes the end of its append-only file, and starts the server again. The file now ends within the
 * command that gave `key` to its present holder.
 */
async function restartWithTruncatedAof(server, key) {
  await server.kill()
  const folder = path.join(server.dir, 'appendonlydir')
  const isFolder = fs.existsSync(folder) // from Redis 7 on
  const name = isFolder ? fs.readdirSync(folder).find((file) => file.endsWith('.incr.aof')) : 'appendonly.aof'
  const file = path.join(isFolder ? folder : server.dir, name)
  const grants = new RegExp(`${key}\r\n\\$\\d+\r\n[0-9a-f]{32} `, 'g')
  const last = [...fs.readFileSync(file, 'latin1').matchAll(grants)].at(-1)
  fs.truncateSync(file, last.index + 5)
  await server.launch()
}

/**
 * Registers the two tests of one fault. Their titles continue `what` with "on one of three nodes" and "on two of three
 * nodes". The settings are:
 *
 * - `inject(node)` and `heal(node)` start and end the fault on a node, which is `{ proxy, server, name }`.
 * - `code` and `message` are expected in the votes. `first` replaces `code` for the first call that meets the fault.
 * - `announced` says whether the client emits `nodeDown` and then `nodeUp`.
 * - `silent` says that the node does not answer, in which case calls must not be slowed down by it.
 * - `serverOptions` and `options` are passed to the servers and to the Redlock.
 * - `checkWithTwoFaulty(context, nodes)` makes further checks while two nodes have the fault.
 */
function describeFault(what, settings) {
  const { inject, heal, code, first = code, message, announced = true, silent, serverOptions, options } = settings
  const timeouts = silent ? SILENT_NODE_TIMEOUTS : PATIENT

  describe(what, SIDE_BY_SIDE, () => {
    test(`every call succeeds when ${what} on one of three nodes`, async (t) => {
      const context = await setUp(t, { serverOptions, options: { ...timeouts, ...options } })
      const { redlock, nodes } = context
      const [faulty] = nodes
      const changes = recordStateChanges(redlock, [faulty.name])
      // On a busy machine, the calls below can outlast the TTL.
      const held = await redlock.acquire(uniqueKey(), 60_000, { renew: true })
      await waitUntilOnAllNodes(context.cluster, held.key)
      await inject(faulty)
      await (silent ? assertLocksWorkFast : assertLocksWork)(redlock)
      await assertSucceedsInTime('withLock', () => redlock.withLock(uniqueKey(), 5000, () => assertLocksWork(redlock)))
      await assertSucceedsInTime('extend of an older lock', () => held.extend(20_000))
      assert.equal(await assertSucceedsInTime('release of an older lock', () => held.release()), 'released')
      if (announced) await waitFor(() => changes.length > 0, { what: 'nodeDown' })
      await heal(faulty)
      await waitUntilAllNodesVote(context)
      await waitFor(async () => (await getLeftoverKeys(faulty.server, '*')).length === 0, {
        what: 'nothing is left on the node',
      })
      if (announced) {
        await waitFor(() => changes.length > 1, { what: 'nodeUp' })
        assert.deepEqual([...changes], [`down ${faulty.name}`, `up ${faulty.name}`])
      }
    })

    test(`calls fail promptly with an error that gives the cause when ${what} on two of three nodes`, async (t) => {
      const context = await setUp(t, { serverOptions, options: { ...timeouts, ...options } })
      const { redlock, nodes } = context
      const faulty = nodes.slice(1)
      const names = faulty.map(({ name }) => name)
      const changes = recordStateChanges(redlock, names)
      await Promise.all(faulty.map((node) => inject(node)))
      const key = uniqueKey()
      const expected = { code, message }
      const error = await assertUnavailable(
        () => redlock.acquire(key, 5000, { wait: 0 }),
        { code: first, message },
        faulty,
      )
      assert.equal(error.key, key)
      await assertUnavailable(() => redlock.tryAcquire(key, 5000), expected, faulty)
      let called = false
      await assertUnavailable(() => redlock.withLock(key, 5000, () => (called = true), { wait: 0 }), expected, faulty)
      assert.equal(called, false)
      await settings.checkWithTwoFaulty?.(context, faulty)
      if (announced) await waitFor(() => changes.length >= 2, { what: 'two nodes down' })
      await Promise.all(faulty.map((node) => heal(node)))
      await waitUntilAllNodesVote(context)
      if (announced) {
        await waitFor(() => changes.length >= 4, { what: 'two nodes down and up' })
        assert.deepEqual([...changes].sort(), names.flatMap((name) => [`down ${name}`, `up ${name}`]).sort())
      }
    })
  })
}

module.exports = {
  describeFault,
  setUp,
  startServer,
  startCluster,
  startClusterWithoutPubSub,
  stateOf,
  recordQuarantines,
  lockByHand,
  waitUntilFree,
  waitUntilOnAllNodes,
  assertSucceedsInTime,
  assertLocksWork,
  waitUntilAllNodesVote,
  assertUnavailable,
  assertCannotLock,
  restartWithTruncatedAof,
  LONG_TIMEOUT,
  MAX_CALL_MS,
  NO_POLL,
  SHORT_NODE_TIMEOUT,
  SILENT_NODE_TIMEOUTS,
}
