import { Column, CreateDateColumn, Entity, PrimaryGeneratedColumn } from 'typeorm'

/** A unique index allows each user one order for each idempotency key. */
@Entity('orders')
export class Order {
  @PrimaryGeneratedColumn('uuid')
  id!: string

  @Column({ name: 'user_id', type: 'text' })
  userId!: string

  @Column({ name: 'idempotency_key', type: 'text' })
  idempotencyKey!: string

  @Column({ name: 'product_id', type: 'text' })
  productId!: string

  @Column({ type: 'text' })
  variant!: string

  @Column({ type: 'integer' })
  quantity!: number

  /** The stock that was left after this order. */
  @Column({ type: 'integer' })
  left!: number

  /**
   * An order is `new` until the warehouse has booked its items, and then `reserved` until it is `paid`. After a
   * cancellation it is `refunding` until the items and the money have been returned, and then `cancelled`.
   */
  @Column({ type: 'text' })
  status!: 'new' | 'reserved' | 'paid' | 'refunding' | 'cancelled'

  /** The fencing token of the latest lock under which the order was claimed. See fencing.ts. */
  @Column({ type: 'bigint', select: false })
  fence!: number

  /** When that was. The time for the payment counts from here, because an order can stay `new` during a long outage. */
  @Column({ name: 'claimed_at', type: 'timestamptz', select: false })
  claimedAt!: Date

  @CreateDateColumn({ name: 'created_at', type: 'timestamptz' })
  createdAt!: Date
}

export type OrderRequest = Pick<Order, 'userId' | 'idempotencyKey' | 'productId' | 'variant' | 'quantity'>
