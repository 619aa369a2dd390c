// The errors of redlock. Programs compare their messages, so those are the original ones, and quorlock's own error is
// the `cause`.

import type { Attempts } from './types'

/** The message of redlock 5 for almost every failure. */
export const NO_QUORUM = 'The operation was unable to achieve a quorum during its retry window.'

/** A lock could not be acquired, extended or released. redlock 4 calls this class `LockError`. */
export class ExecutionError extends Error {
  readonly attempts: Attempts

  constructor(message: string, attempts?: Attempts, cause?: unknown) {
    super(message, { cause })
    this.attempts = attempts
    this.name = typeof attempts === 'number' ? 'LockError' : 'ExecutionError'
  }
}

/** The vote of a server on which somebody else holds the lock. */
export class ResourceLockedError extends Error {
  override name = 'ResourceLockedError'
}
