// Measures orders through the HTTP endpoint of shop.mjs, as the buyers see them. It writes its section of RESULTS.md, and
// copies the rates and percentiles into the README.

import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { json } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { Cluster } from '../testbed/cluster.js'
import { RedisServer } from '../testbed/redis-server.js'
import { withTimeout } from '../testbed/wait.js'
import { startProcess } from './forked.mjs'
import { OURS, titleOf } from './libraries.mjs'
import { mapValues, medians, percentile, showProgress, sum, textTable, thousands } from './measurements.mjs'
import { describeMachine, describeRun, tableOf, writeReadme, writeSection } from './results.mjs'

const HEADING = 'Orders through NestJS'
const SHOP_FILE = fileURLToPath(new URL('./shop.mjs', import.meta.url))
const LIBRARIES = [OURS, 'redlock-4', 'redis-semaphore']
const SHOPS = 4
const BUYERS = 32
const WORK_MS = 2
const TTL_MS = 10_000
/** More than a window can sell, so that every order does the same work. */
const STOCK = 1_000_000
/** How long the orders that are open at the end of a window may take, before the measurement fails. */
const MAX_DRAIN_MS = 30_000

/** Many products come first, because their higher rate warms up the processes sooner. That takes thousands of orders each. */
const SALES = [
  { name: `${BUYERS} products`, products: BUYERS, isPipelined: true, warmUpWindows: 10 },
  { name: 'one product', products: 1, isPipelined: false, warmUpWindows: 1 },
]

export async function benchOrders({ isQuick }) {
  const settings = isQuick ? { rounds: 1, windowMs: 300 } : { rounds: 7, windowMs: 2500 }
  const machine = describeMachine(LIBRARIES.slice(1))
  const results = await measureAll(settings)

  const rows = (title, format) =>
    SALES.map((sale) => [`${title}, ${sale.name}`, ...LIBRARIES.map((id) => format(results.get(sale).get(id)))])
  const summary = [
    ['', ...LIBRARIES.map(titleOf)],
    ...rows('orders per second', ({ rate }) => thousands(rate)),
    ...rows('99th percentile', ({ p99Ms }) => `${thousands(p99Ms)} ms`),
  ]
  const table = [
    ...summary,
    ...rows('50th percentile', ({ p50Ms }) => `${thousands(p50Ms)} ms`),
    ...rows('refusals', ({ refusals }) => thousands(refusals)),
  ]
  console.log(`\n${textTable(table)}`)
  if (isQuick) return

  writeResults({ table, machine, settings })
  writeReadme(HEADING, summary)
  console.log('written: benchmarks/RESULTS.md, the orders in README.md')
}

/** @returns {Promise<Map<object, Map<string, object>>>} sale -> library -> figures */
async function measureAll(settings) {
  const cluster = await Cluster.start()
  const database = await RedisServer.start()
  const shops = new Map()
  for (const id of LIBRARIES) {
    shops.set(id, await Promise.all(Array.from({ length: SHOPS }, () => startProcess(SHOP_FILE, []))))
  }

  const results = new Map()
  for (const sale of SALES) results.set(sale, await measureSale(sale, { cluster, database, shops }, settings))

  for (const run of [...shops.values()].flat()) run.kill()
  await Promise.all([cluster.stop(), database.stop()])
  return results
}

/** The libraries take turns, so a slow minute of the machine affects all of them. */
async function measureSale(sale, { cluster, database, shops }, { rounds, windowMs }) {
  const { name, products, isPipelined, warmUpWindows } = sale
  const setup = { nodes: cluster.urls, databaseUrl: database.url, ttl: TTL_MS, workMs: WORK_MS, products, isPipelined }
  const endpoints = new Map()
  for (const [id, processes] of shops)
    endpoints.set(id, await Promise.all(processes.map((run) => run('listen', id, setup))))

  const windows = mapValues(shops, () => [])
  for (let round = 0; round < warmUpWindows + rounds; round++) {
    for (const [id, urls] of endpoints) {
      const figures = await measureWindow(id, { urls, database, products, windowMs })
      if (round >= warmUpWindows) windows.get(id).push(figures)
      showProgress(`${id}, ${name}: ${thousands(figures.rate)} orders/s`)
    }
  }

  // A median would hide refusals that happen in only a few windows.
  return mapValues(windows, (all) => ({ ...medians(all), refusals: sum(all.map(({ refusals }) => refusals)) }))
}

