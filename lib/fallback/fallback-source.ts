// The source of a `FallbackLock`. It decides whether a request goes to the nodes, the primary, or to the fallback.
//
// It is a circuit breaker. Normally calls go to the primary. Once one of them fails because of an outage, the lock is
// degraded and calls go straight to the fallback, except that one call per second probes the primary first. As soon as
// a quorum votes, whether for or against that call, the primary is in charge again.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused, and so does one whose wait ends before the first connections are made, because other processes may well be
// holding locks on these nodes.

import type { Engine } from '../engine/engine'
import { isConfirmedContention, isContention, isLockError, isOutage, QuorumUnavailableError } from '../errors/classes'
import { closedError, fallbackFailedError, noMajorityError } from '../errors/messages'
import { countVotes } from '../errors/votes'
import type { Emitter } from '../events/emitter'
import type { Grant, LockSource } from '../lock/source'
import { type LockRequest, type Settings, TIMING, withWait } from '../options/options'
import type { Redlock } from '../redlock'
import { CombinedSignal } from '../runtime/abort-listeners'
import { DRAIN, PARTS } from '../runtime/symbols'
import { getErrorMessage } from '../runtime/warnings'
import type { CloseOptions, NodeStats, Stats } from '../types'
import type { ProviderSource } from './provider-source'

export class FallbackSource implements LockSource {
  readonly #redlock: Redlock
  readonly #primary: LockSource
  readonly #fallback: ProviderSource
  readonly #engine: Engine
  readonly #settings: Settings
  readonly #emitter: Emitter

  /** Aborts the calls that are waiting for the primary, once an outage has lasted for `TIMING.fallbackAfter`. */
  #outage = new AbortController()
  /** Cancels the timer that aborts `#outage`. Null unless that timer is running. */
  #cancelOutageTimer: (() => void) | null = null
  /** Why the lock is degraded. Null while the primary grants the locks. */
  #outageError: QuorumUnavailableError | null = null
  /** While the lock is degraded, the earliest time at which a call may probe the primary. */
  #nextProbeAt = 0

  /** @param emitter that of the `FallbackLock`, which also receives the events of `redlock` */
  constructor(redlock: Redlock, fallback: ProviderSource, emitter: Emitter) {
    const { source, engine, settings } = redlock[PARTS]()
    this.#redlock = redlock
    this.#primary = source
    this.#fallback = fallback
    this.#engine = engine
    this.#settings = settings
    this.#emitter = emitter

    for (const event of ['nodeDown', 'nodeUp'] as const) emitter.observe(event, () => this.#handleNodeChange())
    this.#handleNodeChange()
  }

  get isDraining(): boolean {
    return this.#primary.isDraining
  }

  async acquire(request: LockRequest): Promise<Grant> {
    const canFallBack = request.rareOptions.limit === 1 || this.#fallback.takesAllOptions
    if (!canFallBack) return this.#askPrimary(request)

    const startedAt = this.#settings.clock.now()
    try {
      if (this.#outageError === null) return await this.#waitForPrimary(request)
      return await this.#probePrimary(request, this.#outageError)
    } catch (error) {
      if (!isOutage(error)) throw error
      return await this.#askFallback(request, error, startedAt)
    }
  }

  // The Redlock may have calls of its own, such as elections, so these two go through the instance.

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
      degraded: this.#outageError !== null,
    }
  }

