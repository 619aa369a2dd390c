'use strict'

// Nodes of a TestRedlock that are down, come back and restart.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { QuorumUnavailableError } = require('../../..')
const { open, outcome } = require('./helpers')

const states = (redlock) => redlock.stats().nodes.map(({ name, state }) => `${name} ${state}`)

test('a TestRedlock with five nodes grants locks with two nodes down, but not with three', async (t) => {
  const redlock = open(t, { nodes: 5, wait: 0 })
  await redlock.failNodes(2)
  const lock = await redlock.acquire('key', 1000)
  assert.equal(await lock.release(), 'released')
  await redlock.failNodes(3)
  await assert.rejects(redlock.acquire('key', 1000), QuorumUnavailableError)
})

test('a TestRedlock emits one nodeDown or nodeUp event each time a node changes state', async (t) => {
  const redlock = open(t)
  await redlock.settled()
  const events = []
  redlock.on('nodeDown', ({ node, error }) => events.push(`${node} down ${error.code}`))
  redlock.on('nodeUp', ({ node }) => events.push(`${node} up`))
  await redlock.failNodes(2)
  await redlock.failNodes(2)
  assert.deepEqual(states(redlock), ['node-0 down', 'node-1 down', 'node-2 up'])
  await redlock.failNodes(1)
  await redlock.failNodes(0)
  assert.deepEqual(events, ['node-0 down CONNECT', 'node-1 down CONNECT', 'node-1 up', 'node-0 up'])
})

test('a call waiting on a TestRedlock in an outage gets the lock when the nodes recover, unless its wait ends first', async (t) => {
  const redlock = open(t)
  await redlock.failNodes(2)
  const waiting = outcome(redlock.acquire('key', 1000, { wait: 5000 }))
  const short = outcome(redlock.acquire('other', 1000, { wait: 1000 }))
  await redlock.advance(999)
  assert.equal(short.state, 'pending')
  await redlock.advance(1)
  assert.ok(short.error instanceof QuorumUnavailableError)
  assert.equal(waiting.state, 'pending')
  await redlock.failNodes(0)
  assert.equal(waiting.state, 'resolved')
})

test("a restarted TestRedlock node has the keys of held locks restored, and reports the state 'quarantined' for a while", async (t) => {
  const redlock = open(t, { maxTtl: 10_000 })
  const lock = await redlock.acquire('key', 1000, { renew: true })
  await redlock.restartNode(1)
  assert.deepEqual(states(redlock), ['node-0 up', 'node-1 quarantined', 'node-2 up'])
  assert.equal((await redlock.inspectLock('key'))[1].isHeld, true)
  await redlock.advance(13_000)
  assert.deepEqual(states(redlock), ['node-0 up', 'node-1 up', 'node-2 up'])
  await redlock.restartNode(0)
  await redlock.advance(1000)
  assert.equal(lock.isHeld, true)
})
