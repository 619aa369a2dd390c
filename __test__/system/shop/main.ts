// The NestJS application of nestjs.test.js, written as a user would write it. It receives its settings as JSON, and sends
// its URL to the test once it listens.

import 'reflect-metadata'
import { Controller, GoneException, Injectable, Module, Param, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'

const { warehouseUrl, lockOptions } = JSON.parse(process.argv[2] as string)

const TTL = 20_000
const getKey = (item: string) => `lock:item:${item}`

/** Counts and reserves in two steps, so without a lock two orders can get the last item. */
async function sell(item: string) {
  const stock = await fetch(`${warehouseUrl}/${item}`)
  if ((await stock.json()) === 0) throw new GoneException('sold out')

  await fetch(`${warehouseUrl}/${item}`, { method: 'POST' })
  return 'sold'
}

@Injectable()
class OrdersService {
  constructor(private readonly redlock: RedlockService) {}

  placeOrder(item: string) {
    return this.redlock.withLock(getKey(item), TTL, () => sell(item))
  }
}

@Controller()
class OrdersController {
  constructor(private readonly orders: OrdersService) {}

  @Post('service/:item')
  orderThroughService(@Param('item') item: string) {
    return this.orders.placeOrder(item)
  }

  @Post('decorator/:item')
  @WithLock(getKey, { ttl: TTL })
  async orderThroughDecorator(@Param('item') item: string) {
    return sell(item)
  }

  @Post('impatient/:item')
  @WithLock(getKey, { ttl: TTL, wait: 0 })
  async orderWithoutWaiting(@Param('item') item: string) {
    return sell(item)
  }
}

@Module({ imports: [RedlockModule.forRoot(lockOptions)], controllers: [OrdersController], providers: [OrdersService] })
class ShopModule {}

async function main() {
  const app = await NestFactory.create(ShopModule, { logger: ['error'] })
  app.enableShutdownHooks()
  await app.get(RedlockService).connect({ timeout: 60_000 })
  await app.listen(0, '127.0.0.1')
  process.send?.(await app.getUrl())
}

main()
