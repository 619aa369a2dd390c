// Decides whether a call that Postgres has refused waits there for its lock, or polls for it (source.ts).
//
// Polling is unfair: a process that releases a key asks for it again at once, while the others are backing off. And a
// key that readers share may never be without holders. Postgres serves those who wait inside it in order, and admits
// nobody else in the meantime.

import { now } from '../runtime/clock'
import type { BlockingWait } from './sql'
import type { Refusal } from './transaction'

/**
 * A statement that waits for a lock ends after this time, and the next one follows at once. Without the limit there
 * could be a deadlock: CREATE INDEX CONCURRENTLY waits for the snapshot of every running statement, and the holder of
 * the lock may be waiting for that index.
 */
const MAX_STATEMENT_MS = 10_000

/** Each new statement goes to the end of the queue in Postgres, so they must not be too short. */
const MIN_STATEMENT_MS = 1000

/** Plans the attempts of one call. */
export class WaitPlan {
  readonly #deadline: number
  readonly #lastRetryAt: number
  /** The limit unless the call waits for readers. It is short, because a silent server is only noticed after it. */
  readonly #statementMs: number
  /** The ids of the locks that the call has had to wait for. */
  readonly #busyIds = new Set<string>()
  #next: Pick<BlockingWait, 'ids' | 'isForReaders'> | null = null

  /** @param lastRetryAt when a call with a `retryCount` would give up if it polled, and otherwise `Infinity` */
  constructor(deadline: number, lastRetryAt: number, answerTimeoutMs: number) {
    this.#deadline = deadline
    this.#lastRetryAt = lastRetryAt
    this.#statementMs = Math.min(MAX_STATEMENT_MS, Math.max(MIN_STATEMENT_MS, answerTimeoutMs / 2))
  }

  /** Whether the call has waited in Postgres for as long as its `retryCount` would have lasted. */
  get isUsedUp(): boolean {
    return this.#next !== null && this.getWait() === null
  }

  /** Returns how the next attempt waits, or null if it only tries the locks. */
  getWait(): BlockingWait | null {
    if (this.#next === null) return null

    const remainingMs = this.#next.isForReaders
      ? Math.min(MAX_STATEMENT_MS, this.#deadline - now())
      : Math.min(this.#statementMs, Math.min(this.#deadline, this.#lastRetryAt) - now())
    return remainingMs > 0 ? { ...this.#next, timeoutMs: Math.ceil(remainingMs) } : null
  }

  onRefusal({ id, sharedIds, isPooled }: Refusal): void {
    const { ids: awaitedIds = [], isForReaders = false } = this.#next ?? {}
    if (awaitedIds.includes(id) && sharedIds === null) return

    if (sharedIds !== null) {
      // The earlier ids stay, or readers would take each lock back while the call waits for another.
      const ids = new Set([...(isForReaders ? awaitedIds : []), id, ...sharedIds])
      this.#next = { ids: [...ids], isForReaders: true }
      for (const busyId of ids) this.#busyIds.add(busyId)
    } else if (isPooled) {
      // The waiters of many processes could take all of the pooler's connections, and we could not tell.
      this.#next = null
    } else {
      // A call for several keys leaves the others free while it waits for one, until it finds itself going in circles.
      const ids = this.#busyIds.has(id) ? [...this.#busyIds] : [id]
      this.#busyIds.add(id)
      this.#next = { ids, isForReaders: false }
    }
  }

  /** After a failure, a plain attempt shows soonest whether Postgres is back. */
  onFailure(): void {
    this.#next = null
  }
}
