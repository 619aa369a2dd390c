// The life of one granted lock. A lease tracks whether the lock is held, lost or released, owns the abort signal,
// queues extensions, reports a loss, and makes sure that the lock is released only once. Everything that depends on
// where the lock is stored is left to a subclass: engine-client/native-lease.ts for Redis, and postgres/lease.ts for Postgres.

import { type LockLostError, rejectWithAsyncStack } from '../errors/classes'
import {
  extendFailedError,
  type Loss,
  type LossMessages,
  lostBeforeReleaseError,
  lostBeforeTransferError,
  lostError,
  notTransferableError,
  transferUnconfirmedError,
} from '../errors/messages'
import { MIN_TTL_MS, validateInteger, validateTtl } from '../errors/validate'
import { NO_VOTES } from '../errors/votes'
import { channels, traceRelease } from '../events/diagnostics'
import { type Emitter, SILENT_EMITTER } from '../events/emitter'
import { findTicketConflict, type HoldOptions, type LockRequest } from '../options/request'
import { now } from '../runtime/clock'
import { isFirstWarning } from '../runtime/warnings'
import { MAX_EXPIRES_IN_MS } from '../storage/ticket'
import type { LockKey, LostReason, ReleaseResult, Vote } from '../types'
import { FencedLockHandle, LockHandle } from './handle'
import type { HeldLeases } from './held-leases'
import { rejectLazyResult } from './lazy-result'
import { checkBeforeThrowing, ReleasedError } from './signal'
import type { LockCallback } from './source'

/** How a lock ended. `'heldForTtl'` means that it stays taken for the rest of its TTL, because of `holdForTtl`. */
export type ReleaseOutcome = ReleaseResult | 'heldForTtl' | 'transferred'

/**
 * A transfer that the store has begun. The ticket is only good if the outcome, which never rejects, is `'transferred'`.
 */
export interface Transfer {
  readonly ticket: string
  readonly outcome: Promise<ReleaseOutcome>
  /** Explains the outcome `'unknown'`. */
  getVotes(): readonly Vote[]
}

/** What a lease needs from the source that has granted it. */
export interface LeaseIssuer {
  readonly settings: { readonly maxTtl: number; readonly hasOwnMaxHold: boolean }
  /** Receives the loss of the lock, and its warnings. */
  readonly emitter: Emitter
  /** Replaces the default explanations of why a lock was lost, which speak of Redis nodes. */
  readonly lossMessages?: LossMessages

  /**
   * These two enclose the callback of `withLock` and its release, for an issuer whose `close()` waits for callbacks.
   */
  onRunStart?(lease: Lease): void
  onRunEnd?(lease: Lease): void
}

/** A lock in another store that ends as its lease does. The promises never reject. See fallback/mirror.ts. */
export interface LeaseMirror {
  release(): Promise<void>
  holdForTtl(): Promise<void>
  /** The holder may still be working, and may release the lock later. */
  letExpire(): void
  onLoss(reason: LostReason): void
}

/** The nodes' fencing tokens are positive, so every store refuses this one. */
const DEGRADED_FENCING_TOKEN = -1

const HELD = 0
const LOST = 1
const RELEASED = 2
type LeaseState = typeof HELD | typeof LOST | typeof RELEASED

/**
 * A granted lock, as the rest of this package sees it. Users only get its {@link lock}.
 *
 * It starts as HELD, and becomes RELEASED when its holder releases or transfers it, or LOST when the store reports a
 * loss. A loss is final: releasing a lost lock leaves it LOST, and a RELEASED lock still becomes LOST if it turns out
 * that the loss came first. HELD only means that no loss has been reported yet, which is why `isHeld` asks the store
 * every time.
 *
 * One of these is created for every acquisition, so the signal and all errors are created only when somebody needs
 * them. For the same reason, the fields that the constructor sets use `declare`, so that each is written only once.
 */
export abstract class Lease {
  declare lock: LockHandle
  declare readonly key: LockKey
  declare readonly attempts: number
  /** The TTL with which the lock was granted or last extended. */
  declare ttl: number
  abstract readonly id: string
  abstract readonly permit: number

  /** Set by a call whose lock serves more than its callback, and so is not the callback's to transfer. */
  owner: 'a batch' | 'a leader election' | null = null

  /**
   * Set by `deferRelease` once the holder is done. The release only follows some microtasks later, and the process may
   * exit before that.
   */
  declare isHolderDone?: boolean

  // These belong to `HeldLeases`, and have a meaning only while `heldIn` is set.
  heldIn: HeldLeases | null = null
  heldIndex = 0
  heldSince = 0
  warnsOfAge = false

