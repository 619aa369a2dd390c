// The source of a `PostgresLockProvider`, which grants Postgres advisory locks on the user's own pool.
//
// A call acquires its lock in three steps:
//
// 1. It joins a *bid* (bid.ts), which waits behind the earlier bids of this provider for the same keys (local-queues.ts).
// 2. The bid makes attempts (attempts.ts) until a transaction holds the advisory locks (transaction.ts). Each needs a
//    connection (connections.ts), and may wait inside Postgres (waits.ts).
// 3. The call takes the *TTL lock* from an engine with an in-memory node. That keeps time, because advisory locks never
//    expire.
//
// A `PostgresLease` (lease.ts) then owns the transaction and the TTL lock, and is what the call receives.

import { hash } from 'node:crypto'
import type * as pg from 'pg'
import { Client } from '../engine-client/client'
import { RedlockClosedError } from '../errors/classes'
import { waitLimitError } from '../errors/messages'
import { Emitter } from '../events/emitter'
import type { Lease, LeaseIssuer } from '../lock/lease'
import type { LockSource } from '../lock/source'
import { warnOfSuspiciousKey } from '../lock/suspicious-key'
import { limitWait } from '../lock/wait-limit'
import { type LockRequest, parseRequest } from '../options/request'
import { parseOptions, type Settings } from '../options/settings'
import { MAX_TTL_MS } from '../options/table'
import { getAbortReason } from '../runtime/abort-listeners'
import { endOfTurn } from '../runtime/clock'
import type * as api from '../types'
import { Bid, type BidContext } from './bid'
import { Connections } from './connections'
import { closedError, contendedError, unavailableError } from './errors'
import { IndexBuildWatch } from './index-builds'
import { LOSS_MESSAGES, PostgresLease } from './lease'
import { Transaction } from './transaction'
import { Waiter } from './waiter'

export interface PostgresSettings extends Settings {
  /** The address of the in-memory node for TTL locks, which is unique to this provider. */
  readonly memoryNode: string
  readonly pool: pg.Pool
  readonly answerTimeoutMs: number
}

export class PostgresSource implements LockSource, LeaseIssuer {
  readonly settings: PostgresSettings
  readonly emitter: Emitter
  readonly lossMessages = LOSS_MESSAGES

  /** Grants the TTL locks. */
  readonly #memory: LockSource
  readonly #memorySettings: Settings
  #ttlLockCount = 0

  readonly #bidContext: BidContext
  /** The latest exclusive bid for each list of ids. */
  readonly #latestBids = new Map<string, Bid>()
  readonly #waiters = new Map<Waiter, Bid>()
  #waitLimitMs: number | null = null

  constructor(settings: PostgresSettings, emitter: Emitter) {
    this.settings = settings
    this.emitter = emitter

    const { memoryNode, native, pool, answerTimeoutMs } = settings
    const connections = Connections.of(pool)
    const indexBuilds = new IndexBuildWatch(connections, answerTimeoutMs)
    this.#bidContext = { connections, indexBuilds, answerTimeoutMs, queuesById: new Map() }
    this.#memorySettings = parseOptions({
      nodes: memoryNode,
      maxTtl: MAX_TTL_MS,
      maxHold: native.maxHold,
      driftFactor: 0,
    })
    this.#memory = new Client(this.#memorySettings, new Emitter({ isTraced: false }))
  }

  get isDraining(): boolean {
    return this.#memory.isDraining
  }

  get isUnavailable(): boolean {
    return this.isDraining || this.#bidContext.connections.reachability.isUnreachable
  }

  async acquire(request: LockRequest): Promise<Lease> {
    const { key, signal } = request
    if (this.isDraining) throw closedError(key)
    if (signal?.aborted) throw getAbortReason(signal)
    warnOfSuspiciousKey(key, this.emitter)

    const bid = this.#getBid(request)
    const waiter = new Waiter(bid, request, request.retry ?? this.settings.retry)
    this.#waiters.set(waiter, bid)
    bid.add(waiter)
    if (this.#waitLimitMs !== null) this.#limitWait(waiter, bid, this.#waitLimitMs)

    const outcome = await waiter.outcome.finally(() => this.#waiters.delete(waiter))
    const attempts = Math.max(1, waiter.attempts)
    if (outcome instanceof Transaction) return this.#createLease(request, bid, outcome, attempts)

    // A verdict may need no I/O. A caller that tries again at once must not keep the event loop from ever turning.
    await endOfTurn()

    const { fault, isLocal = false } = outcome
    throw fault === null ? contendedError(key, attempts, isLocal) : unavailableError(key, attempts, fault)
  }

  limitWaits(limitMs: number): void {
    this.#waitLimitMs = limitMs
    for (const [waiter, bid] of this.#waiters) this.#limitWait(waiter, bid, limitMs)
  }

  drain(): void {
    this.#memory.drain()
    for (const waiter of this.#waiters.keys()) waiter.cancel(closedError(waiter.key))
  }

  /** Closing the in-memory engine revokes its locks, which each lease then reports as a loss. */
  close(options: api.CloseOptions): Promise<void> {
    return this.#memory.close(options)
  }

  /** Returns the bid that the call can join, or else a new one. */
  #getBid({ key, keys, holdOptions: { shared } }: LockRequest): Bid {
    const ids = (keys ?? [key as string]).map((name) => hashKey(this.settings.namespace, name)).sort()
    if (shared) return new Bid(this.#bidContext, { ids, shared }, () => {})

    const name = ids.join()
    const latest = this.#latestBids.get(name)
    if (latest?.place.isLast) return latest

    const bid = new Bid(this.#bidContext, { ids, shared }, () => {
      if (this.#latestBids.get(name) === bid) this.#latestBids.delete(name)
    })
    this.#latestBids.set(name, bid)
    return bid
  }

  async #createLease(request: LockRequest, bid: Bid, transaction: Transaction, attempts: number): Promise<Lease> {
    const { key, ttl, renew, signal, holdOptions } = request
    transaction.keepOpen(ttl)

    try {
      const options = { renew, maxHold: holdOptions.maxHold, signal: signal ?? undefined }
      const ttlRequest = parseRequest(this.#memorySettings, 'acquire', String(this.#ttlLockCount++), ttl, options)
      const ttlLock = await this.#memory.acquire(ttlRequest)
      return new PostgresLease(this, request, { transaction, attempts, ttlLock, bid })
    } catch (error) {
      // The call was aborted, or close() was called, just as Postgres granted the lock.
      const onEnd = () => bid.onReleased()
      transaction.end().then(onEnd, onEnd)
      throw error instanceof RedlockClosedError && !signal?.aborted ? closedError(key) : error
    }
  }

  #limitWait(waiter: Waiter, bid: Bid, limitMs: number): void {
    const call = {
      hasEnded: () => !this.#waiters.has(waiter),
      isBlocked: () => bid.isBlocked(waiter),
      reject: () => waiter.cancel(waitLimitError(waiter.key)),
    }
    limitWait(call, limitMs)
  }
}

/**
 * Returns the id of a key's advisory lock, as a decimal string for Postgres' signed `bigint`. It is the first 64 bits
 * of a SHA-256 hash, and a collision does no harm beyond making two keys wait for each other. The length prefix keeps
 * the namespace "a" with the key "bc" apart from "ab" with "c".
 */
function hashKey(namespace: string, key: string): string {
  const digest = hash('sha256', `${Buffer.byteLength(namespace)}:${namespace}${key}`)
  return String(BigInt.asIntN(64, BigInt(`0x${digest.slice(0, 16)}`)))
}
