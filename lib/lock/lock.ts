// The lock object that users hold. It tracks whether the lock is held, lost or released, owns the abort signal, queues
// extensions, and makes sure that the lock is released only once. Everything that depends on where the lock is stored
// is left to a `LockBackend`. The public interfaces and their documentation are in types/lock.ts.

import { randomFillSync } from 'node:crypto'
import type { InspectOptions, inspect as nodeInspect } from 'node:util'
import { Completion } from '../engine/completion'
import { type LockLostError, rejectWithAsyncStack } from '../errors/classes'
import { extendFailedError, type Loss, lostBeforeReleaseError, lostError } from '../errors/messages'
import { NO_VOTES } from '../errors/votes'
import { channels, traceRelease } from '../events/diagnostics'
import type { Emitter } from '../events/emitter'
import { TIMING } from '../options/options'
import { validateTtl } from '../options/validate'
import { setTimeout } from '../runtime/clock'
import { isFirstWarning, warn } from '../runtime/warnings'
import type {
  LockKey,
  LostReason,
  FencedLock as PublicFencedLock,
  Lock as PublicLock,
  ReleaseResult,
  Vote,
} from '../types'
import { checkBeforeThrowing } from './signal'

/**
 * The property that says whether the lock's release has begun, even if the lock was lost before. That is the case once
 * the user or `withLock` has called `release()`, and also after a revocation with {@link REVOKE}.
 */
export const IS_RELEASED = Symbol('released')

/**
 * The method that takes a lock away from its holder and aborts its signal, which `close()` and tests do. The symbol is
 * registered, so that all copies of this package share it.
 */
export const REVOKE = Symbol.for('quorlock.revoke')

export type { ReleaseResult }

/** How a lock ended. `'kept'` means that it stays taken for the rest of its TTL, because of `holdForTtl`. */
export type ReleaseOutcome = ReleaseResult | 'kept'

/** Indexed by the code of a RELEASED completion, so the order must match src/binding/completion.rs. */
const RELEASE_RESULTS: readonly ReleaseOutcome[] = ['released', 'expired', 'unknown', 'kept']

/**
 * The place where a lock is really held. There are two: the `Client` of a Redlock (engine/client.ts), which serves all
 * locks of its instance, and a lease in Postgres (postgres/lease.ts), which serves one lock.
 *
 * `slot` is the number by which the native engine knows the call that acquired the lock. Other backends ignore it. A
 * backend reports back to the lock through {@link internals}.
 */
export interface LockBackend {
  readonly settings: { readonly maxTtl: number }
  /** The instance that messages on the diagnostics channels name as the source of the lock. */
  readonly redlock: object
  /** Receives the lock's warnings. Without an emitter, they become process warnings. */
  readonly emitter?: Emitter
  /** Replaces the default explanations of why a lock was lost, which speak of Redis nodes. */
  readonly lossMessages?: Partial<Record<LostReason, string>>

  /** Returns for how many more milliseconds the lock is certain to be held. */
  remaining(slot: number): number
  /** Processes a loss right now that would otherwise be reported on a later turn of the event loop. */
  poll(): void
  /** Starts an extension. The backend finishes it with `internals.extended` or `internals.notExtended`. */
  extend(slot: number, ttl: number, lock: Lock): void
  /** Never rejects. */
  release(lock: Lock, slot: number): Promise<ReleaseResult>
  /** Like `release`, but nobody else gets the lock until its TTL has passed since the grant. */
  keep(lock: Lock, slot: number): Promise<ReleaseOutcome>
}

/** A backend that can take locks away from their holders with {@link REVOKE}. Only the `Client` does that. */
export interface RevokingLockBackend extends LockBackend {
  /** Ends the lock on behalf of its holder. */
  revoke(lock: Lock, slot: number): Promise<ReleaseResult>
  /** Aborts the lock's signal and emits the events about its loss. */
  reportLoss(lock: Lock, reason: LostReason): void
}

