'use strict'

// A loop of lock calls leaves room for the rest of the process.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { setImmediate: nextTurn } = require('node:timers/promises')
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

test('in a process with few calls, each one is answered from memory in the turn in which it is sent', async (t) => {
  const redlock = await connectAllNodes(t, 'memory')

  for (let call = 0; call < CYCLES; call++) {
    await nextTurn()
    const first = await Promise.race([redlock.acquire(uniqueKey(), 30_000), nextTurn('turn')])
    assert.notEqual(first, 'turn', `call ${call}`)
  }
})
