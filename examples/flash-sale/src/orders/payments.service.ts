import { setTimeout as sleep } from 'node:timers/promises'
import { Injectable } from '@nestjs/common'
import { DataSource } from 'typeorm'
import { settings } from '../settings.js'
import type { Order } from './order.entity.js'

/**
 * Stands in for a real payment service. When you call yours, pass the order's id as the idempotency key, so that each
 * order is charged and refunded only once. Also give the charge an expiry time, and the request a timeout.
 */
@Injectable()
export class PaymentsService {
  constructor(private readonly database: DataSource) {}

  /**
   * Resolves with true if this or an earlier call has charged the order, and it has not been refunded. The user "broke"
   * is always declined.
   */
  async charge({ id, userId }: Order): Promise<boolean> {
    await sleep(settings.paymentMs)
    const charge = `INSERT INTO payments SELECT id FROM orders
      WHERE id = $1 AND $2 <> 'broke' AND claimed_at > now() - interval '1 minute' ON CONFLICT DO NOTHING`
    await this.database.query(charge, [id, userId])
    const paid = await this.database.query('SELECT FROM payments WHERE order_id = $1 AND NOT refunded', [id])
    return paid.length === 1
  }

  /** Refunds the order if it was charged, and prevents it from being charged later. */
  async refund({ id }: Order) {
    const refund = 'INSERT INTO payments VALUES ($1, true) ON CONFLICT (order_id) DO UPDATE SET refunded = true'
    await this.database.query(refund, [id])
  }
}
