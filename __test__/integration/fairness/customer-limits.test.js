'use strict'

// What docs/guide/semaphores.md says about a shared limit beside one for each customer, in virtual time.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const clock = require('../../../dist/runtime/clock')
const { useVirtualTime } = require('../../helpers/virtual-time')

const RENDER_MS = 2000
const CLICKS = 30
const OTHERS = ['bob', 'cem', 'dee', 'eva', 'fay']

/** One customer clicks many times, and then each of the others once. Resolves with how many of those were served. */
async function countOthersServed(t, { isCustomerFirst }) {
  const redlock = useVirtualTime(t)
  const render = (customer) => {
    const withOwn = (work) => redlock.withLock(`lock:pdf:${customer}`, 5000, work, { wait: 10_000 })
    const withShared = (work) => redlock.withLock('lock:pdf', 5000, work, { limit: 3, wait: 10_000 })
    const [withOuter, withInner] = isCustomerFirst ? [withOwn, withShared] : [withShared, withOwn]
    return withOuter(() => withInner(() => clock.sleep(RENDER_MS)))
  }

  const clicks = Promise.allSettled(Array.from({ length: CLICKS }, () => render('ann')))
  await redlock.advance(100)
  const others = Promise.allSettled(OTHERS.map(render))
  await redlock.advance(60_000)

  await clicks
  return (await others).filter(({ status }) => status === 'fulfilled').length
}

test("one customer's burst does not keep the others out if the customer's lock is taken first", async (t) => {
  assert.equal(await countOthersServed(t, { isCustomerFirst: true }), OTHERS.length)
})

test("one customer's burst keeps others out if the shared permit is taken first", async (t) => {
  assert.ok((await countOthersServed(t, { isCustomerFirst: false })) < OTHERS.length)
})
