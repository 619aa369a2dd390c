// Acknowledges a RabbitMQ message after its handler, or gives it back if that fails. It needs `noAck: false`.
// docs/recipes/rabbitmq.md explains how it works.

import { type CallHandler, type ExecutionContext, Injectable, type NestInterceptor } from '@nestjs/common'
import type { RmqContext } from '@nestjs/microservices'
import { isLockError } from 'quorlock'
import { tap } from 'rxjs'

@Injectable()
export class Acknowledge implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler) {
    const rmq = context.switchToRpc().getContext<RmqContext>()
    const channel = rmq.getChannelRef()
    const message = rmq.getMessage()

    return next.handle().pipe(
      tap({
        complete: () => channel.ack(message),
        error: (error) => {
          // A lost lock can also surface as an AbortError, so any error
          // requeues a message that is on its first delivery.
          const requeue = isLockError(error) || !message.fields.redelivered
          channel.nack(message, false, requeue)
        },
      }),
    )
  }
}
