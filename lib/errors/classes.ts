import { NO_VOTES } from '../votes'

const brandOf = (name) => Symbol.for(`quorlock.${name}`)

/**
 * `instanceof` tests a registered symbol. So it recognises errors of other copies of this package, and of other vm
 * contexts. A user's subclass has the ordinary prototype test.
 */
function brand(Class) {
  const symbol = brandOf(Class.name)
  Object.defineProperty(Class.prototype, 'name', { value: Class.name, configurable: true, writable: true })
  Object.defineProperty(Class.prototype, symbol, { value: true })
  Object.defineProperty(Class, Symbol.hasInstance, {
    configurable: true,
    value(candidate) {
      if (this === Class) return hasBrand(candidate, symbol)
      return Function.prototype[Symbol.hasInstance].call(this, candidate)
    },
  })
}

const hasBrand = (candidate, symbol) =>
  candidate !== null && typeof candidate === 'object' && candidate[symbol] === true

export class LockError extends Error {
  static code = 'ERR_LOCK'

  /** @param {import('../index').LockErrorDetails} [details] */
  constructor(message, details = {}) {
    const { key, attempts = 0, retryAfter, votes = NO_VOTES, cause } = details
    super(message, cause === undefined ? undefined : { cause })
    this.code = new.target.code // a user's subclass inherits it
    this.key = key
    this.attempts = attempts
    if (retryAfter !== undefined) this.retryAfter = retryAfter
    this.votes = Object.isFrozen(votes) ? votes : Object.freeze([...votes])
  }
}

export class LockContendedError extends LockError {
  static code = 'ERR_LOCK_CONTENDED'

  constructor(message, details = {}) {
    super(message, details)
    if (details.reentrant) this.reentrant = true
    if (details.foreign) this.foreign = true
  }
}

export class QuorumUnavailableError extends LockError {
  static code = 'ERR_QUORUM_UNAVAILABLE'
}

export class LockLostError extends LockError {
  static code = 'ERR_LOCK_LOST'

  constructor(message, details = {}) {
    super(message, details)
    this.reason = details.reason
    // Loggers write what they can enumerate. This may be private, or no JSON.
    if ('result' in details) Object.defineProperty(this, 'result', { value: details.result })
  }
}

export class RedlockClosedError extends LockError {
  static code = 'ERR_REDLOCK_CLOSED'
}

brand(LockError)
brand(LockContendedError)
brand(QuorumUnavailableError)
brand(LockLostError)
brand(RedlockClosedError)

/**
 * Whether another holds the lock. Reentrant calls and keys that hold something else are mistakes: another try does not
 * help.
 */
export const isContention = (error) => error instanceof LockContendedError && !error.reentrant && !error.foreign

/** Whether any copy of this package has made the error. */
export const isLockError = (error) => hasBrand(error, brandOf('LockError'))

export const LOST_REASONS = ['expired', 'gone', 'maxHold', 'stalled', 'revoked', 'closed', 'broken']

/**
 * To reject a call, its promise is resolved with the promise of this function. The error is made two microtasks later,
 * when the user's `await` is linked to it. So its stack names the user's async functions, and calls that succeed pay
 * nothing.
 */
export async function rejectWithAsyncStack(make) {
  await undefined
  await undefined
  const error = make()
  Error.captureStackTrace(error, rejectWithAsyncStack) // leaves out our own frames
  throw error
}

const SPLIT_VOTE = Symbol.for('quorlock.splitVote') // which every copy of this package understands

/**
 * Marks an error that does not prove that another holds the lock: the votes were split, or the lock expired before its use.
 */
export const markSplitVote = (error) => Object.defineProperty(error, SPLIT_VOTE, { value: true, configurable: true })
export const isSplitVote = (error) => error[SPLIT_VOTE] === true
/** The nodes have named the holder after all. */
export const clearSplitVote = (error) => delete error[SPLIT_VOTE]

/** Others have the lock, so they do the work. */
export const isConfirmedContention = (error) => isContention(error) && !isSplitVote(error)

const UNPROVEN_OUTAGE = Symbol.for('quorlock.unprovenOutage')

/** Marks an error that does not prove an outage: the call's wait has ended before the nodes have answered or failed. */
export const markUnprovenOutage = (error) => Object.defineProperty(error, UNPROVEN_OUTAGE, { value: true })

/** Whether the nodes have failed, as opposed to not having been reached yet. */
export const isOutage = (error) => error instanceof QuorumUnavailableError && error[UNPROVEN_OUTAGE] !== true
