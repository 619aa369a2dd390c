import assert from 'node:assert/strict'

export default {
  'src/shop.module.ts': async ({ ShopModule, OrdersService }, { startApp, load }) => {
    const orders = (await startApp(ShopModule)).get(OrdersService)
    const results = await Promise.all(Array.from({ length: 5 }, () => orders.placeOrder(7)))
    assert.deepEqual(results.sort(), ['sold', 'sold', 'sold', 'sold out', 'sold out'])

    // A write that had timed out lands after all. That oversells one item, and must not reopen the sale.
    const { warehouse } = await load('./warehouse.js')
    await warehouse.reserve(7)
    assert.equal(await warehouse.count(7), -1)
    assert.equal(await orders.placeOrder(7), 'sold out')
  },
}
