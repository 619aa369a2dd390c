'use strict'

// Random histories of a FallbackLock in virtual time, on nodes that stop, flap and restart. A test runs the same ones each time.
//   node __test__/property/fallback/virtual-time.test.js 4711        runs others, from this seed on, until one fails
// This file does not use node:test, which tracks each promise and makes it five times slower. A failure ends the process.

const assert = require('node:assert/strict')
const { FallbackLock, Redlock } = require('../../..')
const { FAKE_CLUSTER, PARTS } = require('../../../dist/runtime/symbols')
const { TestRedlock } = require('../../../dist/testing')
const { drawVirtualHistory, MAX_TTL } = require('./plan')
const { play } = require('./play')

const first = Number(process.argv[2] ?? 1)
const count = process.argv[2] ? Number.POSITIVE_INFINITY : 200
const PROGRESS = 500

/** A restarted server grants a lock once it is older than the TTL by this margin. */
const QUARANTINE_MARGIN_MS = 2300

/** @returns {import('./play').World} */
function createWorld(nodes) {
  const { clock } = nodes[PARTS]().settings
  const startedAt = clock.now()
  const now = () => clock.now() - startedAt
  let faultySince = Infinity
  let restartedAt = -Infinity

  return {
    now,
    after: (ms, fn) => clock.after(ms, fn),
    advance: (ms) => nodes.advance(Math.round(ms)),
    inject({ fault, count, node }) {
      if (fault === 'restart') restartedAt = now()
      faultySince = count >= 2 ? now() : Infinity
      return fault === 'restart' ? nodes.restartNode(node) : nodes.failNodes(count)
    },
    faultySince: () => faultySince,
    mayRefuseTtl: (ttl) => now() - restartedAt < Math.min(ttl, MAX_TTL) + QUARANTINE_MARGIN_MS,
    slack: 150,
    maxOvertaken: 0,
    isExact: true,
  }
}

function createFallback(kind, nodes) {
  if (kind === 'local') return kind

  const otherNodes = nodes[PARTS]().settings.fakeCluster.getFallbackCluster('other nodes')
  return new Redlock({ maxTtl: MAX_TTL, restartGuard: false, [FAKE_CLUSTER]: otherNodes })
}

/** Resolves with the number of locks that the fallback has granted. */
async function check(seed) {
  const history = drawVirtualHistory(seed)
  const nodes = new TestRedlock({ maxTtl: MAX_TTL })
  const open = () =>
    new FallbackLock(new TestRedlock({ maxTtl: MAX_TTL, with: nodes }), createFallback(history.fallback, nodes))
  const redlocks = Array.from({ length: history.instanceCount }, open)

  const referee = await play(history, createWorld(nodes), redlocks)
  referee.assertNoViolation(`history ${seed}`)

  await Promise.all([...redlocks, nodes].map((redlock) => redlock.close({ timeout: 0 })))
  return referee.fallbackGrantCount
}

async function run() {
  process.exitCode = 1 // even if a call hangs and nothing is left to do
  process.removeAllListeners('warning') // locks are lost in these histories

  let fallbackGrantCount = 0
  for (let seed = first; seed < first + count; seed += 1) {
    fallbackGrantCount += await check(seed)
    if (seed % PROGRESS === 0) console.log(`no rule is broken up to seed ${seed}`)
  }

  assert.ok(fallbackGrantCount > count, 'the histories hardly use the fallback')
  process.exitCode = 0
}

run()
