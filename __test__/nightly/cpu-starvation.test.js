'use strict'

// Several processes get hardly any CPU time. They may lose locks, but no process believes in a lock that has ended, and no
// lock has two holders. Each test reports the shortest time that a lock had left.
// Cases from other projects: kubernetes/kubernetes#67577

const fs = require('node:fs')
const os = require('node:os')
const { test } = require('node:test')
const assert = require('node:assert/strict')
const { startCluster } = require('../faults/fault')
const { Contenders } = require('../helpers/contenders')
const { startCpuLoad, limitCpu } = require('../helpers/cpu')
const { procSkipReason } = require('../helpers/proc')

const TTL = 1000

async function setUp(t) {
  const { urls } = await startCluster(t)
  const options = { fencing: true, nodeTimeout: TTL / 4 }
  return Contenders.start(t, urls, { ttl: TTL, ms: 60, options })
}

async function assertNoViolations(t, contenders) {
  await contenders.waitForProgress('slowly', { count: 40, together: true, deadline: 240_000 })
  const { holds, faults, outcomes } = await contenders.end()
  const lost = outcomes.reduce((sum, outcome) => sum + outcome.lost, 0)
  const margin = Math.min(...outcomes.map((outcome) => outcome.margin))
  const errors = JSON.stringify(outcomes.map((outcome) => outcome.errors))
  t.diagnostic(`${holds.length} holds, ${lost} lost, at least ${margin.toFixed(0)} of ${TTL} ms left, errors ${errors}`)
  assert.deepEqual(faults, [])
}

test('no lock has two holders when the processes run at the lowest priority on a fully loaded machine', {
  skip: procSkipReason,
}, async (t) => {
  const contenders = await setUp(t)
  for (const pid of contenders.pids) {
    // Each thread that exists by now has its own priority.
    for (const thread of fs.readdirSync(`/proc/${pid}/task`)) os.setPriority(Number(thread), 19)
  }
  startCpuLoad(t)
  await assertNoViolations(t, contenders)
})

for (const share of [0.1, 0.03]) {
  test(`no lock has two holders when a cgroup limits the processes to ${share * 100} % of one CPU`, async (t) => {
    const contenders = await setUp(t)
    if (!limitCpu(t, contenders.pids, share)) {
      return t.skip('no cgroup can be made here: the test with the lowest priority stands for it')
    }
    await assertNoViolations(t, contenders)
  })
}
