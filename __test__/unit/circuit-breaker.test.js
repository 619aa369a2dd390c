'use strict'

// What a circuit breaker makes of nodes that are too slow, or still connecting. Nodes in memory are neither, so these
// tests report such failures and states themselves.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { QuorumUnavailableError } = require('../..')
const { CircuitBreaker } = require('../../dist/fallback/circuit-breaker')
const { PARTS } = require('../../dist/runtime/symbols')
const { open, outcome } = require('./test-redlock/helpers')

const REQUEST = { key: 'key', ttl: 2000, signal: null }
const OUTAGE = new QuorumUnavailableError('too few nodes have voted in time', { key: 'key', attempts: 1 })
const FALLBACK = { isUnavailable: () => false, lacksMirror: () => false }

function createBreaker(t) {
  const nodes = open(t)
  const { source, redis, settings, emitter } = nodes[PARTS]()
  const breaker = new CircuitBreaker(source, redis.partitions[0], FALLBACK, settings.clock)
  emitter.observe('partitionChange', () => breaker.handleNodeChange())
  return { nodes, breaker }
}

/** A breaker whose quorum depends on `nodes[1]`, which is still connecting. */
function createUndecidedBreaker(t) {
  const time = open(t)
  const { source, settings } = time[PARTS]()
  const nodes = ['up', 'connecting', 'down'].map((state) => ({ name: state, state }))
  const partition = { hasQuorum: false, stats: () => ({ nodes, quorum: 2, hasQuorum: false }) }
  const breaker = new CircuitBreaker(source, partition, FALLBACK, settings.clock)
  return { time, nodes, breaker }
}

/** A call that never gets its lock. It resolves when it has to move. */
function waitOn(route) {
  const waitForWithdrawal = ({ signal }) =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
  return outcome(route.wait(REQUEST, waitForWithdrawal))
}

test('a backlog stays in the fallback until the nodes have granted a lock with its TTL or a shorter one', async (t) => {
  const { nodes, breaker } = createBreaker(t)
  await nodes.settled()
  const waiter = waitOn(breaker.handleFailure(REQUEST, OUTAGE, true))

  breaker.handleGrant(REQUEST.ttl + 1)
  await nodes.advance(60_000)
  assert.equal(waiter.state, 'pending')

  breaker.handleGrant(REQUEST.ttl)
  await nodes.advance(500)
  assert.equal(waiter.state, 'resolved')
})

test('a backlog stays in the fallback while the nodes come and go, but returns after a real outage', async (t) => {
  const { nodes, breaker } = createBreaker(t)
  await nodes.failNodes(3)
  const waiter = waitOn(breaker.handleFailure(REQUEST, OUTAGE, true))

  for (const [outageMs, state] of [
    [300, 'pending'],
    [3000, 'resolved'],
  ]) {
    await nodes.failNodes(3)
    await nodes.advance(outageMs)
    await nodes.failNodes(0)
    await nodes.advance(3000)
    assert.equal(waiter.state, state)
  }
})

test('a call that fails just before the nodes are known to be down does not shorten the wait of others', async (t) => {
  const { nodes, breaker } = createBreaker(t)
  await nodes.settled()
  const waiter = waitOn(breaker.chooseRoute('other'))

  breaker.handleFailure(REQUEST, OUTAGE, false)
  await nodes.failNodes(3)
  await nodes.advance(2999)
  assert.equal(waiter.state, 'pending')

  await nodes.advance(1)
  assert.equal(waiter.state, 'resolved')
})

test('the whole of a backlog returns after a grant, and so does the next backlog', async (t) => {
  const { nodes, breaker } = createBreaker(t)
  await nodes.settled()

  for (let backlog = 0; backlog < 2; backlog += 1) {
    const waiters = [0, 1].map(() => waitOn(breaker.handleFailure(REQUEST, OUTAGE, true)))
    breaker.handleGrant(REQUEST.ttl)
    await nodes.advance(500)
    assert.deepEqual(
      waiters.map(({ state }) => state),
      ['resolved', 'resolved'],
    )
  }
})

test('waiters stay at the nodes while one that is still connecting can complete the quorum', async (t) => {
  const { time, nodes, breaker } = createUndecidedBreaker(t)
  const waiter = waitOn(breaker.chooseRoute('key'))
  await time.advance(10_000)
  assert.equal(waiter.state, 'pending')

  nodes[1].state = 'down'
  breaker.handleNodeChange()
  await time.advance(3000)
  assert.deepEqual([waiter.state, breaker.isOut], ['resolved', true])
})

test('waiters move to the fallback if a node that was still connecting fails without an event', async (t) => {
  const { time, nodes, breaker } = createUndecidedBreaker(t)
  const waiter = waitOn(breaker.chooseRoute('key'))
  await time.advance(10_000)

  nodes[1].state = 'down'
  await time.advance(3500)
  assert.deepEqual([waiter.state, breaker.isOut], ['resolved', true])
})

test('a lock that is granted while its call is being withdrawn reaches that call', async (t) => {
  const { nodes, breaker } = createBreaker(t)
  await nodes.failNodes(3)
  const grant = Promise.withResolvers()
  const call = outcome(breaker.chooseRoute('key').wait(REQUEST, () => grant.promise))
  await nodes.advance(3000)

  grant.resolve('lease')
  await nodes.settled()
  assert.equal(call.value, 'lease')
})
