// One call that is waiting for its lock in Postgres.

import { MAX_MS } from '../errors/validate'
import type { LockRequest } from '../options/request'
import type { RetryPolicy } from '../options/retry'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import { now, systemClock } from '../runtime/clock'
import type { LockKey } from '../types'
import type { Transaction } from './transaction'

/** What a bid has found out about its keys: that they are busy, or that Postgres cannot be asked. */
export interface Finding {
  /** Why Postgres could not be asked. Null means that it was, and that the keys are busy. */
  readonly fault: Error | null
  /** Whether the holder is a call of this provider. */
  readonly isLocal?: boolean
  /** Until when it is known to be true. It says nothing about a call that began later. */
  readonly until: number
}

/** What a call needs from its bid. */
interface WaiterOwner {
  remove(waiter: Waiter): void
}

export class Waiter {
  readonly key: LockKey
  readonly ttl: number
  readonly retry: RetryPolicy
  /** Whether the call is a candidate in a leader election. */
  readonly isCandidate: boolean
  readonly startedAt = now()
  readonly deadline: number
  /** Resolves with the locks, or with the reason to give up. Rejects if the call is cancelled. */
  readonly outcome: Promise<Transaction | Finding>

  /** How many attempts were made while the call was the first of its bid. */
  attempts = 0
  retriesLeft: number
  /** When the call would give up if it polled. Infinite without a `retryCount`, and before the first setback. */
  lastRetryAt = Infinity
  /** Begins the bid's next attempts, in the async context of this call. */
  startAttempts: (() => void) | null = null
  /** Managed by `listenForAbort`. */
  signal: AbortSignalLike | null = null

  readonly #bid: WaiterOwner
  readonly #resolvers = Promise.withResolvers<Transaction | Finding>()
  #hasEnded = false
  #cancelTimer: (() => void) | undefined

  constructor(bid: WaiterOwner, { key, ttl, signal, isLeadership }: LockRequest, retry: RetryPolicy) {
    this.#bid = bid
    this.key = key
    this.ttl = ttl
    this.retry = retry
    this.isCandidate = isLeadership === true
    this.deadline = this.startedAt + retry.wait
    this.retriesLeft = retry.retries?.count ?? Infinity
    this.outcome = this.#resolvers.promise

    if (signal !== null) listenForAbort(signal, this, () => this.cancel(getAbortReason(signal)))
  }

  /** An attempt has ended without the locks while this call was the first of its bid. Its retries count from the first. */
  onSetback(): void {
    const { retries } = this.retry
    if (retries !== undefined && this.lastRetryAt === Infinity) this.lastRetryAt = now() + retries.totalDelay
  }

  /** Calls `fn` at the deadline, unless the call has ended by then or has such a timer already. */
  atDeadline(fn: () => void): void {
    if (this.deadline === Infinity) return
    this.#cancelTimer ??= systemClock.after(Math.min(MAX_MS, Math.ceil(this.deadline - now())), fn)
  }

  /** Replaces that timer. */
  after(ms: number, fn: () => void): void {
    if (!this.#hasEnded) this.#cancelTimer = systemClock.after(ms, fn)
  }

  settle(outcome: Transaction | Finding): void {
    this.#resolvers.resolve(outcome)
    this.#end()
  }

  cancel(reason: unknown): void {
    this.#resolvers.reject(reason)
    this.#end()
  }

  #end(): void {
    this.#hasEnded = true
    stopListeningForAbort(this)
    this.#cancelTimer?.()
    this.#bid.remove(this)
  }
}
