'use strict'

// Random histories of a FallbackLock on real servers, for the faults that nodes in memory cannot have.
// QUORLOCK_TEST_SEED chooses other histories.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { startProxies } = require('../../../testbed/cluster')
const { ErrorProxy } = require('../../../testbed/error-proxy')
const { sleep } = require('../../../testbed/wait')
const { startCluster } = require('../../faults/fault')
const { connectAllNodes, Redlock } = require('../../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../../helpers/suite')
const { PATIENT } = require('../../helpers/timeouts')
const { drawBacklogHistory, drawRealHistory, MAX_TTL } = require('./plan')
const { play } = require('./play')

const FIRST_SEED = Number(process.env.QUORLOCK_TEST_SEED ?? 1)
const NODE_TIMEOUT = 250
const TICK_MS = 25

const setFull = ({ server }, isFull) => server.command('CONFIG', 'SET', 'maxmemory', isFull ? 1 : 0)

/**
 * Each fault begins or ends on one node. Those of the proxies only affect the first instance, so that a second one goes
 * on locking on the nodes.
 */
const FAULTS = {
  hang: { set: ({ proxy }, isOn) => (isOn ? proxy.toClient.hold() : proxy.toClient.pass()) },
  // Too late for a vote, but not for `nodeTimeout`. Calls then fall back one by one, and later ones may overtake them.
  'reply too late': {
    set: ({ proxy }, isOn) => (isOn ? proxy.toClient.delay(1100) : proxy.toClient.pass()),
    isHidden: true,
    maxOvertaken: Infinity,
  },
  'reply with an unknown error': { set: ({ errors }, isOn) => errors.failWith(() => isOn && 'upstream failure') },
  'are full': { set: setFull, affectsAll: true },
  // Nothing but a call can then find out that the fault has ended, and later calls may overtake that one.
  'are full, and deny the probe': { set: setFull, affectsAll: true, keys: '~{shop}:*', maxOvertaken: Infinity },
}

/** A clock that counts the ticks of a timer, so that it slows down with the event loop on a busy machine. */
function createClock() {
  let now = 0
  let timers = []

  async function advance(ms) {
    for (const end = now + ms; now < end;) {
      await sleep(TICK_MS)
      now += TICK_MS

      const due = timers.filter(({ at }) => at <= now)
      timers = timers.filter(({ at }) => at > now)
      for (const { fn } of due) fn()
    }
  }
  return { now: () => now, after: (ms, fn) => timers.push({ at: now + ms, fn }), advance }
}

/** @returns {import('./play').World} */
function createWorld(nodes, { set, affectsAll, isHidden, maxOvertaken = 5 }) {
  const clock = createClock()
  let faultySince = Infinity

  return {
    ...clock,
    async inject({ count }) {
      await Promise.all(nodes.map((node, index) => set(node, index < count)))
      faultySince = count >= 2 ? clock.now() : Infinity
    },
    faultySince: (instance) => (affectsAll || instance === 0 ? faultySince : Infinity),
    mayRefuseTtl: () => false,
    slack: 10 * NODE_TIMEOUT,
    maxOvertaken,
    isFaultHidden: isHidden,
    isExact: false,
  }
}

describe('random histories of a FallbackLock on real servers', SIDE_BY_SIDE, () => {
  for (const [index, [name, fault]] of Object.entries(FAULTS).entries()) {
    const seed = FIRST_SEED + index

    test(`the fallback serves the outage, and only the outage, of nodes that ${name} (seed ${seed})`, async (t) => {
      const history = fault.isHidden ? drawBacklogHistory(seed, name) : drawRealHistory(seed, name)
      const cluster = await startCluster(t)
      if (fault.keys) await cluster.all('ACL', 'SETUSER', 'default', 'resetkeys', fault.keys)

      const errorProxies = await Promise.all(cluster.ports.map((port) => ErrorProxy.start(t, port)))
      const proxies = await startProxies(t, { ports: errorProxies.map(({ port }) => port) })
      const nodes = cluster.servers.map((server, i) => ({ server, errors: errorProxies[i], proxy: proxies[i] }))

      const options = { ...PATIENT, nodeTimeout: fault.isHidden ? 600_000 : NODE_TIMEOUT, maxTtl: MAX_TTL }
      const fallback = { nodes: `memory:${name}`, maxTtl: MAX_TTL, restartGuard: false }
      const open = (urls) => connectAllNodes(t, urls, { ...options, fallback: new Redlock(fallback) })
      const urlLists = [proxies.map(({ url }) => url), cluster.urls].slice(0, history.instanceCount)

      const referee = await play(history, createWorld(nodes, fault), await Promise.all(urlLists.map(open)))
      referee.assertNoViolation(`history ${seed}`)
      assert.ok(referee.fallbackGrantCount > 0, referee.log.join('\n'))
    })
  }
})
