// The source of a `FallbackLock`. It decides whether a request goes to the nodes, the primary, or to the fallback.
//
// Each partition of the primary has a circuit breaker (circuit-breaker.ts), so that the outage of one shard sends only
// that shard's keys to the fallback. It also has the mirrors (mirror.ts) of the locks that the fallback has granted.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused. So does one whose key an ACL denies, or whose wait ends before the first connections are made, because other
// processes may well be holding that lock on these nodes.

import type { BaseLockProvider } from '../calls/base-lock-provider'
import type { RedisSource } from '../engine-client/redis-source'
import { isContention, isLockError, isOutage, type LockError, QuorumUnavailableError } from '../errors/classes'
import { closedError, fallbackFailedError, lostBeforeUseError } from '../errors/messages'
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
import { getAbortReason, raceWithSignal } from '../runtime/abort-listeners'
import { getControl } from '../runtime/control'
import { PARTS } from '../runtime/symbols'
import type { CloseOptions, HeldLock, Stats } from '../types'
import { CircuitBreaker, type FallbackView } from './circuit-breaker'
import { isKeyDenied } from './mirror'
import { Mirrors } from './mirrors'

/** How long a call waits for a holder on nodes that may still be refusing, before it checks on them again. */
const PROBE_WAIT_MS = 1000

/** A grant may have used up a quarter of its TTL, as on the nodes. After a longer wait for its mirror, it is extended. */
const FRESH_SHARE_OF_TTL = 0.75

export class FallbackSource implements LockSource {
  readonly #redlock: Redlock
  readonly #primary: LockSource
  readonly #fallback: BaseLockProvider
  /** False for Postgres. */
  readonly #hasFallbackSemaphores: boolean
  readonly #redis: RedisSource
  readonly #settings: Settings
  readonly #emitter: Emitter
  readonly #primaryEmitter: Emitter

  readonly #breakers = new Map<Partition, CircuitBreaker>()
  readonly #mirrors = new Map<Partition, Mirrors>()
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
    this.#hasFallbackSemaphores = fallback instanceof BaseRedlock
    this.#redis = redis
    this.#settings = settings
    this.#emitter = emitter
    this.#primaryEmitter = primaryEmitter

