// The life of an order. `place()` reserves its items under the lock, and `settle()` takes the payment afterwards, so
// that no buyer has to wait for the payments of others.

import { ConflictException, Injectable } from '@nestjs/common'
import { RedlockService } from 'quorlock/nestjs'
import { DataSource, In, Raw } from 'typeorm'
import { LOCK_TTL_MS } from '../settings.js'
import { claim } from './fencing.js'
import { Order, type OrderRequest } from './order.entity.js'
import { OrderQueue } from './order.queue.js'
import { PaymentsService } from './payments.service.js'
import { ReservationService } from './reservation.service.js'
import { keyOf, WarehouseService } from './warehouse.service.js'

@Injectable()
export class OrdersService {
  constructor(
    private readonly redlock: RedlockService<true>,
    private readonly database: DataSource,
    private readonly reservations: ReservationService,
    private readonly queue: OrderQueue,
    private readonly payments: PaymentsService,
    private readonly warehouse: WarehouseService,
  ) {}

  /** Reserves the items and queues the payment. Repeating a request returns the same order. */
  async place(request: OrderRequest, signal?: AbortSignal): Promise<Order> {
    const order = await this.reservations.reserve(request, signal)
    if (keyOf(order) !== keyOf(request) || order.quantity !== request.quantity) {
      throw new ConflictException({ code: 'KEY_USED', message: 'the idempotency key belongs to another order' })
    }

    this.queue.add([order])
    return order
  }

  /** Marks the order as `refunding`. The queue then returns the items and the money. */
  async cancel({ id }: Pick<Order, 'id'>): Promise<Order> {
    const { manager } = this.database
    await manager.update(Order, { id, status: In(['reserved', 'paid']) }, { status: 'refunding' })
    const order = await manager.findOneByOrFail(Order, { id })
    this.queue.add([order])
    return order
  }

  /** Moves an order on to its next status. The queue may deliver a job twice, so every step is idempotent. */
  async settle({ id }: Pick<Order, 'id'>) {
    const order = await this.database.manager.findOneBy(Order, { id })
    if (order?.status === 'reserved') await this.charge(order)
    else if (order?.status === 'refunding') await this.refund(order)
    else if (order?.status === 'new') await this.discard(order)
  }

  /** Queues all unfinished orders again, because their jobs may have been lost or may never have reached the queue. */
  async queueAgain() {
    const isOld = Raw((at) => `${at} < now() - interval '5 seconds'`)
    const isOpen = In(['new', 'reserved', 'refunding'])
    this.queue.add(await this.database.manager.findBy(Order, { status: isOpen, createdAt: isOld }))
  }

  /** Only the payment service knows whether it took the money, so if it does not reply, the queue asks again. */
  private async charge(order: Order) {
    if (await this.payments.charge(order)) {
      // The buyer may have cancelled during the payment. In that case, nothing matches and the refund goes ahead.
      await this.database.manager.update(Order, { id: order.id, status: 'reserved' }, { status: 'paid' })
    } else {
      await this.cancel(order)
    }
  }

  private async refund(order: Order) {
    const { id } = order
    await this.payments.refund(order)
    await this.redlock.withLock(keyOf(order), LOCK_TTL_MS, (lock) => this.warehouse.book(order, { [id]: 0 }, lock))
    await this.database.manager.update(Order, { id }, { status: 'cancelled' })
  }

  /** Cleans up after a process that crashed during a reservation. If the buyer retries, the order starts over. */
  private async discard(order: Order) {
    const { manager } = this.database
    const { id } = order
    await this.redlock.withLock(keyOf(order), LOCK_TTL_MS, async (lock) => {
      if (!(await claim(manager, [id], lock))) return // the process was only slow
      await this.warehouse.book(order, { [id]: 0 }, lock)
      await manager.delete(Order, { id, fence: lock.fencingToken })
    })
  }
}
