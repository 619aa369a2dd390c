'use strict'

// The flash sale's warehouse, without the shop.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { load, waitUntil } = require('./built')

const MAIN = path.join(__dirname, '../../../examples/flash-sale/warehouse/main.mjs')
const FOREVER_MS = 600_000

/** Starts a warehouse that has one shirt, and has seen the token 1. */
async function openWarehouse(t, WORK_MS) {
  const { Application } = await load('shared/application.mjs')
  const { Client } = await load('shared/client.mjs')
  const FOLDER = fs.mkdtempSync(path.join(os.tmpdir(), 'warehouse-'))
  const file = path.join(FOLDER, 'shirt:M')
  fs.writeFileSync(file, JSON.stringify({ stock: 1, bookings: [], fence: 1 }))
  const warehouse = new Application(MAIN, { HOST: '127.0.0.1', FOLDER, WORK_MS })
  t.after(async () => {
    await warehouse.kill()
    fs.rmSync(FOLDER, { recursive: true })
  })
  await warehouse.launch()

  const client = new Client(warehouse)
  return {
    warehouse,
    book: (quantities, token) => client.post('/shirt/M', quantities, { 'fencing-token': String(token) }),
    readStock: async () => (await client.get('/shirt')).body.M,
    waitForToken: (token) =>
      waitUntil(() => JSON.parse(fs.readFileSync(file, 'utf8')).fence === token, `token ${token}`),
  }
}

test('the example warehouse treats a booking that is repeated after its cancellation as a new booking', async (t) => {
  const { book, readStock } = await openWarehouse(t, 1)
  assert.deepEqual((await book({ anna: 1 }, 2)).body, { anna: 0 })
  assert.deepEqual((await book({ anna: 0 }, 3)).body, {})
  assert.deepEqual((await book({ anna: 1 }, 4)).body, { anna: 0 })
  assert.equal(await readStock(), 0)

  await book({ anna: 0 }, 5)
  assert.deepEqual((await book({ ben: 1, anna: 1 }, 6)).body, { ben: 0 })
})

test('the example warehouse refuses a request if a larger fencing token arrives while the request is in progress', async (t) => {
  const { book, readStock, waitForToken } = await openWarehouse(t, 4000)
  const earlier = book({ anna: 1 }, 2)
  await waitForToken(2)
  assert.equal((await book({}, 3)).status, 200)
  assert.equal((await earlier).status, 409)
  assert.equal(await readStock(), 1)
})

test('the example warehouse refuses a request with a stale or missing fencing token, even after a crash', async (t) => {
  const { warehouse, book, waitForToken } = await openWarehouse(t, FOREVER_MS)
  const interrupted = book({ anna: 1 }, 10)
  await waitForToken(10)
  await warehouse.kill()
  await interrupted
  await warehouse.launch()

  assert.equal((await book({ ben: 1 }, 9)).status, 409)
  assert.equal((await book({ ben: 1 }, undefined)).status, 400)
})
