'use strict'

// Several processes change one value that nothing but the lock protects.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { waitFor } = require('../../../testbed/wait')
const { startProcesses } = require('./processes')

const PROCESSES = 4
const TIMES = 1000
/** Each process keeps its last increments until the node is back, however long the restart takes. */
const PAUSE_AT = 750

test('no update is lost when four processes each increment a counter 1,000 times while a node is killed and restarted', async (t) => {
  // With the append-only file, a restarted node still has its keys. Without them it could vote twice for one key.
  const nodeOptions = { appendonly: true }
  const processes = await startProcesses(t, 'increment.js', PROCESSES, { times: TIMES, pauseAt: PAUSE_AT }, nodeOptions)
  const { cluster, store } = processes
  await store.command('SET', 'counter', 0)
  const counter = async () => Number(await store.command('GET', 'counter'))

  const start = performance.now()
  processes.start()
  const [node] = cluster.servers
  await waitFor(async () => (await counter()) > 800, { deadline: 120_000 })
  await node.kill()
  const killedAt = await counter()
  await waitFor(async () => (await counter()) >= Math.min(killedAt + 800, PROCESSES * PAUSE_AT), {
    deadline: 120_000,
    what: 'the processes continue without the node',
  })
  await node.launch()
  const backAt = await counter()
  assert.ok(backAt < PROCESSES * TIMES, 'the node came back before the end')
  processes.start() // the remaining increments

  const { holds, faults } = await processes.end()
  const seconds = (performance.now() - start) / 1000
  t.diagnostic(
    `${PROCESSES * TIMES} increments in ${seconds.toFixed(1)} s; node killed at ${killedAt}, back at ${backAt}`,
  )
  assert.equal(await counter(), PROCESSES * TIMES)
  assert.equal(Number(await store.command('GET', 'overlaps')), 0)
  assert.deepEqual({ holds: holds.length, faults }, { holds: PROCESSES * TIMES, faults: [] })
  await waitFor(async () => (await cluster.countHolding('counter')) === 0)
})