/** Access to the private state of a lock for the rest of this package. Users cannot reach it through the lock. */
interface LockInternals {
  /** Whether an extension is in flight. */
  hasExtension(lock: Lock): boolean
  /** Resolves the extension in flight. */
  extended(lock: Lock, ttl: number): void
  /** Rejects the extension in flight. */
  notExtended(lock: Lock): void

  /** Marks the lock as lost, without running user code. Returns false if it was marked before. */
  lose(lock: Lock, reason: LostReason, votes: readonly Vote[]): boolean
  /** Aborts the signal of a lost lock, which runs the user's listeners. */
  abort(lock: Lock): void
  /** Aborts the signal to ask the holder to stop. The lock stays held, and is renewed until it is released. */
  interrupt(lock: Lock, reason: unknown): void
  /** Rejects if the lock is lost, or was lost before its release. The error carries `result`. */
  mustNotBeLost(lock: Lock, result: unknown): Promise<void>

  /**
   * Returns the signal without counting that as the user observing it. It accepts any lock, because a fallback may be a
   * provider that the user wrote.
   */
  signalOf(lock: PublicLock): AbortSignal
  /** Records that the user has a way to learn of a loss, so that no warning is needed. */
  markObserved(lock: Lock): void
  /** Warns about a loss that the user would otherwise never learn of. */
  warnIfUnobserved(lock: Lock): void
  /**
   * Holds that warning back for a while, because `throwIfLost` is going to reject the call instead. Like `signalOf`, it accepts any
   * lock.
   */
  suspendWarning(lock: PublicLock): void
  /** Undoes `suspendWarning` once the call can no longer be rejected, and warns of a loss in the meantime. */
  resumeWarning(lock: PublicLock): void

  /** Ends the lock for `holdForTtl`: the holder is done, but the key stays taken for the rest of the TTL. */
  keep(lock: Lock): Promise<ReleaseOutcome>
  /** Sets a listener that runs just before `release()` begins the release. The lock may already be lost. */
  beforeRelease(lock: Lock, listener: () => void): void
  /** The promise of the release that was sent to the native engine, whoever sent it, or null if none was sent yet. */
  nativeRelease(lock: Lock): Promise<ReleaseOutcome> | null
  /** Records that a release is being sent to the native engine. */
  releasing(lock: Lock, promise: Promise<ReleaseOutcome>, resolve: (outcome: ReleaseOutcome) => void): void
  /** Resolves that release with the code of its completion, and rejects an extension that is still in flight. */
  released(lock: Lock, code: number): void
}

/** Assigned in the static block of {@link Lock}, the only place that can reach the private fields. */
export let internals: LockInternals

const LOSS_HINT = 'To hear of the next loss, use lock.signal, the event "lost", or throwIfLost: true'
const LOSS_HINT_WITH_THROW_IF_LOST =
  'throwIfLost could not report this, because the call is still running, has failed with another error, or had already ' +
  'returned. To hear of the next loss, use lock.signal or the event "lost"'

const HELD = 0
const LOST = 1
const RELEASED = 2
type LockState = typeof HELD | typeof LOST | typeof RELEASED

/**
 * A granted lock.
 *
 * It starts as HELD, and becomes RELEASED when its holder releases it or LOST when the backend reports a loss. A loss
 * is final: releasing a lost lock leaves it LOST, and a RELEASED lock still becomes LOST if it turns out that the loss
 * came first. HELD only means that no loss has been reported yet, which is why `isHeld` asks the backend every time.
 *
 * One of these is created for every acquisition, so the constructor only copies numbers. The id string, the signal and
 * all errors are created when somebody needs them.
 */
export class Lock implements PublicLock {
  readonly #backend: LockBackend
  readonly #slot: number
  readonly #key: LockKey
  #ttl: number
  readonly #attempts: number
  readonly #id0: number
  readonly #id1: number
  readonly #id2: number
  readonly #id3: number
  readonly #permit: number

  #state: LockState = HELD
  #lossError: LockLostError | null = null
  #controller: AbortController | null = null
  /** Whether user code has read the signal, or has been informed of a loss in another way. */
  #isObserved = false
  /** Whether `throwIfLost` can still report a loss. Null for a call without that option. */
  #canThrowLoss: boolean | null = null

