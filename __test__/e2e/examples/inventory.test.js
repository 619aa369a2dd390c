'use strict'

// examples/inventory works outside the repository with the packed package, and does what its README says.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { after, before, beforeEach, test } = require('node:test')
const { Pool, startPostgres } = require('../../integration/fallback/postgres')
const { pack, root, temporaryFolder } = require('../package/packed')
const { runCommand } = require('../../../scripts/support/command.mjs')
const { Child } = require('../../../testbed/child')
const { Cluster } = require('../../../testbed/cluster')
const { freePort } = require('../../../testbed/ports')
const { withTimeout } = require('../../../testbed/wait')
const { waitUntil } = require('./built')

/** The stock of each product in schema.sql. */
const STOCK = 30
const BUYERS = 100

const WARNING = /WARN \[InventoryService\] Redis is unavailable, so orders go on under the row lock alone/
const RECOVERY = 'a quorum of nodes votes again'

const folder = temporaryFolder('inventory')
const read = (file) => fs.readFileSync(path.join(folder, file), 'utf8')

const children = []
let cluster
let postgres
let db
let instances

before(async () => {
  await installExample()
  cluster = await Cluster.start(3)
  postgres = await startPostgres()
  db = new Pool({ connectionString: postgres.url })

  const addresses = { DATABASE_URL: postgres.url, REDIS_NODES: cluster.urls.join() }
  const settings = read('.env.example').replaceAll(/^(\w+)=.*/gm, (_, name) => `${name}=${addresses[name]}`)
  fs.writeFileSync(path.join(folder, '.env'), settings)
  instances = await Promise.all([startInstance(), startInstance()])
})

beforeEach(() => db.query(`DROP TABLE IF EXISTS orders, products; ${read('schema.sql')}`))

after(async () => {
  await Promise.all(children.map((child) => child.stop()))
  await db?.end()
  await Promise.all([postgres?.stop(), cluster?.stop()])
})

/** The copy includes node_modules, so that npm needs no registry. */
async function installExample() {
  fs.cpSync(path.join(root, 'examples/inventory'), folder, { recursive: true, verbatimSymlinks: true })

  const install = ['install', '--offline', '--include=dev', '--no-audit', pack().tarball]
  for (const args of [install, ['run', 'build']]) {
    const { code, output } = await runCommand('npm', args, { cwd: folder })
    assert.equal(code, 0, output)
  }
}

async function startInstance() {
  const port = await freePort()
  // Variables of our own environment would take precedence over .env.
  const env = { PORT: port, NO_COLOR: '1', DATABASE_URL: undefined, REDIS_NODES: undefined }
  const child = new Child(path.join(folder, 'dist/main.js'), { cwd: folder, env })
  children.push(child)

  async function request(method, route) {
    const response = await fetch(`http://127.0.0.1:${port}${route}`, { method })
    return { status: response.status, body: await response.json() }
  }

  /** On a slow machine, the wait for the lock can end first. The buyer then tries again, as the 409 asks. */
  async function order(product) {
    const answer = await request('POST', `/products/${product}/orders`)
    return answer.status === 409 ? order(product) : answer
  }

  const readLog = () => child.stdout + child.stderr

  await waitUntil(() => child.process.exitCode !== null || request('GET', '/products'), 'the instance has started')
  assert.equal(child.process.exitCode, null, readLog())
  return { order, readLog }
}

/**
 * Sends all buyers for a book while another transaction holds its row. `meanwhile` runs once the first buyer waits for
 * that row, and gets the transaction, which commits afterwards. Resolves with how often each status was answered.
 */
async function sendCrowd(meanwhile = () => {}) {
  const blocker = await db.connect()
  await blocker.query("BEGIN; SELECT FROM products WHERE id = 'book' FOR UPDATE")
  const answers = Promise.all(Array.from({ length: BUYERS }, (_, i) => instances[i % 2].order('book')))

  try {
    await waitUntil(async () => (await countBlocked()) > 0, 'a buyer waits for the row')
    await meanwhile(blocker)
  } finally {
    await blocker.query('COMMIT')
    blocker.release()
  }

  const counts = {}
  for (const { status } of await withTimeout(120_000, answers, 'all answers')) {
    counts[status] = (counts[status] ?? 0) + 1
  }
  return counts
}

/** Counts the connections that wait for a row lock. */
async function countBlocked() {
  const { rowCount } = await db.query("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'")
  return rowCount
}

async function assertSold(statuses, count) {
  assert.deepEqual(statuses, { ...(count > 0 && { 201: count }), 410: BUYERS - count })

  const { rows } = await db.query(
    "SELECT stock, (SELECT count(*)::int FROM orders) AS orders FROM products WHERE id = 'book'",
  )
  assert.deepEqual(rows, [{ stock: 0, orders: count }])
}

/** A stalled machine can make an instance fall back for a moment, so this waits until further orders use the nodes. */
async function waitUntilOnRedis() {
  for (const { order, readLog } of instances) {
    const isOnRedis = async () => {
      await order('book')
      return !WARNING.test(readLog().split(RECOVERY).at(-1))
    }
    await waitUntil(isOnRedis, 'the instance gets its locks from Redis')
  }
}

test('two instances of the inventory example sell exactly the stock when all three nodes are up', async () => {
  await assertSold(await sendCrowd(), STOCK)
  await waitUntilOnRedis()
})

test('the inventory example does not oversell when a process without the Redis lock changes the stock', async () => {
  const statuses = await sendCrowd((other) => other.query("UPDATE products SET stock = 0 WHERE id = 'book'"))

  await assertSold(statuses, 0)
})

test('buyers who wait for a lock in the inventory example leave the database pool free for other requests', async () => {
  await sendCrowd(async () => {
    for (const { order } of instances) {
      const { status } = await withTimeout(120_000, order('mug'), 'an order for another product')
      assert.equal(status, 201)
    }
    // It is one in all, unless a stall has made the instances fall back.
    assert.ok((await countBlocked()) <= instances.length)
  })
})

test('the inventory example answers 400 to a malformed id without asking for its lock, and 404 to an unknown one', async () => {
  const [{ order }] = instances
  // This id would be a valid key. It is taken, so a request that asked for its lock would not get a 400.
  await cluster.all('SET', 'lock:product:two words', 'taken')

  for (const id of ['x'.repeat(600), 'quorlock:book', 'book\0', 'two words']) {
    const { status } = await withTimeout(120_000, order(encodeURIComponent(id)), 'the order')
    assert.equal(status, 400, id)
  }
  assert.equal((await order('x'.repeat(64))).status, 404)
})

// The remaining tests kill nodes, so they come last.

test('two instances of the inventory example sell exactly the stock and keep using Redis when one node is killed', async () => {
  const statuses = await sendCrowd(() => cluster.servers[0].kill())

  await assertSold(statuses, STOCK)
  await waitUntilOnRedis()
})

test('two instances of the inventory example sell exactly the stock and log a warning when all three nodes are killed', async () => {
  const statuses = await sendCrowd(async () => {
    await Promise.all(cluster.servers.map((server) => server.kill()))
    await waitUntil(async () => (await countBlocked()) > 1, 'two buyers are inside the lock')
  })

  await assertSold(statuses, STOCK)
  for (const { readLog } of instances) await waitUntil(() => WARNING.test(readLog()), 'the warning')
  assert.match(read('README.md'), WARNING)
})
