import { setTimeout as sleep } from 'node:timers/promises'
import { OnWorkerEvent, Processor, WorkerHost } from '@nestjs/bullmq'
import { type BeforeApplicationShutdown, Logger, type OnApplicationBootstrap } from '@nestjs/common'
import type { Job } from 'bullmq'
import { settings } from '../settings.js'
import { ORDERS } from './order.queue.js'
import { OrdersService } from './orders.service.js'

const AGAIN_MS = 5000
const END_LIMIT_MS = 5000

/** If a process is killed, BullMQ gives its jobs to another one after `lockDuration`. */
@Processor(ORDERS, {
  connection: { url: settings.queueUrl, maxRetriesPerRequest: null },
  ...{ concurrency: 100, lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 100 },
})
export class OrderProcessor extends WorkerHost implements OnApplicationBootstrap, BeforeApplicationShutdown {
  private readonly logger = new Logger(OrderProcessor.name)
  private timer?: NodeJS.Timeout

  constructor(private readonly orders: OrdersService) {
    super()
  }

  onApplicationBootstrap() {
    this.timer = setInterval(() => this.orders.queueAgain().catch((error) => this.onError(error)), AGAIN_MS)
  }

  async process({ data }: Job<{ id: string }>) {
    await this.orders.settle(data)
  }

  /** Stops the worker with a timeout, because BullMQ would wait forever if its Redis is unreachable. */
  async beforeApplicationShutdown() {
    clearInterval(this.timer)
    await Promise.race([this.worker.pause(), sleep(END_LIMIT_MS)]).catch(() => {})
    await Promise.race([this.worker.close(true), sleep(END_LIMIT_MS)]).catch(() => {})
  }

  @OnWorkerEvent('failed')
  onFailed(job: Job<{ id: string }> | undefined, { message }: Error) {
    this.logger.warn(`order ${job?.data.id} is settled later: ${message}`)
  }

  @OnWorkerEvent('error')
  onError({ message }: Error) {
    this.logger.warn(`orders are paid later: ${message}`)
  }
}
