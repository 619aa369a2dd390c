// One server process of orders.mjs: a NestJS application that is the same for every contender, except for the lock.

import 'reflect-metadata'
import { setTimeout as sleep } from 'node:timers/promises'
import { Body, Controller, Module, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { RedlockModule, RedlockService } from '../dist/nestjs/index.js'
import { peers } from '../testbed/peers.js'
import { serveTasks } from './forked.mjs'
import { lockAsInReadme, NO_LOCK, OURS, openLibrary } from './libraries.mjs'

/** Resolves with the port of the endpoint. */
async function listen(id, { databaseUrl, products, workMs, ...lockOptions }) {
  const database = new peers.ioredis6.api.Redis(databaseUrl)
  const productOf = (buyer) => buyer % products
  const keyOf = (buyer) => `lock:product:${productOf(buyer)}`

  /** Reads and writes in two steps, so without a lock two orders get the same item. */
  async function sell(product) {
    const stock = await database.hget('stock', product)
    await sleep(workMs)
    await database.hset('stock', product, stock - 1)
  }

  class OrdersController {
    async order(buyer) {
      const refusals = await withLock(buyer, () => sell(productOf(buyer)))
      return { refusals }
    }
  }
  class ShopModule {}

  // JavaScript has no syntax for these decorators, so we call them as TypeScript would.
  const { prototype } = OrdersController
  Body('buyer')(prototype, 'order', 0)
  Post()(prototype, 'order', Object.getOwnPropertyDescriptor(prototype, 'order'))
  Controller('orders')(OrdersController)
  const imports = id === OURS ? [RedlockModule.forRoot({ nodes: lockOptions.nodes })] : []
  Module({ imports, controllers: [OrdersController] })(ShopModule)
  const app = await NestFactory.create(ShopModule, { logger: ['error'] })

  function openLock() {
    if (id === NO_LOCK) return (_buyer, held) => held().then(() => 0)
    if (id === OURS) return lockAsInReadme(app.get(RedlockService), { ...lockOptions, keyOf })
    return openLibrary(id, { ...lockOptions, keyOf })
  }
  const withLock = await openLock()

  await app.listen(0, '127.0.0.1')
  return app.getHttpServer().address().port
}

await serveTasks({ listen })
