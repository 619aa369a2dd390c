// The source of an instance with `sharded: true`. It has an ordinary client for each partition (storage/partitions.ts),
// and passes each call to the client of its key. Redis Cluster decides which shard has which partition, and shards.ts
// sums up the partitions of each shard, because users know only those.

import type { Emitter } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { Refusal } from '../lock/source'
import type { LockRequest } from '../options/request'
import { getPartitionSettings, type Settings } from '../options/settings'
import { getPartition } from '../storage/partitions'
import type { CloseOptions, HeldLock, Inspection, LockKey, Stats } from '../types'
import { Client } from './client'
import { DEFAULT_CLOSE_TIMEOUT_MS } from './closer'
import { awaitInspections } from './health-check'
import { NodeAnnouncer } from './node-reports'
import type { RedisSource } from './redis-source'
import { mergeInspections, mergeStats, ShardEvents } from './shards'

export class Router implements RedisSource {
  readonly partitions: Client[] = []

  constructor(settings: Settings, emitter: Emitter) {
    const events = new ShardEvents(new NodeAnnouncer(emitter), (shard) => this.#probeShard(shard))

    try {
      for (const partition of getPartitionSettings(settings)) {
        this.partitions.push(new Client(partition, emitter, { nodeListener: events.addPartition() }))
      }
    } catch (error) {
      for (const client of this.partitions) client.disconnect()
      throw error
    }
  }

  get isDraining(): boolean {
    return this.partitions.some((client) => client.isDraining)
  }

  get isUnavailable(): boolean {
    return this.partitions.some((client) => client.isUnavailable)
  }

  /** Keys that are locked together have the same group, so the first stands for all. */
  getPartition(key: LockKey): Client {
    return this.partitions[getPartition(typeof key === 'string' ? key : (key[0] as string))] as Client
  }

  acquire(request: LockRequest): Promise<Lease> {
    return this.getPartition(request.keys ?? request.key).acquire(request)
  }

  tryAcquire(request: LockRequest): Promise<Lease | Refusal> {
    return this.getPartition(request.keys ?? request.key).tryAcquire(request)
  }

  inspect(key: string): Promise<Inspection[]> {
    return this.getPartition(key).inspect(key)
  }

  async inspectEverywhere(key: string): Promise<Inspection[]> {
    const pending = this.partitions.flatMap((client) => client.inspectEachNode(key))
    return mergeInspections(await awaitInspections(pending, () => this.stats()))
  }

  async connect(timeoutMs: number): Promise<void> {
    await Promise.all(this.partitions.map((client) => client.connect(timeoutMs)))
  }

  stats(): Stats {
    return mergeStats(this.partitions.map((client) => client.stats()))
  }

  heldLocks(): HeldLock[] {
    return this.partitions.flatMap((client) => client.heldLocks())
  }

  probeWrites(): void {
    for (const client of this.partitions) client.probeWrites()
  }

  limitWaits(limitMs: number): void {
    for (const client of this.partitions) client.limitWaits(limitMs)
  }

  drain(): void {
    for (const client of this.partitions) client.drain()
  }

  async close({ timeout = DEFAULT_CLOSE_TIMEOUT_MS }: CloseOptions): Promise<void> {
    const closings = this.partitions.map((client) => client.endLocks(timeout))

    // No partition disconnects before the last is done, or its shard would count as closed while it still has holders.
    await Promise.allSettled(closings)
    for (const client of this.partitions) client.disconnect()
    await Promise.all(closings)
  }

  /** An idle partition learns only from a request that its server hangs, and would go on reporting it as up. */
  #probeShard(shard: string): void {
    for (const client of this.partitions) {
      if (!client.isDraining && client.names[0] === shard) client.probeWrites()
    }
  }
}
