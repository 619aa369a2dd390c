import { BadRequestException, GoneException, Injectable, Logger, NotFoundException, OnModuleInit } from '@nestjs/common'
import { RedlockService } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { Order } from './order.entity.js'
import { Product } from './product.entity.js'

/** If a process dies while it holds a lock, the next buyer waits for at most this long. */
const LOCK_TTL_MS = 5000

const PRODUCT_ID = /^[\w-]{1,64}$/

@Injectable()
export class InventoryService implements OnModuleInit {
  private readonly logger = new Logger(InventoryService.name)

  constructor(
    private readonly redlock: RedlockService,
    private readonly dataSource: DataSource,
  ) {}

  onModuleInit() {
    this.redlock.on('degraded', ({ degraded }) => {
      if (degraded) this.logger.warn('Redis is unavailable, so orders go on under the row lock alone')
    })
  }

  listProducts(): Promise<Product[]> {
    return this.dataSource.manager.find(Product, { order: { id: 'ASC' } })
  }

  async placeOrder(productId: string): Promise<Order> {
    // The id comes from the client, and not every text can be part of a lock's key.
    if (!PRODUCT_ID.test(productId)) {
      throw new BadRequestException('a product id has 1 to 64 characters from A-Z, a-z, 0-9, "_" and "-"')
    }

    // The first layer: buyers wait here, before the transaction begins, so they occupy no database connection.
    return this.redlock.withLock(`lock:product:${productId}`, LOCK_TTL_MS, () =>
      this.dataSource.transaction(async (manager) => {
        // The second layer: SELECT … FOR UPDATE keeps the stock right even if two buyers get past the first.
        const product = await manager.findOne(Product, {
          where: { id: productId },
          lock: { mode: 'pessimistic_write' },
        })
        if (!product) throw new NotFoundException('no such product')
        if (product.stock < 1) throw new GoneException('sold out')

        await manager.update(Product, productId, { stock: product.stock - 1 })
        return manager.save(manager.create(Order, { productId }))
      }),
    )
  }
}