  readonly #issuer: LeaseIssuer
  /** The emitter of the `FallbackLock` for which the issuer has granted this lock, if any. See {@link degrade}. */
  #fallbackEmitter: Emitter | null = null
  #mirror: LeaseMirror | null = null
  readonly #options: HoldOptions
  /** Undefined if the `release` channel had no subscriber at that time. */
  readonly #grantedAt = channels.release.hasSubscribers ? now() : undefined

  #state: LeaseState = HELD
  #lossError: LockLostError | null = null
  #controller: AbortController | null = null
  /** Resolves the promise of {@link whenAborted}. */
  #resolveAborted: (() => void) | null = null
  /** Whether the callback of `withLock` is running. */
  #isRunning = false
  /** Whether the user has read the signal while it could still report a loss, and so may stop because of one. */
  #isSignalWatched = false
  /** Whether a listener of `lost`, or a subscriber of its channel, has heard of the loss. */
  #wasLossHeard = false

  /** Settles the extension in flight. */
  #resolveExtension: ((result: LockHandle | Promise<never>) => void) | null = null
  /** Whether the lock was meant to outlive its first TTL: it is renewed, or `extend()` was called in time. */
  #expectsExtension: boolean
  /** The tail of the queue of `extend()` calls, which run one at a time. */
  #lastExtension: Promise<LockHandle> | null = null

  /** What `release()` returns, once it has been called. */
  #releasePromise: Promise<ReleaseResult> | null = null
  /** Whether the release is that of a transfer. */
  #isTransferred = false
  /** Whether the holder's work has outlasted the callback of `withLock`. See {@link detach}. */
  #isDetached = false

  constructor(issuer: LeaseIssuer, request: LockRequest, ttl: number, attempts: number, fencingToken?: number) {
    this.#issuer = issuer
    this.#options = request.holdOptions
    this.#expectsExtension = request.renew
    this.key = request.key
    this.attempts = attempts
    this.ttl = ttl
    this.lock = fencingToken === undefined ? new LockHandle(this) : new FencedLockHandle(this, fencingToken)
  }

  // -- The store

  /** Returns for how many more milliseconds the lock is certain to be held. */
  protected abstract getValidity(): number
  /** Processes a loss right now that would otherwise be reported on a later turn of the event loop. */
  protected abstract poll(): void
  /** Starts an extension, which ends with {@link finishExtension} or {@link failExtension}. */
  protected abstract extendInStore(ttl: number): void
  /** Never rejects. */
  protected abstract releaseInStore(): Promise<ReleaseResult>
  /** Like `releaseInStore`, but nobody else gets the lock until its TTL has passed since the grant. */
  protected abstract holdForTtlInStore(): Promise<ReleaseOutcome>
  /**
   * Stops renewing the lock, and leaves it in the store until it expires or is released. Returns false if the store
   * cannot do that, or has begun to release the lock.
   */
  protected abstract letExpireInStore(): boolean
  /** Begins to exchange the lock for a ticket, or throws if the store has no tickets. */
  protected abstract transferInStore(expiresIn: number): Transfer

  // -- The state

  get remaining(): number {
    return this.#state === HELD ? this.getValidity() : 0
  }

  get isHeld(): boolean {
    return this.remaining > 0
  }

  /** Whether the lock has been released or reported as lost. Unlike `isHeld`, this does not ask the store. */
  get hasEnded(): boolean {
    return this.#state !== HELD
  }

  get hasIssuerMaxHold(): boolean {
    return this.#issuer.settings.hasOwnMaxHold
  }

  /** Whether the release has begun, even if the lock was lost before. */
  get isReleased(): boolean {
    return this.#releasePromise !== null
  }

  get isTransferred(): boolean {
    return this.#isTransferred
  }

  get isDetached(): boolean {
    return this.#isDetached
  }

  // -- Serving as a fallback

  /**
   * Makes this the lock of a `FallbackLock`, which must happen before the user gets it.
   *
   * @param emitter that of the `FallbackLock`, which reports on the lock from now on
   * @param hasFencing whether the locks of the `FallbackLock` have fencing tokens
   */
  degrade(emitter: Emitter, hasFencing: boolean, mirror: LeaseMirror): void {
    this.#fallbackEmitter = emitter
    this.#mirror = mirror
    this.lock = hasFencing ? new FencedLockHandle(this, DEGRADED_FENCING_TOKEN) : new LockHandle(this)
  }

  /** Keeps the lock out of all reports while it is not certain that the user gets it. {@link degrade} ends that. */
  hide(): void {
    this.#fallbackEmitter = SILENT_EMITTER
  }

  get isDegraded(): boolean {
    return this.#mirror !== null
  }

