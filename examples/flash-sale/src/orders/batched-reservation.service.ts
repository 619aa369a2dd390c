// Takes the same steps as reservation.service.ts, but for all buyers of an item who are waiting in this process. They
// share one acquisition of the lock and one request to the warehouse.

import { Injectable } from '@nestjs/common'
import { RedlockService } from 'quorlock/nestjs'
import { DataSource, In } from 'typeorm'
import { LOCK_TTL_MS } from '../settings.js'
import { claim, type Held, staleToken } from './fencing.js'
import { Order, type OrderRequest } from './order.entity.js'
import { needsStock, soldOut } from './reservation.service.js'
import { keyOf, WarehouseService } from './warehouse.service.js'

type Requests = readonly OrderRequest[]

/** `$1` is the warehouse's reply, which maps each order's id to the stock that was left after it. `$2` is the token. */
const MARK_RESERVED = `
  UPDATE orders SET status = 'reserved', "left" = value::int FROM json_each_text($1)
    WHERE id = key::uuid AND fence = $2`

@Injectable()
export class BatchedReservationService {
  private readonly reserveInBatch

  constructor(
    redlock: RedlockService<true>,
    private readonly database: DataSource,
    private readonly warehouse: WarehouseService,
  ) {
    this.reserveInBatch = redlock.batch(keyOf, LOCK_TTL_MS, (all: Requests, lock) => this.reserveAll(all, lock))
  }

  reserve(request: OrderRequest, signal?: AbortSignal): Promise<Order> {
    return this.reserveInBatch(request, { signal })
  }

  private async reserveAll(requests: Requests, lock: Held): Promise<(Order | Error)[]> {
    const [item] = requests as [OrderRequest] // a batch is never empty, and has only one key
    await this.createMissing(requests)
    const orders = (await this.find(requests)).filter((order) => needsStock(order, item))

    const ids = orders.map(({ id }) => id)
    if (!(await claim(this.database.manager, ids, lock))) throw staleToken()
    const quantities = Object.fromEntries(orders.map(({ id, quantity }) => [id, quantity]))
    const booked = await this.warehouse.book(item, quantities, lock)
    await this.saveOutcome(ids, booked, lock)

    const refused = orders.filter(({ id }) => booked[id] === undefined)
    const saved = await this.find(requests)
    return requests.map((request) => findOutcome(request, refused, saved))
  }

  private async createMissing(requests: Requests) {
    const insert = this.database.createQueryBuilder().insert().into(Order)
    await insert
      .values([...requests])
      .orIgnore()
      .updateEntity(false)
      .execute()
  }

  private find(requests: Requests): Promise<Order[]> {
    const keys = requests.map(({ userId, idempotencyKey }) => ({ userId, idempotencyKey }))
    return this.database.manager.findBy(Order, keys)
  }

  /** Marks the booked orders as reserved, and deletes those for which there was not enough stock. */
  private async saveOutcome(ids: string[], booked: Record<string, number>, { fencingToken }: Held) {
    const [, reserved] = await this.database.query(MARK_RESERVED, [booked, fencingToken])
    const unbooked = ids.filter((id) => booked[id] === undefined)
    const { affected } = await this.database.manager.delete(Order, { id: In(unbooked), fence: fencingToken })
    if (reserved + affected !== ids.length) throw staleToken() // a later holder has claimed the others
  }
}

/** If an order is missing or still `new` although the warehouse did not refuse it, another holder has interfered. */
function findOutcome(request: OrderRequest, refused: Order[], saved: Order[]): Order | Error {
  const isOwn = (order: Order) => order.userId === request.userId && order.idempotencyKey === request.idempotencyKey
  if (refused.some(isOwn)) return soldOut()

  const order = saved.find(isOwn)
  return order && !needsStock(order, request) ? order : staleToken()
}
