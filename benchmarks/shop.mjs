// One server process of orders.mjs: a NestJS application that is the same for every library, except for the lock.

import 'reflect-metadata'
import { setTimeout as sleep } from 'node:timers/promises'
import { Body, Controller, Module, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { peers } from '../testbed/peers.js'
import { serveTasks } from './forked.mjs'
import { openLibrary } from './libraries.mjs'

/** Resolves with the URL of the endpoint. */
async function listen(id, { databaseUrl, products, workMs, ...lockOptions }) {
  const database = new peers.ioredis6.api.Redis(databaseUrl)
  const productOf = (buyer) => buyer % products
  const withLock = await openLibrary(id, { ...lockOptions, keyOf: (buyer) => `lock:product:${productOf(buyer)}` })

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
  Module({ controllers: [OrdersController] })(ShopModule)

  const app = await NestFactory.create(ShopModule, { logger: ['error'] })
  await app.listen(0, '127.0.0.1')
  return `${await app.getUrl()}/orders`
}

await serveTasks({ listen })
