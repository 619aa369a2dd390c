import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

export default {
  'orders.service.ts': async ({ OrdersService, Warehouse }, { startApp, require, load }) => {
    const { DatabaseModule } = await load('../../nestjs/shutdown/database.module.js')
    const pool = new (require('pg').Pool)()
    const reservations = []
    const warehouse = {
      countStock: () => sleep(5, 3 - reservations.length),
      isReserved: async (reference) => reservations.includes(reference),
      async reserve(reference) {
        reservations.push(reference)
        if (reference === 'ann:book:1') throw new Error('the reply was lost')
      },
    }
    const providers = [OrdersService, { provide: Warehouse, useValue: warehouse }]
    const start = async () => (await startApp({ imports: [DatabaseModule], providers })).get(OrdersService)
    const instances = [await start(), await start()]

    for (const key of [undefined, '', 'k'.repeat(256)]) {
      await assert.rejects(instances[0].place('ann', 'book', key), { status: 400 })
    }
    await assert.rejects(instances[0].place('ann', 'book', '1'), /the reply was lost/)

    const [first, repeated] = await Promise.all(instances.map((orders) => orders.place('bob', 'book', '1')))
    assert.deepEqual(repeated, first)

    const buyers = Array.from({ length: 6 }, (_, i) => instances[i % 2].place(`buyer-${i}`, 'book', '1'))
    const refused = (await Promise.allSettled(buyers)).flatMap(({ reason }) => reason?.message ?? [])
    assert.deepEqual(refused, Array(5).fill('sold out'))

    await instances[1].place('ann', 'book', '1') // the retry succeeds, although the book is sold out by now
    const { rows } = await pool.query('SELECT reference FROM orders')
    assert.equal(reservations.length, 3)
    assert.deepEqual(rows.map(({ reference }) => reference).sort(), reservations.sort())

    const app = await startApp({ imports: [DatabaseModule], providers })
    warehouse.countStock = async () => {
      await app.get(require('quorlock/nestjs').RedlockService).close({ timeout: 0 })
      return 1
    }
    await assert.rejects(app.get(OrdersService).place('cy', 'book', '1'), { code: 'ERR_LOCK_LOST' })
    assert.equal(reservations.length, 3, 'an order that has lost its lock since it has counted reserves nothing')
  },
}
