'use strict'

// A loop of lock calls leaves room for the rest of the process.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { setImmediate: nextTurn } = require('node:timers/promises')
const { TestRedlock } = require('../../../dist/testing')
const { useCluster } = require('../../../testbed/cluster')
const { blockEventLoop } = require('../../../testbed/wait')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')

const CYCLES = 50
const WORK_MS = 20

const cluster = useCluster(1)

/** Keeps the thread busy, so that the I/O thread sends the call's request, and has the reply before the work ends. */
function workDuring(call) {
  blockEventLoop(WORK_MS)
  return call
}

test('the event loop keeps turning, even if each reply arrives while the previous one is being handled', async (t) => {
  const redlock = await connectAllNodes(t, cluster.urls)
  let cyclesInThisTurn = 0
  let most = 0
  const timer = setInterval(() => (cyclesInThisTurn = 0), 1)
  t.after(() => clearInterval(timer))

  for (let cycle = 0; cycle < CYCLES; cycle++) {
    const lock = await workDuring(redlock.acquire(uniqueKey(), 30_000))
    await workDuring(lock.release())
    most = Math.max(most, ++cyclesInThisTurn)
  }

  assert.ok(most <= 20, `${most} cycles ran without a timer in between`)
})

// Only a TestRedlock has no I/O thread, which may get to a completion first and then has to wake the event loop.
test('in a process with few calls, no completion has to wait for the next turn of the event loop', async (t) => {
  const redlock = new TestRedlock()
  t.after(() => redlock.close({ timeout: 0 }))

  for (let call = 0; call < CYCLES; call++) {
    await nextTurn()
    const first = await Promise.race([nextTurn('turn'), redlock.acquire(uniqueKey(), 30_000)])
    assert.notEqual(first, 'turn', `call ${call}`)
  }
})
