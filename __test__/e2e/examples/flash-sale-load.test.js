'use strict'

// Each check of `npm run example -- flash-sale --load` fails when its fault is planted.

const assert = require('node:assert/strict')
const path = require('node:path')
const { test } = require('node:test')
const { stripVTControlCharacters } = require('node:util')
const { load } = require('./built')

/** The record of a correct sale of three shirts, in which a fault lasted from 10 to 20 and was repaired at 25. */
function createSale() {
  const ids = ['before', 'during', 'after']
  return {
    delivered: { S: 1, M: 2 },
    stock: { S: 0, M: 0 },
    orders: ids.map((id, i) => ({ id, userId: `buyer-${i}`, variant: i === 0 ? 'S' : 'M', status: 'paid' })),
    charged: [...ids],
    outcomes: [
      ...ids.map((id, i) => ({ ended: 'bought', orderIds: [id], from: 14 * i, to: 14 * i + 1 })),
      { ended: 'SOLD_OUT', orderIds: [], from: 30, to: 31 },
    ],
    faults: [{ name: 'a fault', from: 10, to: 20, repairedAt: 25 }],
    intruders: 0,
    exitCodes: [0, 0],
    journal: { answers: [{ status: 201 }, { status: 409 }, { status: 503 }] },
  }
}

const SOLD = 'exactly 3 sold'
const TOLD = 'buyers were told of exactly these orders'
const CHARGED = 'each order was charged, and no other'
const AROUND = 'sales before, while and after a fault'
const set = Object.assign

for (const [fault, plant, ...failing] of [
  ['nothing is wrong', () => {}],
  [
    'one shirt too many is sold',
    ({ orders }) => orders.push({ id: 'extra', userId: 'extra', variant: 'M', status: 'paid' }),
    ...[SOLD, TOLD, CHARGED],
  ],
  ['one size is oversold, and another undersold', ({ orders }) => set(orders[0], { variant: 'M' }), SOLD],
  [
    'the stocks of the sizes add up to zero without each being zero',
    ({ stock }) => set(stock, { S: 1, M: -1 }),
    'the warehouse is empty',
  ],
  ['a buyer has two orders', ({ orders }) => set(orders[0], { userId: 'buyer-1' }), 'nobody has two orders'],
  [
    'the copies of a request get different orders',
    ({ outcomes }) => outcomes[0].orderIds.push('after'),
    'the same request gave the same order',
  ],
  ['a buyer is told of an order that does not exist', ({ outcomes }) => set(outcomes[0], { orderIds: ['x'] }), TOLD],
  [
    'a buyer is refused for another reason than "sold out"',
    ({ outcomes }) => set(outcomes[3], { ended: 'KEY_USED' }),
    'every buyer has bought, or heard "sold out"',
  ],
  ['a request ends with a 500', ({ journal }) => journal.answers.push({ status: 500 }), 'refusals are 409 or 503'],
  ['a process ignores a lock', (sale) => set(sale, { intruders: 1 }), "every process waits for an item's lock"],
  [
    'a token is stale at once',
    ({ journal }) => journal.answers.push({ status: 503, code: 'STALE_TOKEN', ms: 50 }),
    'no token was stale before its lock could expire',
  ],
  [
    'many tokens are stale after a stall',
    ({ journal }) => journal.answers.push(...Array(100).fill({ status: 503, code: 'STALE_TOKEN', ms: 5000 })),
  ],
  ['an order stays unpaid', ({ orders }) => set(orders[0], { status: 'reserved' }), 'every order is paid'],
  ['the wrong order is charged', ({ charged }) => charged.splice(0, 1, 'x'), CHARGED],
  ['the injected fault comes before the first sale', ({ faults }) => set(faults[0], { from: 0 }), AROUND],
  [
    'the injected fault comes after the last sale',
    ({ faults }) => set(faults[0], { from: 40, to: 50, repairedAt: 55 }),
    AROUND,
  ],
  ['the only sale during the injected fault began before it', ({ outcomes }) => set(outcomes[1], { from: 9 }), AROUND],
  ['the sale ends before the injected fault is repaired', ({ faults }) => set(faults[0], { repairedAt: 40 }), AROUND],
  ['a process has to be killed', ({ exitCodes }) => exitCodes.push('SIGKILL'), 'processes end when they are told to'],
]) {
  test(`the flash sale's load test reports ${failing.length > 0 ? 'exactly the expected failures' : 'no failure'} if ${fault}`, async () => {
    const { checkSale } = await load('flash-sale/run/checks.mjs')
    const sale = createSale()
    plant(sale)
    const failed = checkSale(sale).filter(({ ok }) => !ok)
    assert.deepEqual(
      failed.map(({ name }) => name),
      failing,
    )
  })
}

test("the flash sale's load test reports every check as failed and exits with code 1 when the shop is deliberately broken", async (t) => {
  const { runLoad } = await load('flash-sale/run/load.mjs')
  const log = t.mock.method(console, 'log', () => {})
  t.mock.method(console, 'error', () => {})

  const main = path.join(__dirname, 'planted', 'shop.mjs')
  assert.equal(await runLoad({ buyers: 21, items: 21, main, patienceMs: 2000 }), 1)

  const checks = stripVTControlCharacters(log.mock.calls.at(-1).arguments[0])
  assert.match(checks, /^( ✖ .+\n?){15}$/)

  const tables = log.mock.calls.at(-2).arguments[0]
  assert.match(tables, /the whole sale/)
  assert.doesNotMatch(tables, /.{81}/, 'the tables must fit 80 columns')
})
