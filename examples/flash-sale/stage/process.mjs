// The shop as the web page runs it. It is the unchanged service, except that products named "…-unlocked" are sold
// without a lock, so that visitors can watch the shop oversell.

import { withoutLock } from '../../shared/without-lock.mjs'
import { OrdersService } from '../dist/orders/orders.service.js'
import { ReservationService } from '../dist/orders/reservation.service.js'

const { place } = OrdersService.prototype
OrdersService.prototype.place = function (request, signal) {
  if (!request.productId.endsWith('-unlocked')) return place.call(this, request, signal)

  const reservations = new ReservationService(withoutLock, this.database, this.warehouse)
  return place.call(Object.create(this, { reservations: { value: reservations } }), request)
}

await import('../dist/main.js')
