// The application around the samples of docs/recipes/rabbitmq.md, for __test__/nightly/rabbitmq.test.js.
//
// It prints a line for each step of a message, such as `shipped 7`. No shipment ends before the test has sent a message.

import 'reflect-metadata'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type CanActivate, Controller, Module, UseInterceptors } from '@nestjs/common'
import { APP_GUARD } from '@nestjs/core'
import { EventPattern } from '@nestjs/microservices'
import { RedlockModule, WithLock } from 'quorlock/nestjs'
import { Acknowledge } from './acknowledge.js'
import { OrdersController, Shipping } from './orders.controller.js'

const locks = JSON.parse(process.argv[2] as string)

const printDelivery: CanActivate = {
  canActivate(context) {
    console.log(`delivered ${context.switchToRpc().getData()?.orderId}`)
    return true
  },
}

let mayShip = false
void once(process, 'message').then(() => {
  mayShip = true
})

const shipping: Shipping = {
  /** If its lock is lost, an even order fails with the LockLostError, and an odd one with the timer's AbortError. */
  async ship(orderId, signal) {
    console.log(`started ${orderId}`)
    do {
      await sleep(10, undefined, orderId % 2 === 1 ? { signal } : {})
      if (orderId % 2 === 0) signal?.throwIfAborted()
    } while (!mayShip)
    console.log(`shipped ${orderId}`)
  },
}

/** It has no pipes, so a message without a customer fails in the key function. */
@Controller()
@UseInterceptors(Acknowledge)
class ReturnsController {
  @EventPattern('order.returned')
  @WithLock((order: { customer: { id: number } }) => `lock:account:${order.customer.id}`, { wait: Infinity })
  async takeBack(_order: { customer: { id: number } }) {}
}

@Module({
  imports: [RedlockModule.forRoot(locks)],
  controllers: [OrdersController, ReturnsController],
  providers: [
    { provide: Shipping, useValue: shipping },
    { provide: APP_GUARD, useValue: printDelivery },
  ],
})
export class AppModule {}
