// Asks Postgres for the locks of a bid, until it has them or has no calls left.
//
// An attempt takes a connection and tries the locks. If they are busy, it waits for them inside Postgres, as
// `pg_advisory_lock` does, because polling is unfair: a process that releases a key asks for it again at once, while the
// others are backing off. And a key that readers share may never be without holders. Postgres serves those who wait inside
// it in order, and admits nobody else in the meantime.
//
// A bid that cannot wait there polls with exponential backoff and jitter, and holds no connection in between.

import { now, systemClock } from '../runtime/clock'
import type { Borrower, Connections } from './connections'
import type { IndexBuildWatch } from './index-builds'
import type { Contender, Place } from './local-queues'
import type { AdvisoryLocks } from './sql'
import { type Refusal, Transaction } from './transaction'
import type { Finding, Waiter } from './waiter'
import { WaitPlan } from './waits'

/** What the attempts of one provider share. */
export interface AttemptsContext {
  readonly connections: Connections
  readonly indexBuilds: IndexBuildWatch
  readonly answerTimeoutMs: number
}

/** What the attempts need from their bid. */
export interface AttemptsOwner {
  readonly locks: AdvisoryLocks
  readonly place: Pick<Place<Contender>, 'claim' | 'queue'>
  readonly first: Waiter | undefined
  readonly deadline: number
  report(finding: Finding | null, isFinal?: boolean): void
}

/** How an attempt has ended without the locks. */
interface Setback extends Finding {
  /** Whether it has waited inside Postgres for as long as it was meant to, so that the next one can follow at once. */
  readonly hasWaited?: boolean
  /** Whether that was a writer's wait for readers, which a `retryCount` does not limit. */
  readonly isForReaders?: boolean
}

export class Attempts implements Borrower {
  readonly #bid: AttemptsOwner
  readonly #connections: Connections
  readonly #indexBuilds: IndexBuildWatch
  readonly #answerTimeoutMs: number
  readonly #plan: WaitPlan

  #isRetry = false
  #backoffCount = 0
  /** Whether the next attempt is wanted at once. Each attempt clears this when it begins. */
  #isHurried = false
  #evictedAt = 0

  // At most one of these is set, for the step that is under way.
  #cancelRequest: (() => void) | null = null
  #waiting: Transaction | null = null
  #wake: (() => void) | null = null

  /** @param blockedId the lock for which the bid has had to queue in this process, if any */
  constructor(bid: AttemptsOwner, context: AttemptsContext, blockedId: string | null) {
    this.#bid = bid
    this.#connections = context.connections
    this.#indexBuilds = context.indexBuilds
    this.#answerTimeoutMs = context.answerTimeoutMs
    this.#plan = new WaitPlan(bid.locks.ids, blockedId)
  }

  /** Ends with one of the two callbacks. Unlike with a promise, no call can come or go before that runs. */
  async run(onGrant: (waiter: Waiter, transaction: Transaction) => void, onDeserted: () => void): Promise<void> {
    const bid = this.#bid
    while (bid.place.queue !== null) await this.#sleep(Infinity)

    while (bid.first !== undefined) {
      let setback: Setback | null = null
      try {
        const outcome = await this.#attempt(bid.first)
        if (outcome instanceof Transaction) {
          // The attempt may have begun for a call with a shorter TTL.
          while (bid.first !== undefined && !outcome.covers(bid.first.ttl)) await this.#cover(outcome, bid.first.ttl)

          this.#connections.withdraw(this)
          if (bid.first !== undefined) return onGrant(bid.first, outcome)
          await outcome.end()
        } else {
          setback = outcome
        }
      } catch (error) {
        this.#connections.withdraw(this)
        setback = { fault: error as Error, until: now() }
      }

      if (setback !== null) await this.#handleSetback(setback)
    }

    this.#connections.withdraw(this)
    onDeserted()
  }

  /** Has the next attempt begin without a backoff, because a call needs an answer, or the bid's chances have changed. */
  hurry(): void {
    this.#isHurried = true
    this.#wake?.()
  }

  /** Ends the step that is under way as soon as possible. */
  interrupt(): void {
    this.#cancelRequest?.()
    this.#wake?.()
    this.evict()
  }

