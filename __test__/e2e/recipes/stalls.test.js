'use strict'

// When Redis stalls until a lock has expired, somebody else may take its key. From then on, the samples on transactions
// and stacked locks must not write.
//
// Each test holds up a call at some step, stalls its own Redis until the lock is lost, and then lets the call go on.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { pathToFileURL } = require('node:url')
const { buildService } = require('./build')
const { readSamples, root, withNodes } = require('../docs/samples')
const { createSuiteScope, SIDE_BY_SIDE } = require('../../helpers/suite')
const { PATIENT } = require('../../helpers/timeouts')
const { Client, startPostgres } = require('../../integration/fallback/postgres')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')

const GUIDE = 'docs/guide/transactions.md'
const TRANSACTION_PAGES = [GUIDE, 'docs/recipes/typeorm.md', 'docs/recipes/knex.md']
const DEADLINE_MS = 60_000

/** With the default wait, a slow machine could end a waiting call before the stall is over. */
const OPTIONS = { ...PATIENT, wait: 120_000 }

describe('while Redis stalls until a lock has expired', SIDE_BY_SIDE, () => {
  const suite = createSuiteScope()
  let built
  let requireInProject
  let db
  let transactionalDb

  before(async () => {
    const services = ['shop.service.ts', 'checkout.service.ts', 'cart.service.ts', 'product.service.ts', 'product.ts']
    built = buildService(services, [...TRANSACTION_PAGES, 'docs/guide/read-write-locks.md'])
    requireInProject = createRequire(path.join(built, 'main.js'))

    const postgres = await startPostgres()
    suite.after(() => postgres.stop())
    const { host, user, database } = new Client(postgres.url)
    Object.assign(process.env, { PGHOST: host, PGUSER: user, PGDATABASE: database })

    db = await openDataSource()
    const [, schema] = /^```sql\n(.*?)^```$/ms.exec(fs.readFileSync(path.join(root, GUIDE), 'utf8'))
    await db.query(schema)
    await db.query('CREATE TABLE variants (id text PRIMARY KEY, stock int NOT NULL, product text)')

    const { initializeTransactionalContext, addTransactionalDataSource } = requireInProject('typeorm-transactional')
    initializeTransactionalContext()
    transactionalDb = addTransactionalDataSource(await openDataSource())
  })

  async function openDataSource() {
    const { DataSource } = requireInProject('typeorm')
    const dataSource = await new DataSource({ type: 'postgres' }).initialize()
    suite.after(() => dataSource.destroy())
    return dataSource
  }

  const load = (file) => import(pathToFileURL(path.join(built, file)).href)

  /**
   * The server stops after the suite, not after its test, because of a bug in Node.js: right after a `stat` of a socket,
   * as when a server's folder is removed, it does not follow symbolic links, and another test could not load its packages.
   */
  async function startRedis() {
    const redis = await RedisServer.start()
    suite.after(() => redis.stop())
    return redis
  }

  /** Starts an application whose providers are the classes that `files` export. The first of them is the `service`. */
  async function startService(t, files, dataSource) {
    const { Module } = requireInProject('@nestjs/common')
    const { NestFactory } = requireInProject('@nestjs/core')
    const { RedlockModule, RedlockService } = requireInProject('quorlock/nestjs')
    const { DataSource } = requireInProject('typeorm')

    const exported = (await Promise.all(files.map(load))).flatMap(Object.values)
    const classes = exported.filter((value) => String(value).startsWith('class '))
    const redis = await startRedis()

    class AppModule {}
    Module({
      imports: [RedlockModule.forRoot({ nodes: redis.url, ...OPTIONS })],
      providers: [...classes, { provide: DataSource, useValue: dataSource }],
    })(AppModule)
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
    t.after(() => app.close())

    return { redis, redlock: app.get(RedlockService), service: app.get(classes[0]) }
  }

  /** Loads a JavaScript sample without its own purchases, and with its `redlock` and these `names` as further exports. */
  async function startScript(t, name, names = []) {
    const redis = await startRedis()
    const { code } = readSamples(TRANSACTION_PAGES).find((sample) => sample.name === name)
    const [withoutPurchases] = code.split('const results =')
    const patient = withoutPurchases.replace('new Redlock({', `$& ...${JSON.stringify(OPTIONS)},`)
    const definitions = withNodes(patient, [new URL(redis.url).host])
    fs.writeFileSync(path.join(built, name), `${definitions}\nexport { redlock, ${names.join()} }`)

    const sample = await load(name)
    t.after(() => sample.redlock.close({ timeout: 0 }))
    return { redis, ...sample }
  }

  /**
   * Lets `call` run into the `obstacle`, stalls Redis until the call has lost its lock on `key`, and removes the obstacle.
   * The call must then fail with a LockLostError.
   */
  async function assertStopsAfterStall({ redis, redlock }, { obstacle, key }, call) {
    const lostKeys = new Set()
    redlock.on('lost', (event) => lostKeys.add(event.key))

    const outcome = call().then(
      () => 'no error',
      (error) => error.code ?? error,
    )
    try {
      await waitFor(obstacle.isReached, { deadline: DEADLINE_MS })
      redis.pause()
      await waitFor(() => lostKeys.has(key), { deadline: DEADLINE_MS })
    } finally {
      redis.resume()
      await obstacle.remove()
    }

    assert.equal(await outcome, 'ERR_LOCK_LOST')
  }

  /** Stops a call that has one lock, and then wants `key`. */
  async function blockKey(redlock, key) {
    const lock = await redlock.acquire(key, 60_000)
    const isReached = () => redlock.stats().held === 2 && redlock.stats().waiting === 1
    return { isReached, remove: () => lock.release() }
  }

  /** Stops a transaction that has read the book's stock, and is about to change it. */
  async function blockRow(book) {
    const blocker = db.createQueryRunner()
    await blocker.startTransaction()
    const [{ pid }] = await blocker.query('SELECT pg_backend_pid() AS pid FROM books WHERE id = $1 FOR UPDATE', [book])

    const findBlocked = () => db.query('SELECT FROM pg_stat_activity WHERE $1 = ANY(pg_blocking_pids(pid))', [pid])
    return {
      isReached: async () => (await findBlocked()).length > 0,
      remove: () => blocker.rollbackTransaction().then(() => blocker.release()),
    }
  }

  /** Stops the code that awaits `pass()`. */
  function createGate() {
    let open
    return {
      pass: () =>
        new Promise((resolve) => {
          open = resolve
        }),
      isReached: () => open !== undefined,
      remove: () => open?.(),
    }
  }

  const addBooks = (books) => db.query('INSERT INTO books SELECT unnest($1::text[]), 1', [books])
  const countSales = async (books) => (await db.query('SELECT FROM sales WHERE book = ANY($1)', [books])).length

  async function assertPurchaseRollsBack(instance, book, buy) {
    await addBooks([book])
    const fault = { obstacle: await blockRow(book), key: `lock:book:${book}` }
    await assertStopsAfterStall(instance, fault, () => buy(book))
    assert.equal(await countSales([book]), 0)

    await buy(book)
    assert.equal(await countSales([book]), 1)
  }

  /** The first book's lock expires while the cart waits for that of the second. */
  async function assertCartRollsBack(instance, cart, checkOut) {
    const books = [`${cart}-1`, `${cart}-2`]
    await addBooks(books)
    const [firstKey, secondKey] = books.map((book) => `lock:book:${book}`)
    const fault = { obstacle: await blockKey(instance.redlock, secondKey), key: firstKey }
    await assertStopsAfterStall(instance, fault, () => checkOut(new Set(books)))
    assert.equal(await countSales(books), 0)

    await checkOut(new Set(books))
    assert.equal(await countSales(books), 2)
  }

  test('the transaction of buy.mjs rolls back', async (t) => {
    const script = await startScript(t, 'buy.mjs', ['buy', 'pool'])
    t.after(() => script.pool.end())
    await assertPurchaseRollsBack(script, 'pg', script.buy)
  })

  test('the transaction of books.service.ts rolls back', async (t) => {
    const app = await startService(t, ['books.service.js'], db)
    await assertPurchaseRollsBack(app, 'typeorm', (book) => app.service.buy(book))
  })

  test('the transaction of shop.service.ts rolls back', async (t) => {
    const app = await startService(t, ['shop.service.js'], transactionalDb)
    await assertPurchaseRollsBack(app, 'transactional', (book) => app.service.buy(book))
  })

  test('the cart of checkout.service.ts rolls back', async (t) => {
    const app = await startService(t, ['checkout.service.js'], transactionalDb)
    await assertCartRollsBack(app, 'transactional', (books) => app.service.checkOut(books))
  })

  test('the cart of cart.service.ts rolls back', async (t) => {
    const app = await startService(t, ['cart.service.js', 'transaction-end.js'], db)
    await assertCartRollsBack(app, 'typeorm', (books) => app.service.checkOut(books))
  })

  test('the cart of take-book.mjs rolls back', async (t) => {
    const script = await startScript(t, 'take-book.mjs')
    const knex = requireInProject('knex')({ client: 'pg', connection: {} })
    t.after(() => knex.destroy())
    await assertCartRollsBack(script, 'knex', (books) => script.checkOut(knex, books))
  })

  test('a sale of product.service.ts stops waiting for a restock', async (t) => {
    const app = await startService(t, ['product.service.js'], db)
    const fault = { obstacle: await blockKey(app.redlock, 'lock:product:shirt'), key: 'lock:variant:shirt:red' }
    await assertStopsAfterStall(app, fault, () => app.service.sell('shirt', 'red'))
  })

  /** Runs `use` with a product that has one variant of the same name, and checks that its stock stays as it is. */
  async function assertStockStays(id, use) {
    await db.query('INSERT INTO variants VALUES ($1, 1, $1)', [id])
    await use(id)
    assert.deepEqual(await db.query('SELECT stock FROM variants WHERE id = $1', [id]), [{ stock: 1 }])
  }

  test('a sale of the product recipe stops waiting for a restock', async (t) => {
    const app = await startService(t, ['product.js'], db)
    const fault = { obstacle: await blockKey(app.redlock, 'lock:product:hat'), key: 'lock:variant:hat' }
    await assertStockStays('hat', (id) => assertStopsAfterStall(app, fault, () => app.service.sell(id, id)))
  })

  test('a sale of the product recipe that has read the stock does not change it', async (t) => {
    const gate = createGate()
    const slowReads = {
      query: (sql, values) => db.query(sql, values).finally(() => /^SELECT/.test(sql) && gate.pass()),
    }
    const app = await startService(t, ['product.js'], slowReads)
    const fault = { obstacle: gate, key: 'lock:product:cap' } // the method can only check its inner lock
    await assertStockStays('cap', (id) => assertStopsAfterStall(app, fault, () => app.service.sell(id, id)))
  })

  test('a restock of the product recipe does not write what it has counted', async (t) => {
    const gate = createGate()
    const count = () => gate.pass().then(() => 99)
    const app = await startService(t, ['product.js'], db)
    const fault = { obstacle: gate, key: 'lock:product:tie' }
    await assertStockStays('tie', (id) => assertStopsAfterStall(app, fault, () => app.service.restock(id, count)))
  })
})
