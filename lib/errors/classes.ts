// The public error classes, one for each way in which a caller can react, and the predicates by which the rest of the
// package classifies them. The messages are built in `messages.ts`.
//
// An application can load several copies of this package, and errors travel between them. So everything that identifies
// an error is a registered symbol (`Symbol.for`), and nothing depends on the identity of a class.

import type { LockKey, LostReason, Vote } from '../types'
import { withDetail } from './detail'
import { NO_VOTES } from './votes'

/** The properties that the constructor of a {@link LockError} accepts. */
export interface LockErrorDetails {
  /** See {@link LockError.detail}. The default is the message. */
  detail?: string | undefined
  /** See {@link LockError.key}. */
  key?: LockKey | undefined
  /**
   * See {@link LockError.attempts}.
   *
   * @default 0
   */
  attempts?: number | undefined
  /** See {@link LockError.retryAfter}. In milliseconds. */
  retryAfter?: number | undefined
  /**
   * See {@link LockError.votes}.
   *
   * @default []
   */
  votes?: readonly Vote[] | undefined
  /** The underlying error, which becomes the standard `cause` property. */
  cause?: unknown
}

/**
 * The base class of all errors about locks. `instanceof` works for this class and its four subclasses even if the error
 * comes from another copy of this package.
 *
 * The `message` says what happened and why. It names no key, process or server, so clients may see it. The full
 * explanation is in `detail`, with which the `stack` begins too.
 */
export class LockError extends Error {
  /** @internal */
  static readonly code: string = 'ERR_LOCK'

  /** `ERR_LOCK_CONTENDED`, `ERR_QUORUM_UNAVAILABLE`, `ERR_LOCK_LOST` or `ERR_REDLOCK_CLOSED`. */
  declare readonly code: string
  /**
   * The full explanation, with the key, the holder, and the address and reply of each node. Log it, but do not send it
   * to clients.
   *
   * @example
   * ```ts
   * console.log(error.message) // could not lock the key: held by another caller
   * console.log(error.detail) // could not lock "lock:report": held by orders@pod-7f9c:17 for 2.0 s after …
   * ```
   */
  declare readonly detail: string
  /** The key of the call. Undefined for calls that have no key, such as `connect()`. */
  declare readonly key: LockKey | undefined
  /** How many attempts the call made. */
  declare readonly attempts: number
  /** If nodes are quarantined: the time in milliseconds until they can grant a lock with this call's TTL. */
  declare readonly retryAfter?: number
  /**
   * How each node voted in the last attempt. A node that was not asked, or has not yet replied to a request for a new
   * lock, is left out.
   */
  declare readonly votes: readonly Vote[]

  constructor(message: string, details: LockErrorDetails = {}) {
    const { detail = message, key, attempts = 0, retryAfter, votes = NO_VOTES, cause } = details
    super(message, cause === undefined ? undefined : { cause })

    this.code = new.target.code // static, so that a user's subclass inherits it
    withDetail(this, detail)
    this.key = key
    this.attempts = attempts
    if (retryAfter !== undefined) this.retryAfter = retryAfter
    this.votes = Object.isFrozen(votes) ? votes : Object.freeze([...votes])
  }

  /**
   * Vitest prints neither the first line of a stack nor the properties of an error, but it prints this one below the
   * message. As a getter of the prototype, it stays out of other logs.
   *
   * @internal
   */
  get codeFrame(): string {
    return this.detail
  }
}

/** Other callers held the lock or competed for it until the call's `wait` ended. Try again later, or skip the work. */
export class LockContendedError extends LockError {
  /** @internal */
  static override readonly code = 'ERR_LOCK_CONTENDED'

  /** The same for all errors of this class, and stable across versions. */
  declare readonly code: 'ERR_LOCK_CONTENDED'
  /**
   * True if the caller itself held the lock, which is a mistake in your code. Either a `DistributedLock` already holds
   * or is acquiring the lock, or, in NestJS, it is held by a locked method or callback around the call.
   *
   * In a process that has not loaded `quorlock/nestjs`, it is not set for a nested call. That fails like any other
   * contended call, although its message says that a call of this process holds the lock.
   */
  declare readonly reentrant?: boolean
  /**
   * True if the key holds data that is not a lock. Waiting cannot help, so even `tryAcquire` rejects. Use another key,
   * or delete the data.
   */
  declare readonly foreign?: boolean

  constructor(
    message: string,
    details: LockErrorDetails & { reentrant?: boolean | undefined; foreign?: boolean | undefined } = {},
  ) {
    super(message, details)

    if (details.reentrant) this.reentrant = true
    if (details.foreign) this.foreign = true
  }
}

/**
 * No quorum granted the lock or named its holder. Usually, too few nodes could vote in time. If `votes` says that
 * something is wrong with them, alert whoever operates them. If it does not, the votes may have stayed split between
 * several callers, or this process may have been paused or overloaded for the whole `wait`.
 */
export class QuorumUnavailableError extends LockError {
  /** @internal */
  static override readonly code = 'ERR_QUORUM_UNAVAILABLE'

  /** The same for all errors of this class, and stable across versions. */
  declare readonly code: 'ERR_QUORUM_UNAVAILABLE'
}

/**
 * The lock was acquired, but has been lost since. Stop the work that it protects. A call with a `ticket` also rejects
 * with this error if its ticket is no longer good.
 */
export class LockLostError extends LockError {
  /** @internal */
  static override readonly code = 'ERR_LOCK_LOST'

  /** The same for all errors of this class, and stable across versions. */
  declare readonly code: 'ERR_LOCK_LOST'
  /** Why the lock was lost. */
  declare readonly reason: LostReason
  /** With `throwIfLost: true`: what the callback of `withLock` returned. This property is not enumerable. */
  declare readonly result?: unknown

