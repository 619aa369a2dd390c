'use strict'

// `wait` and `maxHold` may be Infinity, which for `maxHold` is the default.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { open, outcome } = require('./helpers')

const HOUR = 3_600_000

for (const where of ['call', 'instance']) {
  test(`with wait and maxHold set to Infinity on the ${where}, a lock is still held and a call is still waiting after 15 minutes`, async (t) => {
    const unlimited = { wait: Infinity, maxHold: Infinity }
    const [ofInstance, ofCall] = where === 'call' ? [{}, unlimited] : [unlimited, {}]
    const first = open(t, ofInstance)
    const second = open(t, { ...ofInstance, with: first })

    const lock = await first.acquire('key', 60_000, { ...ofCall, renew: true })
    const waiter = outcome(second.acquire('key', 60_000, ofCall))
    await first.advance(HOUR / 4)
    assert.deepEqual([lock.isHeld, waiter.state], [true, 'pending'])

    await lock.release()
    await first.advance(2000)
    assert.equal(waiter.state, 'resolved')
  })
}

for (const [call, hold] of Object.entries({
  withLock: (redlock, work) => redlock.withLock('key', 60_000, work),
  tryWithLock: (redlock, work) => redlock.tryWithLock('key', 60_000, work),
  batch: (redlock, work) => redlock.batch('key', 60_000, (_items, lock) => work(lock))(),
  acquire: (redlock, work) => redlock.acquire('key', 60_000, { renew: true }).then(work),
})) {
  test(`by default, ${call}() keeps a rival out for as long as the work takes`, async (t) => {
    const redlock = open(t)
    const lock = await new Promise((resolve) => outcome(hold(redlock, (held) => new Promise(() => resolve(held)))))

    await redlock.advance(HOUR)
    assert.deepEqual([lock.isHeld, await open(t, { with: redlock }).tryAcquire('key', 5000)], [true, null])
  })
}

test('tryWithLock() gives up during an outage even if its instance has wait: Infinity', async (t) => {
  const redlock = open(t, { wait: Infinity })
  await redlock.failNodes(2)
  const call = outcome(redlock.tryWithLock('key', 5000, assert.fail))
  await redlock.advance(10_000)
  assert.equal(call.error?.code, 'ERR_QUORUM_UNAVAILABLE')
})
