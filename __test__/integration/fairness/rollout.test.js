'use strict'

// Processes keep competing for the same keys, while each in turn is killed and replaced, or frozen for a while. The others
// must make progress, and no call may fail. QUORLOCK_ROLLOUT_SECONDS sets the duration.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { Cluster } = require('../../../testbed/cluster')
const { Contenders } = require('../../helpers/contenders')
const { assertLeftoversExpire } = require('./helpers')

const seconds = Number(process.env.QUORLOCK_ROLLOUT_SECONDS ?? 10)
const COUNT = 6

/** The calls that each process repeats, as `[key, options]`. */
const workloads = {
  'one key': [['a']],
  'exclusive, shared, semaphore and multi-key locks': [
    ['a'],
    ['a', { shared: true }],
    [['a', 'b']],
    ['c', { limit: 2 }],
  ],
}

for (const [what, calls] of Object.entries(workloads)) {
  test(`no process starves while processes that compete for ${what} are replaced or frozen in turn for ${seconds} s`, async (t) => {
    const cluster = await Cluster.start()
    t.after(() => cluster.stop())
    const contenders = await Contenders.start(t, cluster.urls, {
      count: COUNT,
      atOnce: calls.length,
      keys: calls.map(([key]) => key),
      how: calls.map(([, how]) => ({ wait: 60_000, ...how })),
      ttl: 500,
    })
    const end = performance.now() + seconds * 1000
    let round = 0
    for (; performance.now() < end; round++) {
      const i = round % COUNT
      if (round % 3 === 0) {
        process.kill(contenders.pids[i], 'SIGSTOP')
        await contenders.waitForProgress('while one is frozen', { count: 5 * COUNT, together: true })
        process.kill(contenders.pids[i], 'SIGCONT')
      } else {
        await contenders.replace(i)
      }
      await contenders.waitForProgress('after that')
    }
    const { holds, faults, outcomes } = await contenders.end()
    t.diagnostic(`${round} rounds, ${holds.length} locks`)
    const shown = faults.slice(0, 5).map(({ text }) => text)
    assert.deepEqual(shown, [])
    for (const { errors } of outcomes) assert.deepEqual(errors, {})
    await assertLeftoversExpire(cluster)
  })
}
