'use strict'

// The schema and the services of docs/recipes/prisma.md do what the page says, and the traps that it warns of are real.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { pathToFileURL } = require('node:url')
const { makeWorkspace, readSamples, root } = require('../../e2e/docs/samples')
const { compile } = require('../../../testbed/compilers')
const { useCluster } = require('../../../testbed/cluster')
const { sleep, waitFor } = require('../../../testbed/wait')
const { PATIENT } = require('../../helpers/timeouts')
const { openPool, usePostgres } = require('../fallback/postgres')
const { generateClient } = require('./generate')

const PAGE = 'docs/recipes/prisma.md'
const KEY = 'lock:book:novel'
const TABLE = 'CREATE TABLE "Book" (id text PRIMARY KEY, stock int NOT NULL, fence bigint NOT NULL DEFAULT 0)'

/** A stalled machine can exceed Prisma's default limits for a transaction. */
const withLongTimeouts = (code) =>
  code.replace('super({', '$& transactionOptions: { maxWait: 60_000, timeout: 60_000 },')

/** Builds the page in a project of its own. Resolves with the samples' exports, and `load`, which imports a package there. */
async function buildRecipe() {
  const { folder } = makeWorkspace({
    '.': ['@types'],
    'testbed/packages/tools': ['@nestjs', '@nestjs-cls', '@prisma', 'nestjs-cls', 'reflect-metadata', 'rxjs'],
  })

  const [, schema] = fs.readFileSync(path.join(root, PAGE), 'utf8').match(/^```prisma\n(.*?)^```$/ms)
  fs.mkdirSync(path.join(folder, 'prisma'))
  fs.writeFileSync(path.join(folder, 'prisma/schema.prisma'), schema)
  // Prisma reads from this file how the client must import its modules.
  fs.writeFileSync(path.join(folder, 'tsconfig.json'), '{ "compilerOptions": { "module": "nodenext" } }')
  generateClient(folder)

  const samples = readSamples([PAGE])
  for (const { name, code } of samples) fs.writeFileSync(path.join(folder, 'src', name), withLongTimeouts(code))
  const files = samples.map(({ name }) => `src/${name}`)
  const decorators = ['--experimentalDecorators', '--emitDecoratorMetadata']
  const flags = ['--ignoreConfig', ...decorators, '--exactOptionalPropertyTypes', 'false']
  compile('typescript', files, { cwd: folder, skipLibCheck: true, flags, outDir: 'built' })

  // Some packages have a second copy for CommonJS, whose classes are not those that the samples inject.
  const loader = path.join(folder, 'load.mjs')
  fs.writeFileSync(loader, 'export const load = (name) => import(name)')

  const recipe = { ...(await import(pathToFileURL(loader))) }
  for (const file of files) {
    Object.assign(recipe, await import(pathToFileURL(path.join(folder, 'built', file.replace(/ts$/, 'js')))))
  }
  return recipe
}

