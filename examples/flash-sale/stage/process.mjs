// The shop as the web page runs it. It is the unchanged service, except that products named "…-unlocked" are sold
// without a lock, so that visitors can watch the shop oversell.

import { OrdersService } from '../dist/orders/orders.service.js'
import { ReservationService } from '../dist/orders/reservation.service.js'

// Only a lock hands out increasing tokens. Without one, all requests have the same token, and none is ever stale.
const withoutLock = { withLock: (_key, _ttl, work) => work({ fencingToken: 0 }) }

const { place } = OrdersService.prototype
OrdersService.prototype.place = function (request, signal) {
  if (!request.productId.endsWith('-unlocked')) return place.call(this, request, signal)

  const reservations = new ReservationService(withoutLock, this.database, this.warehouse)
  return place.call(Object.create(this, { reservations: { value: reservations } }), request)
}

await import('../dist/main.js')
