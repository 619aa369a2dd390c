// The engine of an instance with `sharded: true`. It has an ordinary client for each partition (storage/partitions.ts),
// and passes each call to the client of its key. Redis Cluster decides which shard has which partition.

import type { Emitter } from '../events/emitter'
import type { Grant } from '../lock/source'
import { getPartitionSettings, type LockRequest, type Settings } from '../options/options'
import { getPartition } from '../storage/partitions'
import type { CloseOptions, HeldLock, Inspection, LockKey, Stats } from '../types'
import { Client } from './client'
import type { Engine } from './engine'

export class Router implements Engine {
  readonly #clients: readonly Client[]

  constructor(settings: Settings, emitter: Emitter) {
    this.#clients = getPartitionSettings(settings).map((partition) => new Client(partition, emitter))
  }

  get isDraining(): boolean {
    return this.#clients.some((client) => client.isDraining)
  }

  acquire(request: LockRequest): Promise<Grant> {
    return this.#route(request.key).acquire(request)
  }

  tryAcquire(request: LockRequest): Promise<Grant | null> {
    return this.#route(request.key).tryAcquire(request)
  }

  inspect(key: string): Promise<Inspection[]> {
    return this.#route(key).inspect(key)
  }

  async connect(timeoutMs: number): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.connect(timeoutMs)))
  }

  stats(): Stats {
    return (this.#clients[0] as Client).stats()
  }

  heldLocks(): HeldLock[] {
    return this.#clients.flatMap((client) => client.heldLocks())
  }

  probeWrites(): void {
    for (const client of this.#clients) client.probeWrites()
  }

  drain(): void {
    for (const client of this.#clients) client.drain()
  }

  async close(options: CloseOptions): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close(options)))
  }

  /** Keys that are locked together have the same group, so the first stands for all. */
  #route(key: LockKey): Client {
    return this.#clients[getPartition(typeof key === 'string' ? key : (key[0] as string))] as Client
  }
}