describe('the Prisma recipe', () => {
  const cluster = useCluster(1)
  const postgres = usePostgres()
  let recipe

  before(async () => {
    recipe = await buildRecipe()
  })

  /** Starts an application with all services of the page, and five copies of the novel. */
  async function startShop(t, { fencing = true } = {}) {
    const { load, BooksService, CheckoutService, PrismaService, StockService } = recipe
    const { RedlockModule, RedlockService } = await load('quorlock/nestjs')
    const { ClsModule } = await load('nestjs-cls')
    const { ClsPluginTransactional } = await load('@nestjs-cls/transactional')
    const { TransactionalAdapterPrisma } = await load('@nestjs-cls/transactional-adapter-prisma')

    const db = openPool(t, postgres.url)
    await db.query(`DROP TABLE IF EXISTS "Book"; ${TABLE}; INSERT INTO "Book" VALUES ('novel', 5)`)
    process.env.DATABASE_URL = postgres.url

    const database = { module: class Database {}, global: true, providers: [PrismaService], exports: [PrismaService] }
    const adapter = new TransactionalAdapterPrisma({ prismaInjectionToken: PrismaService })
    const shop = {
      module: class Shop {},
      imports: [
        RedlockModule.forRoot({ nodes: cluster.urls, ...PATIENT, wait: 120_000, fencing, shutdownTimeout: 8000 }),
        database,
        ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] }),
      ],
      providers: [BooksService, CheckoutService, StockService],
    }
    const { NestFactory } = await load('@nestjs/core')
    const app = await NestFactory.createApplicationContext(shop, { logger: ['error'], abortOnError: false })
    t.after(() => app.close())

    return {
      app,
      db,
      books: app.get(BooksService),
      checkout: app.get(CheckoutService),
      prisma: app.get(PrismaService),
      redlock: app.get(RedlockService),
      stock: app.get(StockService),
      readStock: async () => (await db.query('SELECT stock FROM "Book"')).rows[0].stock,
    }
  }

  for (const [name, buy] of Object.entries({
    $transaction: ({ books }) => books.buy('novel'),
    '@Transactional()': ({ checkout }) => checkout.checkOut('novel'),
  })) {
    test(`the Prisma recipe sells only the five books in stock when twenty buyers each run ${name} inside the lock`, async (t) => {
      const shop = await startShop(t)

      const results = await Promise.allSettled(Array.from({ length: 20 }, () => buy(shop)))

      const outcomes = results.map(({ reason }) => reason?.message ?? 'sold')
      assert.deepEqual(outcomes.sort(), [...Array(5).fill('sold'), ...Array(15).fill('sold out')])
      assert.equal(await shop.readStock(), 0)
    })

    test(`the Prisma recipe rolls back ${name} if its lock is lost between the read and the write`, async (t) => {
      const shop = await startShop(t)
      const blocker = await shop.db.connect()
      await blocker.query('BEGIN; SELECT FROM "Book" FOR UPDATE')

      const refused = assert.rejects(buy(shop), { code: 'ERR_LOCK_LOST' })
      await waitFor(async () => (await shop.db.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount > 0)
      await shop.redlock.close({ timeout: 0 })
      await blocker.query('ROLLBACK').finally(() => blocker.release())

      await refused
      assert.equal(await shop.readStock(), 5)
    })
  }

  test("waiting for a lock inside Prisma's $transaction counts towards the timeout of the transaction", async (t) => {
    const { prisma, redlock } = await startShop(t)
    const holder = await redlock.acquire(KEY, 60_000)

    const sellInLock = (tx) => redlock.withLock(KEY, 5000, () => recipe.sell(tx, 'novel'))
    const refused = assert.rejects(prisma.$transaction(sellInLock, { timeout: 100 }), { code: 'P2028' })
    await waitFor(() => redlock.stats().waiting === 1)
    await sleep(200) // longer than the timeout of the transaction
    await holder.release()

    await refused
  })

  test('the Prisma recipe omits the BigInt fence column, so that a book can be serialised as JSON', async (t) => {
    const { books, prisma } = await startShop(t)
    assert.equal(JSON.stringify(await books.buy('novel')), '{"id":"novel","stock":4}')

    const withFence = await prisma.book.findFirst({ omit: { fence: false } })
    assert.throws(() => JSON.stringify(withFence), /BigInt/)
  })

  test('the Prisma recipe refuses a write after a later lock holder has raised the fencing token of the row', async (t) => {
    const { db, stock, readStock } = await startShop(t)
    const sellOne = () => stock.change('novel', async (left) => left - 1)
    assert.deepEqual(await Promise.all([sellOne(), sellOne()]), [4, 3])

    const overtaken = stock.change('novel', async () => {
      await db.query('UPDATE "Book" SET fence = fence + 1') // the read of a later holder
      return 0
    })

    await assert.rejects(overtaken, /Taken over/)
    assert.equal(await readStock(), 3)
  })

  test('the Prisma recipe refuses a read when the row already has a newer fencing token', async (t) => {
    const { db, stock } = await startShop(t)
    await db.query('UPDATE "Book" SET fence = $1', [Number.MAX_SAFE_INTEGER])

    await assert.rejects(stock.change('novel', assert.fail), /Taken over/)
    await assert.rejects(stock.change(undefined, assert.fail), /no id/)
  })

  test('the Prisma recipe refuses to write without a fencing token, because Prisma would ignore the undefined condition', async (t) => {
    const { prisma, stock } = await startShop(t, { fencing: false })
    await assert.rejects(stock.change('novel', assert.fail), /has no fencingToken/)

    const unchecked = await prisma.book.updateMany({ where: { id: 'novel', fence: undefined }, data: { stock: 0 } })
    assert.equal(unchecked.count, 1)
  })

  test('at shutdown, Prisma disconnects after the locked work has written its result', async (t) => {
    const { app, prisma, stock, readStock } = await startShop(t)
    const $disconnect = prisma.$disconnect.bind(prisma)
    let stockAtDisconnect
    prisma.$disconnect = async () => {
      stockAtDisconnect ??= await readStock()
      await $disconnect()
    }

    let closed
    await stock.change('novel', async (left) => {
      closed = app.close()
      await sleep(200) // leaves time for Prisma to disconnect too early
      return left - 1
    })
    await closed

    assert.equal(stockAtDisconnect, 4)
  })
})
