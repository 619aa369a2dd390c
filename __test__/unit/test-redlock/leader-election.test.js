'use strict'

// runAsLeader() on a manual clock: how each term ends, and what follows. `property/multi-process/leader-election` has real processes and servers.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { open, openWithFallback, outcome } = require('./helpers')

const TTL = 30_000

/** Campaigns, and records the lock of each term. By default, a term lasts until its signal aborts. */
function startCandidate(redlock, options, lead = ({ signal }) => once(signal, 'abort')) {
  const terms = []
  const record = (lock) => {
    terms.push(lock)
    return lead(lock)
  }
  return { terms, end: outcome(redlock.runAsLeader('leader', TTL, record, options)) }
}

test('a leader elected by runAsLeader() keeps its lock beyond maxHold, and another process takes over when its function returns', async (t) => {
  const redlock = open(t, { maxHold: 60_000 })
  const work = Promise.withResolvers()
  const first = startCandidate(redlock, {}, () => work.promise)
  await redlock.settled()
  const second = startCandidate(open(t, { with: redlock }))
  await redlock.advance(300_000)
  assert.deepEqual([first.terms.length, first.terms[0].isHeld, second.terms.length], [1, true, 0])

  work.resolve()
  await redlock.advance(2000)
  assert.deepEqual([first.end.state, first.terms.length, second.terms.length], ['resolved', 1, 1])
})

for (const how of ['signal', 'close']) {
  test(`${how === 'signal' ? 'aborting runAsLeader()' : 'close()'} aborts the leader's signal, but keeps the lock until the leader's function has settled`, async (t) => {
    const redlock = open(t)
    const stop = new AbortController()
    const cleanUp = Promise.withResolvers()
    const leader = startCandidate(redlock, { signal: stop.signal }, () => cleanUp.promise)
    await redlock.settled()
    const follower = startCandidate(redlock, { signal: stop.signal })

    if (how === 'signal') stop.abort()
    else redlock.close({ timeout: 10 * TTL })
    await redlock.advance(2 * TTL)
    const [lock] = leader.terms
    assert.deepEqual([lock.signal.aborted, lock.isHeld, leader.end.state], [true, true, 'pending'])
    assert.deepEqual([follower.end.state, follower.terms], ['resolved', []])

    cleanUp.resolve()
    await redlock.advance(100)
    assert.deepEqual([lock.isHeld, leader.end.state], [false, 'resolved'])
  })
}

const REACTIONS = {
  returns: () => {},
  'throws the abort reason': ({ signal }) => signal.throwIfAborted(),
  'rejects with an AbortError': ({ signal }) => sleep(1, undefined, { signal }),
  'fails to extend the lock': (lock) => lock.extend(),
  'throws an error caused by the abort reason': ({ signal }) =>
    Promise.reject(new Error('query failed', { cause: signal.reason })),
}

for (const [name, react] of Object.entries(REACTIONS)) {
  test(`after a lost lock, runAsLeader() waits until the leader's function ${name}, and then campaigns again`, async (t) => {
    const redlock = open(t)
    const cleanUp = Promise.withResolvers()
    const { terms, end } = startCandidate(redlock, {}, async (lock) => {
      await once(lock.signal, 'abort')
      await cleanUp.promise
      await react(lock)
    })
    await redlock.settled()
    await redlock.loseLock('leader')
    await redlock.advance(2 * TTL)
    assert.equal(terms.length, 1)

    cleanUp.resolve()
    await redlock.advance(2000)
    assert.deepEqual([terms.length, terms[1].isHeld, end.state], [2, true, 'pending'])
  })
}

test('a leader that releases its lock resigns, and its signal aborts before another process takes over', async (t) => {
  const redlock = open(t)
  const first = startCandidate(redlock)
  await redlock.settled()
  const second = startCandidate(open(t, { with: redlock }))

  first.terms[0].release()
  assert.equal(first.terms[0].signal.reason.name, 'AbortError')
  await redlock.advance(2000)
  assert.deepEqual([first.end.state, first.terms.length, second.terms.length], ['resolved', 1, 1])
})

test("runAsLeader() rejects and stops campaigning if the leader's function throws its own error, even after a lost lock", async (t) => {
  const redlock = open(t)
  const error = new Error('a bug')
  const { end } = startCandidate(redlock, {}, ({ signal }) => once(signal, 'abort').then(() => Promise.reject(error)))
  await redlock.settled()
  await redlock.loseLock('leader')
  await redlock.advance(TTL)
  assert.deepEqual(end, { state: 'rejected', error })
  assert.equal(await redlock.isLocked('leader'), false)
})

test("when a leader's function throws, its signal aborts before another process takes over", async (t) => {
  const redlock = open(t)
  const work = Promise.withResolvers()
  const error = new Error('a bug')
  const first = startCandidate(redlock, {}, () => work.promise.then(() => Promise.reject(error)))
  await redlock.settled()
  const second = startCandidate(open(t, { with: redlock }))

  let termsAtAbort
  first.terms[0].signal.addEventListener('abort', () => {
    termsAtAbort = second.terms.length
  })
  work.resolve()
  await redlock.advance(2000)
  assert.deepEqual([first.end, termsAtAbort, second.terms.length], [{ state: 'rejected', error }, 0, 1])
})

test('runAsLeader() elects no leader during an outage, even with a fallback, and elects one when the nodes recover', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  await nodes.failNodes(2)
  const { terms, end } = startCandidate(redlock)
  await nodes.advance(120_000)
  assert.deepEqual([terms, end.state], [[], 'pending'])

  await nodes.failNodes(0)
  await nodes.advance(5000)
  assert.deepEqual([terms.length, terms[0].degraded], [1, false])
})

test('runAsLeader() rejects if its arguments are invalid or the instance is closed', async (t) => {
  const redlock = open(t)
  await assert.rejects(redlock.runAsLeader(['a'], TTL, assert.fail), { message: /^key must be/ })
  await assert.rejects(redlock.runAsLeader('a', 1, assert.fail), { message: /^ttl must be/ })
  await assert.rejects(redlock.runAsLeader('a', TTL), { message: /^fn must be/ })
  await assert.rejects(redlock.runAsLeader('a', TTL, assert.fail, { wait: 0 }), { message: /^options must/ })
  await redlock.runAsLeader('a', TTL, assert.fail, { signal: AbortSignal.abort() })

  await redlock.close()
  await assert.rejects(redlock.runAsLeader('a', TTL, assert.fail), { code: 'ERR_REDLOCK_CLOSED' })
})

test("the age of the oldest lock leaves out a leader's, but not another lock without a maxHold", async (t) => {
  const redlock = open(t)
  const lead = (key) => redlock.runAsLeader(key, 60_000, ({ signal }) => once(signal, 'abort'))
  const first = await redlock.acquire('handed over', 60_000)
  lead('handed over')
  lead('free')
  await redlock.settled()
  await first.release()
  await redlock.advance(600_000)
  assert.deepEqual([redlock.stats().held, redlock.stats().oldestHeldFor], [2, undefined])

  await redlock.acquire('forgotten', 60_000, { renew: true, maxHold: Infinity })
  await redlock.advance(1000)
  assert.equal(redlock.stats().oldestHeldFor, 1000)
})
