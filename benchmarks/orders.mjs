// Measures orders through the HTTP endpoint of shop.mjs, as the buyers see them. It writes its section of RESULTS.md, and
// copies the medians into the README.

import { connect } from 'node:net'
import { join } from 'node:path'
import { Cluster } from '../testbed/cluster.js'
import { RedisServer } from '../testbed/redis-server.js'
import { withTimeout } from '../testbed/wait.js'
import { startProcess } from './forked.mjs'
import { NO_LOCK, OURS, titleOf } from './libraries.mjs'
import { AGAINST_BEST, compareWithBest, median, percentile, sum, takeTurns, withQuartiles } from './measurements.mjs'
import { showProgress, textTable, thousands } from './output.mjs'
import { describeMachine, describeRun, tableOf, writeReadme, writeSection } from './results.mjs'

const HEADING = 'Orders through NestJS'
const SHOP_FILE = join(import.meta.dirname, 'shop.mjs')
const PEERS = ['redlock-4', 'redis-semaphore']
const CONTENDERS = [OURS, ...PEERS, NO_LOCK]
const SHOPS = 4
const BUYERS = 32
const WORK_MS = 2
const TTL_MS = 10_000
/** More than a window can sell, so that every order does the same work. */
const STOCK = 1_000_000
/** How long the orders that are open at the end of a window may take, before the measurement fails. */
const MAX_DRAIN_MS = 30_000
/** The warm-up takes turns too, and gives each contender the same number of orders in each. */
const WARM_UP_TURNS = 10

/** Many products come first, because their higher rate warms up the processes sooner. Without a lock, one product oversells. */
const MANY = { name: `${BUYERS} products`, products: BUYERS, isPipelined: true, ids: CONTENDERS, warmUpOrders: 40_000 }
const ONE = { name: 'one product', products: 1, isPipelined: false, ids: [OURS, ...PEERS], warmUpOrders: 640 }

export async function benchOrders({ isQuick }) {
  const settings = isQuick
    ? { rounds: 1, windowMs: 300, warmsUp: false }
    : { rounds: 21, windowMs: 1500, warmsUp: true }
  const machine = describeMachine(PEERS)

  const header = [...CONTENDERS.map(titleOf), AGAINST_BEST]
  const sales = await measureAll(settings)
  const table = [['', ...header], ...[...sales].flatMap(describeSale)]

  console.log(`\n${textTable(table)}`)
  if (isQuick) return

  writeResults({ table, machine, settings })
  writeReadme(HEADING, [['', ...header], ...summarize(sales)])
  console.log('written: benchmarks/RESULTS.md, the orders in README.md')
}

/** @returns {Promise<Map<object, Map<string, object[]>>>} sale -> contender -> the figures of each round */
async function measureAll(settings) {
  const cluster = await Cluster.start()
  const database = await RedisServer.start()
  const shops = new Map()
  for (const id of CONTENDERS) {
    shops.set(id, await Promise.all(Array.from({ length: SHOPS }, () => startProcess(SHOP_FILE))))
  }

  const sales = new Map()
  for (const sale of [MANY, ONE]) sales.set(sale, await measureSale(sale, { cluster, database, shops }, settings))

  for (const run of [...shops.values()].flat()) run.kill()
  await Promise.all([cluster.stop(), database.stop()])
  return sales
}

async function measureSale(sale, { cluster, database, shops }, { rounds, windowMs, warmsUp }) {
  const { name, products, isPipelined, ids, warmUpOrders } = sale
  const setup = { nodes: cluster.urls, databaseUrl: database.url, ttl: TTL_MS, workMs: WORK_MS, products, isPipelined }
  const ports = new Map()
  for (const id of ids) ports.set(id, await Promise.all(shops.get(id).map((run) => run('listen', id, setup))))

  const isWarm = (orders) => orders.length >= warmUpOrders / WARM_UP_TURNS / BUYERS
  await takeTurns(ids, warmsUp ? WARM_UP_TURNS : 0, async (id) => {
    await fillStock(database, products)
    await sendBuyers(ports.get(id), isWarm)
  })

  return takeTurns(ids, rounds, async (id) => {
    const figures = await measureWindow(id, { ports: ports.get(id), database, products, windowMs })
    showProgress(`${id}, ${name}: ${thousands(figures.rate)} orders/s`)
    return figures
  })
}

function fillStock(database, products) {
  const fields = Array.from({ length: products }, (_, product) => [product, STOCK])
  return database.command('DEL', 'stock').then(() => database.command('HSET', 'stock', ...fields.flat()))
}