  async #askPrimary(request: LockRequest): Promise<Grant> {
    const grant = await this.#primary.acquire(request)
    this.#setOutageError(null)
    return grant
  }

  /** Waits for the primary until the call's wait ends, or until an outage has lasted for `TIMING.fallbackAfter`. */
  #waitForPrimary(request: LockRequest): Promise<Grant> {
    // Quarantined nodes begin to vote without any event.
    if (this.#outage.signal.aborted && this.#detectOutage() === null) this.#outage = new AbortController()

    const outage = this.#outage.signal
    const signal = request.signal === null ? outage : new CombinedSignal(request.signal, outage)
    return this.#askPrimary({ ...request, signal })
  }

  /**
   * While the lock is degraded, lets one call per interval make a single attempt on the primary. Rejects with
   * `outageError`, which sends the call to the fallback, if no probe is due or the probe shows no quorum.
   */
  async #probePrimary(request: LockRequest, outageError: QuorumUnavailableError): Promise<Grant> {
    const now = this.#settings.clock.now()
    if (now < this.#nextProbeAt && !this.#mayDependOnTtl(outageError)) throw outageError
    this.#nextProbeAt = now + TIMING.probeInterval

    try {
      return await this.#askPrimary({ ...withWait(request, this.#settings, 0), hasOwnWait: true })
    } catch (error) {
      if (!isContention(error)) throw error

      // This process may have refused the call by itself, because it holds the key. That says nothing about the nodes,
      // but it is reason enough for `tryWithLock` to skip the work.
      const voteCount = error.votes.length - countVotes(error.votes, 'faulted')
      const isSkipped = request.method === 'tryWithLock' && isConfirmedContention(error)
      if (voteCount < this.#settings.native.quorum && !isSkipped) throw outageError

      this.#setOutageError(null)
      if (isSkipped && !request.hasOwnWait) throw error
    }

    // The nodes are back but the key is taken, so the call now waits for it like any other.
    return this.#waitForPrimary(request)
  }

  /**
   * Quarantined nodes grant locks with a short TTL before those with a long one. Other processes get such locks from
   * the nodes, so one call's long TTL must not send the other calls to the fallback.
   */
  #mayDependOnTtl({ retryAfter }: QuorumUnavailableError): boolean {
    return retryAfter !== undefined && this.#engine.stats().hasQuorum
  }

  /** The fallback gets what is left of the call's wait. */
  async #askFallback(request: LockRequest, outageError: QuorumUnavailableError, startedAt: number): Promise<Grant> {
    // A listener of the event `degraded` may close this instance, so the check comes second.
    this.#setOutageError(outageError)
    if (this.isDraining) throw closedError('lock', request.key)

    const { retry, clock } = this.#settings
    const remainingMs = (request.retry ?? retry).wait - (clock.now() - startedAt)

    try {
      return await this.#fallback.acquire(withWait(request, this.#settings, Math.max(0, Math.floor(remainingMs))))
    } catch (error) {
      throw wrapFallbackError(error, request, outageError)
    }
  }

  /** Enters or leaves the degraded state, and emits `degraded` if that is a change. */
  #setOutageError(error: QuorumUnavailableError | null): void {
    const wasDegraded = this.#outageError !== null
    const degraded = error !== null

    this.#outageError = error
    if (degraded !== wasDegraded) this.#emitter.emit('degraded', { degraded, cause: error ?? undefined })
  }

  /**
   * A call that is waiting for a holder would notice an outage late. So this watches the nodes, and sends such calls to
   * the fallback once the quorum has been missing for `TIMING.fallbackAfter`.
   */
  #handleNodeChange(): void {
    this.#nextProbeAt = 0
    if (this.#outage.signal.aborted) this.#outage = new AbortController()

    if (this.#detectOutage() === null) {
      this.#cancelOutageTimer?.()
      this.#cancelOutageTimer = null
      return
    }

    const abortWaitingCalls = () => {
      this.#cancelOutageTimer = null

      const unavailableNodes = this.#detectOutage()
      if (unavailableNodes === null || this.isDraining) return

      // A node that cannot vote has an `error`, unless a panic has closed its client.
      const failedNodes = unavailableNodes.map(({ name, state, error }) => ({ name, error: error ?? state }))
      this.#outage.abort(noMajorityError(failedNodes, this.#engine.stats().nodes.length, 'lock'))
    }
    this.#cancelOutageTimer ??= this.#settings.clock.after(TIMING.fallbackAfter, abortWaitingCalls, { unref: true })
  }

  /** Returns the nodes that are not up, or null if there is a quorum or the first connections may still make one. */
  #detectOutage(): NodeStats[] | null {
    const { nodes, quorum, hasQuorum } = this.#engine.stats()
    if (hasQuorum) return null

    const unavailable = nodes.filter(({ state }) => state !== 'up' && state !== 'connecting')
    return nodes.length - unavailable.length >= quorum ? null : unavailable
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
