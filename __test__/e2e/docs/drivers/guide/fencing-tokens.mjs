import assert from 'node:assert/strict'
import { assertSurvivesRestarts } from '../restart.mjs'

export default {
  'stock.mjs': async ({ changeStock }, { require }) => {
    const sellOne = () => changeStock(1, (stock) => stock - 1)
    assert.deepEqual(await Promise.all([sellOne(), sellOne()]), [9, 8])

    // A later holder reads the row while this one is computing.
    const db = new (require('pg').Pool)()
    const overtaken = changeStock(1, () => db.query('UPDATE products SET fence = fence + 1').then(() => 0))
    await assert.rejects(overtaken, /A later holder took over/)
    assert.deepEqual((await db.query('SELECT stock FROM products')).rows, [{ stock: 8 }])
    await db.end()

    await assertSurvivesRestarts({ require }, 'products', sellOne)
  },

  'inventory.ts': async ({ InventoryService }, { require, startApp }) => {
    const { Module } = require('@nestjs/common')
    const { RedlockModule } = require('quorlock/nestjs')
    const { TestRedlock } = require('quorlock/testing')
    const { DataSource } = require('typeorm')

    const db = await new DataSource({ type: 'postgres' }).initialize()
    await db.query(`
      CREATE TABLE variants (id text PRIMARY KEY, stock int NOT NULL, fence bigint NOT NULL DEFAULT 0);
      INSERT INTO variants VALUES ('v1', 3), ('v2', 3)`)
    const stockOf = async (id) => (await db.query('SELECT stock FROM variants WHERE id = $1', [id]))[0].stock

    async function startService() {
      class AppModule {}
      Module({
        imports: [RedlockModule.forRoot({ nodes: 'memory', fencing: true })],
        providers: [{ provide: DataSource, useValue: db }, InventoryService],
      })(AppModule)
      return (await startApp(AppModule)).get(InventoryService)
    }

    // All applications change the same stock, which never falls below zero.
    const services = [await startService(), await startService(), await startService()]
    await Promise.all([-1, -1, 2, -1, -1, -1].map((delta, i) => services[i % 3].adjust('v1', delta)))
    assert.equal(await stockOf('v1'), 0)
    await assert.rejects(services[0].adjust('v1', -1), /sold out/)
    assert.equal(await stockOf('v1'), 0)

    // A process that does not notice the loss of its lock writes nothing.
    const { promise: resumed, resolve: resume } = Promise.withResolvers()
    const paused = { transaction: (work) => resumed.then(() => db.transaction(work)) }
    const one = new TestRedlock({ fencing: true })
    one.on('lost', () => {}) // without a listener, the loss prints a warning
    const other = new TestRedlock({ fencing: true, with: one })
    const late = new InventoryService(one, paused).adjust('v2', -1)
    await one.loseLock('inventory_lock:v2')
    assert.equal(await new InventoryService(other, db).adjust('v2', 5), 8)
    resume()
    await assert.rejects(late, /a later holder was faster/)
    assert.equal(await stockOf('v2'), 8)
  },
}
