// Tells a `FallbackLock` whether Postgres can be reached, long before any timeout has run out.

import { snapshotAsyncContext } from '../runtime/async-context'
import { endOfTurn, now, systemClock } from '../runtime/clock'

/** Postgres counts as unreachable once it has been asked in vain for this long. */
const UNREACHABLE_AFTER_MS = 500
const CHECK_INTERVAL_MS = 100

/** For how long a failure says something about the present. Calls retry more often than this. */
const FAILURE_LIFETIME_MS = 1000

/**
 * The requests since the last reply. A reply begins a new silence, so that one connection which hangs for good is not
 * held against a server that answers all others.
 */
export class Silence {
  pendingCount = 0
  startedAt = 0
  /** Until when it is known to have lasted. */
  confirmedAt = 0
  lastFailureAt = -Infinity

  /** Whether a request is pending, or has failed lately. */
  get isCurrent(): boolean {
    return this.pendingCount > 0 || now() - this.lastFailureAt < FAILURE_LIFETIME_MS
  }

  /** The pool has provided a connection. That is no reply, because the connection may have been idle. */
  onConnect(): void {
    this.pendingCount -= 1
  }

  onFailure(): void {
    this.pendingCount -= 1
    this.lastFailureAt = now()
    this.confirmedAt = this.lastFailureAt
  }
}

/**
 * Follows the requests of one pool that Postgres should answer at once: new connections, tries, keep-alives and commits.
 * They count even if their calls have been aborted since.
 */
export class Reachability {
  #silence = new Silence()
  #isChecking = false
  /** The timer serves all calls, and must not keep the async context of one. */
  readonly #runOutsideRequest = snapshotAsyncContext()

  get isUnreachable(): boolean {
    const { isCurrent, startedAt, confirmedAt } = this.#silence
    return isCurrent && confirmedAt - startedAt > UNREACHABLE_AFTER_MS
  }

  /** Returns the silence to which the end of the request has to be reported. */
  onRequest(): Silence {
    const silence = this.#silence
    if (!silence.isCurrent) silence.startedAt = now()
    silence.pendingCount += 1

    if (!this.#isChecking) this.#runOutsideRequest(() => this.#scheduleCheck())
    return silence
  }

  /** Follows a statement, and returns its promise. */
  watch<T>(reply: Promise<T>): Promise<T> {
    const silence = this.onRequest()
    reply.then(
      () => (this.#silence = new Silence()),
      () => silence.onFailure(),
    )
    return reply
  }

  /** After a blocked event loop, a reply may be waiting in its socket. So time only counts once the sockets have been read. */
  #scheduleCheck(): void {
    const check = async () => {
      const checkedAt = now()
      await endOfTurn()

      this.#silence.confirmedAt = Math.max(this.#silence.confirmedAt, checkedAt)
      this.#isChecking = false
      if (this.#silence.pendingCount > 0 && !this.isUnreachable) this.#scheduleCheck()
    }
    this.#isChecking = true
    systemClock.after(CHECK_INTERVAL_MS, check, { unref: true })
  }
}
