'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { open, outcome } = require('./helpers')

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

test('loseLock() of a TestRedlock deletes a ticket, but rejects if the ticket has expired', async (t) => {
  const redlock = open(t)
  const [ticket] = await Promise.all(
    ['lost', 'expired'].map((key) => redlock.withLock(key, 5000, (lock) => lock.transfer(600_000))),
  )

  await redlock.loseLock('lost')
  await assert.rejects(redlock.acquire('lost', 5000, { ticket }), { reason: 'ticket' })

  await redlock.advance(601_000)
  await assert.rejects(redlock.loseLock('expired'), /nobody holds "expired"/)
})

test('close() lets a sender finish discarding its ticket, even if that has to wait for the nodes', async (t) => {
  const redlock = open(t)
  const other = open(t, { with: redlock })
  const discarding = Promise.withResolvers()
  const call = redlock.withLock('export', 5000, async (lock) => {
    const ticket = await lock.transfer(600_000)
    await redlock.failNodes(3)
    const discard = redlock.withLock('export', 5000, () => {}, { ticket })
    discarding.resolve()
    await discard
  })
  await discarding.promise

  const closing = redlock.close({ timeout: 60_000 })
  await redlock.failNodes(0)
  await Promise.all([call, closing])

  assert.equal(await other.isLocked('export'), false)
})

test('close() waits for a callback that has transferred its lock, and has yet to send the ticket', async (t) => {
  const redlock = open(t)
  const [transferred, sent] = [Promise.withResolvers(), Promise.withResolvers()]
  const call = redlock.withLock('export', 5000, async (lock) => {
    transferred.resolve(await lock.transfer(600_000))
    await sent.promise
  })
  await transferred.promise

  const closing = redlock.close({ timeout: 60_000 })
  const seen = outcome(closing)
  await redlock.advance(1000)
  assert.equal(seen.state, 'pending')

  sent.resolve()
  await Promise.all([call, closing])
})
