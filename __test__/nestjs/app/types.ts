// What the compiler must refuse, and what it must know. Compiled with the tests, never run.
// Cases from other projects: rnw-community/rnw-community#320

import { applyDecorators, type DynamicModule, SetMetadata } from '@nestjs/common'
import * as prom from 'prom-client'
import { type Lock, Redlock } from 'quorlock'
import {
  LeaderElection,
  RedlockModule,
  type RedlockModuleAsyncOptions,
  type RedlockModuleOptions,
  type RedlockService,
  TryWithLock,
  WithLock,
} from 'quorlock/nestjs'
import { RedlockMetricsModule, type RedlockMetricsOptions } from 'quorlock/nestjs/metrics'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import type { RedlockHealthIndicator } from 'quorlock/nestjs/terminus'

interface Order {
  id: string
  amount: number
}

export class Jobs {
  @DistributedCron('0 0 3 * * *', { name: 'report', timeZone: 'Europe/Berlin', ttl: 1000 })
  report(_isByHand = false): number {
    return 1
  }

  // @ts-expect-error the name is required
  @DistributedCron('0 0 3 * * *', {})
  async unnamed() {}

  // @ts-expect-error the scheduler passes no arguments
  @DistributedCron('0 0 3 * * *', { name: 'tenant' })
  async forTenant(_tenant: string) {}
}

export class Orders {
  @WithLock((order: Order) => `lock:${order.id}`, { ttl: 1000 })
  async place(order: Order, _note?: string): Promise<number> {
    return order.amount
  }

  @WithLock((order: { id: string }) => [order.id], { ttl: 1000 })
  async less(_order: Order) {}

  @WithLock<Orders['named']>((order, count) => `${order.id.toUpperCase()}:${count.toFixed()}`, { ttl: 1000 })
  async named(_order: Order, _count: number) {}

  @TryWithLock('lock:skip', { ttl: 1000 })
  async skipped(): Promise<number | undefined> {
    return 1
  }

  @TryWithLock('lock:skip', { ttl: 1000 })
  async nothing(): Promise<void> {}

  @TryWithLock<Orders['namedSkipped']>((order) => order.id, { ttl: 1000 })
  async namedSkipped(order: Order): Promise<number | undefined> {
    return order.amount
  }

  @TryWithLock<Orders['namedInferred']>((order) => order.id, { ttl: 1000 })
  async namedInferred(order: Order) {
    return order.amount > 0 ? this.named(order, 1) : undefined
  }

  @TryWithLock<Orders['namedNothing']>((order) => order.id, { ttl: 1000 })
  async namedNothing(_order: Order): Promise<void> {}

  // @ts-expect-error nothing is what a skipped call resolves with, of a method that is named, too
  @TryWithLock<Orders['namedNumber']>((order) => order.id, { ttl: 1000 })
  async namedNumber(order: Order): Promise<number> {
    return order.amount
  }

  @WithLock((order: Order) => `lock:${order.id}`, { ttl: 1000, shared: true })
  async shared(_order: Order) {}

  // @ts-expect-error it is shared, or not
  @WithLock('lock', { ttl: 1000, shared: 'yes' })
  async perhapsShared() {}

  // @ts-expect-error the method takes no number
  @WithLock((id: number) => `lock:${id}`, { ttl: 1000 })
  async other(_order: Order) {}

  // @ts-expect-error the method has no second argument
  @WithLock((order: Order, count: number) => `${order.id}:${count}`, { ttl: 1000 })
  async shorter(_order: Order) {}

  // @ts-expect-error a key is a text
  @WithLock((order: Order) => order.amount, { ttl: 1000 })
  async noKey(_order: Order) {}

  // @ts-expect-error no promise
  @WithLock('lock', { ttl: 1000 })
  sync() {
    return 1
  }

  @WithLock('lock')
  async noTtl() {}

  // @ts-expect-error a signal belongs to one call
  @WithLock('lock', { ttl: 1000, signal: AbortSignal.abort() })
  async signal() {}

  // @ts-expect-error nothing is what a skipped call resolves with
  @TryWithLock('lock:skip', { ttl: 1000 })
  async skippedNumber(): Promise<number> {
    return 1
  }
}

export const Bundled = () =>
  applyDecorators(
    DistributedCron('0 0 3 * * *', { name: 'report' }),
    WithLock((order: Order) => `lock:${order.id}`),
    TryWithLock('lock:skip'),
    LeaderElection('lock:leader'),
    SetMetadata('team', 'billing'),
  )