async function measureWindow(id, { ports, database, products, windowMs }) {
  await fillStock(database, products)

  const deadline = performance.now() + windowMs
  const buying = sendBuyers(ports, () => performance.now() >= deadline)
  const orders = await withTimeout(windowMs + MAX_DRAIN_MS, buying, `the orders with ${id}`)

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

/** Lets each buyer order until `isDone(itsOrders)`, and resolves with all orders. */
async function sendBuyers(ports, isDone) {
  const buyers = Array.from({ length: BUYERS }, (_, buyer) => buy(ports[buyer % SHOPS], buyer, isDone))
  return (await Promise.all(buyers)).flat()
}

/** Uses a plain socket, because an HTTP client would take a good part of the machine, and so hide the differences. */
async function buy(port, buyer, isDone) {
  const body = JSON.stringify({ buyer })
  const headers = [
    'POST /orders HTTP/1.1',
    'host: shop',
    'content-type: application/json',
    `content-length: ${body.length}`,
  ]
  const request = `${headers.join('\r\n')}\r\n\r\n${body}`

  const socket = connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1')
  const orders = []
  let sentAt = performance.now()
  let response = ''
  socket.write(request)

  for await (const chunk of socket) {
    response += chunk
    if (!response.endsWith('}')) continue
    if (!response.startsWith('HTTP/1.1 201')) throw new Error(`an order has failed: ${response}`)

    const { refusals } = JSON.parse(response.slice(response.lastIndexOf('{')))
    orders.push({ sentAt, answeredAt: performance.now(), refusals })
    if (isDone(orders)) return orders

    sentAt = performance.now()
    response = ''
    socket.write(request)
  }
  throw new Error('a shop has closed its connection')
}

/** A row of a table. `format` gets the figures of one contender in all rounds. */
function rowOf(title, windows, format, ratio = '') {
  return [title, ...CONTENDERS.map((id) => (windows.has(id) ? format(windows.get(id)) : 'oversells')), ratio]
}

/** A row of orders per second. `format` gets the rates of one contender. */
function rowOfRates(title, windows, format) {
  const ratesOf = (id) => pick(windows.get(id), 'rate')
  const ratio = compareWithBest(ratesOf(OURS), PEERS.map(ratesOf))
  return rowOf(`orders per second, ${title}`, windows, (rounds) => format(pick(rounds, 'rate')), ratio)
}

const pick = (rounds, figure) => rounds.map((round) => round[figure])
const formatMs = (ms) => `${thousands(ms)} ms`

function summarize(sales) {
  return [
    ...[MANY, ONE].map((sale) => rowOfRates(sale.name, sales.get(sale), (rates) => thousands(median(rates)))),
    rowOf(`99th percentile, ${ONE.name}`, sales.get(ONE), (rounds) => formatMs(median(pick(rounds, 'p99Ms')))),
  ]
}

function describeSale([{ name }, windows]) {
  return [
    rowOfRates(name, windows, (rates) => withQuartiles(rates, thousands)),
    rowOf(`50th percentile, ${name}`, windows, (rounds) => formatMs(median(pick(rounds, 'p50Ms')))),
    rowOf(`99th percentile, ${name}`, windows, (rounds) => formatMs(median(pick(rounds, 'p99Ms')))),
    rowOf(`refusals, ${name}`, windows, (rounds) => thousands(sum(pick(rounds, 'refusals')))),
  ]
}

function writeResults({ table, machine, settings }) {
  writeSection(HEADING, [
    `${BUYERS} buyers order over HTTP from ${SHOPS} NestJS processes with Express. An order locks its product on three Redis ` +
      `servers, reads the stock from a fourth, waits for ${WORK_MS} ms in place of other work, and writes the new stock. ` +
      "quorlock runs the README's code: the injected `RedlockService` with its default options, and a function that checks its " +
      '`signal`. `npm run bench -- orders` measures only this section.',
    tableOf(table),
    [
      `- **The rounds:** the figures are medians of ${settings.rounds} windows of ${settings.windowMs / 1000} s, with their ` +
        'quartiles in brackets. The contenders take turns in rotating order, and each ratio compares windows of the same round. ' +
        `Before that, each contender serves ${thousands(MANY.warmUpOrders)} orders to warm up.`,
      '- **The load:** each buyer orders again as soon as it has an answer, so a slower library receives fewer orders. With ' +
        `${BUYERS} products, each buyer has its own, so nobody waits for a lock.`,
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
