'use strict'

// Processes are suspended until their lock has expired, and then write. A store that checks fencing tokens loses no
// update, while a store without them loses what others have written in the meantime.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { isStopped, processStateSkipReason: skip } = require('../../helpers/proc')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { startProcesses } = require('./processes')

const PROCESSES = 5
const TIMES = 12

async function run(t, mode) {
  const processes = await startProcesses(t, 'lock-set.js', PROCESSES, { mode, times: TIMES })
  const { store, children } = processes
  const elements = async () => ((await store.command('HGET', 'set', 'elements')) ?? '').split(' ').filter(Boolean)
  const idle = new Set()
  let suspensions = 0

  /**
   * Continues the process each time after another process has written, or when no other process can write.
   *
   * @returns {Promise<object>} the result of the process
   */
  async function attend(child) {
    for (;;) {
      const message = await child.message((word) => word !== 'ready', 120_000)
      if (message !== 'suspended') {
        idle.add(child)
        return message
      }
      // The message comes just before the process stops. A SIGCONT before that would have no effect.
      await waitFor(() => isStopped(child.pid), { every: 1 })
      suspensions += 1
      idle.add(child)
      const before = (await elements()).join()
      await waitFor(async () => idle.size === PROCESSES || (await elements()).join() !== before, { deadline: 120_000 })
      idle.delete(child)
      child.process.kill('SIGCONT')
    }
  }

  processes.start()
  const results = await withTimeout(240_000, Promise.all(children.map(attend)), 'all processes')
  const { faults } = await processes.end()
  assert.deepEqual(faults, [], 'the locks have no faults, with or without tokens')
  const left = new Set(await elements())
  const added = results.flatMap((result) => result.added)
  const refused = results.reduce((sum, result) => sum + result.refused, 0)
  const lost = added.filter((element) => !left.has(element))
  t.diagnostic(
    `${mode}: ${suspensions} suspensions, ${added.length} elements added, ${refused} refused, ${lost.length} lost`,
  )
  assert.equal(added.length + refused, PROCESSES * TIMES)
  return { lost, refused, left, added }
}

test('a store that checks fencing tokens loses no update when suspended processes write after their lock has expired', {
  skip,
}, async (t) => {
  const { lost, refused, left, added } = await run(t, 'fenced')
  assert.deepEqual(lost, [])
  assert.deepEqual([...left].toSorted(), added.toSorted())
  assert.ok(refused > 0, 'no process wrote late, so the test shows nothing')
})

test('a store without fencing tokens loses updates when suspended processes write after their lock has expired', {
  skip,
}, async (t) => {
  const { lost } = await run(t, 'plain')
  assert.ok(lost.length > 0, 'no process wrote late, so the test shows nothing')
})
