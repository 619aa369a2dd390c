'use strict'

// With the documented statements for fencing tokens, each store refuses the reads and writes of an earlier holder.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { pathToFileURL } = require('node:url')
const { FallbackLock, Redlock } = require('../../..')
const { Client, startPostgres } = require('../../integration/fallback/postgres')
const { loadTool, resolveTool } = require('../../../testbed/peers')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')
const { createSuiteScope } = require('../../helpers/suite')
const { readSamples } = require('../docs/samples')
const { startMariadb } = require('./mariadb')

const mysql = loadTool('mysql2/promise')
const { QueryTypes } = loadTool('sequelize')

const root = path.join(__dirname, '../../..')
const GUIDE = 'docs/guide/fencing-tokens.md'
const MYSQL_RECIPE = 'docs/recipes/mysql.md'

const readPage = (page) => fs.readFileSync(path.join(root, page), 'utf8')

/** Returns `statement`, which must be on the page, although it may be wrapped differently there. */
function fromPage(page, statement) {
  const unwrap = (text) => text.replaceAll(/\s+/g, ' ')
  assert.ok(unwrap(readPage(page)).includes(unwrap(statement)), `${page} does not have: ${statement}`)
  return statement
}

const TABLE = 'CREATE TABLE products (id int PRIMARY KEY, stock int NOT NULL, fence bigint NOT NULL DEFAULT 0)'

