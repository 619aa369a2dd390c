// Tells a `FallbackLock` whether Postgres can be reached, long before any timeout has run out.

import { now } from '../runtime/clock'

/** Postgres counts as unreachable once it has been asked in vain for this long. */
const UNREACHABLE_AFTER_MS = 500

/** For how long a failure says something about the present. Calls retry more often than this. */
const FAILURE_LIFETIME_MS = 1000

/**
 * Follows the requests of one pool that Postgres should answer at once: new connections, tries, keep-alives and commits.
 * They count even if their calls have been aborted since.
 */
export class Reachability {
  #pendingCount = 0
  /** When the present run of requests without a reply began. */
  #askedSince = 0
  #lastFailureAt = -Infinity

  get isUnreachable(): boolean {
    if (this.#pendingCount > 0) return now() - this.#askedSince > UNREACHABLE_AFTER_MS
    return this.#hasFailedLately && this.#lastFailureAt - this.#askedSince > UNREACHABLE_AFTER_MS
  }

  get #hasFailedLately(): boolean {
    return now() - this.#lastFailureAt < FAILURE_LIFETIME_MS
  }

  onRequest(): void {
    if (this.#pendingCount === 0 && !this.#hasFailedLately) this.#askedSince = now()
    this.#pendingCount += 1
  }

  /** The pool has provided a connection. That proves nothing, because it may have been idle. */
  onConnect(): void {
    this.#pendingCount -= 1
  }

  readonly onFailure = (): void => {
    this.#pendingCount -= 1
    this.#lastFailureAt = now()
  }

  readonly #onReply = (): void => {
    this.#pendingCount -= 1
    this.#askedSince = now()
    this.#lastFailureAt = -Infinity
  }

  /** Follows a statement, and returns its promise. */
  watch<T>(reply: Promise<T>): Promise<T> {
    this.onRequest()
    reply.then(this.#onReply, this.onFailure)
    return reply
  }
}
