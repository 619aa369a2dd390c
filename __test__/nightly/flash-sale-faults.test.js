'use strict'

// Buyers order and cancel for ten minutes, while shop processes, lock nodes and the warehouse are killed and frozen at
// random. Stock is scarce, so that many orders compete for the last item of a size.

const assert = require('node:assert/strict')
const { randomInt } = require('node:crypto')
const { describe, test } = require('node:test')
const { sleep } = require('../../testbed/wait')
const { load, open, waitUntil } = require('../e2e/examples/built')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { Watchdog } = require('./watchdog')

const RUN_MS = 10 * 60_000
const SIZES = ['XS', 'S', 'M', 'L', 'XL']
const BUYERS = 10
/** Longer than both the locks' TTL and the timeout of a request to the warehouse. */
const LONGEST_FAULT_MS = 8000

const LIMITS = {
  // A request waits for its lock for 25 s, and twice for the warehouse for 5 s. The rest allows for a fault and for the
  // database, but stays below the minute after which the client would ask another process.
  unansweredMs: 50_000,
  // Faults can follow each other, and each costs a buyer one more retry, with a backoff of up to 12 s.
  refusedMs: 3 * 60_000,
  // The report has to come before the test runner ends this file, after 20 minutes.
  totalMs: 18 * 60_000,
}

/**
 * Killing or freezing a shop process ends its requests, and so would hide one that hangs. A fault therefore waits while
 * its process has a request older than this. Younger requests are still hit, since faults have to meet work in progress,
 * so a single hang can go unnoticed if a fault follows it that closely.
 */
const SUSPICIOUS_AFTER_MS = 3000

const pick = (list) => list[randomInt(list.length)]

async function breakForAWhile(machine, name, watchdog) {
  while (watchdog.longestSilenceMs(machine) > SUSPICIOUS_AFTER_MS) {
    watchdog.signal.throwIfAborted()
    await sleep(50)
  }

  const [begin, end] = pick([
    ['pause', 'resume'],
    ['kill', 'launch'],
  ])
  await watchdog.track(`${begin}() of ${name}`, machine[begin]())
  await sleep(randomInt(LONGEST_FAULT_MS))
  await watchdog.track(`${end}() of ${name}`, machine[end]())
}

/** Starts the shop until test `t` ends, and lets the watchdog see its requests, its queries and its teardown. */
async function openWatchedShop(t, env, watchdog) {
  const { startShop } = await load('flash-sale/warehouse/start.mjs')
  const start = (main) => startShop({ main, processes: 3, workMs: 300, env })
  const scope = { after: (tearDown) => t.after(() => watchdog.track('the teardown', tearDown())) }
  const shop = await watchdog.track('the start', open(scope, 'flash-sale', start))

  const processes = new Map(shop.applications.map((application, i) => [application, `shop process ${i + 1}`]))
  processes.set(shop.warehouse, 'the warehouse')
  watchdog.watch(shop.client, processes)

  const names = new Map([...processes, ...shop.nodes.map((node, i) => [node, `lock node ${i + 1}`])])
  for (const [machine, name] of names) {
    const stop = machine.stop.bind(machine)
    machine.stop = () => watchdog.track(`stop() of ${name}`, stop())
  }
  return { ...shop, names, sql: (text) => watchdog.track(text, shop.sql(text)) }
}

describe('under random kills and freezes, paid orders and stock add up for every size', SIDE_BY_SIDE, () => {
  for (const BATCH_ORDERS of ['true', 'false']) {
    test(`the flash sale's paid orders plus remaining stock equal the delivered stock despite random kills and freezes, with BATCH_ORDERS=${BATCH_ORDERS}`, async (t) => {
      const { Journal } = await load('shared/journal.mjs')
      const watchdog = new Watchdog(`BATCH_ORDERS=${BATCH_ORDERS}`, LIMITS)
      const shop = await openWatchedShop(t, { NODE_ENV: 'production', BATCH_ORDERS }, watchdog)
      const { applications, client, names, nodes, sql, warehouse } = shop
      const journal = new Journal()
      const get = (path) => watchdog.insist(`GET ${path}`, journal, () => client.get(`/api/v1/${path}`))
      const post = (path, body, key) => {
        const send = () => client.post(`/api/v1/${path}`, body, { 'idempotency-key': key })
        return watchdog.insist(`POST ${path} ${JSON.stringify(body)}`, journal, send)
      }
      const repeat = async (pauseMs, step) => {
        while (journal.now() < RUN_MS && !watchdog.signal.aborted) {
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
          const machine = pick(machines)
          return breakForAWhile(machine, names.get(machine), watchdog)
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
      await Promise.all(loops.map((loop) => loop.catch((error) => watchdog.abort(error))))
      watchdog.signal.throwIfAborted()

      const unsettled = "SELECT FROM orders WHERE status NOT IN ('paid', 'cancelled')"
      const settled = waitUntil(async () => (await sql(unsettled)).length === 0, 'all orders are settled')
      await watchdog.track('the settling of all orders', settled)
      const orders = await sql('SELECT id, variant, status FROM orders')
      const paid = orders.filter(({ status }) => status === 'paid')
      const { stock } = (await get('inventory/shirt')).body
      const answers = {}
      for (const { status, code = status } of journal.answers) answers[code] = (answers[code] ?? 0) + 1
      const slowestMs = Math.round(Math.max(...journal.answers.map(({ ms }) => ms)))
      t.diagnostic(JSON.stringify({ faults, ofEach: 2 * delivered, paid: paid.length, stock, answers, slowestMs }))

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
