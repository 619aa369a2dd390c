// The source of a `FallbackLock`. It decides whether a request goes to the nodes, the primary, or to the fallback.
//
// Each partition of the primary has a circuit breaker (circuit-breaker.ts), so that the outage of one shard sends only
// that shard's keys to the fallback.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused. So does one whose key an ACL denies, or whose wait ends before the first connections are made, because other
// processes may well be holding that lock on these nodes.

import type { BaseLockProvider } from '../calls/base-lock-provider'
import type { RedisSource } from '../engine/redis-source'
import { isLockError, isOutage, QuorumUnavailableError } from '../errors/classes'
import { closedError, fallbackFailedError } from '../errors/messages'
import type { Emitter, Partition } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { LockSource } from '../lock/source'
import { type LockRequest, parseRequest, type Settings } from '../options/options'
import { BaseRedlock, type Redlock } from '../redlock'
import { getControl } from '../runtime/control'
import { PARTS } from '../runtime/symbols'
import type { CloseOptions, Stats } from '../types'
import { CircuitBreaker } from './circuit-breaker'

export class FallbackSource implements LockSource {
  readonly #redlock: Redlock
  readonly #primary: LockSource
  readonly #fallback: BaseLockProvider
  /** The fallback, unless it is Postgres, which has no semaphores, no statistics and no `maxHold` for a single call. */
  readonly #fallbackRedlock: BaseRedlock | undefined
  readonly #redis: RedisSource
  readonly #settings: Settings
  readonly #emitter: Emitter

  readonly #breakers = new Map<Partition, CircuitBreaker>()
  /** Whether a call has fallen back, and no quorum has voted since or some partition is still out. */
  #isDegraded = false
  /** How many calls are waiting for the fallback. */
  #waitingCount = 0

  /** @param emitter that of the `FallbackLock`, which also receives the events of `redlock` */
  constructor(redlock: Redlock, fallback: BaseLockProvider, emitter: Emitter) {
    const { source, redis, settings, emitter: primaryEmitter } = redlock[PARTS]()
    this.#redlock = redlock
    this.#primary = source
    this.#fallback = fallback
    this.#fallbackRedlock = fallback instanceof BaseRedlock ? fallback : undefined
    this.#redis = redis
    this.#settings = settings
    this.#emitter = emitter

    for (const partition of redis.partitions) {
      this.#breakers.set(partition, new CircuitBreaker(source, partition, settings, () => this.#handleVote()))
    }
    primaryEmitter.observe('partitionChange', (partition) => this.#getBreaker(partition).handleNodeChange())
  }

  get isDraining(): boolean {
    return this.#primary.isDraining
  }

  async acquire(request: LockRequest): Promise<Lease> {
    const breaker = this.#getBreaker(this.#redis.getPartition(request.key))
    const { limit, ticket } = request.holdOptions
    const canFallBack = ticket === undefined && (limit === 1 || this.#fallbackRedlock !== undefined)
    if (!canFallBack) return breaker.askPrimary(request)

    const startedAt = this.#settings.clock.now()
    try {
      return await breaker.acquire(request)
    } catch (error) {
      if (!isOutage(error)) throw error
      breaker.open(error)
      return await this.#askFallback(request, error, startedAt)
    }
  }

  // The Redlock and the fallback may have calls of their own, such as elections, so these three go through the instances.

  limitWaits(limitMs: number): void {
    getControl(this.#redlock)?.beginShutdown(limitMs)
    getControl(this.#fallback)?.beginShutdown(limitMs)
  }

  drain(): void {
    getControl(this.#redlock)?.drain()
    getControl(this.#fallback)?.drain()
  }

  async close(options: CloseOptions): Promise<void> {
    const closings = [this.#redlock.close(options), this.#fallback.close(options)]

    // The listeners are removed when this settles, so a failure of one must not cut the other short.
    await Promise.allSettled(closings)
    await Promise.all(closings)
  }

  stats(): Stats {
    const stats = this.#redlock.stats()
    const heldInFallback = this.#fallbackRedlock?.stats().held ?? 0

    return {
      ...stats,
      held: stats.held + heldInFallback,
      waiting: stats.waiting + this.#waitingCount,
      degraded: this.#isDegraded,
    }
  }

  /** The fallback gets what is left of the call's wait. */
  async #askFallback(request: LockRequest, outageError: QuorumUnavailableError, startedAt: number): Promise<Lease> {
    // A listener of the event `degraded` may close this instance, so the check comes second.
    this.#setDegraded(outageError)
    if (this.isDraining) throw closedError('lock', request.key)

    const { retry, clock, native } = this.#settings
    const remainingMs = (request.retry ?? retry).wait - (clock.now() - startedAt)
    const wait = Math.max(0, Math.floor(remainingMs))

    this.#waitingCount += 1
    try {
      const lease = await this.#fallback[PARTS]().source.acquire(this.#toFallbackRequest(request, wait))
      lease.degrade(this.#emitter, native.fencing)
      return lease
    } catch (error) {
      throw wrapFallbackError(error, request, outageError)
    } finally {
      this.#waitingCount -= 1
    }
  }

  /**
   * The request is parsed again, because the fallback has its own retry delays and may have stricter rules. For example,
   * a sharded one cannot lock keys of different groups together.
   */
  #toFallbackRequest({ key, ttl, renew, signal, holdOptions }: LockRequest, wait: number): LockRequest {
    const options = { wait, renew, signal: signal ?? undefined, shared: holdOptions.shared }
    const request = parseRequest(this.#fallback[PARTS]().settings, 'acquire', key, ttl, options)

    const maxHold = this.#fallbackRedlock === undefined ? undefined : holdOptions.maxHold
    return { ...request, holdOptions: { ...holdOptions, maxHold } }
  }

  /** Ends the degraded state once a quorum has voted, unless other partitions are still out. */
  #handleVote(): void {
    if (this.#isDegraded && ![...this.#breakers.values()].some(({ skipsPrimary }) => skipsPrimary))
      this.#setDegraded(undefined)
  }

  /** Enters or leaves the degraded state, and emits `degraded` if that is a change. */
  #setDegraded(cause: QuorumUnavailableError | undefined): void {
    const degraded = cause !== undefined
    if (degraded === this.#isDegraded) return

    this.#isDegraded = degraded
    this.#emitter.emit('degraded', { degraded, cause })
  }

  #getBreaker(partition: Partition): CircuitBreaker {
    return this.#breakers.get(partition) as CircuitBreaker
  }
}

/**
 * Chooses the error of a call that the fallback has not served. An abort, or a definite result such as contention,
 * passes through. Anything else counts as a failure of the fallback.
 */
function wrapFallbackError(error: unknown, { key, signal }: LockRequest, outageError: QuorumUnavailableError): unknown {
  const isDefinite = isLockError(error) && !(error instanceof QuorumUnavailableError)
  if (isDefinite || signal?.aborted) return error

  return fallbackFailedError(key, outageError, error as Error)
}
