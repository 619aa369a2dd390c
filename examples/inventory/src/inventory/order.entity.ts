import { Column, Entity, PrimaryGeneratedColumn } from 'typeorm'

@Entity('orders')
export class Order {
  @PrimaryGeneratedColumn()
  id: number

  @Column('text', { name: 'product_id' })
  productId: string
}
