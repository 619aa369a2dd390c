import assert from 'node:assert/strict'

export default {
  'src/shop.module.ts': async ({ ShopModule, OrdersService }, { startApp }) => {
    const orders = (await startApp(ShopModule)).get(OrdersService)
    const results = await Promise.all(Array.from({ length: 5 }, () => orders.placeOrder(7)))
    assert.deepEqual(results.sort(), ['sold', 'sold', 'sold', 'sold out', 'sold out'])
  },
}
