// The source of a `FallbackLock`. It decides whether a request goes to the nodes, the primary, or to the fallback.
//
// Each partition of the primary has a circuit breaker (circuit-breaker.ts), so that the outage of one shard sends only
// that shard's keys to the fallback.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused. So does one whose key an ACL denies, or whose wait ends before the first connections are made, because other
// processes may well be holding that lock on these nodes.

import type { BaseLockProvider } from '../calls/base-lock-provider'
import type { RedisSource } from '../engine-client/redis-source'
import { isContention, isLockError, isOutage, type LockError, QuorumUnavailableError } from '../errors/classes'
import { closedError, fallbackFailedError } from '../errors/messages'
import { countLiveNodes, countVotes } from '../errors/votes'
import type { Emitter, Partition } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { LockSource } from '../lock/source'
import { warnOfSuspiciousKey } from '../lock/suspicious-key'
import { type LockRequest, parseRequest } from '../options/request'
import { withWait } from '../options/retry'
import type { Settings } from '../options/settings'
import { TIMING } from '../options/timing'
import { BaseRedlock, type Redlock } from '../redlock'
import { getAbortReason } from '../runtime/abort-listeners'
import { getControl } from '../runtime/control'
import { PARTS } from '../runtime/symbols'
import type { CloseOptions, Stats } from '../types'
import { CircuitBreaker } from './circuit-breaker'

/** How long a call waits for a holder on nodes that may still be refusing, before it checks on them again. */
const PROBE_WAIT_MS = 1000

export class FallbackSource implements LockSource {
  readonly #redlock: Redlock
  readonly #primary: LockSource
  readonly #fallback: BaseLockProvider
  /** The fallback, unless it is Postgres, which has no semaphores and no statistics. */
  readonly #fallbackRedlock: BaseRedlock | undefined
  readonly #redis: RedisSource
  readonly #settings: Settings
  readonly #emitter: Emitter
  readonly #primaryEmitter: Emitter

  readonly #breakers = new Map<Partition, CircuitBreaker>()
  /** Whether a call has fallen back, and no quorum has voted since or some partition is still out. */
  #isDegraded = false
  /** How many calls are waiting for the fallback. */
  #waitingCount = 0
  /** How many probes the Redlock has counted as timed out, although their calls went on. */
  #failedProbeCount = 0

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
    this.#primaryEmitter = primaryEmitter

    for (const partition of redis.partitions) {
      this.#breakers.set(partition, new CircuitBreaker(source, partition, settings.clock))
    }
    primaryEmitter.observe('partitionChange', (partition) => this.#getBreaker(partition).handleNodeChange())
  }

  get isDraining(): boolean {
    return this.#primary.isDraining
  }

  async acquire(request: LockRequest): Promise<Lease> {
    // The fallback would give this warning too, but to neither the log of this instance nor that of its Redlock.
    warnOfSuspiciousKey(request.key, this.#primaryEmitter)

    const breaker = this.#getBreaker(this.#redis.getPartition(request.key))
    const { limit, ticket } = request.holdOptions
    const canFallBack = ticket === undefined && (limit === 1 || this.#fallbackRedlock !== undefined)
    if (!canFallBack) return this.#askPrimary(request, breaker)

    const startedAt = this.#settings.clock.now()
    const deadline = startedAt + this.#getWait(request)
    let route = breaker.chooseRoute(request.key)
    while (breaker.arrival !== null) {
      await breaker.arrival
      route = breaker.chooseRoute(request.key)
    }

    for (let hasMoved = false; ; hasMoved = true) {
      const { outage } = route
      try {
        const lease = await route.wait(hasMoved ? this.#withDeadline(request, deadline) : request, (movable) => {
          if (outage === null) return this.#askPrimary(movable, breaker)
          if (!hasMoved && breaker.hasRefusingNode) return this.#probePrimary(movable, deadline, breaker, outage)
          return this.#askFallback(movable, outage)
        })
        if (lease !== null) return lease

        route = breaker.chooseRoute(request.key)
        if (outage !== null && route.outage === null) route = breaker.findDetour(request.ttl, outage) ?? route
      } catch (error) {
        if (outage !== null || !isOutage(error)) throw error

        // A call with wait left may have been failed at once, because the nodes had been away for longer than that
        // wait.
        const hasWaitedLong = this.#settings.clock.now() - startedAt >= TIMING.fallbackAfter
        route = breaker.handleFailure(request, error, hasWaitedLong && this.#getRemainingMs(deadline) > 0)
      }
    }
  }

  /**
   * Tries the nodes although the breaker is open, and falls back as soon as they fail. Nodes that have recovered may
   * report a holder instead, which does not end their refusal. The call then waits there, a second at a time, while
   * they do so.
   */
  async #probePrimary(
    request: LockRequest,
    deadline: number,
    breaker: CircuitBreaker,
    outage: QuorumUnavailableError,
  ): Promise<Lease> {
    for (let wait = 0; ; wait = Math.min(this.#getRemainingMs(deadline), PROBE_WAIT_MS)) {
      try {
        return await this.#askPrimary({ ...withWait(request, this.#settings, wait), hasOwnWait: true }, breaker)
      } catch (error) {
        if (!isContention(error) && !(error instanceof QuorumUnavailableError)) throw error

        const isHeld = this.#mayBeHeld(request, error)
        if (isHeld && this.#getRemainingMs(deadline) === 0) throw error

        this.#failedProbeCount += 1
        if (!isHeld) return this.#askFallback(this.#withDeadline(request, deadline), outage)
      }
    }
  }

  /**
   * Whether the nodes have refused the call. It takes a quorum of votes, since the process may have refused the call by
   * itself, behind another probe. A call that needs a verdict has already checked that, and if its votes have stayed
   * split, the holder's other key may be on the node that is out.
   */
  #mayBeHeld({ needsVerdict }: LockRequest, error: LockError): boolean {
    const hasQuorumVoted = countLiveNodes(error.votes) >= this.#settings.native.quorum
    if (isContention(error)) return needsVerdict || hasQuorumVoted

    return !isOutage(error) && hasQuorumVoted && countVotes(error.votes, 'refused') > 0
  }

  // The Redlock and the fallback may have calls of their own, such as elections, so these three go through the
  // instances.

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
      timedOut: stats.timedOut - this.#failedProbeCount,
      degraded: this.#isDegraded,
    }
  }

