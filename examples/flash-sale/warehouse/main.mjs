// The warehouse is a separate service, so it cannot join the shop's transactions. It reads an item's stock, works for a
// moment, and writes the new stock. Two concurrent requests for an item read the same stock, which is why the shop
// needs a lock.
//
// A request can outlive the lock under which it was sent, for example if the warehouse stalls. Each request therefore
// carries its lock's fencing token, and the warehouse refuses it once it has seen a larger one for the same item.

import { existsSync, mkdtempSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const { HOST, PORT = '3000', FOLDER = mkdtempSync(join(tmpdir(), 'warehouse-')), WORK_MS = '20' } = process.env

const STALE = { status: 409, body: { message: 'a request with a larger fencing token has arrived' } }
const NO_TOKEN = { status: 400, body: { message: 'the header Fencing-Token must be a whole number' } }

/**
 * Each item has a file with its stock, its bookings, and its `fence`, which is the largest token so far. Files are read
 * and written synchronously, so that no other request can come between the check of a token and the write.
 */
function read(item) {
  const file = join(FOLDER, item)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : { stock: 0, bookings: [], fence: 0 }
}

function write(item, record) {
  const copy = join(FOLDER, '.copy')
  writeFileSync(copy, JSON.stringify(record))
  renameSync(copy, join(FOLDER, item)) // so that a crash cannot leave half a file
}

async function book(item, quantities, token) {
  // Store the token with the read, so that no earlier request can change the stock that this one has read.
  const before = read(item)
  if (token < before.fence) return STALE
  write(item, { ...before, fence: token })

  const { stock, bookings, left, isChanged } = applyBookings(before, quantities)
  if (isChanged) {
    await sleep(WORK_MS * (0.5 + Math.random()))
    if (token < read(item).fence) return STALE
    write(item, { stock, bookings, fence: token })
  }
  return { status: 200, body: left }
}

/**
 * Books a quantity under each id. An id that is booked already stays as it is, which makes requests idempotent, and a
 * quantity of 0 removes its booking. `left` has the stock that was left after each booking. It omits the ids that are
 * not booked, because they were cancelled or there was not enough.
 */
function applyBookings(record, quantities) {
  const bookings = new Map(record.bookings)
  let { stock } = record
  let isChanged = false
  for (const [id, quantity] of Object.entries(quantities)) {
    if (quantity === 0 && bookings.has(id)) {
      stock += bookings.get(id).quantity
      bookings.delete(id)
      isChanged = true
    } else if (quantity !== 0 && !bookings.has(id) && quantity <= stock) {
      stock -= quantity
      bookings.set(id, { quantity, left: stock })
      isChanged = true
    }
  }

  const booked = Object.keys(quantities).filter((id) => bookings.has(id))
  const left = Object.fromEntries(booked.map((id) => [id, bookings.get(id).left]))
  return { stock, bookings: [...bookings], left, isChanged }
}

/** `GET /shirt` returns the stock of every size, and `POST /shirt/M` books items of one size. */
async function answer(request) {
  const [, product, size] = request.url.split('/')
  if (request.method === 'POST') {
    const token = request.headers['fencing-token'] ?? ''
    if (!/^\d+$/.test(token)) return NO_TOKEN
    const quantities = JSON.parse(Buffer.concat(await request.toArray()).toString())
    return book(`${product}:${size}`, quantities, Number(token))
  }

  const items = readdirSync(FOLDER).filter((item) => item.startsWith(`${product}:`))
  const stocks = items.sort().map((item) => [item.split(':')[1], read(item).stock])
  return { status: 200, body: Object.fromEntries(stocks) }
}

createServer(async (request, response) => {
  const { status, body } = await answer(request).catch(({ message }) => ({ status: 500, body: { message } }))
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}).listen(PORT, HOST, () => process.send?.({ port: PORT }))
process.once('disconnect', () => process.exit())
