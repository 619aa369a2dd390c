// Keeps the statements that wait for a lock from holding up `CREATE INDEX CONCURRENTLY`.
//
// Such a build waits until every statement that began before it has ended. If the build is part of a migration that runs
// under a lock, and other instances are waiting for that lock, each side waits for the other, and Postgres does not see the
// deadlock. A waiting statement cannot notice the build either. So we ask on another connection whom a build is waiting
// for, and evict those waiters. Their next statements are younger than the build, and no longer in its way.

import { snapshotAsyncContext } from '../runtime/async-context'
import { systemClock } from '../runtime/clock'
import type { Connections } from './connections'
import { Transaction } from './transaction'

/** How long a statement waits before we first ask, and the pause between two questions. */
const CHECK_INTERVAL_MS = 500

/** The SQLSTATE class "syntax error or access rule violation", as when the role may not read `pg_locks`. */
const NOT_ALLOWED = /^42/

/** A statement that is waiting for a lock inside Postgres. */
export interface WaitingStatement {
  /** The process id of its session. */
  readonly pid: number
  evict(): void
}

/** Watches the waiting statements of one provider. */
export class IndexBuildWatch {
  readonly #connections: Connections
  readonly #answerTimeoutMs: number
  /** The questions serve all waiters, so they must not be traced as part of one request. */
  readonly #runOutsideRequest = snapshotAsyncContext()

  /** Those that have waited for at least one interval. */
  readonly #longWaits = new Set<WaitingStatement>()
  #isChecking = false
  #isAllowed = true

  constructor(connections: Connections, answerTimeoutMs: number) {
    this.#connections = connections
    this.#answerTimeoutMs = answerTimeoutMs
  }

  /** Returns a function that must be called when the statement has ended. */
  add(statement: WaitingStatement): () => void {
    const onLongWait = () => {
      this.#longWaits.add(statement)
      if (!this.#isChecking) this.#runOutsideRequest(() => this.#check())
    }
    const cancelTimer = systemClock.after(CHECK_INTERVAL_MS, onLongWait, { unref: true })

    return () => {
      cancelTimer()
      this.#longWaits.delete(statement)
    }
  }

  async #check(): Promise<void> {
    this.#isChecking = this.#isAllowed && this.#longWaits.size > 0
    if (!this.#isChecking) return

    const pids = await this.#findAwaitedSessions()
    for (const statement of this.#longWaits) {
      if (pids.includes(statement.pid)) statement.evict()
    }

    systemClock.after(CHECK_INTERVAL_MS, () => this.#check(), { unref: true })
  }

  /** Finds none if no connection is spare, or if the question fails. A build then waits for the end of the statement. */
  async #findAwaitedSessions(): Promise<number[]> {
    const connections = this.#connections
    if (!connections.hasSpare) return []

    const need = { answerTimeoutMs: this.#answerTimeoutMs, isUrgent: () => false }
    try {
      const taking = connections.take(need, (client) => new Transaction(connections, client, this.#answerTimeoutMs))
      return (await (await taking.promise)?.findSessionsThatBuildsAwait()) ?? []
    } catch (error) {
      // Each further question would cost a connection, and an entry in the server's log.
      if (NOT_ALLOWED.test(String((error as { code?: string }).code))) this.#isAllowed = false
      return []
    }
  }
}
