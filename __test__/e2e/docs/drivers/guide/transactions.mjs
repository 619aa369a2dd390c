import { readFileSync, writeFileSync } from 'node:fs'
import { assertSurvivesRestarts } from '../restart.mjs'
import { assertLockedUntilCommit, assertSoldOnce, startShop } from '../shop.mjs'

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
}
