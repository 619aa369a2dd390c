import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { waitFor } from '../../../../../testbed/wait.js'

export default {
  'prices.service.ts': async ({ PricesService, PricingApi }, { startApp, require, nodes }) => {
    const { Redis } = require('ioredis')
    const fetchPrice = mock.fn(async () => '9.99')
    const cache = new Redis(nodes[0])
    const providers = [
      PricesService,
      { provide: Redis, useValue: cache },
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

    /** A load has fetched the old price, and stores it only when the writer has deleted the entry or waits for the lock. */
    async function readAfterChangeDuringLoad(productId, invalidate) {
      let invalidation
      fetchPrice.mock.mockImplementation(async () => {
        fetchPrice.mock.mockImplementation(async () => 'new')

        let isInvalidated = false
        invalidation = invalidate().then(() => {
          isInvalidated = true
        })
        await waitFor(() => isInvalidated || redlock.heldLocks().some(({ waiting }) => waiting > 0))
        return 'old'
      })

      assert.equal(await instances[0].getPrice(productId), 'old')
      await invalidation
      return instances[1].getPrice(productId)
    }

    const deleteWithoutLock = () => cache.del('price:41')
    const deleteUnderLock = () => redlock.withLock('lock:price:42', 5000, () => cache.del('price:42'))
    assert.equal(await readAfterChangeDuringLoad('41', deleteWithoutLock), 'old', 'a load undoes a plain deletion')
    assert.equal(await readAfterChangeDuringLoad('42', deleteUnderLock), 'new', 'a deletion under the lock lasts')

    fetchPrice.mock.mockImplementation(async () => {
      await redlock.close({ timeout: 0 })
      return 'old'
    })
    assert.equal(await instances[0].getPrice('43'), 'old')
    assert.equal(await cache.get('price:43'), null, 'a load that has lost its lock stores nothing')
  },
}
