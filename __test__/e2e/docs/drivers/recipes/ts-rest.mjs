import assert from 'node:assert/strict'
import { readAfterWait, serve } from '../requests.mjs'

export default {
  'orders.controller.ts': async ({ OrdersController }, tools) => {
    const { redlock, request } = await serve({ controllers: [OrdersController] }, tools)
    assert.match(await readAfterWait(redlock, 'lock:orders', () => request('orders')), /sold/)
  },
}
