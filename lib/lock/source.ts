// The seam between the calls of the public API (calls/) and the places that grant locks.

import type { LockRequest } from '../options/request'
import type { CloseOptions, Lock } from '../types'
import type { Lease } from './lease'

/**
 * Something that grants locks: Redis nodes, Postgres, or another source that chooses among these.
 *
 * A source only decides whether a request gets its lock. Validation, retries after a stale grant, diagnostics and
 * failure reports happen once, in calls/, so a source can pass a request on to another without repeating any of that.
 */
export interface LockSource {
  /** Whether `drain()` has been called. */
  readonly isDraining: boolean

  /** For a source that can be a fallback: whether it is known to be unable to serve calls, whoever holds their keys. */
  readonly isUnavailable?: boolean

  /**
   * Waits for the lock as long as the request allows. Rejects with a `LockError`, or with the reason of the request's
   * signal, even if that had aborted before the call.
   */
  acquire(request: LockRequest): Promise<Lease>

  /** A shortcut for a call that does not wait for a holder. A refusal is no error here, which is much cheaper. */
  tryAcquire?(request: LockRequest): Promise<Lease | Refusal>

  /** Lets waiting and future requests wait for at most `limitMs` more. See wait-limit.ts. */
  limitWaits(limitMs: number): void

  /** Rejects waiting and future requests. Locks that are held stay held, and are still renewed. */
  drain(): void

  /** Gives the holders time to finish, and then ends their locks. It is called once, after `drain()`. */
  close(options: CloseOptions): Promise<void>
}

/** Somebody else holds the lock. */
export class Refusal {
  readonly attempts: number
  /** The id of the lock that was in the way, if it is known. */
  readonly holderId: string | undefined

  constructor(attempts: number, holderId: string | undefined) {
    this.attempts = attempts
    this.holderId = holderId
  }
}

export type LockCallback<T> = (lock: Lock) => T | PromiseLike<T>