// With `declaration: true`, the compiler must be able to name the types of these decorators.
export const Nightly = DistributedCron('0 0 3 * * *', { name: 'report' })
export const Locked = WithLock('lock')

// @ts-expect-error only a method can be locked
@Locked
// @ts-expect-error only a method can be a job
@Nightly
// @ts-expect-error a leader needs its hook
@LeaderElection('lock:leader')
export class NoMethod {
  // @ts-expect-error a property is not a method
  @Locked
  place = async () => {}
}

export abstract class Repository<Entity extends { id: string }> {
  @WithLock((entity: { id: string }) => `lock:${entity.id}`, { ttl: 1000 })
  async save(entity: Entity): Promise<Entity> {
    return entity
  }

  @TryWithLock((id: string) => `lock:${id}`, { ttl: 1000 })
  async update(_id: string, _change: Partial<Entity>): Promise<Entity | undefined> {
    return undefined
  }
}

export class GenericMethods {
  @WithLock('lock')
  async identity<T>(value: T): Promise<T> {
    return value
  }

  @WithLock((entity: { id: string }) => `lock:${entity.id}`)
  async save<Entity extends { id: string }>(entity: Entity): Promise<Entity> {
    return entity
  }

  @TryWithLock((id: string) => `lock:${id}`)
  async update<T>(_id: string, value: T, change: (value: T) => Promise<T>): Promise<T | undefined> {
    return change(value)
  }

  // @ts-expect-error the method takes no number
  @WithLock((id: number) => `lock:${id}`)
  async other<T>(_id: string, _value: T) {}

  // @ts-expect-error the method has no second argument
  @WithLock((order: Order, count: number) => `${order.id}:${count}`)
  async shorter<T extends Order>(_order: T) {}

  // @ts-expect-error a skipped call resolves with undefined
  @TryWithLock('lock:skip')
  async list<T>(value: T): Promise<T[]> {
    return [value]
  }
}

export const service = (redlock: RedlockService): Redlock => redlock
export const fenced = (redlock: RedlockService<true>): RedlockService => redlock
export const token = (redlock: RedlockService<true>) => redlock.withLock('key', 1000, (lock) => lock.fencingToken)
// @ts-expect-error no token without fencing
export const noToken = (redlock: RedlockService) => redlock.withLock('key', 1000, (lock) => lock.fencingToken)
export const held = (redlock: RedlockService): Promise<Lock> => redlock.acquire('key', 1000)
export const modules = [
  RedlockModule.forRoot({ nodes: 'memory', shutdownTimeout: 1, logger: false, name: 'x', isGlobal: true }),
  RedlockModule.forRootAsync({ useFactory: (nodes: string) => ({ nodes }), inject: ['NODES'] }),
  RedlockModule.forRoot(),
  RedlockModule.forRoot({ name: 'x' }),
  RedlockModule.forRootAsync({ useFactory: async () => ({ maxTtl: 5000 }) }),
  // @ts-expect-error a setting that may be missing
  RedlockModule.forRoot({ nodes: process.env.LOCKS }),
  // @ts-expect-error the same in a factory
  RedlockModule.forRootAsync({ useFactory: async () => ({ nodes: process.env.LOCKS }) }),
  // @ts-expect-error undefined is not the same as nothing
  RedlockModule.forRoot(undefined),
  // @ts-expect-error a factory returns options
  RedlockModule.forRootAsync({ useFactory: () => 1 }),
]
export const options: RedlockModuleAsyncOptions = { useFactory: async () => ({ nodes: 'memory' }) }
export const plain = new Redlock({ nodes: 'memory' })
export const health = (indicator: RedlockHealthIndicator) => indicator.isHealthy('locks', { name: 'x' })
export const metrics: DynamicModule[] = [
  RedlockMetricsModule.forRoot(),
  RedlockMetricsModule.forRoot({ name: 'x', client: prom, register: new prom.Registry(), keyClass: (key) => `${key}` }),
  // @ts-expect-error a class is a text
  RedlockMetricsModule.forRoot({ keyClass: () => 1 }),
]

// With `declaration: true`, the compiler must be able to name every type in these copies.
export const copyOptions = (given: RedlockModuleOptions) => ({ ...given })
export const copyMetricsOptions = (given: RedlockMetricsOptions) => ({ ...given })