  /** Ends a wait inside Postgres. */
  evict(): void {
    if (this.#waiting === null) return

    this.#waiting.interruptWait()
    this.#waiting = null
    this.#evictedAt = now()
    this.#bid.report({ fault: null, until: this.#evictedAt })
  }

  /** Resolves to null if it was interrupted before it had a connection. */
  async #attempt(waiter: Waiter): Promise<Transaction | Setback | null> {
    const bid = this.#bid
    const transaction = await this.#connect(waiter)
    if (transaction === null) return null

    this.#isHurried = false
    const sentAt = now()
    const locks = { ids: this.#plan.orderedIds, shared: bid.locks.shared }
    const refusal = await this.#connections.reachability.watch(transaction.tryLocks(locks, (bid.first ?? waiter).ttl))
    if (refusal === null) return transaction

    this.#isRetry = true
    const isForReaders = await this.#isForReaders(transaction, refusal)
    bid.first?.onSetback()
    const waitMs = this.#getWaitMs(refusal, isForReaders)
    if (waitMs <= 0) this.#connections.withdraw(this)

    const willWait = waitMs > 0 && this.#connections.beginWait(this)
    this.#plan.onRefusal(refusal.id, willWait, now())
    bid.place.claim(bid.deadline > now() ? this.#plan.claimedIds : [refusal.id])
    if (willWait) return this.#wait(transaction, waitMs, isForReaders)

    await transaction.end()
    return { fault: null, until: sentAt }
  }

  async #connect(waiter: Waiter): Promise<Transaction | null> {
    waiter.attempts += 1

    const answerTimeoutMs = this.#answerTimeoutMs
    const wasHurried = this.#isHurried
    this.#isHurried = false
    const isUrgent = () => !this.#isRetry || wasHurried || this.#isHurried

    let isDelayed = false
    const onDelay = (fault: Error) => {
      if (!isUrgent()) return

      isDelayed = true
      this.#bid.report({ fault, until: Infinity })
    }
    const { promise, cancel } = this.#connections.take(
      { answerTimeoutMs, isUrgent, onDelay },
      (client) => new Transaction(this.#connections, client, answerTimeoutMs),
    )

    this.#cancelRequest = cancel
    try {
      return await promise
    } finally {
      this.#cancelRequest = null
      if (isDelayed) this.#bid.report(null)
    }
  }

  /**
   * A writer that polled for readers might starve, so it waits for them even where other calls do not. This only asks if
   * the answer matters.
   */
  async #isForReaders(transaction: Transaction, { id, isBehindPooler }: Refusal): Promise<boolean> {
    const { locks, first, deadline } = this.#bid
    const isRestricted = !first?.isCandidate && (isBehindPooler || first?.retry.retries !== undefined)
    return isRestricted && !locks.shared && deadline > now() && (await transaction.admitsReaders(id))
  }

  /** Returns for how long the bid wants to wait inside Postgres. */
  #getWaitMs({ isBehindPooler }: Refusal, isForReaders: boolean): number {
    const { first, deadline } = this.#bid
    // A standby waits for days and needs no fair order. Its statement would be in the way of every index build.
    if (first?.isCandidate) return 0
    if (isForReaders) return deadline - now()

    // The waiters of many processes could take all of a pooler's connections, and we could not tell.
    return isBehindPooler ? 0 : Math.min(deadline, first?.lastRetryAt ?? 0) - now()
  }

  async #wait(transaction: Transaction, waitMs: number, isForReaders: boolean): Promise<Transaction | Setback> {
    const bid = this.#bid
    const wait = this.#plan.getWait(waitMs)
    const endsAt = now() + wait.totalMs
    if (bid.first !== undefined) bid.first.attempts += 1

    const stopWatching = this.#indexBuilds.add(() => this.evict())
    try {
      const reply = transaction.waitForLocks(wait, bid.locks.shared)
      this.#waiting = transaction
      bid.report({ fault: null, until: endsAt })

      const refusedId = await reply
      if (refusedId === null) return transaction
      if (this.#waiting === null) return { fault: null, until: this.#evictedAt }

      this.#plan.endStep(refusedId, now())
      bid.place.claim(this.#plan.claimedIds)
    } finally {
      this.#waiting = null
      stopWatching()
      this.#connections.endWait(this)
    }

    const until = Math.min(endsAt, now())
    if (!transaction.hasEnded) await transaction.end()
    return { fault: null, until, hasWaited: true, isForReaders }
  }

  async #cover(transaction: Transaction, ttl: number): Promise<void> {
    try {
      await transaction.keepAlive(ttl)
    } catch (error) {
      transaction.end().catch(() => {})
      throw error
    }
  }

  /** Reports the setback, and backs off before the next attempt. */
  async #handleSetback(setback: Setback): Promise<void> {
    const { fault, hasWaited, isForReaders } = setback
    const bid = this.#bid
    if (bid.first === undefined) return bid.report(setback)

    bid.first.onSetback()
    const isOutOfRetries = !hasWaited && bid.first.retriesLeft === 0
    const isOutOfTime = fault === null && !isForReaders && bid.first.lastRetryAt <= now()
    bid.report(setback, isOutOfRetries || isOutOfTime)

    const waiter = bid.first
    if (waiter === undefined || hasWaited || this.#isHurried) return

    // The report may have ended the first call, so that this is the next one.
    waiter.onSetback()
    const { retryDelay, retryDelayMax } = waiter.retry
    const backoffMs = Math.min(retryDelay * 2 ** this.#backoffCount, retryDelayMax) * (0.5 + Math.random() / 2)
    // With a `retryCount`, the last retry makes up for the time that jitter has taken off the earlier delays.
    await this.#sleep(waiter.retriesLeft === 1 ? Math.max(backoffMs, waiter.lastRetryAt - now()) : backoffMs)
    if (this.#isHurried) return

    this.#backoffCount += 1
    waiter.retriesLeft = Math.max(0, waiter.retriesLeft - 1)
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        this.#wake = null
        cancelTimer?.()
        resolve()
      }
      const cancelTimer = ms === Infinity ? null : systemClock.after(Math.ceil(ms), wake)
      this.#wake = wake
    })
  }
}
