// Keeps the statements that wait for a lock from holding up `CREATE INDEX CONCURRENTLY`.
//
// Such a build waits until every statement that began before it has ended. If the build is part of a migration that runs
// under a lock, and other instances are waiting for that lock, each side waits for the other, and Postgres does not see the
// deadlock. A waiting statement cannot notice the build either. So we ask on another connection since when a build has
// been waiting, and evict the waiters that are older. Their next statements are no longer in its way.
//
// Postgres could also name the session that a build is waiting for, but only one at a time, so each waiter would add a delay.

import { snapshotAsyncContext } from '../runtime/async-context'
import { now, systemClock } from '../runtime/clock'
import type { Connections } from './connections'
import { Transaction } from './transaction'

/** How long a statement waits before we first ask, and the pause between two questions. */
const CHECK_INTERVAL_MS = 500

/** The pause after the server has refused the question, which it logs each time. */
const PAUSE_AFTER_REFUSAL_MS = 10_000

/** The SQLSTATEs of such a refusal: an access rule violation, or too many connections. */
const REFUSALS = /^(42|53300)/

/** A statement that is waiting for a lock inside Postgres. */
interface WaitingStatement {
  readonly startedAt: number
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

  constructor(connections: Connections, answerTimeoutMs: number) {
    this.#connections = connections
    this.#answerTimeoutMs = answerTimeoutMs
  }

  /** Watches a statement that begins now. The returned function must be called when it has ended. */
  add(evict: () => void): () => void {
    const statement = { startedAt: now(), evict }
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
    this.#isChecking = this.#longWaits.size > 0
    if (!this.#isChecking) return

    const pauseMs = await this.#evictForBuilds().then(
      () => CHECK_INTERVAL_MS,
      (error: { code?: string }) => (REFUSALS.test(String(error.code)) ? PAUSE_AFTER_REFUSAL_MS : CHECK_INTERVAL_MS),
    )
    systemClock.after(pauseMs, () => this.#check(), { unref: true })
  }

  /** Does nothing if no connection is spare. A build then has to wait for the end of the statements. */
  async #evictForBuilds(): Promise<void> {
    const connections = this.#connections
    if (!connections.hasSpare) return

    const need = { answerTimeoutMs: this.#answerTimeoutMs, isUrgent: () => false }
    const taking = connections.take(need, (client) => new Transaction(connections, client, this.#answerTimeoutMs))
    const buildWaitMs = await ((await taking.promise) as Transaction).readBuildWaitMs()
    if (buildWaitMs === null) return

    for (const statement of this.#longWaits) {
      if (statement.startedAt <= now() - buildWaitMs) statement.evict()
    }
  }
}
