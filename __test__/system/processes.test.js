'use strict'

// Processes compete for one key on three Redis servers, with the default restart guard. Each writes down when it held the
// lock, and the history checker then looks for two holders. Every step waits for progress, however long that takes.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { startCluster } = require('../faults/fault')
const { Contenders } = require('../helpers/contenders')
const { needsRedis } = require('../helpers/platform')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { PATIENT } = require('../helpers/timeouts')

/** A node that restarts is quarantined for `maxTtl`, and the lock of a killed process lasts for its TTL. */
const TTL = 5000
const OPTIONS = { ...PATIENT, maxTtl: TTL, defaultTtl: TTL }
const SETTINGS = { ttl: TTL, options: OPTIONS, how: [{ wait: 120_000 }] }

async function assertNoFaults(contenders) {
  const { faults, outcomes } = await contenders.end()
  assert.deepEqual(faults, [])
  assert.deepEqual(
    outcomes.map(({ errors }) => errors),
    [{}, {}, {}],
  )
}

describe('three processes that compete for one key', { ...needsRedis, ...SIDE_BY_SIDE }, () => {
  test('the processes never hold the lock at the same time, and go on after one of them is killed', async (t) => {
    const cluster = await startCluster(t)
    const contenders = await Contenders.start(t, cluster.urls, SETTINGS)
    await contenders.waitForProgress('at first', { count: 30 })

    await contenders.replace(0)
    await contenders.waitForProgress('after the kill', { count: 30 })

    await assertNoFaults(contenders)
  })

  test('no call fails and no locks overlap while a node is killed, restarts empty and then replaces another', async (t) => {
    const cluster = await startCluster(t)
    const [first, second] = cluster.servers
    const contenders = await Contenders.start(t, cluster.urls, SETTINGS)
    await contenders.waitForProgress('on three nodes')

    await first.kill()
    await contenders.waitForProgress('without the first node')

    await first.launch()
    await contenders.waitForProgress('after its restart')

    // From here on, every quorum needs the vote of the node that has restarted.
    await second.kill()
    await contenders.waitForProgress('without the second node')

    await assertNoFaults(contenders)
  })

  test('the same check finds two holders if the processes do not share their lock', async (t) => {
    const cluster = await startCluster(t)
    const options = (index) => ({ ...OPTIONS, keyPrefix: `${index}:` })
    const contenders = await Contenders.start(t, cluster.urls, { ...SETTINGS, options })
    await contenders.waitForProgress('each on its own', { count: 30 })

    const { faults } = await contenders.end()
    assert.ok(faults.some(({ kind }) => kind === 'overlap'))
  })
})
