import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { startMariadb } from '../../../recipes/mariadb.js'
import { assertSurvivesRestarts } from '../restart.mjs'

/** Starts an application with a database. With `transactional`, it sets up typeorm-transactional, too. */
async function startShop({ startApp, require }, providers, { transactional = false } = {}) {
  const { DataSource } = require('typeorm')
  const db = await new DataSource({ type: 'postgres' }).initialize() // pg reads PGHOST and so on

  if (transactional) {
    const library = require('typeorm-transactional')
    library.initializeTransactionalContext()
    library.addTransactionalDataSource(db)
  }
  const app = await startApp({ providers: [{ provide: DataSource, useValue: db }, ...providers] })
  return { app, db }
}

async function assertSoldOnce(db, buy) {
  const results = await Promise.allSettled(Array.from({ length: 5 }, buy))
  const outcomes = results.map(({ reason }) => reason?.message ?? 'sold')

  assert.deepEqual(outcomes.sort(), ['sold', ...Array(4).fill('sold out')])
  assert.deepEqual(await db.query('SELECT book FROM sales'), [{ book: 'novel' }])
}

/** Calls `takeBook` in a transaction of `orm`, and then within one and two savepoints. `query` runs a statement. */
async function assertLockedUntilCommit(db, orm, takeBook, query) {
  const nest = (work) => (tx) => tx.transaction(work)

  for (const work of [takeBook, nest(takeBook), nest(nest(takeBook))]) {
    await db.query('TRUNCATE sales; UPDATE books SET stock = 1')
    await assertSoldOnce(db, () =>
      orm.transaction(async (tx) => {
        await work(tx)
        await query(tx, 'SELECT pg_sleep(0.1)') // if the lock had ended, the next buyer would get in now
      }),
    )
  }
}

/** Five transactions read from MariaDB, as if to learn the key, and then try to buy the last book. */
async function countSalesAfterRead(knex, takeBook, options) {
  await knex('sales').delete()
  await knex('books').update({ stock: 1 })

  const transactions = await Promise.all(Array.from({ length: 5 }, () => knex.transaction(options)))
  for (const tx of transactions) await tx('books').first()
  for (const tx of transactions) {
    await takeBook(tx, 'novel').catch((error) => assert.equal(error.message, 'sold out'))
    await tx.commit()
  }
  return (await knex('sales')).length
}

async function assertMariadbNeedsReadCommitted(takeBook, { require }) {
  const server = await startMariadb()
  const knex = require('knex')({ client: 'mysql2', connection: { uri: server.url } })
  try {
    await knex.raw("CREATE TABLE books AS SELECT 'novel' AS id, 1 AS stock")
    await knex.raw('CREATE TABLE sales (book text)')

    assert.equal(await countSalesAfterRead(knex, takeBook, { isolationLevel: 'read committed' }), 1)
    assert.equal(await countSalesAfterRead(knex, takeBook, {}), 5, 'the default isolation level oversells')
  } finally {
    await server.stop()
  }
}

export default {
  // The sample has ended its pool by now, so this loads a copy without its own purchases.
  'buy.mjs': async (_sample, tools) => {
    const file = tools.require.resolve('./buy.mjs')
    const [definitions] = readFileSync(file, 'utf8').split('const results =')
    writeFileSync(file.replace(/buy\.mjs$/, 'service.mjs'), `${definitions}\nexport { buy }`)

    const { buy } = await tools.load('./service.mjs')
    await assertSurvivesRestarts(tools, 'books', () => buy('novel'))
  },

  'books.service.ts': async ({ BooksService }, tools) => {
    const { app, db } = await startShop(tools, [BooksService])
    await assertSoldOnce(db, () => app.get(BooksService).buy('novel'))
  },

  'shop.service.ts': async ({ ShopService }, tools) => {
    const { app, db } = await startShop(tools, [ShopService], { transactional: true })
    await assertSoldOnce(db, () => app.get(ShopService).buy('novel'))
  },

  'checkout.service.ts': async ({ CheckoutService }, tools) => {
    const { app, db } = await startShop(tools, [CheckoutService], { transactional: true })
    await assertSoldOnce(db, () => app.get(CheckoutService).checkOut(new Set(['novel'])))

    const takeBook = () => app.get(CheckoutService).takeBook('novel')
    const { runInTransaction } = tools.require('typeorm-transactional')
    const orm = { transaction: (work) => runInTransaction(() => work(db.manager)) }
    await assertLockedUntilCommit(db, orm, takeBook, (manager, sql) => manager.query(sql))
  },

  // The page shows the whole recipe as a sample of its own, so that the next sample can import it.
  'transaction-end.ts': () => {
    const read = (file) =>
      readFileSync(new URL(`../../../../../${file}`, import.meta.url), 'utf8').replaceAll(/\s+|,(?=\s*[)\]}])/g, '')
    assert.ok(read('docs/guide/transactions.md').includes(read('examples/recipes/transaction-end.ts')))
  },

  'cart.service.ts': async ({ CartService }, tools) => {
    const { TransactionEnd } = await tools.load('./transaction-end.js')
    const { app, db } = await startShop(tools, [CartService, TransactionEnd])
    const takeBook = (manager) => app.get(CartService).takeBook(manager, 'novel')

    await assertLockedUntilCommit(db, db, takeBook, (manager, sql) => manager.query(sql))
  },

  'take-book.mjs': async ({ takeBook }, tools) => {
    const { db } = await startShop(tools, [])
    const knex = tools.require('knex')({ client: 'pg', connection: process.env.DATABASE_URL })

    await assertLockedUntilCommit(
      db,
      knex,
      (tx) => takeBook(tx, 'novel'),
      (tx, sql) => tx.raw(sql),
    )
    await assertMariadbNeedsReadCommitted(takeBook, tools)
  },
}