  constructor(message: string, details: LockErrorDetails & { reason?: LostReason | undefined; result?: unknown } = {}) {
    super(message, details)

    // This package always passes a reason. Only an error that users construct, in a test for example, can lack it.
    this.reason = details.reason as LostReason
    // Loggers write every enumerable property, and the result may be confidential or impossible to serialize.
    if ('result' in details) Object.defineProperty(this, 'result', { value: details.result })
  }
}

/**
 * The call was made after `close()`, or was still waiting at that moment. While a NestJS application shuts down, it
 * also ends a call that has waited for another holder for `shutdownTimeout`.
 *
 * It is also thrown if a bug in quorlock has stopped this `Redlock` and its locks. In that case, create a new instance
 * and report the process warning `QUORLOCK_INTERNAL`.
 */
export class RedlockClosedError extends LockError {
  /** @internal */
  static override readonly code = 'ERR_REDLOCK_CLOSED'

  /** The same for all errors of this class, and stable across versions. */
  declare readonly code: 'ERR_REDLOCK_CLOSED'
}

brand(LockError, 'LockError')
brand(LockContendedError, 'LockContendedError')
brand(QuorumUnavailableError, 'QuorumUnavailableError')
brand(LockLostError, 'LockLostError')
brand(RedlockClosedError, 'RedlockClosedError')

/**
 * Makes `instanceof` test for a registered symbol, so that it recognizes errors from other copies of this package and
 * from other vm contexts. A user's subclass keeps the ordinary prototype test.
 *
 * @param name the name of the class, which cannot be read from the class because a minifier may have renamed it
 */
function brand(ErrorClass: typeof LockError, name: string): void {
  const symbol = getBrand(name)

  Object.defineProperty(ErrorClass, 'name', { value: name }) // `console.log` and loggers show this one
  Object.defineProperty(ErrorClass.prototype, 'name', { value: name, configurable: true, writable: true })
  Object.defineProperty(ErrorClass.prototype, symbol, { value: true })
  Object.defineProperty(ErrorClass, Symbol.hasInstance, {
    configurable: true,
    value(this: unknown, candidate: unknown): boolean {
      if (this === ErrorClass) return hasMark(candidate, symbol)
      return Function.prototype[Symbol.hasInstance].call(this, candidate)
    },
  })
}

function getBrand(className: string): symbol {
  return Symbol.for(`quorlock.${className}`)
}

function hasMark(candidate: unknown, symbol: symbol): boolean {
  return candidate !== null && typeof candidate === 'object' && Reflect.get(candidate, symbol) === true
}

/**
 * Returns true for every {@link LockError}, even one from another copy of this package. Afterwards, TypeScript can tell
 * the four classes apart by their `code`.
 *
 * @example
 * ```ts
 * try {
 *   await redlock.withLock('order:42', 5000, () => shipOrder(42))
 * } catch (error) {
 *   if (!isLockError(error)) throw error
 *   console.warn(`order 42 may not have shipped: ${error.code}`)
 * }
 * ```
 */
export function isLockError(
  error: unknown,
): error is LockContendedError | QuorumUnavailableError | LockLostError | RedlockClosedError {
  return hasMark(error, getBrand('LockError'))
}

/**
 * Rejects with an error whose stack names the user's async functions. To reject a call, resolve its promise with the
 * promise of this function.
 *
 * The error is created two microtasks later, by which time the user's `await` is chained to this promise and V8 can
 * follow it. Unlike capturing a stack at the start of each call, this costs successful calls nothing.
 */
export async function rejectWithAsyncStack(createError: () => LockError): Promise<never> {
  await undefined
  await undefined

  const error = withoutStack(createError)
  Error.captureStackTrace(error, rejectWithAsyncStack) // leaves out our own frames
  withDetail(error, error.detail)
  throw error
}

/** A stack costs more than the rest of an error. Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen. */
function withoutStack(createError: () => LockError): LockError {
  const { stackTraceLimit } = Error
  Reflect.set(Error, 'stackTraceLimit', 0)
  try {
    return createError()
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

// -- Contention

/** An error that is worth a retry, because the lock may be free later. */
type Contention = LockContendedError & { readonly reentrant?: false; readonly foreign?: false }

/** Ordinary contention. A reentrant call and a key that holds other data are mistakes, which no retry can fix. */
export function isContention(error: unknown): error is Contention {
  return error instanceof LockContendedError && !error.reentrant && !error.foreign
}

const HOLDER_ID = Symbol.for('quorlock.holderId')

/** Notes the id of the lock that was in the call's way. Only the diagnostics channel shows it. */
export function markHolder<E extends LockError>(error: E, id: string | undefined): E {
  return Object.defineProperty(error, HOLDER_ID, { value: id })
}

export function getHolderId(error: LockError): string | undefined {
  return Reflect.get(error, HOLDER_ID)
}

// -- Outages

const UNPROVEN_OUTAGE = Symbol.for('quorlock.unprovenOutage')

/** Marks an error that does not prove an outage, for example because the call's wait ended before the nodes replied. */
export function markUnprovenOutage(error: QuorumUnavailableError): QuorumUnavailableError {
  return Object.defineProperty(error, UNPROVEN_OUTAGE, { value: true })
}

/** Whether the nodes have failed, as opposed to not having been reached yet, or denying only this call's key. */
export function isOutage(error: unknown): error is QuorumUnavailableError {
  return error instanceof QuorumUnavailableError && !hasMark(error, UNPROVEN_OUTAGE)
}
