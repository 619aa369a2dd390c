// All that the rest of the package knows of the native engine.

import type { Emitter, Partition } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { LockSource, Refusal } from '../lock/source'
import type { LockRequest } from '../options/request'
import type { HeldLock, Inspection, LockKey, Stats } from '../types'

export interface RedisPartition extends Partition {
  readonly isDraining: boolean

  /**
   * Opens another client on the same connections, which has its own locks and statistics, and must be closed by itself.
   * Its calls do not keep the process alive.
   */
  openBackgroundClient(emitter: Emitter): RedisSource
}

/** A source whose locks are on Redis nodes, and which can report on these nodes. `Client` and `Router` implement it. */
export interface RedisSource extends LockSource {
  /** The parts that fail independently of each other. Without `sharded`, the source itself is the only one. */
  readonly partitions: readonly RedisPartition[]

  getPartition(key: LockKey): RedisPartition

  tryAcquire(request: LockRequest): Promise<Lease | Refusal>

  /** Resolves once a quorum of the nodes is ready to grant locks, in every partition. */
  connect(timeoutMs: number): Promise<void>

  /** Asks every node what it stores under the key. The entries are in the order of `Settings.names`. */
  inspect(key: string): Promise<Inspection[]>

  /**
   * Like `inspect`, but for a health check. It has one entry for each node of `stats()`, even for shards that do not
   * have the key, and waits only briefly for the nodes that a quorum does not need.
   */
  inspectEverywhere(key: string): Promise<Inspection[]>

  /** Still works after `close()`. */
  stats(): Stats

  /** Still works after `close()`. */
  heldLocks(): HeldLock[]

  /** Has the nodes tested for whether they accept writes. The result shows in later `stats()`. */
  probeWrites(): void
}
