'use strict'

// A TestRedlock has a virtual clock, which moves only when the test advances it.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Redlock } = require('../../..')
const { blockEventLoop, sleep } = require('../../../testbed/wait')
const { open } = require('./helpers')

// The ttl less the clock drift, which is 1 % and 2 ms.
const VALIDITY = 1000 - 12

test('the clock of a TestRedlock stands still until advance() is called', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 1000)
  await sleep(5)
  assert.equal(lock.remaining, VALIDITY)
  await redlock.advance(0)
  assert.equal(lock.remaining, VALIDITY)
  await redlock.advance(100)
  assert.equal(Math.round(lock.remaining * 1e6), (VALIDITY - 100) * 1e6)
})

test('a lock of a TestRedlock expires when its validity ends, and not a millisecond before', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 1000)
  const reasons = []
  redlock.on('lost', ({ reason }) => reasons.push(reason))
  const { signal } = lock
  await redlock.advance(VALIDITY - 1)
  assert.equal(lock.isHeld, true)
  assert.equal(signal.aborted, false)
  await redlock.advance(1)
  assert.equal(lock.isHeld, false)
  assert.equal(lock.remaining, 0)
  assert.equal(signal.reason.reason, 'expired')
  assert.deepEqual(reasons, ['expired'])
})

test('during one TestRedlock.advance(), several locks expire in turn, and the next waiter runs after each expiry', async (t) => {
  const redlock = open(t)
  const acquisitions = []
  const worker = async (name, ttl) => {
    for (let i = 0; i < 3; i += 1) {
      const lock = await redlock.acquire('key', ttl)
      acquisitions.push(`${name} ${i}`)
      await new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
      await lock.release()
    }
  }
  const workers = Promise.all([worker('a', 100), worker('b', 200)])
  await redlock.advance(2000)
  await workers
  assert.deepEqual(acquisitions, ['a 0', 'b 0', 'a 1', 'b 1', 'a 2', 'b 2'])
})

test('a withLock() callback can call TestRedlock.advance(), and its lock is renewed meanwhile', async (t) => {
  const redlock = open(t)
  const seen = await redlock.withLock('key', 1000, async (lock) => {
    await redlock.advance(10_000)
    return lock.isHeld
  })
  assert.equal(seen, true)
})

test('calls of TestRedlock.advance() run one after the other, even if they are not awaited', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 1000)
  redlock.advance(300)
  redlock.advance(300)
  await redlock.settled()
  assert.equal(Math.round(lock.remaining), VALIDITY - 600)
})

test('TestRedlock.close() without a timeout does not wait for a lock that is still held', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 60_000)
  await redlock.close()
  assert.equal(lock.isHeld, false)
  await assert.rejects(redlock.acquire('key', 1000), { code: 'ERR_REDLOCK_CLOSED' })
})

test('a TestRedlock is deterministic, so the same calls take the same number of attempts in every run', async (t) => {
  const history = async () => {
    const redlock = open(t)
    const other = open(t, { with: redlock })
    await redlock.acquire('key', 1000)
    const waiting = Promise.all(['a', 'b', 'c'].map(() => other.acquire('key', 100, { wait: 20_000 })))
    for (let step = 0; step < 200 && other.stats().waiting > 0; step += 1) await redlock.advance(10)
    return (await waiting).map(({ attempts }) => attempts)
  }
  const first = await history()
  for (let i = 0; i < 5; i += 1) assert.deepEqual(await history(), first)
})

test('TestRedlock.advance() rejects when the code under test never stops making calls', async (t) => {
  const redlock = open(t)
  let over = false
  const loop = (async () => {
    while (!over) await redlock.withLock('key', 1000, () => {})
  })()
  await assert.rejects(redlock.advance(1), /^Error: the code under test makes lock calls in an endless loop/)
  over = true
  await loop
  await redlock.advance(1)
})

// Jest and Vitest are in __test__/nestjs/runners.test.js.
test('locking and close() work on both a TestRedlock and a Redlock while node:test mocks the timers', async (t) => {
  t.mock.timers.enable()
  for (const redlock of [open(t), new Redlock({ nodes: `memory:mocked-${process.pid}` })]) {
    for (let i = 0; i < 100; i += 1) await redlock.withLock('section', 1000, () => {})
    const lock = await redlock.acquire('held', 60_000)
    await redlock.advance?.(1000)
    const closing = redlock.close({ timeout: 50 }) // waits so long for the held lock
    await redlock.advance?.(50)
    await closing
    assert.equal(lock.isHeld, false)
  }
})

test('the error of a timed-out call says how long it waited, and that this process holds the lock', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 60_000)
  const refused = redlock.acquire('key', 1000, { wait: 2000 }).catch(({ detail }) => detail)
  await redlock.advance(2000)
  assert.match(await refused, /: held by this process after 1 attempt in 2\.0 s$/)
  await lock.release()
})

test('the error for a lock that expired without renewal suggests renew: true, and does not blame the nodes', async (t) => {
  const redlock = open(t)
  const { signal } = await redlock.acquire('e', 2000)
  await redlock.advance(2000)
  const text =
    'lost the lock "e": it expired after its ttl of 2000 ms. To have it renewed, pass renew: true to acquire or withLock'
  assert.deepEqual([signal.reason.reason, signal.reason.detail], ['expired', text])
})

test('the errors from extend() and throwIfLost both say that an expired lock reached the end of its TTL, and suggest renew: true', async (t) => {
  const redlock = open(t)
  const explanation = 'it expired after its ttl of 2000 ms. To have it renewed, pass renew: true to acquire or withLock'

  const lock = await redlock.acquire('e', 2000)
  await redlock.advance(2000)
  await assert.rejects(lock.extend(), { detail: `could not extend the lock "e": ${explanation}` })

  const outlive = () => redlock.advance(2000)
  await assert.rejects(redlock.withLock('f', 2000, outlive, { renew: false, throwIfLost: true }), {
    detail: `lost the lock "f" before its release: ${explanation}`,
  })
})

test('extend() says that the lock expired after its TTL, even if a blocked event loop has delayed the report', async (t) => {
  const redlock = new Redlock({ nodes: 'memory:late extension' })
  t.after(() => redlock.close({ timeout: 0 }))

  const lock = await redlock.acquire('e', 1000)
  blockEventLoop(1100)
  await assert.rejects(lock.extend(), {
    detail: /^could not extend the lock "e": it expired after its ttl of 1000 ms/,
  })
})

test('extend() and runAsLeader() reject a TTL above maxTtl without suggesting the renew option, which they do not have', async (t) => {
  const redlock = open(t)
  const lock = await redlock.acquire('key', 5000)
  const message = /got 600000\. The ttl need not .* renewed or extended in time\. .* raise maxTtl in all processes$/

  await assert.rejects(lock.extend(600_000), { message })
  await assert.rejects(async () => redlock.runAsLeader('leader', 600_000, assert.fail), { message })
  await lock.release()
})
