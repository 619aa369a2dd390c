// The flash sale's shop, with a bug for each check of `--load`.

import { randomUUID } from 'node:crypto'
import { staleToken } from '../../../../examples/flash-sale/dist/orders/fencing.js'
import { OrdersService } from '../../../../examples/flash-sale/dist/orders/orders.service.js'
import { PaymentsService } from '../../../../examples/flash-sale/dist/orders/payments.service.js'
import { soldOut } from '../../../../examples/flash-sale/dist/orders/reservation.service.js'

const refused = new Set()
const { place } = OrdersService.prototype
OrdersService.prototype.place = async function (request) {
  if (request.productId !== 'shirt') throw soldOut() // without waiting for the lock

  const buyer = Number(request.userId.replace('buyer-', ''))
  if (buyer > 2) {
    if (refused.size < 3 && !refused.has(buyer)) {
      refused.add(buyer)
      throw staleToken()
    }
    throw soldOut() // ends the sale before the first fault
  }

  // Buyer 0 sends its request twice, and gets two orders.
  const order = await place.call(this, { ...request, idempotencyKey: randomUUID() })
  if (buyer === 1) throw new Error('buyer 1 never hears of its order')
  return order
}

PaymentsService.prototype.charge = () => Promise.reject(new Error('no order is ever charged'))

process.on('exit', () => {
  process.exitCode = 3
})

await import('../../../../examples/flash-sale/dist/main.js')
