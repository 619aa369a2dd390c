'use strict'

// Buyers order and cancel for ten minutes, while shop processes, lock nodes and the warehouse are killed and frozen at
// random. Stock is scarce, so that many orders compete for the last item of a size.

const assert = require('node:assert/strict')
const { randomInt } = require('node:crypto')
const { describe, test } = require('node:test')
const { sleep } = require('../../testbed/wait')
const { load, open, waitUntil } = require('../e2e/examples/built')
const { SIDE_BY_SIDE } = require('../helpers/suite')

const RUN_MS = 10 * 60_000
const SIZES = ['XS', 'S', 'M', 'L', 'XL']
const BUYERS = 10
/** Longer than both the locks' TTL and the timeout of a request to the warehouse. */
const LONGEST_FAULT_MS = 8000

const pick = (list) => list[randomInt(list.length)]

async function breakForAWhile(machine) {
  const [begin, end] = pick([
    ['pause', 'resume'],
    ['kill', 'launch'],
  ])
  await machine[begin]()
  await sleep(randomInt(LONGEST_FAULT_MS))
  await machine[end]()
}

describe('under random kills and freezes, paid orders and stock add up for every size', SIDE_BY_SIDE, () => {
  for (const BATCH_ORDERS of ['true', 'false']) {
    test(`the flash sale's paid orders plus remaining stock equal the delivered stock despite random kills and freezes, with BATCH_ORDERS=${BATCH_ORDERS}`, async (t) => {
      const { startShop } = await load('flash-sale/warehouse/start.mjs')
      const { Journal } = await load('shared/journal.mjs')
      const options = { processes: 3, workMs: 300, env: { NODE_ENV: 'production', BATCH_ORDERS } }
      const shop = await open(t, 'flash-sale', (main) => startShop({ main, ...options }))
      const { applications, client, nodes, sql, warehouse } = shop
      const journal = new Journal()
      const post = (path, body, key) =>
        journal.insist(() => client.post(`/api/v1/${path}`, body, { 'idempotency-key': key }))
      const repeat = async (pauseMs, step) => {
        while (journal.now() < RUN_MS) {
          await step()
          await sleep(randomInt(pauseMs))
        }
      }

      let delivered = 0
      const deliver = () => post('inventory/shirt', { variants: SIZES, quantity: 2 }, `delivery-${++delivered}`)
      let buyers = 0
      const confirmed = []
      const buy = async () => {
        const order = { userId: `buyer-${++buyers}`, productId: 'shirt', variant: pick(SIZES), quantity: 1 }
        const { status, body } = await post('orders', order, 'only')
        if (status !== 201) return
        confirmed.push(body.id)
        if (randomInt(5) === 0) await post(`orders/${body.id}/cancel`, {}, 'only')
      }
      let faults = 0
      const injectFaults = (pauseMs, machines) =>
        repeat(pauseMs, () => {
          faults++
          return breakForAWhile(pick(machines))
        })
      // Let every loop end even if one fails, so that none starts a process after the shop has been closed.
      const loops = [
        repeat(4000, deliver),
        ...Array.from({ length: BUYERS }, () => repeat(2000, buy)),
        injectFaults(8000, applications),
        injectFaults(20_000, nodes.slice(0, 2)),
        injectFaults(40_000, nodes.slice(2)), // so that the quorum is lost now and then
        injectFaults(30_000, [warehouse]),
      ]
      await Promise.allSettled(loops)
      await Promise.all(loops)

      const unsettled = "SELECT FROM orders WHERE status NOT IN ('paid', 'cancelled')"
      await waitUntil(async () => (await sql(unsettled)).length === 0, 'all orders are settled')
      const orders = await sql('SELECT id, variant, status FROM orders')
      const paid = orders.filter(({ status }) => status === 'paid')
      const { stock } = (await journal.insist(() => client.get('/api/v1/inventory/shirt'))).body
      const answers = {}
      for (const { status, code = status } of journal.answers) answers[code] = (answers[code] ?? 0) + 1
      t.diagnostic(JSON.stringify({ faults, ofEach: 2 * delivered, paid: paid.length, stock, answers }))

      for (const size of SIZES) {
        const sold = paid.filter(({ variant }) => variant === size).length
        assert.ok(sold > 0, `nothing was sold in ${size}`)
        assert.equal(sold + stock[size], 2 * delivered, size)
      }
      const charged = await sql('SELECT order_id AS id FROM payments WHERE NOT refunded')
      assert.deepEqual(charged.map(({ id }) => id).sort(), paid.map(({ id }) => id).sort())
      const lost = confirmed.filter((id) => !orders.some((order) => order.id === id))
      assert.deepEqual(lost, [])
      assert.equal(answers[500], undefined, applications.map(({ output }) => output).join(''))
    })
  }
})
