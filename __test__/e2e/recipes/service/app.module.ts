// The module that main.ts of docs/recipes/rabbitmq.md imports, for __test__/nightly/rabbitmq.test.js.
//
// It prints a line for each step of a message, such as `shipped 7`. No shipment ends before the test allows it over IPC.

import 'reflect-metadata'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type CanActivate, Controller, Module, ParseIntPipe, UseInterceptors } from '@nestjs/common'
import { APP_GUARD } from '@nestjs/core'
import { EventPattern, Payload } from '@nestjs/microservices'
import { RedlockModule, WithLock } from 'quorlock/nestjs'
import { Acknowledge } from './acknowledge.js'
import { OrdersController, Shipping } from './orders.controller.js'

const locks = JSON.parse(process.argv[2] as string)

const printDelivery: CanActivate = {
  canActivate(context) {
    console.log(`delivered ${context.switchToRpc().getData()?.id}`)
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

/** Unlike the page's controller, it has a pipe that a message can fail. */
@Controller()
@UseInterceptors(Acknowledge)
class ReturnsController {
  @EventPattern('order.returned')
  @WithLock((account: number) => `lock:account:${account}`, { wait: Infinity })
  async takeBack(@Payload('account', ParseIntPipe) _account: number) {}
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