async function measureWindow(id, { urls, database, products, windowMs }) {
  await database.command('DEL', 'stock')
  for (let product = 0; product < products; product++) await database.command('HSET', 'stock', product, STOCK)

  const agent = new Agent({ keepAlive: true })
  const orders = []
  const deadline = performance.now() + windowMs
  const buy = async (_, buyer) => {
    while (performance.now() < deadline) orders.push(await placeOrder(urls[buyer % SHOPS], buyer, agent))
  }
  await withTimeout(windowMs + MAX_DRAIN_MS, Promise.all(Array.from({ length: BUYERS }, buy)), `the orders with ${id}`)
  agent.destroy()

  const stocks = await database.command('HVALS', 'stock')
  const taken = sum(stocks.map((stock) => STOCK - stock))
  if (taken !== orders.length) throw new Error(`${id} sold ${orders.length} items, but the stock fell by ${taken}`)

  const durationsMs = orders.map(({ sentAt, answeredAt }) => answeredAt - sentAt)
  return {
    rate: (orders.filter(({ answeredAt }) => answeredAt <= deadline).length / windowMs) * 1000,
    p50Ms: percentile(durationsMs, 50),
    p99Ms: percentile(durationsMs, 99),
    refusals: sum(orders.map(({ refusals }) => refusals)),
  }
}

/** Avoids `fetch`, which would take more CPU time away from the shops. */
async function placeOrder(url, buyer, agent) {
  const sentAt = performance.now()
  const options = { method: 'POST', agent, headers: { 'content-type': 'application/json' } }
  const [response] = await once(request(url, options).end(JSON.stringify({ buyer })), 'response')
  if (response.statusCode !== 201) throw new Error(`an order failed with status ${response.statusCode}`)

  const { refusals } = await json(response)
  return { sentAt, answeredAt: performance.now(), refusals }
}

function writeResults({ table, machine, settings }) {
  writeSection(HEADING, [
    `${BUYERS} buyers order over HTTP from ${SHOPS} NestJS processes with Express. An order locks its product on three Redis ` +
      `servers, reads the stock from a fourth, waits for ${WORK_MS} ms in place of other work, and writes the new stock. ` +
      '`npm run bench -- orders` measures only this section.',
    tableOf(table),
    [
      '- **The load:** each buyer orders again as soon as it has an answer, so a slower library receives fewer orders. With ' +
        `${BUYERS} products, each buyer has its own, so nobody waits for a lock. Rates and percentiles are medians of ` +
        `${settings.rounds} windows of ${settings.windowMs / 1000} s, interleaved between the libraries, after a warm-up.`,
      '- **Percentiles** are response times. An order that is still open at the end of a window is awaited, and counts with its ' +
        'whole time, but not towards the rate. No new orders compete with it then, so a longer sale could have longer waits.',
      `- **Settings:** the TTL is ${TTL_MS / 1000} s, and retries have their defaults. quorlock's \`withLock\` queues for up to 25 s, ` +
        "redlock retries 10 times about 200 ms apart, and redis-semaphore's `RedlockMutex` retries every 10 ms for 10 s. Other " +
        `delays would give other results on one product. With ${BUYERS} products, the other libraries use ioredis's auto-pipelining.`,
      '- **Refusals:** how often a library gave up, in all windows together. The endpoint then asks again, and the response time ' +
        'includes all attempts. A refusal by quorlock would fail the measurement.',
      '- **Nothing was oversold:** in every window, the stock fell by exactly the number of confirmed orders.',
    ].join('\n'),
    describeRun(machine),
  ])
}
