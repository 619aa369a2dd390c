// Files of examples/recipes do what they say, in several applications over one Postgres.

import { strict as assert } from 'node:assert'
import { after, before, describe, type TestContext, test } from 'node:test'
import type { Job } from 'bullmq'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { ProductService } from './recipes/product.js'
import { OrderProcessor } from './recipes/queue-worker.js'
import { memory, postgres, start, waitFor } from './support.js'

describe('recipes', () => {
  let server: Awaited<ReturnType<typeof postgres>>
  let db: DataSource

  before(async () => {
    server = await postgres()
    const { user: username, ...options } = server.options
    db = await new DataSource({ type: 'postgres', username, ...options }).initialize()
    await db.query(`
      CREATE TABLE variants (id text PRIMARY KEY, stock int NOT NULL, product text);
      CREATE TABLE shipments (order_id text PRIMARY KEY);`)
  })
  after(async () => {
    await db?.destroy()
    await server?.stop()
  })

  const stockOf = async (id: string) => (await db.query('SELECT stock FROM variants WHERE id = $1', [id]))[0].stock

  async function startThreeApps(t: TestContext) {
    const nodes = memory()
    const app = () => start(t, { imports: [RedlockModule.forRoot({ nodes, fencing: true })] })
    return [await app(), await app(), await app()] as const
  }

  test('in the recipe for product stock, sales wait until a running restock has finished, and every sale reduces the stock', async (t) => {
    await db.query("INSERT INTO variants VALUES ('v3', 0, 'p3'), ('v4', 0, 'p3')")
    const nodes = memory()
    const providers = [{ provide: DataSource, useValue: db }, ProductService]
    const app = () => start(t, { imports: [RedlockModule.forRoot({ nodes })], providers })
    const [one, other] = [await app(), await app()]
    const sales: Promise<void>[] = []
    await one.get(ProductService).restock('p3', async (variant) => {
      sales.push(other.get(ProductService).sell(variant, 'p3'))
      await waitFor(() => other.get(RedlockService).stats().waiting === sales.length)
      return 1
    })
    await Promise.all(sales)
    assert.deepEqual([await stockOf('v3'), await stockOf('v4')], [0, 0])
    await assert.rejects(one.get(ProductService).sell('v3', 'p3'), /sold out/)
  })

  test('the queue worker recipe ships an order only once when its job is delivered several times', async (t) => {
    const apps = await startThreeApps(t)
    const job = { data: { account: 'ann', orderId: 'o7' } } as Job
    for (const app of apps) await new OrderProcessor(app.get(RedlockService), db).process(job)
    assert.deepEqual(await db.query('SELECT order_id FROM shipments'), [{ order_id: 'o7' }])
  })
})
