'use strict'

// What docs/guide/waiting.md says about clients that give up and try again, acted out in virtual time. Customers order
// one product at a rate that its lock can serve, until a single hiccup fills the queue.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { LockContendedError } = require('../../..')
const clock = require('../../../dist/runtime/clock')
const { useVirtualTime } = require('../../helpers/virtual-time')

const ORDER_MS = 200
/** The orders need the key for about 90 % of the time. */
const ARRIVAL_GAP_MS = 220
const TRIES = 3
const RETRY_DELAY_MS = 1000
/** The latecomers are the customers who arrive first once this time has passed since the start of the hiccup. */
const RECOVERY_MS = 60_000
const LATECOMERS = 60

const KEY = 'lock:product:7'
const TTL = 5000

const sendBurst = (shop) => Promise.all(Array.from({ length: 100 }, () => shop.buy()))
const holdSlowly = (shop) => shop.redlock.withLock(KEY, TTL, () => clock.sleep(20_000))

/** A shop and its customers, whose clients give up on a request after `timeout`. */
class Shop {
  constructor(redlock, { timeout, wait, hasSignal = false, isIdempotent = false }) {
    Object.assign(this, { redlock, timeout, wait, hasSignal, isIdempotent })
  }

  /** Resolves with whether the customer has been told of the order in time. */
  async buy() {
    const order = { isPlaced: false }

    for (let tries = 0; tries < TRIES; tries += 1) {
      const connection = new AbortController()
      const timedOut = clock.sleep(this.timeout).then(() => false)
      if (await Promise.race([this.#serve(order, connection.signal), timedOut])) return true

      connection.abort()
      await clock.sleep(RETRY_DELAY_MS)
    }
    return false
  }

  async #serve(order, signal) {
    const place = async () => {
      if (!(this.isIdempotent && order.isPlaced)) await clock.sleep(ORDER_MS)
      order.isPlaced = true
    }

    try {
      await this.redlock.withLock(KEY, TTL, place, { wait: this.wait, signal: this.hasSignal ? signal : undefined })
      return true
    } catch (error) {
      if (error instanceof LockContendedError || error === signal.reason) return false
      throw error
    }
  }
}

/** Resolves with the number of latecomers who were served. */
async function countServed(t, hiccup, settings) {
  const redlock = useVirtualTime(t)
  const shop = new Shop(redlock, settings)
  const purchases = []
  const sendCustomers = async (count) => {
    for (let i = 0; i < count; i += 1) {
      purchases.push(shop.buy())
      await redlock.advance(ARRIVAL_GAP_MS)
    }
  }

  const disturbed = hiccup(shop)
  await sendCustomers(RECOVERY_MS / ARRIVAL_GAP_MS + LATECOMERS)
  const latecomers = purchases.slice(-LATECOMERS)

  // Others keep arriving until the latecomers have their answers, because the queue would otherwise drain.
  const longestPurchaseMs = TRIES * (settings.timeout + RETRY_DELAY_MS)
  await sendCustomers(longestPurchaseMs / ARRIVAL_GAP_MS)
  await redlock.advance(longestPurchaseMs)
  await disturbed

  return (await Promise.all(latecomers)).filter(Boolean).length
}

test('without a hiccup, a busy key serves every client, even if the default `wait` outlasts their timeout', async (t) => {
  assert.equal(await countServed(t, () => {}, { timeout: 5000 }), LATECOMERS)
})

for (const [name, hiccup] of Object.entries({ 'a burst': sendBurst, 'a slow holder': holdSlowly })) {
  test(`after ${name}, a busy key serves every client again if \`wait\` ends a second before they give up`, async (t) => {
    assert.equal(await countServed(t, hiccup, { timeout: 5000, wait: 4000 }), LATECOMERS)
  })

  test(`a minute after ${name}, a busy key serves no client if the default \`wait\` outlasts their timeout`, async (t) => {
    assert.equal(await countServed(t, hiccup, { timeout: 5000 }), 0)
  })
}

test('after a burst, a busy key serves every client again if their timeout outlasts the default `wait`', async (t) => {
  assert.equal(await countServed(t, sendBurst, { timeout: 30_000 }), LATECOMERS)
})

for (const [remedy, settings] of [
  ['a signal', { hasSignal: true }],
  ['an idempotency key', { isIdempotent: true }],
]) {
  test(`on a very busy key, ${remedy} alone does not make up for a \`wait\` that outlasts the clients' timeout`, async (t) => {
    const served = await countServed(t, holdSlowly, { timeout: 5000, ...settings })
    assert.ok(served < LATECOMERS / 2, `${served} of ${LATECOMERS} were served`)
  })
}