    for (const partition of redis.partitions) {
      const mirrors = new Mirrors(partition, settings, (ttl) => this.#getBreaker(partition).handleGrant(ttl))
      const view: FallbackView = {
        isUnavailable: () => fallback[PARTS]().source.isUnavailable === true,
        lacksMirror: (key) => mirrors.isMissing(key),
      }
      this.#mirrors.set(partition, mirrors)
      this.#breakers.set(partition, new CircuitBreaker(source, partition, view, settings.clock))
    }

    primaryEmitter.observe('partitionChange', (partition) => {
      this.#getMirrors(partition).askForMissing()
      this.#getBreaker(partition).handleNodeChange()
    })
    primaryEmitter.observe('reset', () => {
      for (const part of [...this.#mirrors.values(), ...this.#breakers.values()]) part.reset()
    })
    // The user may close the Redlock alone, whose connections the mirrors would otherwise keep open.
    primaryEmitter.observe('closed', () => Promise.all(this.#closeMirrors({ timeout: 0 })))
  }

  get isDraining(): boolean {
    return this.#primary.isDraining
  }

  async acquire(request: LockRequest): Promise<Lease> {
    // The fallback would give this warning too, but to neither the log of this instance nor that of its Redlock.
    warnOfSuspiciousKey(request.key, this.#primaryEmitter)

    const breaker = this.#getBreaker(this.#redis.getPartition(request.key))
    const { limit, ticket } = request.holdOptions
    const canFallBack = ticket === undefined && (limit === 1 || this.#hasFallbackSemaphores)
    if (!canFallBack) return this.#askPrimary(request, breaker)

    const startedAt = this.#settings.clock.now()
    const deadline = startedAt + this.#getWait(request)
    let route = breaker.chooseRoute(request.key)
    while (breaker.arrival !== null) {
      await breaker.arrival
      route = breaker.chooseRoute(request.key)
    }

    let hasFallbackFailed = false
    for (let hasMoved = false; ; hasMoved = true) {
      const { outage } = route
      try {
        const lease = await route.wait(hasMoved ? this.#withDeadline(request, deadline) : request, (movable) => {
          if (outage === null) return this.#askPrimary(movable, breaker)

          const mustProbe = !hasMoved && breaker.hasRefusingNode && !breaker.isReturning
          return mustProbe ? this.#probePrimary(movable, deadline, breaker, outage) : this.#askFallback(movable, outage)
        })
        if (lease !== null) return lease

        route = breaker.chooseRoute(request.key)
        if (outage !== null && route.outage === null) route = breaker.findDetour(request.ttl, outage) ?? route
      } catch (error) {
        if (outage !== null) {
          // The call goes back only once, since nodes that are too young for it would send it here again.
          const wayBack = error instanceof QuorumUnavailableError && !hasFallbackFailed && breaker.findWayBack()
          if (!wayBack) throw error

          hasFallbackFailed = true
          route = wayBack
          continue
        }
        if (!isOutage(error)) throw error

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
        const lease = await this.#askPrimary({ ...withWait(request, this.#settings, wait), hasOwnWait: true }, breaker)
        if (!breaker.isReturning) return lease

        // The nodes have only just recovered, so the key may still have a holder in the fallback.
        lease.hide()
        await lease.release()
        break
      } catch (error) {
        if (!isContention(error) && !(error instanceof QuorumUnavailableError)) throw error

        const isHeld = this.#mayBeHeld(request, error)
        if (isHeld && this.#getRemainingMs(deadline) === 0) throw error

        this.#failedProbeCount += 1
        if (!isHeld) break
      }
    }

    return this.#askFallback(this.#withDeadline(request, deadline), outage)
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
    for (const mirrors of this.#mirrors.values()) mirrors.limitWaits(limitMs)
  }

  drain(): void {
    getControl(this.#redlock)?.drain()
    getControl(this.#fallback)?.drain()
    for (const mirrors of this.#mirrors.values()) mirrors.drain()
  }

  async close(options: CloseOptions): Promise<void> {
    const closings = [...this.#closeMirrors(options), this.#redlock.close(options), this.#fallback.close(options)]

    // The listeners are removed when this settles, so a failure of one must not cut the other short.
    await Promise.allSettled(closings)
    await Promise.all(closings)
  }

  #closeMirrors(options: CloseOptions): Promise<void>[] {
    return [...this.#mirrors.values()].map((mirrors) => mirrors.close(options))
  }

  heldLocks(): HeldLock[] {
    return [this.#redlock, ...this.#mirrors.values()].flatMap((holder) => holder.heldLocks())
  }

  stats(): Stats {
    const stats = this.#redlock.stats()
    const heldInFallback = this.#mirrors.values().reduce((count, { holderCount }) => count + holderCount, 0)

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

    const partition = this.#redis.getPartition(request.key)
    const mirrors = this.#getMirrors(partition)
    const deadline = this.#settings.clock.now() + this.#getWait(request)

    this.#waitingCount += 1
    try {
      for (let attempt = request; ; attempt = this.#withDeadline(request, deadline)) {
        const lease = await this.#acquireInFallback(attempt, outageError)

        // Once the nodes grant locks, a call takes both before it runs. Otherwise its mirror follows when they do.
        const needsMirror = mirrors.canBeGranted(request.ttl) && !this.#getBreaker(partition).isTooSlowFor(request.ttl)
        const onNodes = needsMirror ? await this.#acquireMirror(lease, request, deadline, mirrors) : null

        if (lease.isHeld) {
          lease.degrade(this.#emitter, this.#settings.native.fencing, mirrors.add(lease, request, onNodes))
          return lease
        }

        // The lock has ended while its call was waiting for the mirror. The fallback may hang, so nothing is awaited.
        lease.release()
        onNodes?.release()
        if (this.#getRemainingMs(deadline) === 0) throw lostBeforeUseError(request.key, lease.attempts)
      }
    } finally {
      this.#waitingCount -= 1
    }
  }

  async #acquireInFallback(request: LockRequest, outageError: QuorumUnavailableError): Promise<Lease> {
    try {
      const lease = await this.#fallback[PARTS]().source.acquire(this.#toFallbackRequest(request))
      lease.hide()
      return lease
    } catch (error) {
      throw wrapFallbackError(error, request, outageError)
    }
  }

  /**
   * Waits for the key on the nodes, and gives the fallback's lock back if the call fails there. Resolves with null if the
   * nodes cannot vote after all, in which case the call runs as in the outage.
   */
  async #acquireMirror(lease: Lease, request: LockRequest, deadline: number, mirrors: Mirrors): Promise<Lease | null> {
    const proceedWithoutVotes = (error: unknown) => {
      if (error instanceof QuorumUnavailableError && !isKeyDenied(error) && !this.#mayBeHeld(request, error))
        return null
      throw error
    }

    let onNodes: Lease | null = null
    try {
      onNodes = await mirrors.acquireFor(request, this.#getRemainingMs(deadline)).catch(proceedWithoutVotes)

      // The holder counts on its whole TTL. If the extension fails, the caller finds that the lock has ended.
      if (!request.renew && lease.remaining < request.ttl * FRESH_SHARE_OF_TTL) {
        const extension = lease.extend(request.ttl).catch(() => {})
        await raceWithSignal(extension, request.signal)
      }
      return onNodes
    } catch (error) {
      lease.release()
      onNodes?.release()
      throw error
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

  #getMirrors(partition: Partition): Mirrors {
    return this.#mirrors.get(partition) as Mirrors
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
