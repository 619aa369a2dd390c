'use strict'

// Two processes of a real NestJS application (./shop) take orders over HTTP, and lock on three Redis servers.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const http = require('node:http')
const path = require('node:path')
const { describe, test } = require('node:test')
const { Child } = require('../../testbed/child')
const { waitFor } = require('../../testbed/wait')
const { startCluster } = require('../faults/fault')
const { needsRedis } = require('../helpers/platform')
const { PATIENT } = require('../helpers/timeouts')

const MAIN = path.join(__dirname, 'shop', 'dist', 'main.js')
const STOCK = 10

/** An order that wrongly gets past the lock would wait for the paused warehouse for ever. */
const ORDER_TIMEOUT_MS = 60_000

/**
 * Starts the system that the shops protect. It has `STOCK` of each item, and reserves one whenever it is told to. After
 * `pause()`, it answers nothing until `resume()`, which keeps an order inside its lock.
 */
async function startWarehouse(t) {
  const warehouse = { reserved: [], requestCount: 0 }
  let resumed
  warehouse.pause = () => {
    resumed = new Promise((resolve) => (warehouse.resume = resolve))
  }

  const server = http.createServer(async ({ method, url }, response) => {
    const item = url.slice(1)
    warehouse.requestCount += 1
    await resumed

    if (method === 'POST') warehouse.reserved.push(item)
    response.setHeader('connection', 'close')
    response.end(String(STOCK - warehouse.reserved.filter((reserved) => reserved === item).length))
  })
  t.after(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')

  warehouse.url = `http://127.0.0.1:${server.address().port}`
  return warehouse
}

async function startShop(t, settings) {
  const child = new Child(MAIN, { args: [JSON.stringify(settings)] })
  t.after(() => child.stop())
  const url = await child.message(undefined, 120_000)

  const order = async (route, item) => {
    const response = await fetch(`${url}/${route}/${item}`, {
      method: 'POST',
      headers: { connection: 'close' },
      signal: AbortSignal.timeout(ORDER_TIMEOUT_MS),
    })
    await response.text()
    return response.status
  }
  return { child, order }
}

async function startSystem(t) {
  const [cluster, warehouse] = await Promise.all([startCluster(t), startWarehouse(t)])
  const lockOptions = { ...PATIENT, nodes: cluster.urls, wait: 120_000, shutdownTimeout: 120_000 }
  const settings = { warehouseUrl: warehouse.url, lockOptions }
  const shops = await Promise.all([startShop(t, settings), startShop(t, settings)])
  return { cluster, warehouse, shops }
}

/** Sends four times as many orders as there are items, all at once, to both routes of both shops. */
async function assertSellsItsStock({ warehouse, shops }, item) {
  const orders = shops.flatMap((shop) =>
    ['service', 'decorator'].flatMap((route) => Array.from({ length: STOCK }, () => shop.order(route, item))),
  )
  const statuses = await Promise.all(orders)

  assert.deepEqual(statuses.toSorted(), [...Array(STOCK).fill(201), ...Array(3 * STOCK).fill(410)])
  assert.equal(warehouse.reserved.filter((reserved) => reserved === item).length, STOCK)
}

/** Resolves once an order is inside its lock. Its `status` settles after `warehouse.resume()`. */
async function startPausedOrder({ warehouse }, shop, item) {
  const { requestCount } = warehouse
  warehouse.pause()
  const status = shop.order('service', item)
  await waitFor(() => warehouse.requestCount > requestCount, { deadline: 120_000 })
  return { status }
}

describe('a NestJS application in two processes', needsRedis, () => {
  test('a flash sale sells exactly the stock while a quorum of the nodes is up, and answers 503 without one', async (t) => {
    const system = await startSystem(t)
    const { cluster, warehouse, shops } = system
    await assertSellsItsStock(system, 'book')

    await cluster.servers[0].kill()
    await assertSellsItsStock(system, 'pen')

    await cluster.servers[1].kill()
    assert.equal(await shops[0].order('impatient', 'ink'), 503)
    assert.ok(!warehouse.reserved.includes('ink'))
  })

  test('an order holds its lock against the other process, and finishes although its own process is shut down', async (t) => {
    const system = await startSystem(t)
    const [leaving, staying] = system.shops
    const running = await startPausedOrder(system, leaving, 'book')
    assert.equal(await staying.order('impatient', 'book'), 409)

    leaving.child.kill('SIGTERM')
    await waitFor(async () => (await leaving.order('no-such-route', 'book').catch(() => 'closed')) === 'closed')
    assert.equal(await staying.order('impatient', 'book'), 409)

    system.warehouse.resume()
    assert.equal(await running.status, 201)
    assert.equal(await staying.order('decorator', 'book'), 201)
    const { signal, stderr } = await leaving.child.ended
    assert.deepEqual({ signal, stderr }, { signal: 'SIGTERM', stderr: '' })
  })
})
