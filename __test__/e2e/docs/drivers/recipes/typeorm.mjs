import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { assertLockedUntilCommit, startShop } from '../shop.mjs'

export default {
  // The page shows the whole recipe as a sample of its own, so that the next sample can import it.
  'transaction-end.ts': () => {
    const read = (file) =>
      readFileSync(new URL(`../../../../../${file}`, import.meta.url), 'utf8').replaceAll(/\s+|,(?=\s*[)\]}])/g, '')
    assert.ok(read('docs/recipes/typeorm.md').includes(read('examples/recipes/transaction-end.ts')))
  },

  'cart.service.ts': async ({ CartService }, tools) => {
    const { TransactionEnd } = await tools.load('./transaction-end.js')
    const { app, db } = await startShop(tools, [CartService, TransactionEnd])
    const takeBook = (manager) => app.get(CartService).takeBook(manager, 'novel')

    await assertLockedUntilCommit(db, db, takeBook, (manager, sql) => manager.query(sql))
  },
}
