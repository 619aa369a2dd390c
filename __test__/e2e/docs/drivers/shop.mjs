// The bookshop that the samples on transactions share.

import assert from 'node:assert/strict'

/** Starts an application with a database. With `transactional`, it sets up typeorm-transactional, too. */
export async function startShop({ startApp, require }, providers, { transactional = false } = {}) {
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

export async function assertSoldOnce(db, buy) {
  const results = await Promise.allSettled(Array.from({ length: 5 }, buy))
  const outcomes = results.map(({ reason }) => reason?.message ?? 'sold')

  assert.deepEqual(outcomes.sort(), ['sold', ...Array(4).fill('sold out')])
  assert.deepEqual(await db.query('SELECT book FROM sales'), [{ book: 'novel' }])
}

/** Calls `takeBook` in a transaction of `orm`, and then within one and two savepoints. `query` runs a statement. */
export async function assertLockedUntilCommit(db, orm, takeBook, query) {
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
