'use strict'

// Two processes sell the same stock. One reaches the nodes; the other does not, and has fallen back. So both hold "the lock" at
// once. With a row lock in the database they never oversell; without it they do.
// Cases from other projects: CortexReach/memory-lancedb-pro#879

const path = require('node:path')
const assert = require('node:assert/strict')
const { before, describe, test } = require('node:test')
const { openPool, usePostgres, Client } = require('./postgres')
const { Child } = require('../../../testbed/child')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')

const SELLER = path.join(__dirname, 'fixtures', 'seller.js')

describe('two processes, one of which does not reach the nodes', () => {
  const cluster = useCluster(3)
  const pg = usePostgres()

  before(async () => {
    const client = new Client(pg.url)
    await client.connect()
    await client.query('CREATE TABLE products (id int PRIMARY KEY, stock int NOT NULL)')
    await client.query('CREATE TABLE sales (id serial PRIMARY KEY, seller int NOT NULL)')
    await client.query('INSERT INTO products VALUES (1, 0)')
    await client.end()
  })

  async function stockShop(t, stock) {
    const pool = openPool(t, pg.url)
    await pool.query('UPDATE products SET stock = $1', [stock])
    await pool.query('TRUNCATE sales')
    return {
      waiting: async () => (await pool.query('SELECT 1 FROM pg_locks WHERE NOT granted')).rowCount > 0,
      count: async () => {
        const { rows } = await pool.query(
          'SELECT (SELECT stock FROM products) AS stock, (SELECT count(*)::int FROM sales) AS sold',
        )
        return rows[0]
      },
    }
  }

  async function startSeller(t, nodes, fallback, rowLock) {
    const sees = nodes.join() === cluster.urls.join()
    const child = new Child(SELLER, { args: [JSON.stringify({ nodes, url: pg.url, fallback, rowLock, sees })] })
    t.after(() => child.stop())
    await child.message((message) => message === 'ready', 60_000)
    return child
  }

  /** The same nodes, behind a network that refuses every connection. */
  async function startRefusingProxies(t) {
    const network = await startProxies(t, cluster)
    await Promise.all(network.map((proxy) => proxy.refuse()))
    return getUrls(network)
  }

  const waitForLock = (child) => child.message((message) => message.inside, 60_000)
  const waitForRead = (child) => child.message((message) => message.read !== undefined, 60_000)
  const waitForSale = async (child) => (await child.message((message) => message.done, 120_000)).done

  for (const fallback of ['local', 'postgres']) {
    describe(`fallback: ${fallback}`, () => {
      test(`a row lock prevents overselling when one process holds the Redis lock and another the ${fallback} fallback lock`, async (t) => {
        const { count, waiting } = await stockShop(t, 1)
        const sees = await startSeller(t, cluster.urls, fallback, true)
        const blind = await startSeller(t, await startRefusingProxies(t), fallback, true)
        sees.send('sell')
        assert.equal((await waitForLock(sees)).degraded, false)
        await waitForRead(sees)
        blind.send('sell')
        assert.equal((await waitForLock(blind)).degraded, true)
        await waitFor(waiting, { what: 'the second process waits for the row' })
        sees.send('go')
        assert.deepEqual(await waitForSale(sees), { isSold: true, degraded: false })
        assert.equal((await waitForRead(blind)).read, 0)
        blind.send('go')
        assert.deepEqual(await waitForSale(blind), { isSold: false, degraded: true })
        assert.deepEqual(await count(), { stock: 0, sold: 1 })
      })

      test(`without a row lock, an item is sold twice when one process holds the Redis lock and another the ${fallback} fallback lock`, async (t) => {
        const { count } = await stockShop(t, 1)
        const sees = await startSeller(t, cluster.urls, fallback, false)
        const blind = await startSeller(t, await startRefusingProxies(t), fallback, false)
        for (const child of [sees, blind]) {
          child.send('sell')
          await waitForLock(child)
          assert.equal((await waitForRead(child)).read, 1)
        }
        for (const child of [sees, blind]) {
          child.send('go')
          assert.equal((await waitForSale(child)).isSold, true)
        }
        assert.deepEqual(await count(), { stock: 0, sold: 2 })
      })
    })
  }
})
