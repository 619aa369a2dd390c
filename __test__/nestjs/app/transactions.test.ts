// Locks within transactions of real Postgres: with the option `deferRelease`, the last book is sold once, however the decorators stand.
// Without it, two buyers get the book, so these tests can fail.
// Cases from other projects: Papooch/nestjs-cls#401, redisson/redisson#2183

import { strict as assert } from 'node:assert'
import { after, before, describe, test } from 'node:test'
import { Global, Injectable, Module } from '@nestjs/common'
import { ClsPluginTransactional, Transactional as TransactionalByCls, TransactionHost } from '@nestjs-cls/transactional'
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm'
import { ClsModule } from 'nestjs-cls'
import { RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { DataSource, type EntityManager } from 'typeorm'
import {
  addTransactionalDataSource,
  IsolationLevel,
  initializeTransactionalContext,
  runInTransaction,
  runOnTransactionComplete,
  StorageDriver,
  Transactional,
} from 'typeorm-transactional'
import { runOnTransactionEnd, TransactionEnd } from './recipes/transaction-end.js'
import { memory, postgres, start, waitFor } from './support.js'

const ROUNDS = 20
const BUYERS = 5
const LOCK = 'lock:book'

/** ../suite.js runs this file once for each storage driver of typeorm-transactional. */
const DRIVER = process.env.QUORLOCK_TEST_STORAGE_DRIVER as 'default' | 'ASYNC_LOCAL_STORAGE'

/**
 * Makes the commit of a sale take 10 ms. This server syncs nothing to the disk, so a commit would otherwise often end
 * before the next holder reads, and hide a lock that was released too early.
 */
const SLOW_COMMITS = `
  CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.01); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER slow_commit AFTER INSERT ON sales INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pause()`

/** Reads the stock, and writes what is left. Only a lock that lasts until the commit makes this right. */
async function sell(db: Pick<EntityManager, 'query'>) {
  const [{ stock }] = await db.query('SELECT stock FROM books')
  if (stock === 0) return
  await db.query('INSERT INTO sales DEFAULT VALUES')
  await db.query('UPDATE books SET stock = $1', [stock - 1])
}

let server: Awaited<ReturnType<typeof postgres>>
let db: DataSource

/** In how many rounds more than one buyer got the last book. */
async function countOversoldRounds(buy: () => Promise<unknown>, rounds = ROUNDS) {
  let wrong = 0
  for (let round = 0; round < rounds; round += 1) {
    await db.query('TRUNCATE books, sales')
    await db.query('INSERT INTO books VALUES (1)')
    await Promise.all(Array.from({ length: BUYERS }, buy))
    const [{ count }] = await db.query('SELECT count(*)::int FROM sales')
    assert.ok(count > 0)
    if (count > 1) wrong += 1
  }
  return wrong
}

@Module({})
class Database {}
Global()(Database)
const database = { module: Database, providers: [{ provide: DataSource, useFactory: () => db }], exports: [DataSource] }

describe('within a transaction', () => {
  before(async () => {
    server = await postgres()
    initializeTransactionalContext(DRIVER === 'default' ? undefined : { storageDriver: StorageDriver[DRIVER] })
    db = await new DataSource({
      type: 'postgres',
      ...server.options,
      username: server.options.user,
      poolSize: BUYERS + 1,
    }).initialize()
    addTransactionalDataSource(db)
    await db.query('CREATE TABLE books (stock int); CREATE TABLE sales (id serial)')
    await db.query(SLOW_COMMITS)
  })

  after(async () => {
    await db?.destroy()
    await server?.stop()
  })

  describe('typeorm-transactional', () => {
    const deferRelease = (release: () => void) => runOnTransactionComplete(release)

    @Injectable()
    class Shop {
      constructor(readonly redlock: RedlockService) {}

      @Transactional()
      @WithLock(LOCK, { ttl: 5000, maxHold: Infinity, deferRelease })
      async above() {
        await sell(db)
      }

      @WithLock(LOCK, { ttl: 5000 })
      @Transactional()
      async below() {
        await sell(db)
      }

      @WithLock(LOCK, { ttl: 5000, maxHold: Infinity, deferRelease })
      async locked() {
        await sell(db)
      }

      async around() {
        await runInTransaction(() => this.locked())
      }

      async call() {
        await runInTransaction(() =>
          this.redlock.withLock(LOCK, 5000, () => sell(db), { maxHold: Infinity, deferRelease }),
        )
      }

      @Transactional()
      @WithLock(LOCK, { ttl: 5000 })
      async wrong() {
        await sell(db)
      }
    }

    test('the last book is sold only once to concurrent buyers when the lock is held until typeorm-transactional commits', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Shop] })
      const shop = app.get(Shop)
      for (const way of ['above', 'below', 'around', 'call'] as const)
        assert.equal(await countOversoldRounds(() => shop[way]()), 0, way)
      await waitFor(() => app.get(RedlockService).stats().held === 0)
    })

    test('a method that holds its lock until the transaction ends releases it on rollback, and rejects if there is no transaction', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Shop] })
      const shop = app.get(Shop)
      await assert.rejects(
        runInTransaction(async () => {
          await shop.locked()
          assert.equal(app.get(RedlockService).stats().held, 1)
          throw new Error('no money')
        }),
        /no money/,
      )
      await waitFor(() => app.get(RedlockService).stats().held === 0)
      const [{ count }] = await db.query('SELECT count(*)::int FROM sales')
      await assert.rejects(shop.locked(), /Are you using @Transactional/)
      assert.deepEqual(await db.query('SELECT count(*)::int FROM sales'), [{ count }])
      assert.equal(app.get(RedlockService).stats().held, 0)
    })

    /** What a transaction in REPEATABLE READ does that begins with `first`. */
    const repeatableRead = (shop: Shop, first: () => Promise<unknown>, sellBook = () => sell(db)) =>
      runInTransaction(
        async () => {
          await first()
          await shop.redlock.withLock(LOCK, 5000, sellBook, { maxHold: Infinity, deferRelease })
        },
        { isolationLevel: IsolationLevel.REPEATABLE_READ },
      )

    test('a lock protects a REPEATABLE READ transaction only if the transaction reads nothing before acquiring it', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Shop] })
      const shop = app.get(Shop)
      const nothing = async () => {}
      const read = () => db.query('SELECT stock FROM books')
      assert.equal(await countOversoldRounds(() => repeatableRead(shop, nothing)), 0)

      const failures = new Set<unknown>()
      const buy = () => repeatableRead(shop, read).catch(({ code }) => failures.add(code))
      assert.equal(await countOversoldRounds(buy), 0, 'both change the same row')
      assert.deepEqual([...failures], ['40001'])

      const insertOnly = async () => {
        const [{ count }] = await db.query('SELECT count(*)::int FROM sales')
        if (count === 0) await db.query('INSERT INTO sales DEFAULT VALUES')
      }
      assert.equal(await countOversoldRounds(() => repeatableRead(shop, nothing, insertOnly)), 0)
      assert.notEqual(await countOversoldRounds(() => repeatableRead(shop, read, insertOnly)), 0, 'each adds a row')
    })

    test('locking the same key twice in one transaction fails with an error that says so', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Shop] })
      const shop = app.get(Shop)
      const again = () => shop.redlock.withLock(LOCK, 5000, () => {}, { maxHold: Infinity, deferRelease, wait: 10 })
      await assert.rejects(
        runInTransaction(() => shop.locked().then(again)),
        { code: 'ERR_LOCK_CONTENDED', message: /this process/ },
      )
    })

    test("the writes of a batch survive the rollback of its callers' transactions", async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })] })
      const record = app
        .get(RedlockService)
        .batch(LOCK, 5000, (buyers) => buyers.map(() => db.query('INSERT INTO sales DEFAULT VALUES')))
      const recordAndFail = async () => {
        await record()
        throw new Error('no money')
      }

      await db.query('TRUNCATE sales')
      await Promise.all(
        Array.from({ length: BUYERS }, () => assert.rejects(runInTransaction(recordAndFail), /no money/)),
      )
      assert.deepEqual(await db.query('SELECT count(*)::int FROM sales'), [{ count: BUYERS }])
    })

    test('a batch with a transaction of its own sells the last book only once to callers in transactions', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })] })
      const sellOne = async () => [await runInTransaction(() => sell(db))]
      const buy = app.get(RedlockService).batch(LOCK, 5000, sellOne, { max: 1 })

      assert.equal(await countOversoldRounds(() => runInTransaction(() => buy())), 0)
    })

    test('without deferRelease, a lock inside typeorm-transactional lets the last book be sold twice', async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Shop] })
      assert.notEqual(await countOversoldRounds(() => app.get(Shop).wrong()), 0)
    })
  })

  describe('@nestjs-cls/transactional', () => {
    const deferRelease = (release: () => void) =>
      runOnTransactionEnd(TransactionHost.getInstance<TransactionalAdapterTypeOrm>().tx, release)

    @Injectable()
    class Shop {
      constructor(readonly host: TransactionHost<TransactionalAdapterTypeOrm>) {}

      @TransactionalByCls()
      @WithLock(LOCK, { ttl: 5000, maxHold: Infinity, deferRelease })
      async above() {
        await sell(this.host.tx)
      }

      @WithLock(LOCK, { ttl: 5000, maxHold: Infinity, deferRelease })
      @TransactionalByCls()
      async below() {
        await sell(this.host.tx)
      }

      @WithLock(LOCK, { ttl: 5000, maxHold: Infinity, deferRelease })
      async locked() {
        await sell(this.host.tx)
      }

      async around() {
        await this.host.withTransaction(() => this.locked())
      }

      @TransactionalByCls()
      @WithLock(LOCK, { ttl: 5000 })
      async wrong() {
        await sell(this.host.tx)
      }
    }

    const cls = () =>
      ClsModule.forRoot({
        plugins: [
          new ClsPluginTransactional({
            imports: [database],
            adapter: new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource }),
          }),
        ],
      })

    test('the last book is sold only once to concurrent buyers when the lock is held until @nestjs-cls/transactional commits', async (t) => {
      const imports = [database, cls(), RedlockModule.forRoot({ nodes: memory() })]
      const app = await start(t, { imports, providers: [Shop, TransactionEnd] })
      const shop = app.get(Shop)
      for (const way of ['above', 'below', 'around'] as const)
        assert.equal(await countOversoldRounds(() => shop[way]()), 0, way)
      await waitFor(() => app.get(RedlockService).stats().held === 0)
    })

    test('without deferRelease, a lock inside @nestjs-cls/transactional lets the last book be sold twice', async (t) => {
      const imports = [database, cls(), RedlockModule.forRoot({ nodes: memory() })]
      const app = await start(t, { imports, providers: [Shop] })
      assert.notEqual(await countOversoldRounds(() => app.get(Shop).wrong()), 0)
    })
  })
})
