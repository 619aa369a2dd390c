import assert from 'node:assert/strict'
import { startMariadb } from '../../../recipes/mariadb.js'
import { assertLockedUntilCommit, startShop } from '../shop.mjs'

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
