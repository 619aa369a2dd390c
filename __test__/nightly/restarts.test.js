'use strict'

// Servers restart and lose all or some of their data while several processes compete for one lock. They restart one
// after another, two together, or all three together. No lock may get two holders.
// Cases from other projects: go-redsync/redsync#147

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { startProcess } = require('../integration/cli/command')
const { lockByHand, recordQuarantines, restartWithTruncatedAof, startCluster } = require('../faults/fault')
const { Contenders } = require('../helpers/contenders')
const { connectAllNodes, enableRestartGuard, uniqueKey } = require('../helpers/quorlock')
const { PATIENT } = require('../helpers/timeouts')
const { sleep, waitFor } = require('../../testbed/wait')

enableRestartGuard()

const MAX_TTL = 1000
/** Longer than a restart takes: the holder still has its lock when the servers are back. */
const HOLD_MS = 400
/** The number of completed callbacks, summed over all processes. */
const SOME = { count: 4, together: true }
/**
 * The length of a quarantine in ms: `maxTtl`, its clock drift, and one second because uptimes are rounded. Fencing adds
 * ten seconds.
 */
const quarantine = (fencing) => MAX_TTL + 12 + 1000 + (fencing ? 10_000 : 0)

async function setUp(t, serverOptions, { fencing, how = [{}] }) {
  const cluster = await startCluster(t, 3, serverOptions)
  const options = { ...PATIENT, maxTtl: MAX_TTL, defaultTtl: MAX_TTL, fencing }
  const contenders = await Contenders.start(t, cluster.urls, { ttl: MAX_TTL, ms: HOLD_MS, options, how })
  /** This instance takes no locks. It only shows when nodes enter and leave quarantine. */
  const watching = await connectAllNodes(t, cluster.urls, options)
  const records = recordQuarantines(watching)
  /** Waits until `count` nodes have made this change since the start of the test. Each server restarts only once. */
  const waitForNodes = (change, count) =>
    waitFor(() => records.filter(({ changes }) => changes.includes(change)).length >= count, {
      deadline: 60_000 + 10 * quarantine(fencing),
      what: `${count} nodes have become ${change}`,
    })
  await contenders.waitForProgress('at first', SOME)
  return { cluster, contenders, waitForNodes }
}

async function assertNoViolations(t, contenders) {
  const { holds, faults, outcomes } = await contenders.end()
  const lost = outcomes.reduce((sum, outcome) => sum + outcome.lost, 0)
  t.diagnostic(`${holds.length} holds, ${lost} lost, ${JSON.stringify(outcomes.map(({ errors }) => errors))}`)
  assert.deepEqual(faults, [])
  return outcomes
}

describe('three processes take one lock in turn', { concurrency: 2 }, () => {
  for (const [what, serverOptions, restart] of [
    ['without its data', {}, (server) => server.restart()],
    ['with a truncated append-only file', { appendonly: true }, restartWithTruncatedAof],
  ]) {
    for (const [kind, calls] of [
      ['without fencing tokens', { fencing: false }],
      ['with fencing tokens', { fencing: true }],
      ['with a mix of shared and exclusive locks', { fencing: false, how: [{ shared: true }, { shared: true }, {}] }],
    ]) {
      const how = `${what}, ${kind}`

      test(`no lock has two holders when one server after another restarts ${how}`, async (t) => {
        const { cluster, contenders, waitForNodes } = await setUp(t, serverOptions, calls)
        for (const [i, server] of cluster.servers.entries()) {
          await restart(server, contenders.keys[0])
          await waitForNodes('quarantined', i + 1)
          await contenders.waitForProgress('while it is in quarantine', SOME)
          await waitForNodes('up', i + 1)
          // By then each lock that was granted without its vote has expired, or was renewed there.
          await sleep(MAX_TTL)
          await contenders.waitForProgress('with it', SOME)
        }
        const outcomes = await assertNoViolations(t, contenders)
        for (const { errors } of outcomes) assert.equal(errors.ERR_QUORUM_UNAVAILABLE, undefined)
      })

      for (const count of [2, 3]) {
        test(`no lock has two holders when ${count} of 3 servers restart together, each ${how}`, async (t) => {
          const { cluster, contenders, waitForNodes } = await setUp(t, serverOptions, calls)
          await Promise.all(cluster.servers.slice(-count).map((server) => restart(server, contenders.keys[0])))
          await waitForNodes('quarantined', count)
          await waitForNodes('up', count)
          await contenders.waitForProgress('afterwards', SOME)
          await assertNoViolations(t, contenders)
        })
      }
    }
  }
})

/**
 * A quarantine as short as ours ends before the records can show that the server has replaced its earlier run, and is not
 * running beside it. Until then, for up to 50 s, a lock needs all nodes. A false conflict would last for eleven minutes.
 */
const UNTIL_RECORDS_SETTLE = { deadline: 90_000, every: 100 }

test('after each step of a rolling restart, every process can acquire a key that is free on only two of three servers', async (t) => {
  const { servers, urls } = await startCluster(t)
  const options = { ...PATIENT, nodes: urls, maxTtl: MAX_TTL, defaultTtl: MAX_TTL }
  const processes = ['one', 'two', 'three'].map((name) => startProcess(t, name, options))
  const watching = await connectAllNodes(t, urls, options)
  const records = recordQuarantines(watching)
  await Promise.all(processes.map((one) => one.do('connect')))
  for (const [i, server] of servers.entries()) {
    await sleep(5000) // in the first seconds, a restart looks like the start of the whole cluster
    await server.restart()
    const { changes } = records[i]
    await waitFor(() => changes.includes('quarantined') && changes.at(-1) === 'up', { what: 'its quarantine is over' })
    const late = startProcess(t, `late ${i}`, options)
    await late.do('connect')
    processes.push(late)
    for (const one of processes) {
      const key = uniqueKey()
      await lockByHand([server], key, 600_000)
      await waitFor(async () => (await one.do('tryAcquire', key, MAX_TTL)) === 'granted', UNTIL_RECORDS_SETTLE)
    }
    assert.equal(watching.stats().otherNodes, false)
  }
})