/** Sells one item as the page advises for a degraded lock. `adapt` translates a statement, and the values stay the same. */
async function sellDegraded({ select, change }, id, adapt = (statement) => statement) {
  const [, read, write] = readPage(GUIDE).match(/^## Write without a token[\s\S]*?```sql\n(.*)\n(.*)/m)
  fromPage(GUIDE, 'The first takes `[id]`, and the second `[stock, id]`')

  await change('BEGIN', [])
  const [{ stock }] = await select(adapt(read), [id])
  await change(adapt(write), [stock - 1, id])
  await change('COMMIT', [])
}

const toMysql = (statement) => statement.replaceAll(/\$\d/g, '?')

/** `select` resolves with the rows of a statement, and `change` with the number of rows that the client reports. */
async function createMysqlStore({ select, change }) {
  const claim = fromPage(MYSQL_RECIPE, 'UPDATE products SET fence = ? WHERE id = ? AND fence <= ?;')
  const read = fromPage(MYSQL_RECIPE, 'SELECT stock FROM products WHERE id = ? AND fence = ?;')
  const write = fromPage(MYSQL_RECIPE, 'UPDATE products SET stock = ? WHERE id = ? AND fence = ?;')
  await change(TABLE, [])
  return {
    create: (id, stock) => change('INSERT INTO products (id, stock) VALUES (?, ?)', [id, stock]),
    async read(id, token) {
      await change(claim, [token, id, token])
      const rows = await select(read, [id, token])
      return rows[0]?.stock ?? null
    },
    write: async (id, token, stock) => (await change(write, [stock, id, token])) === 1,
    sellDegraded: (id) => sellDegraded({ select, change }, id, toMysql),
  }
}

function importSequelizeSample() {
  const { code } = readSamples([MYSQL_RECIPE]).find(({ name }) => name === 'database.mjs')
  const resolved = code.replace("'sequelize'", JSON.stringify(pathToFileURL(resolveTool('sequelize'))))
  return import(`data:text/javascript,${encodeURIComponent(resolved)}`)
}

// Each function starts a server. `read` resolves with the stock, or with null if the store refuses. `write` resolves with
// true, or with false if the store refuses.
const stores = {
  async Postgres(suite) {
    const read = fromPage(GUIDE, 'UPDATE products SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING stock')
    const write = fromPage(GUIDE, 'UPDATE products SET stock = $1 WHERE id = $2 AND fence = $3')
    const server = await startPostgres()
    suite.after(() => server.stop())
    const db = new Client(server.url)
    suite.after(() => db.end())
    await db.connect()
    await db.query(TABLE)
    const run = async (sql, values) => (await db.query(sql, values)).rows
    return {
      create: (id, stock) => db.query('INSERT INTO products (id, stock) VALUES ($1, $2)', [id, stock]),
      read: async (id, token) => (await db.query(read, [token, id])).rows[0]?.stock ?? null,
      write: async (id, token, stock) => (await db.query(write, [stock, id, token])).rowCount === 1,
      sellDegraded: (id) => sellDegraded({ select: run, change: run }, id),
    }
  },

  async 'MariaDB with mysql2'(suite) {
    const server = await startMariadb()
    suite.after(() => server.stop())
    const db = await mysql.createConnection(server.url)
    suite.after(() => db.end())
    return createMysqlStore({
      select: async (sql, values) => (await db.execute(sql, values))[0],
      change: async (sql, values) => (await db.execute(sql, values))[0].affectedRows,
    })
  },

  async 'MariaDB with Sequelize'(suite) {
    const server = await startMariadb()
    suite.after(() => server.stop())
    process.env.DATABASE_URL = server.url
    const { sequelize } = await importSequelizeSample()
    suite.after(() => sequelize.close())
    const run = (type) => (sql, replacements) => sequelize.query(sql, { type, replacements, logging: false })
    return createMysqlStore({ select: run(QueryTypes.SELECT), change: run(QueryTypes.BULKUPDATE) })
  },

  async Redis(suite) {
    const script = fs.readFileSync(path.join(root, 'examples/recipes/fence.lua'), 'utf8')
    const server = await RedisServer.start()
    suite.after(() => server.stop())
    const run = (...args) => server.command('EVAL', script, 1, ...args)
    return {
      create: (id, stock) => server.command('HSET', id, 'stock', stock),
      async read(id, token) {
        const stock = await run(id, token)
        return stock && Number(stock)
      },
      write: async (id, token, stock) => (await run(id, token, stock)) === String(stock),
    }
  },
}

for (const [name, start] of Object.entries(stores)) {
  describe(`the documented fencing check for ${name}`, () => {
    const suite = createSuiteScope()
    let store
    before(async () => {
      store = await start(suite)
    })

    test(`the documented fencing check for ${name} lets one holder read and write several times`, async () => {
      await store.create(1, 100)
      assert.equal(await store.read(1, 9), 100)
      for (const stock of [99, 98, 98]) assert.equal(await store.write(1, 9, stock), true)
      assert.equal(await store.read(1, 9), 98)
    })

    test(`the documented fencing check for ${name} refuses an earlier holder once a later holder has read`, async () => {
      await store.create(2, 100)
      assert.equal(await store.read(2, 9), 100)
      assert.equal(await store.read(2, 10), 100)
      assert.equal(await store.write(2, 9, 1), false)
      assert.equal(await store.read(2, 9), null)
      assert.equal(await store.read(2, 10), 100)
    })

    test(`the documented fencing check for ${name} refuses reads and writes with token -1, which a local fallback lock carries`, async () => {
      await store.create(3, 100)
      assert.equal(await store.read(3, -1), null)
      assert.equal(await store.write(3, -1, 1), false)
      assert.equal(await store.read(3, 1), 100)
    })

    if (name === 'Redis') return

    test(`the documented write without a token in ${name} stops an earlier holder, but none after the outage`, async (t) => {
      const server = await RedisServer.start()
      t.after(() => server.stop())
      const redlock = new FallbackLock(new Redlock({ nodes: server.url, fencing: true }), 'local')
      t.after(() => redlock.close())
      const getToken = (wait = 60_000) => redlock.withLock('product', 5000, (lock) => lock.fencingToken, { wait })

      await store.create(4, 100)
      const earlier = await getToken()
      assert.equal(await store.read(4, earlier), 100)

      await server.kill()
      await waitFor(() => !redlock.stats().hasQuorum)
      assert.equal(await getToken(0), -1)
      for (let i = 0; i < 20; i += 1) await store.sellDegraded(4)
      assert.equal(await store.write(4, earlier, 99), false)

      await server.restart()
      await waitFor(() => redlock.stats().hasQuorum)
      const later = await getToken()
      assert.equal(await store.read(4, later), 80)
      assert.equal(await store.write(4, later, 79), true)
    })
  })
}
