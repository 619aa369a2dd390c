// Reserves stock with a plain `withLock`. Start with this version: batched-reservation.service.ts is an optimisation
// that you only need when many buyers want the same item at once.

import { ConflictException, Injectable } from '@nestjs/common'
import { RedlockService } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { LOCK_TTL_MS } from '../settings.js'
import { claim, type Held, staleToken } from './fencing.js'
import { Order, type OrderRequest } from './order.entity.js'
import { type Item, keyOf, WarehouseService } from './warehouse.service.js'

export const soldOut = () => new ConflictException({ code: 'SOLD_OUT', message: 'There are not enough items left.' })

/** False if an earlier request has reserved the order, or if its idempotency key was first used for another item. */
export const needsStock = (order: Order, item: Item) => order.status === 'new' && keyOf(order) === keyOf(item)

@Injectable()
export class ReservationService {
  constructor(
    private readonly redlock: RedlockService<true>,
    private readonly database: DataSource,
    private readonly warehouse: WarehouseService,
  ) {}

  reserve(request: OrderRequest, signal?: AbortSignal): Promise<Order> {
    const reserveOne = (lock: Held) => this.reserveOne(request, lock)
    return this.redlock.withLock(keyOf(request), LOCK_TTL_MS, reserveOne, { signal, throwIfLost: true })
  }

  private async reserveOne(request: OrderRequest, lock: Held): Promise<Order> {
    // Save the order first, so that its items can be returned if this process crashes halfway.
    const order = await this.findOrCreate(request)
    if (!needsStock(order, request)) return order

    const { manager } = this.database
    const { id, quantity } = order
    if (!(await claim(manager, [id], lock))) throw staleToken()
    const booked = await this.warehouse.book(order, { [id]: quantity }, lock)
    const left = booked[id]

    // This matches nothing if a later holder of the lock has claimed the order meanwhile.
    const ours = { id, fence: lock.fencingToken }
    if (left === undefined) {
      const { affected } = await manager.delete(Order, ours)
      throw affected ? soldOut() : staleToken()
    }

    const { affected } = await manager.update(Order, ours, { status: 'reserved', left })
    if (!affected) throw staleToken()
    return { ...order, status: 'reserved', left }
  }

  /** A retry has the same idempotency key, so it finds the order that the first request created. */
  private async findOrCreate(request: OrderRequest): Promise<Order> {
    const { manager } = this.database
    const { userId, idempotencyKey } = request
    const existing = await manager.findOneBy(Order, { userId, idempotencyKey })
    return existing ?? manager.save(manager.create(Order, { ...request, status: 'new' }))
  }
}