  /** Events, warnings and diagnostics messages belong to the instance that the user has called. */
  get #emitter(): Emitter {
    return this.#fallbackEmitter ?? this.#issuer.emitter
  }

  // -- Running a callback

  /**
   * The callback's result or error passes through unchanged, even if the release fails. The exception is
   * `throwIfLost: true`, which rejects the result of a callback that lost its lock.
   */
  async run<T>(fn: LockCallback<T>): Promise<T> {
    this.#isRunning = true
    this.#issuer.onRunStart?.(this)

    let result: T
    let hasResolved = false
    try {
      result = rejectLazyResult(await fn(this.lock))
      hasResolved = true
    } finally {
      this.#isRunning = false

      // This promise never rejects, so an error of the callback cannot be replaced here.
      const wasLost = this.#isDetached ? this.#state === LOST : this.#wasLost(await this.#finish())
      if (wasLost) this.#warnOfLoss({ isWorkDone: hasResolved })
      this.#issuer.onRunEnd?.(this)
    }

    // This check comes last, because the store's reply to the release may be the first sign of a loss.
    if (this.#options.throwIfLost) await this.#rejectIfLost(result)
    return result
  }

  /** Ends the lock of a holder that is done, as its options ask. */
  #finish(): Promise<ReleaseOutcome> {
    return this.#options.holdForTtl ? this.#holdForTtl() : this.release()
  }

  /**
   * For a callback that has to return although the holder may still be working. The lock is then not released at the end
   * of {@link run}, but left to expire.
   *
   * @param finished resolves when the holder is done, which frees the keys if they have not expired by then
   */
  detach(finished?: Promise<unknown>): void {
    if (this.isReleased || !this.letExpireInStore()) return

    this.#mirror?.letExpire()
    this.#isDetached = true
    this.#markReleased()
    this.#updateSignal()
    finished?.then(() => this.release())
  }

  // -- The signal

  /** Unlike `lock.signal`, reading this does not count as the user watching for a loss. */
  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController()
      checkBeforeThrowing(this.#controller.signal, () => this.#updateSignal())
    }

    this.#updateSignal()
    return this.#controller.signal
  }

  /** Returns the signal for the user, who learns of a loss from it unless it has aborted because of the release. */
  observeSignal(): AbortSignal {
    if (this.#state !== RELEASED) this.#isSignalWatched = true
    return this.signal
  }

  /** Aborts the signal to ask the holder to stop. The lock stays held, and is renewed until it is released. */
  interrupt(reason: unknown): void {
    if (!this.lock.signal.aborted) this.#abort(reason)
  }

  /**
   * Resolves when the signal aborts, or would abort if there were one. That saves the signal and its reason, which cost
   * as much as the rest of the lock. It can be called only once.
   */
  whenAborted(): Promise<void> {
    if (this.#controller?.signal.aborted) return Promise.resolve()

    return new Promise((resolve) => {
      this.#resolveAborted = resolve
      this.#updateSignal()
    })
  }

  /** Aborts the signal once the lock has ended, if anybody would notice. */
  #updateSignal(): void {
    const hasOpenSignal = this.#controller !== null && !this.#controller.signal.aborted
    if (!hasOpenSignal && this.#resolveAborted === null) return

    const loss = this.findLoss()
    if (loss !== null) this.#abort(loss)
    else if (this.#state === RELEASED) this.#abort(hasOpenSignal ? new ReleasedError(this.key) : null)
  }

  #abort(reason: unknown): void {
    this.#resolveAborted?.()
    this.#resolveAborted = null
    this.#controller?.abort(reason)
  }

  /** Returns the error of a loss that is known by now. The signal lacks it if it has aborted at the release. */
  findLoss(): LockLostError | null {
    this.#checkForLoss()
    return this.#lossError
  }

  /** Looks for a loss now, since a blocked event loop delays the store's report of it. */
  #checkForLoss(): void {
    if (this.#state !== HELD || this.isHeld) return

    this.poll()
    this.#lossError ??= this.#createLossError('expired', NO_VOTES)
  }

  // -- Extending

  extend(ttl: number): Promise<LockHandle> {
    try {
      validateTtl(ttl, this.#issuer.settings.maxTtl)
    } catch (error) {
      return Promise.reject(error)
    }

    const start = () => this.#startExtension(ttl)
    const promise = this.#lastExtension === null ? start() : this.#lastExtension.then(start, start)
    const dequeue = () => {
      if (this.#lastExtension === promise) this.#lastExtension = null
    }
    this.#lastExtension = promise
    promise.then(dequeue, dequeue)

    // An unhandled rejection must not end the process, because the signal reports the loss as well.
    promise.catch(() => {})
    return promise
  }

  /** Whether an extension is in flight. */
  get isExtending(): boolean {
    return this.#resolveExtension !== null
  }

  finishExtension(ttl: number): void {
    this.ttl = ttl
    this.#settleExtension(this.lock)
  }

  failExtension(): void {
    this.#settleExtension(rejectWithAsyncStack(() => this.#createExtendError()))
  }

  #startExtension(ttl: number): Promise<LockHandle> {
    if (this.#state !== HELD) return rejectWithAsyncStack(() => this.#createExtendError())

    return new Promise((resolve) => {
      this.#resolveExtension = resolve
      // After a blocked event loop, the lock may have expired although no loss has been reported yet.
      this.#expectsExtension ||= this.isHeld
      this.extendInStore(ttl)
    })
  }

  #settleExtension(result: LockHandle | Promise<never>): void {
    const resolve = this.#resolveExtension
    this.#resolveExtension = null
    resolve?.(result)
  }

  #createExtendError(): LockLostError {
    const votes = this.#lossError?.votes ?? NO_VOTES
    const reason = this.#getExtendFailureReason()
    return extendFailedError(this.#describeLoss(reason, votes))
  }

  /** The report of the loss may arrive before or after the failed extension. If it is missing, infer the reason. */
  #getExtendFailureReason(): LostReason {
    if (this.#state === RELEASED) return 'released'
    if (this.#lossError !== null) return this.#lossError.reason
    return this.remaining > 0 ? 'gone' : 'expired'
  }

  // -- Releasing

  release(): Promise<ReleaseResult> {
    this.#updateSignal()
    if (this.#releasePromise !== null) return this.#releasePromise

    // The signal's listeners stop their work before anybody else can get the lock. One of them may release it, too.
    this.#markReleased()
    this.#updateSignal()
    return this.#releasePromise ?? this.recordRelease(alongWith(this.#mirror?.release(), this.releaseInStore()))
  }

  /** Like {@link release}, at the holder's own request. Few holders look at the outcome, so this warns of a loss. */
  releaseByHolder(): Promise<ReleaseResult> {
    const promise = this.release()
    promise.then((outcome) => {
      if (this.#wasLost(outcome)) this.#warnOfLoss({ isWorkDone: true })
    })
    return promise
  }

  /** Whether the lock was lost before the release that had this outcome. */
  #wasLost(outcome: ReleaseOutcome): boolean {
    return outcome === 'expired' || this.#state === LOST
  }

  /**
   * The lock stops counting as held now, and not only when the store replies. Callers update the signal before this, so
   * that an earlier loss becomes its reason.
   */
  #markReleased(): void {
    if (this.#state !== HELD) return

    this.#state = RELEASED
    this.heldIn?.delete(this)
    // A signal aborts only once, so it cannot report a loss that the release discovers.
    if (this.#lossError === null) this.#isSignalWatched = false
  }

  /** Makes `promise` the result of every later `release()`. */
  protected recordRelease(promise: Promise<ReleaseResult>): Promise<ReleaseResult> {
    this.#releasePromise = promise
    if (channels.release.hasSubscribers) this.#traceRelease(promise)
    return promise
  }

  /** Ends the lock for `holdForTtl`: the holder is done, but the key stays taken for the rest of the TTL. */
  #holdForTtl(): Promise<ReleaseOutcome> {
    this.#updateSignal()
    if (this.#state !== HELD) return this.release()

    this.#markReleased()
    return this.#recordOutcome(alongWith(this.#mirror?.holdForTtl(), this.holdForTtlInStore()))
  }

  /** Like {@link recordRelease}, for an outcome that only the diagnostics channel tells from a release. */
  #recordOutcome(promise: Promise<ReleaseOutcome>): Promise<ReleaseOutcome> {
    if (channels.release.hasSubscribers) this.#traceRelease(promise)
    this.#releasePromise = promise.then(toReleaseResult)
    this.#updateSignal()
    return promise
  }

  #traceRelease(promise: Promise<ReleaseOutcome>): void {
    traceRelease(this.#emitter.subject, this, this.#grantedAt, promise)
  }

  // -- Transferring

  async transfer(expiresIn: number): Promise<string> {
    validateInteger('expiresIn', expiresIn, MIN_TTL_MS, MAX_EXPIRES_IN_MS, { maxName: 'one day' })

    // Even if the fallback has tickets, the receiver would ask the nodes.
    if (this.isDegraded) {
      throw notTransferableError(this.key, 'it was granted by the fallback, and only the nodes can store a ticket')
    }

    const conflict = findTicketConflict(this.key, this.#options)
    if (conflict !== undefined) throw notTransferableError(this.key, `it was acquired with ${conflict}`)
    if (this.owner !== null) throw notTransferableError(this.key, `it belongs to ${this.owner}`)

    if (!this.isHeld) {
      this.#checkForLoss()
      this.#updateSignal()
      throw this.#createTransferError(this.#state === RELEASED ? 'released' : 'expired')
    }

    const { ticket, outcome, getVotes } = this.transferInStore(expiresIn)
    this.#markReleased()
    this.#isTransferred = true

    const result = await this.#recordOutcome(outcome)
    if (result === 'transferred') return ticket
    throw result === 'unknown' ? transferUnconfirmedError(this.key, getVotes()) : this.#createTransferError('gone')
  }

  /** @param inferredReason applies unless the store has reported a loss */
  #createTransferError(inferredReason: LostReason): LockLostError {
    const { reason = inferredReason, votes = NO_VOTES } = this.#lossError ?? {}
    return lostBeforeTransferError(this.#describeLoss(reason, votes))
  }

  // -- Losing

  /** Marks the lock as lost, without running user code. Returns false if it was marked before. */
  markLost(reason: LostReason, votes: readonly Vote[]): boolean {
    if (this.#state === LOST) return false

    this.#state = LOST
    this.heldIn?.delete(this)
    this.#lossError ??= this.#createLossError(reason, votes)
    return true
  }

  /** Follows {@link markLost}, and runs user code: the listeners of the lock's signal and of the `lost` event. */
  reportLoss(reason: LostReason): void {
    const loss = { key: this.key, permit: this.permit, id: this.id, reason }
    if (this.#emitter.isLossWatched) this.#wasLossHeard = true

    this.#emitter.publishLoss(loss)
    this.#abort(this.#lossError)
    this.#emitter.emit('lost', loss)
    this.#mirror?.onLoss(reason)

    // The warning cannot wait for the end of a callback, which may never come. After acquire(), release() reports the
    // loss instead, and a lock that is never released may have been meant to expire.
    if (this.#isRunning) this.#warnOfLoss({ isWorkDone: false })
  }

  #createLossError(reason: LostReason, votes: readonly Vote[]): LockLostError {
    return lostError(this.#describeLoss(reason, votes))
  }

  #describeLoss(reason: LostReason, votes: readonly Vote[]): Loss {
    return {
      key: this.key,
      reason,
      attempts: this.attempts,
      votes,
      messages: this.#issuer.lossMessages,
      unrenewedTtlMs: this.#expectsExtension ? undefined : this.ttl,
      isTransferred: this.#isTransferred,
    }
  }

  /** Rejects if the lock was lost before its release, which has begun by now. The error carries `result`. */
  async #rejectIfLost(result: unknown): Promise<void> {
    if (!this.#wasLost(await this.release())) return

    const reason = this.#lossError?.reason ?? 'expired'
    const votes = this.#lossError?.votes ?? NO_VOTES
    throw lostBeforeReleaseError(this.#describeLoss(reason, votes), result)
  }

  /**
   * Warns of a loss, unless a listener of `lost` has heard of it. `throwIfLost` does not count, because the callback may
   * hang or throw an error of its own. One warning per process is enough, because it explains how to see all further
   * losses.
   *
   * A holder that has read its signal may yet stop because of it, or may have thrown its reason. Work that is done may
   * just as well have checked the signal before the loss. Only a leader is meant to return when its signal aborts.
   */
  #warnOfLoss({ isWorkDone }: { isWorkDone: boolean }): void {
    const trustsSignal = !isWorkDone || this.owner === 'a leader election'
    if (this.#wasLossHeard || (trustsSignal && this.#isSignalWatched) || !isFirstWarning('LOST')) return

    const loss = this.#createLossError(this.#lossError?.reason ?? 'expired', NO_VOTES)
    const hint = 'To hear of every loss, listen to the event "lost"'
    this.#emitter.warn('LOST', `${loss.detail}. Some of its work may have run without it. ${hint}`)
  }
}

/** A release waits for that of the mirror too, or the holder's next try-lock could still find the key taken. */
function alongWith<T>(mirrorEnd: Promise<void> | undefined, outcome: Promise<T>): Promise<T> {
  return mirrorEnd === undefined ? outcome : mirrorEnd.then(() => outcome)
}

/** To its holder, a lock that is kept for the rest of its TTL, or transferred, counts as released. */
export function toReleaseResult(outcome: ReleaseOutcome): ReleaseResult {
  return outcome === 'heldForTtl' || outcome === 'transferred' ? 'released' : outcome
}
