// The load test (`--load`). It injects one fault after another, and sends a group of buyers before, during and after
// each. Only the last group is larger than the remaining stock, so the sale cannot end before the faults do.

import { join } from 'node:path'
import pg from 'pg'
import { getStateAfter, sleep } from '../../../testbed/wait.js'
import { countIntruders } from '../../shared/exclusion.mjs'
import { Journal, TIMES } from '../../shared/journal.mjs'
import { bar, countAnswers, listChecks, startProgress, table } from '../../shared/text.mjs'
import { startShop } from '../warehouse/start.mjs'
import { sendBuyers } from './buyers.mjs'
import { checkSale, countSales } from './checks.mjs'

const MAIN = join(import.meta.dirname, '../dist/main.js')
const PRODUCT = 'shirt'
const SIZES = ['XS', 'S', 'M', 'L', 'XL']
/** The buyers of a group arrive within this time. */
const ARRIVALS_MS = 1000

/** Each of these begins a fault, and resolves with the function that repairs it. */
const FAULTS = {
  'a lock node is frozen': ({ nodes }) => {
    nodes[0].pause()
    return () => nodes[0].resume()
  },
  'a lock node is killed and wiped': async ({ nodes }) => {
    await nodes[1].kill()
    return () => nodes[1].launch()
  },
  'a process is killed': async ({ applications }) => {
    await applications[1].kill()
    return () => applications[1].launch()
  },
}

/**
 * Resolves with the exit code. `patienceMs` is how long the run waits for a group's responses or for the payments,
 * before it goes on and lets the checks say what is missing.
 */
export async function runLoad({ buyers, items, main = MAIN, patienceMs = 120_000 }) {
  console.log(`${buyers} buyers, ${items} items, payments of 0.5 s, 3 processes, 3 lock nodes`)
  const shop = await startShop({ main, processes: 3, env: { NODE_ENV: 'production' } })
  const database = new pg.Pool({ connectionString: shop.env.DATABASE_URL, max: 1 })
  const query = async (text) => (await database.query(text)).rows
  try {
    const delivered = await deliver(shop, items)
    const { journal, outcomes, faults } = await sell(shop, { buyers, items, patienceMs })
    const whole = { name: 'the whole sale', from: 0, to: journal.now() }

    const intruders = await countIntruders(shop, 'lock:item:nothing:M', orderNothing)

    const paidBy = journal.now() + patienceMs
    const isPaying = async () => (await query("SELECT FROM orders WHERE status <> 'paid'")).length > 0
    while (journal.now() < paidBy && (await isPaying())) await sleep(50)
    const { stock } = (await new Journal().insist(() => shop.client.get(`/api/v1/inventory/${PRODUCT}`))).body
    const exitCodes = await Promise.all(shop.applications.map((application) => application.stop()))
    const orders = await query('SELECT id, user_id AS "userId", variant, status FROM orders')
    const charged = (await query('SELECT order_id AS id FROM payments WHERE NOT refunded')).map(({ id }) => id)

    const rows = [...faults, whole].map((period) => {
      const sold = countSales(outcomes, period)
      return [
        period.name,
        sold,
        Math.round((1000 * sold) / (period.to - period.from)),
        ...journal.responseTimes(period),
      ]
    })
    console.log(`\n${countAnswers(journal.answers)}\n\n${table([['while', 'sold', 'a second', ...TIMES], ...rows])}\n`)
    const checks = checkSale({ delivered, stock, orders, charged, outcomes, faults, intruders, exitCodes, journal })
    console.log(listChecks(checks))
    if (checks.every(({ ok }) => ok)) return 0
    for (const { output } of shop.applications) console.error(output)
    return 1
  } finally {
    await database.end()
    await shop.close()
  }
}

/** Orders a product that has no stock. That needs the lock like any order, but leaves nothing behind. */
function orderNothing(client) {
  const body = { userId: 'inspector', productId: 'nothing', variant: 'M', quantity: 1 }
  return client.post('/api/v1/orders', body, { 'idempotency-key': 'nothing' })
}

/** Spreads the items over the sizes, and resolves with the number of each. */
async function deliver({ client }, items) {
  const quantities = SIZES.map((size, i) => [size, Math.ceil((items - i) / SIZES.length)])
  const send = (size, quantity) =>
    client.post(`/api/v1/inventory/${PRODUCT}`, { variants: [size], quantity }, { 'idempotency-key': size })
  await Promise.all(quantities.map(([size, quantity]) => new Journal().insist(() => send(size, quantity))))
  return Object.fromEntries(quantities)
}

async function sell(shop, { buyers, items, patienceMs }) {
  const journal = new Journal()
  const order = (buyer) => {
    const body = { userId: `buyer-${buyer}`, productId: PRODUCT, variant: SIZES[buyer % SIZES.length], quantity: 1 }
    return shop.client.post('/api/v1/orders', body, { 'idempotency-key': 'sale' })
  }
  const crowd = []
  const outcomes = []
  const progress = startProgress(() => {
    const sold = countSales(outcomes, {})
    return `${bar(sold / items)}  ${sold}/${items} sold, ${journal.answers.length} answers`
  })

  /** Resolves when half of the group has its response, so that whatever comes next hits the orders of the others. */
  const sendGroup = async (size) => {
    const group = sendBuyers({ first: crowd.length, end: crowd.length + size, order, journal, during: ARRIVALS_MS })
    crowd.push(...group.map(async (outcome) => outcomes.push(await outcome)))
    await getStateAfter(patienceMs, Promise.all(group.slice(0, Math.ceil(size / 2))))
  }

  const groupSize = Math.floor(items / (2 * Object.keys(FAULTS).length + 1))
  const faults = []
  for (const [name, begin] of Object.entries(FAULTS)) {
    await sendGroup(groupSize)
    const repair = await begin(shop)
    const fault = await journal.during(name, () => sendGroup(groupSize))
    await repair()
    faults.push({ ...fault, repairedAt: journal.now() })
  }
  await sendGroup(buyers - crowd.length)
  await Promise.all(crowd)
  progress.end()
  return { journal, outcomes, faults }
}
