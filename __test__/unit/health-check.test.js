'use strict'

// How long a health check waits for which nodes, in virtual time. faults/slow.test.js runs it on real servers.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { awaitInspections } = require('../../dist/engine-client/health-check')
const { getFault, setFault } = require('../../dist/errors/faults')
const clock = require('../../dist/runtime/clock')
const { useVirtualTime } = require('../helpers/virtual-time')
const { outcome } = require('./test-redlock/helpers')

/** A node whose inspection ends after `ms`, with the fault `code` if there is one. */
const reply = (name, ms, { state = 'up', code } = {}) => ({ name, ms, state, code })

async function inspect({ name, ms, code }) {
  await clock.sleep(ms)
  const inspection = { node: name }
  if (code) setFault(inspection, { code, message: 'it has failed' })
  return inspection
}

/** Resolves with the duration of the check, and the faults that it reports. */
async function check(t, replies, stats = { quorum: 2, nodes: replies }) {
  const time = useVirtualTime(t)
  const startedAt = clock.now()
  const summarize = (inspections) => ({
    ms: Math.round(clock.now() - startedAt),
    faults: inspections.filter(getFault).map((one) => `${one.node} ${getFault(one).code}`),
  })

  const pending = replies.map((one) => ({ node: one.name, result: inspect(one) }))
  const result = outcome(awaitInspections(pending, () => stats).then(summarize))
  await time.advance(60_000)
  return result.value
}

test('a health check ends as soon as all nodes have replied', async (t) => {
  assert.deepEqual(await check(t, [reply('a', 1), reply('b', 2), reply('c', 200)]), { ms: 200, faults: [] })
})

test('a health check gives up on a silent node 250 ms after a quorum has replied', async (t) => {
  const replies = [reply('a', 1), reply('b', 100), reply('c', 1000)]
  assert.deepEqual(await check(t, replies), { ms: 350, faults: ['c TIMEOUT'] })
})

for (const [what, fault] of [
  ['is down', { state: 'down', code: 'CONNECT' }],
  ['refuses locks', { state: 'refusing', code: 'OOM' }],
  ['has timed out', { code: 'TIMEOUT' }],
]) {
  test(`a health check waits for a slow node if another one ${what}`, async (t) => {
    const replies = [reply('a', 1, fault), reply('b', 1), reply('c', 600)]
    assert.deepEqual(await check(t, replies), { ms: 600, faults: [`a ${fault.code}`] })
  })
}

test('a health check ends although no quorum replies', async (t) => {
  const down = { state: 'down', code: 'CONNECT' }
  const replies = [reply('a', 1, down), reply('b', 1, down), reply('c', 5)]
  assert.deepEqual(await check(t, replies), { ms: 5, faults: ['a CONNECT', 'b CONNECT'] })
})

test('a health check waits for the slowest partition of the only shard', async (t) => {
  const stats = { quorum: 1, nodes: [{ name: 'shard', state: 'up' }] }
  assert.deepEqual(await check(t, [reply('shard', 1), reply('shard', 600)], stats), { ms: 600, faults: [] })
})
