'use strict'

// The package under test, loaded as its users load it. Each instance is closed after its test.

const api = require('../..')
const { TIMING } = require('../../dist/options/timing')
const { PATIENT } = require('./timeouts')
const { waitFor } = require('../../testbed/wait')

/** If set, every instance uses fencing. Whatever works without fencing must also work with it. */
const isFenced = process.env.QUORLOCK_TEST_FENCING === '1'
/**
 * The restart guard is off because many tests start servers of their own, which would otherwise grant no locks for a
 * second. The contract tests share their servers, so they can afford the default and call enableRestartGuard().
 */
const DEFAULT_OPTIONS = { ...PATIENT, restartGuard: false, ...(isFenced && { fencing: true }) }

/**
 * Restores the default restart guard for instances that this test file creates from now on, so they detect data loss.
 */
function enableRestartGuard() {
  delete DEFAULT_OPTIONS.restartGuard
}

/** Gives these options to the instances that this test file creates from now on. */
function setDefaultOptions(options) {
  Object.assign(DEFAULT_OPTIONS, options)
}

/**
 * Creates a Redlock, wrapped in a FallbackLock if `fallback` is given. It is closed after test `t`, even if it still
 * holds locks.
 */
function createRedlock(t, nodes, { fallback, ...options } = {}) {
  const first = new api.Redlock({ nodes, ...DEFAULT_OPTIONS, ...options })
  const redlock = fallback === undefined ? first : new api.FallbackLock(first, fallback)
  t.after(() => redlock.close({ timeout: 0 }))
  return redlock
}

/** Like createRedlock(), but also connects, so that a test measures its fault and not the initial connection. */
async function connectRedlock(t, nodes, options = {}) {
  const redlock = createRedlock(t, nodes, options)
  await redlock.connect({ timeout: 60_000 })
  return redlock
}

/**
 * Instances with identical settings share a local queue. These options make one wait as if it were in another process.
 */
const AS_OTHER_PROCESS = Object.freeze({ maxHold: 600_001 })

/**
 * With the restart guard, a new key prefix stops young servers from voting for all instances that share its connections,
 * and they return one by one. These options give a test with such a prefix other connections than the tests beside it.
 */
const FOR_NEW_PREFIX = Object.freeze({ nodeTimeout: 5100 })

/** Overrides the library's timing constants until the test ends. Existing instances may keep the old values. */
function overrideTiming(t, times) {
  const before = { ...TIMING }
  Object.assign(TIMING, times)
  t.after(() => Object.assign(TIMING, before))
}

/**
 * Like connectRedlock(), but waits until every node is up and has emitted `nodeUp`. Because a quorum is enough for a
 * lock, a test needs this if it checks keys on all nodes. So does a test that listens for node events and must not see
 * the initial ones.
 */
async function connectAllNodes(t, nodes, options = {}) {
  const redlock = createRedlock(t, nodes, options)
  const announced = new Set()
  const onNodeUp = ({ node }) => announced.add(node)
  redlock.on('nodeUp', onNodeUp)
  await redlock.connect({ timeout: 60_000 })
  const isUp = ({ name, state }) => announced.has(name) && state === 'up'
  await waitFor(() => redlock.stats().nodes.every(isUp), { what: 'every node is announced up' })
  redlock.off('nodeUp', onNodeUp)
  await redlock.connect() // waits until the last node has also reported its memberships
  return redlock
}

const RECORD_SUFFIX = /:quorlock:(token|nodes|queue|granting|ticket)$/

/**
 * Lists the server's keys that match `pattern`. Fences, queues, grant markers, the expiry of tickets and the membership
 * are meant to outlive a lock, so they are ignored as long as they have a TTL.
 *
 * This is no script, because thousands of long keys that are much alike keep Lua busy for many seconds.
 */
async function getLeftoverKeys(server, pattern = '*') {
  const keys = await server.command('KEYS', pattern)
  const isLeft = async (key) => !RECORD_SUFFIX.test(key) || (await server.command('PTTL', key)) === -1
  const verdicts = await Promise.all(keys.map(isLeft))
  return keys.filter((_, index) => verdicts[index])
}

/** Resolves with true if getLeftoverKeys() finds nothing on any server. */
const hasNoLeftoverKeys = async (servers) =>
  (await Promise.all(servers.map((server) => getLeftoverKeys(server)))).every((keys) => keys.length === 0)

let keys = 0
/** A key no other test uses. */
const uniqueKey = (name = 'key') => `${name}:${process.pid}:${++keys}`

/**
 * Waits until the queues on `servers` contain at least `count` waiters in total. By then, the waiting calls have been
 * refused once and are queued for a notification.
 */
const waitForWaiters = (servers, count = 1) => {
  const countWaiters = async (server) => {
    const queues = await server.command('KEYS', '*:quorlock:queue')
    const sizes = await Promise.all(queues.map((queue) => server.command('ZCARD', queue)))
    return sizes.reduce((sum, size) => sum + size, 0)
  }
  const hasEnoughWaiters = async () =>
    (await Promise.all(servers.map(countWaiters))).reduce((sum, size) => sum + size) >= count
  return waitFor(hasEnoughWaiters, { what: `${count} calls are queued` })
}

module.exports = {
  ...api,
  waitForWaiters,
  createRedlock,
  connectRedlock,
  connectAllNodes,
  AS_OTHER_PROCESS,
  FOR_NEW_PREFIX,
  enableRestartGuard,
  isFenced,
  overrideTiming,
  hasNoLeftoverKeys,
  getLeftoverKeys,
  uniqueKey,
  setDefaultOptions,
}