  async #askPrimary(request: LockRequest, breaker: CircuitBreaker): Promise<Lease> {
    try {
      const lease = await this.#primary.acquire(request)
      breaker.handleGrant(request.ttl)
      this.#handleVote()
      return lease
    } catch (error) {
      // A refusal is a vote too, and may be all that a process with one busy key ever gets.
      if (isContention(error)) this.#handleVote()
      throw error
    }
  }

  async #askFallback(request: LockRequest, outageError: QuorumUnavailableError): Promise<Lease> {
    if (request.signal?.aborted) throw getAbortReason(request.signal)

    // A listener of the event `degraded` may close this instance, so the check comes second.
    this.#setDegraded(outageError)
    if (this.isDraining) throw closedError('lock', request.key)

    this.#waitingCount += 1
    try {
      const lease = await this.#fallback[PARTS]().source.acquire(this.#toFallbackRequest(request))
      lease.degrade(this.#emitter, this.#settings.native.fencing)
      return lease
    } catch (error) {
      throw wrapFallbackError(error, request, outageError)
    } finally {
      this.#waitingCount -= 1
    }
  }

  /**
   * The request is parsed again, because the fallback has its own retry delays and may have stricter rules. For
   * example, a sharded one cannot lock keys of different groups together.
   */
  #toFallbackRequest(request: LockRequest): LockRequest {
    const { method, key, ttl, renew, signal, needsVerdict, holdOptions } = request
    const options = { wait: this.#getWait(request), renew, shared: holdOptions.shared }
    const { settings } = this.#fallback[PARTS]()
    const parsed = parseRequest(settings, 'acquire', key, ttl, options)

    // The fallback's own limit only applies if the user has set none for this lock.
    const { keyPrefix, maxHold: primaryMaxHold } = this.#settings.native
    const maxHold = holdOptions.maxHold ?? (primaryMaxHold === Infinity ? undefined : primaryMaxHold)
    const own = { ...parsed, method, signal, needsVerdict, holdOptions: { ...holdOptions, maxHold } }

    // Applications with different prefixes may share a fallback. One that has the same prefix applies it by itself.
    if (keyPrefix === '' || keyPrefix === settings.namespace) return own
    return { ...own, primaryPrefix: keyPrefix, keys: [own.keys ?? key].flat().map((name) => keyPrefix + name) }
  }

  #getWait({ retry }: LockRequest): number {
    return (retry ?? this.#settings.retry).wait
  }

  #getRemainingMs(deadline: number): number {
    return Math.max(0, Math.floor(deadline - this.#settings.clock.now()))
  }

  #withDeadline(request: LockRequest, deadline: number): LockRequest {
    return withWait(request, this.#settings, this.#getRemainingMs(deadline))
  }

  /** Ends the degraded state once a quorum has voted, unless some partition is still out. */
  #handleVote(): void {
    if (this.#isDegraded && ![...this.#breakers.values()].some(({ isOut }) => isOut)) this.#setDegraded(undefined)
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
