'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { open } = require('./helpers')

test('a ticket of a TestRedlock expires by the manual clock', async (t) => {
  const redlock = open(t)
  const [early, late] = await Promise.all(
    ['early', 'late'].map((key) => redlock.withLock(key, 5000, (lock) => lock.transfer(600_000))),
  )

  await redlock.advance(599_000)
  assert.equal(await redlock.withLock('early', 5000, () => 'ran', { ticket: early }), 'ran')

  await redlock.advance(2000)
  await assert.rejects(redlock.acquire('late', 5000, { ticket: late }), { reason: 'ticket' })
})

test('reset() of a TestRedlock removes its tickets', async (t) => {
  const redlock = open(t)
  await redlock.withLock('export', 5000, (lock) => lock.transfer(600_000))

  await redlock.reset()

  assert.equal(await redlock.isLocked('export'), false)
})