  /** Settles the extension in flight. */
  #resolveExtension: ((result: Lock | Promise<never>) => void) | null = null
  /** Whether the lock was meant to outlive its first TTL: it is renewed, or `extend()` was called in time. */
  #expectsExtension: boolean
  /** The tail of the queue of `extend()` calls, which run one at a time. */
  #lastExtension: Promise<Lock> | null = null

  /** What `release()` returns, once it has been called. */
  #releasePromise: Promise<ReleaseResult> | null = null
  /** The release that was sent to the engine. The client sends one for a lost lock before its holder asks for it. */
  #nativeRelease: Promise<ReleaseOutcome> | null = null
  #resolveNativeRelease: ((outcome: ReleaseOutcome) => void) | null = null
  #beforeRelease: (() => void) | null = null

  /** The GRANTED completion starts at `fields[offset]`. Its values are copied, because the buffer is reused. */
  constructor(backend: LockBackend, slot: number, key: LockKey, fields: Int32Array, offset: number, renew = true) {
    this.#expectsExtension = renew
    this.#backend = backend
    this.#slot = slot
    this.#key = key
    this.#ttl = fields[offset + Completion.TTL] as number
    this.#attempts = fields[offset + Completion.CODE] as number
    this.#id0 = fields[offset + Completion.ID] as number
    this.#id1 = fields[offset + Completion.ID + 1] as number
    this.#id2 = fields[offset + Completion.ID + 2] as number
    this.#id3 = fields[offset + Completion.ID + 3] as number
    this.#permit = fields[offset + Completion.PERMIT] as number
  }

  get key(): LockKey {
    return this.#key
  }

  get id(): string {
    return toHex(this.#id0) + toHex(this.#id1) + toHex(this.#id2) + toHex(this.#id3)
  }

  get ttl(): number {
    return this.#ttl
  }

  get permit(): number {
    return this.#permit
  }

  get attempts(): number {
    return this.#attempts
  }

  /** `FallbackLock` shadows this getter with an own property on the locks that its fallback grants. */
  get degraded(): boolean {
    return false
  }

  get isHeld(): boolean {
    return this.remaining > 0
  }

  get remaining(): number {
    return this.#state === HELD ? this.#backend.remaining(this.#slot) : 0
  }

  /** @internal */
  get [IS_RELEASED](): boolean {
    return this.#releasePromise !== null
  }

  [Symbol.for('nodejs.util.inspect.custom')](_depth: number, options: InspectOptions, inspect: typeof nodeInspect) {
    const { key, id, ttl, isHeld, remaining, degraded } = this
    const token = 'fencingToken' in this && { fencingToken: this.fencingToken }
    const name = token ? 'FencedLock' : 'Lock' // a minifier may have renamed the class
    return `${name} ${inspect({ key, id, ...token, ttl, isHeld, remaining, degraded }, options)}`
  }

  // -- The signal

  get signal(): AbortSignal {
    this.#isObserved = true
    return this.#getSignal()
  }

  #getSignal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController()
      checkBeforeThrowing(this.#controller.signal, () => this.#abortIfLost())
    }

    this.#abortIfLost()
    return this.#controller.signal
  }

  /** Brings the signal up to date, since a blocked event loop delays the backend's report of a loss. */
  #abortIfLost(): void {
    if (this.#state === HELD && !this.isHeld) {
      this.#backend.poll()
      this.#lossError ??= this.#createLossError('expired', NO_VOTES)
    }

    if (this.#lossError !== null) this.#controller?.abort(this.#lossError)
  }

  // -- Extending

