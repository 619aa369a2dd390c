import assert from 'node:assert/strict'

export default {
  'src/orders.ts': async ({ OrdersModule }, { startApp }) => {
    const url = await (await startApp(OrdersModule, { listen: true })).getUrl()
    const order = async () => (await fetch(`${url}/orders/7`, { method: 'POST' })).status
    const statuses = await Promise.all(Array.from({ length: 5 }, order))
    assert.deepEqual(statuses.sort(), [201, 201, 201, 410, 410])
  },

  'src/gifts.service.ts': async ({ GiftsService }, { startApp, load }) => {
    const { warehouse } = await load('./warehouse.js')
    const { OrdersController } = await load('./orders.js')
    const app = await startApp({ controllers: [OrdersController], providers: [GiftsService] })

    const orderAndGift = () => [app.get(OrdersController).order(7), app.get(GiftsService).giveAway(7)]
    const results = await Promise.allSettled([...orderAndGift(), ...orderAndGift()])
    assert.deepEqual(
      results.flatMap(({ reason }) => reason?.message ?? []),
      ['sold out'],
    )
    assert.equal(await warehouse.count(7), 0)
  },
}
