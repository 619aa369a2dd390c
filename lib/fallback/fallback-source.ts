// The source of a `FallbackLock`. It decides whether a request goes to the nodes, the primary, or to the fallback.
//
// Each partition of the primary has a circuit breaker (circuit-breaker.ts), so that the outage of one shard sends only
// that shard's keys to the fallback.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused, and so does one whose wait ends before the first connections are made, because other processes may well be
// holding locks on these nodes.

import type { RedisSource } from '../engine/redis-source'
import { isLockError, isOutage, QuorumUnavailableError } from '../errors/classes'
import { closedError, fallbackFailedError } from '../errors/messages'
import type { Emitter, Partition } from '../events/emitter'
import type { Grant, LockSource } from '../lock/source'
import { type LockRequest, type Settings, withWait } from '../options/options'
import type { Redlock } from '../redlock'
import { BEGIN_SHUTDOWN, DRAIN, PARTS } from '../runtime/symbols'
import { getErrorMessage } from '../runtime/warnings'
import type { CloseOptions, Stats } from '../types'
import { CircuitBreaker } from './circuit-breaker'
import type { ProviderSource } from './provider-source'

export class FallbackSource implements LockSource {
  readonly #redlock: Redlock
  readonly #primary: LockSource
  readonly #fallback: ProviderSource
  readonly #redis: RedisSource
  readonly #settings: Settings
  readonly #emitter: Emitter

  readonly #breakers = new Map<Partition, CircuitBreaker>()
  /** Whether any breaker is open. */
  #isDegraded = false

  /** @param emitter that of the `FallbackLock`, which also receives the events of `redlock` */
  constructor(redlock: Redlock, fallback: ProviderSource, emitter: Emitter) {
    const { source, redis, settings, emitter: primaryEmitter } = redlock[PARTS]()
    this.#redlock = redlock
    this.#primary = source
    this.#fallback = fallback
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

  async acquire(request: LockRequest): Promise<Grant> {
    const breaker = this.#getBreaker(this.#redis.getPartition(request.key))
    const { limit, ticket } = request.holdOptions
    const canFallBack = ticket === undefined && (limit === 1 || this.#fallback.takesAllOptions)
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

  // The Redlock may have calls of its own, such as elections, so these three go through the instance.

  limitWaits(limitMs: number): void {
    this.#redlock[BEGIN_SHUTDOWN](limitMs)
    this.#fallback.limitWaits(limitMs)
  }

  drain(): void {
    this.#redlock[DRAIN]()
    this.#fallback.drain()
  }

  async close(options: CloseOptions): Promise<void> {
    const closings = [this.#redlock.close(options), this.#fallback.close(options)]

    // The listeners are removed when this settles, so a failure of one must not cut the other short.
    await Promise.allSettled(closings)
    await Promise.all(closings)
  }

  stats(): Stats {
    const stats = this.#redlock.stats()
    return {
      ...stats,
      held: stats.held + this.#fallback.heldCount,
      waiting: stats.waiting + this.#fallback.waitingCount,
      degraded: this.#isDegraded,
    }
  }

  /** The fallback gets what is left of the call's wait. */
  async #askFallback(request: LockRequest, outageError: QuorumUnavailableError, startedAt: number): Promise<Grant> {
    // A listener of the event `degraded` may close this instance, so the check comes second.
    this.#setDegraded(outageError)
    if (this.isDraining) throw closedError('lock', request.key)

    const { retry, clock } = this.#settings
    const remainingMs = (request.retry ?? retry).wait - (clock.now() - startedAt)

    try {
      return await this.#fallback.acquire(withWait(request, this.#settings, Math.max(0, Math.floor(remainingMs))))
    } catch (error) {
      throw wrapFallbackError(error, request, outageError)
    }
  }

  /** Ends the degraded state once a quorum has voted, unless other partitions are still out. */
  #handleVote(): void {
    if (!this.#isDegraded) return

    const breakers = [...this.#breakers.values()]
    for (const breaker of breakers) breaker.closeIfRecovered()
    if (!breakers.some(({ isOpen }) => isOpen)) this.#setDegraded(undefined)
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
 * passes through. Anything else counts as a failure of the fallback, since each store reports an outage in its own way.
 */
function wrapFallbackError(error: unknown, { key, signal }: LockRequest, outageError: QuorumUnavailableError): unknown {
  const isDefinite = isLockError(error) && !(error instanceof QuorumUnavailableError)
  if (isDefinite || signal?.aborted) return error

  // Some errors of Node.js have a code but no message.
  const message = getErrorMessage(error) || String((error as NodeJS.ErrnoException).code)
  return fallbackFailedError(key, outageError, error, message)
}
