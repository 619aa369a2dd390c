import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { mock } from 'node:test'

const { waitFor } = createRequire(import.meta.url)('../../../../../testbed/wait')

export default {
  'prices.service.ts': async ({ PricesService, PricingApi }, { startApp, require, nodes }) => {
    const { Redis } = require('ioredis')
    const fetchPrice = mock.fn(async () => '9.99')
    const providers = [
      PricesService,
      { provide: Redis, useValue: new Redis(nodes[0]) },
      { provide: PricingApi, useValue: { fetchPrice } },
    ]
    const apps = [await startApp({ providers }), await startApp({ providers })]
    const instances = apps.map((app) => app.get(PricesService))

    const prices = await Promise.all(Array.from({ length: 25 }, (_, i) => instances[i % 2].getPrice('book')))
    assert.deepEqual(prices, Array(25).fill('9.99'))
    assert.equal(fetchPrice.mock.callCount(), 1, 'two instances fill the cache with one call')

    // The worst case for a failing API: 24 callers arrive while the call of the first is under way.
    const redlock = apps[0].get(require('quorlock/nestjs').RedlockService)
    let calls = 0
    fetchPrice.mock.mockImplementation(async () => {
      if (++calls === 1) await waitFor(() => redlock.stats().waiting === 24)
      throw new Error('the API is down')
    })
    const fail = () => assert.rejects(instances[0].getPrice('pen'), /the API is down/)
    const first = fail()
    await waitFor(() => calls === 1)
    await Promise.all([first, ...Array.from({ length: 24 }, fail)])
    assert.equal(calls, 2)
  },
}
