// Decides for which of its locks a refused bid waits, and for how long.
//
// A cart for a book and a pen may never find both free at the same moment, so it has to keep one while it waits for the
// other. But a cart that waits long for the book must not stop the sale of the pen. As in the engine
// (acquire/backfill.rs), it therefore keeps keys only for a *turn*, and the turns grow until one outlasts the holders:
//
// 1. `single`: it waits for the key that has refused it, and keeps nothing meanwhile. A bid for one key stays here.
// 2. `turn`: once another key has refused it too, it takes all of them in order, and waits a turn for each.
// 3. `afterTurn`: if a key outlasts the turn, it gives the others back and waits for that one. It then waits briefly for
//    the others, because they may belong to a caller that nests the same keys in another order. If that fails, the
//    next turn begins.

import type { BlockingWait } from './sql'

/**
 * A statement waits for one lock for at most this long, and the next one follows at once. Its snapshot holds up VACUUM, and
 * also an index build if index-builds.ts has no connection on which to notice that. The limit must not be
 * short, because each statement joins the queue in Postgres at the end.
 */
const MAX_LOCK_WAIT_MS = 10_000

const FIRST_TURN_MS = 100
const TURN_GROWTH = 4

/**
 * The wait so far shows how slow the holders are, and a turn that is shorter than their work would be wasted. But a turn
 * keeps free keys from other calls, so this rule stretches it to three seconds at most, well below their default `wait`.
 */
const MIN_TURN_PER_WAIT = 2
const MAX_STRETCHED_TURN_MS = 3000

/** The shortest `lock_timeout`, since 0 means none. */
const NO_WAIT_MS = 1

export class WaitPlan {
  readonly #ids: readonly string[]
  #step: 'single' | 'turn' | 'afterTurn' = 'single'
  /** The lock to wait for outside a turn. Null before the first refusal. */
  #awaitedId: string | null
  #turnMs = FIRST_TURN_MS
  /** The least length of the next turn, which grows with each one. */
  #nextTurnMs = FIRST_TURN_MS
  /** For a bid that polls or is evicted. Otherwise, the turn ends with its statement. */
  #turnEndsAt = 0
  #firstRefusalAt: number | undefined

  constructor(ids: readonly string[], awaitedId: string | null) {
    this.#ids = ids
    this.#awaitedId = awaitedId
  }

  /** The locks for which later calls of this process have to wait. */
  get claimedIds(): readonly string[] {
    return this.#step === 'turn' || this.#awaitedId === null ? this.#ids : [this.#awaitedId]
  }

  /** All locks, in the order in which to take them. If any but the first refuses, the awaited one was therefore free. */
  get orderedIds(): readonly string[] {
    const { claimedIds } = this
    return claimedIds.length === this.#ids.length ? this.#ids : [...new Set([...claimedIds, ...this.#ids])]
  }

  getWait(remainingMs: number): BlockingWait {
    const isTurn = this.#step === 'turn'
    const ids = this.orderedIds
    const firstMs = isTurn ? this.#turnMs : MAX_LOCK_WAIT_MS
    const laterMs = { single: NO_WAIT_MS, turn: this.#turnMs, afterTurn: FIRST_TURN_MS }[this.#step]

    const totalMs = Math.min(Math.ceil(remainingMs), firstMs + laterMs * (ids.length - 1))
    return { ids, firstMs, laterMs, totalMs }
  }

  /**
   * A try has found this lock busy, which may end the present step. A turn goes on until its time is up, and `afterTurn`
   * goes on if the bid is about to wait inside Postgres, since that wait is what the step is for.
   */
  onRefusal(id: string, willWait: boolean, now: number): void {
    const isStepOver = { single: true, turn: now >= this.#turnEndsAt, afterTurn: !willWait }[this.#step]
    if (isStepOver) this.endStep(id, now)
  }

  /** @param id the lock that the step has not got */
  endStep(id: string, now: number): void {
    this.#awaitedId ??= id
    this.#firstRefusalAt ??= now

    if (this.#step === 'turn') {
      this.#step = 'afterTurn'
      this.#awaitedId = id
      this.#nextTurnMs = Math.min(MAX_LOCK_WAIT_MS, this.#nextTurnMs * TURN_GROWTH)
    } else if (id !== this.#awaitedId) {
      const waitedMs = Math.ceil(now - this.#firstRefusalAt)
      this.#step = 'turn'
      this.#turnMs = Math.max(this.#nextTurnMs, Math.min(MAX_STRETCHED_TURN_MS, MIN_TURN_PER_WAIT * waitedMs))
      this.#turnEndsAt = now + this.#turnMs
    }
  }
}