  extend(ttl: number = this.#ttl): Promise<this> {
    try {
      validateTtl(ttl, this.#backend.settings.maxTtl)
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
    return promise as Promise<this>
  }

  #startExtension(ttl: number): Promise<Lock> {
    if (this.#state !== HELD) return rejectWithAsyncStack(() => this.#createExtendError())

    return new Promise((resolve) => {
      this.#resolveExtension = resolve
      // After a blocked event loop, the lock may have expired although no loss has been reported yet.
      this.#expectsExtension ||= this.isHeld
      this.#backend.extend(this.#slot, ttl, this)
    })
  }

  #settleExtension(result: Lock | Promise<never>): void {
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
    if (this.#releasePromise !== null) return this.#releasePromise

    this.#beforeRelease?.()
    // The lock stops counting as held now, and not only when the backend replies.
    if (this.#state === HELD) this.#state = RELEASED
    return this.#recordRelease(this.#backend.release(this, this.#slot))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release().then((result) => {
      if (result === 'expired') this.#warnIfUnobserved()
    })
  }

  /**
   * The holder finds out through the signal, and its own `release()` returns the same promise as this method.
   *
   * @internal
   */
  [REVOKE](cause: LostReason = 'closed'): Promise<ReleaseResult> {
    const backend = this.#backend as RevokingLockBackend
    // close() may get here before the report that the lock has expired, which is then the true reason.
    const reason = cause === 'closed' && !this.isHeld ? 'expired' : cause

    const isNewLoss = this.#state === HELD && this.#markLost(reason, NO_VOTES)
    const promise = this.#releasePromise ?? this.#recordRelease(backend.revoke(this, this.#slot))
    if (isNewLoss) backend.reportLoss(this, reason)
    return promise
  }

  #keep(): Promise<ReleaseOutcome> {
    if (this.#state !== HELD) return this.release()
    this.#state = RELEASED

    const promise = this.#backend.keep(this, this.#slot)
    if (channels.release.hasSubscribers) traceRelease(this.#backend.redlock, this, promise)
    this.#releasePromise = promise.then(toReleaseResult)
    return promise
  }

  #recordRelease(promise: Promise<ReleaseResult>): Promise<ReleaseResult> {
    this.#releasePromise = promise
    if (channels.release.hasSubscribers) traceRelease(this.#backend.redlock, this, promise)
    return promise
  }

  // -- Losing

  /** Returns false if the lock was already marked as lost. */
  #markLost(reason: LostReason, votes: readonly Vote[]): boolean {
    if (this.#state === LOST) return false

    this.#state = LOST
    this.#lossError ??= this.#createLossError(reason, votes)
    return true
  }

  #createLossError(reason: LostReason, votes: readonly Vote[]): LockLostError {
    return lostError(this.#describeLoss(reason, votes))
  }

  #describeLoss(reason: LostReason, votes: readonly Vote[]): Loss {
    return {
      key: this.#key,
      reason,
      attempts: this.#attempts,
      votes,
      messages: this.#backend.lossMessages,
      unrenewedTtlMs: this.#expectsExtension ? undefined : this.#ttl,
    }
  }

  async #rejectIfLost(result: unknown): Promise<void> {
    if (this.#state === RELEASED) {
      const outcome = await this.release()
      // A loss may have been reported during the wait, which the compiler's narrowing does not know.
      if (outcome !== 'expired' && (this.#state as LockState) !== LOST) return
    } else if (this.isHeld) {
      return
    }

    const reason = this.#lossError?.reason ?? 'expired'
    const votes = this.#lossError?.votes ?? NO_VOTES
    this.#isObserved = true
    throw lostBeforeReleaseError(this.#describeLoss(reason, votes), result)
  }

  /**
   * Reports a loss that no result and no error will show. One warning per process is enough, because it explains how to
   * see all further losses.
   */
  #warnIfUnobserved(): void {
    if (this.#isObserved) return
    if (this.#canThrowLoss) {
      // The error has to wait for the end of the callback, which may never come.
      setTimeout(() => internals.resumeWarning(this), TIMING.lossWarningDelay).unref()
      return
    }
    if (!isFirstWarning('LOST')) return

    const loss = this.#createLossError(this.#lossError?.reason ?? 'expired', NO_VOTES)
    const hint = this.#canThrowLoss === null ? LOSS_HINT : LOSS_HINT_WITH_THROW_IF_LOST
    const message = `${loss.message}. Some of its work may have run without it. ${hint}`

    if (this.#backend.emitter === undefined) warn('LOST', message)
    else this.#backend.emitter.warn('LOST', message)
  }

  static {
    internals = {
      hasExtension: (lock) => lock.#resolveExtension !== null,
      extended(lock, ttl) {
        lock.#ttl = ttl
        lock.#settleExtension(lock)
      },
      notExtended: (lock) => lock.#settleExtension(rejectWithAsyncStack(() => lock.#createExtendError())),

      lose: (lock, reason, votes) => lock.#markLost(reason, votes),
      abort: (lock) => lock.#controller?.abort(lock.#lossError),
      interrupt(lock, reason) {
        if (!lock.signal.aborted) lock.#controller?.abort(reason)
      },
      mustNotBeLost: (lock, result) => lock.#rejectIfLost(result),

      signalOf: (lock) => (#backend in lock ? lock.#getSignal() : lock.signal),
      markObserved(lock) {
        lock.#isObserved = true
      },
      warnIfUnobserved: (lock) => lock.#warnIfUnobserved(),
      suspendWarning(lock) {
        if (#backend in lock) lock.#canThrowLoss = true
      },
      resumeWarning(lock) {
        if (!(#backend in lock)) return

        lock.#canThrowLoss = false
        if (lock.#state === LOST) lock.#warnIfUnobserved()
      },

      keep: (lock) => lock.#keep(),
      beforeRelease(lock, listener) {
        lock.#beforeRelease = listener
      },
      nativeRelease: (lock) => lock.#nativeRelease,
      releasing(lock, promise, resolve) {
        lock.#nativeRelease = promise
        lock.#resolveNativeRelease = resolve
      },
      released(lock, code) {
        // biome-ignore lint/style/noNonNullAssertion: `releasing` always comes first; fail loudly if it did not
        lock.#resolveNativeRelease!(RELEASE_RESULTS[code] as ReleaseOutcome)
        lock.#resolveNativeRelease = null
        if (lock.#resolveExtension !== null) internals.notExtended(lock)
      },
    }
  }
}

const UINT32_RANGE = 2 ** 32

/** A lock of an instance with `fencing: true`. */
export class FencedLock extends Lock implements PublicFencedLock {
  readonly #token: number

  constructor(backend: LockBackend, slot: number, key: LockKey, fields: Int32Array, offset: number, renew?: boolean) {
    super(backend, slot, key, fields, offset, renew)

    const low = fields[offset + Completion.TOKEN] as number
    const high = fields[offset + Completion.TOKEN + 1] as number
    this.#token = high * UINT32_RANGE + (low >>> 0)
  }

  get fencingToken(): number {
    return this.#token
  }
}

/**
 * Builds a GRANTED completion for a lock that does not come from the native engine. Its id is a version 7 UUID, like
 * the ids of the engine. Its fencing token is -1, which stores refuse because real tokens are positive.
 */
export function createGrantCompletion(ttl: number, attempts: number): Int32Array {
  const fields = new Int32Array(Completion.WORDS)
  fields[Completion.TTL] = ttl
  fields[Completion.CODE] = attempts

  // Start with random bits, then overwrite the 48-bit timestamp, the version and the variant (RFC 9562).
  randomFillSync(fields, Completion.ID, 4)
  const nowMs = Date.now()
  fields[Completion.ID] = Math.floor(nowMs / 2 ** 16)
  fields[Completion.ID + 1] = (nowMs << 16) | 0x7000 | ((fields[Completion.ID + 1] as number) & 0xfff)
  fields[Completion.ID + 2] = ((fields[Completion.ID + 2] as number) & 0x3fffffff) | 0x80000000

  return fields.fill(-1, Completion.TOKEN, Completion.PERMIT)
}

/** To its holder, a lock that is kept for the rest of its TTL counts as released. */
export function toReleaseResult(outcome: ReleaseOutcome): ReleaseResult {
  return outcome === 'kept' ? 'released' : outcome
}

function toHex(field: number): string {
  return (field >>> 0).toString(16).padStart(8, '0')
}
