// Only the call that has the local lock on a key asks Postgres for it (source.ts). If that call is failing, those
// behind it must not report that the key is busy, since nobody may hold it. So this file remembers how the attempts for
// each key are going, for as long as some call is waiting for that key or holds it.
//
// It also lets the next call inherit the attempt of one that was aborted. In a backlog of calls with a timeout, the
// first in line is always about to be aborted. If each began anew, none would last long enough to get the lock.

import { now, timeoutError } from '../runtime/clock'
import type { AdvisoryLocks } from './sql'
import type { Transaction } from './transaction'

/** A call has only waited for a fault if Postgres was silent for this share of its wait. */
const SILENT_SHARE = 0.9

/** The attempt of an aborted call, which goes on for as long as the next call in line can use it. */
interface Orphan {
  readonly parent: CallAttempts
  /** Null while the attempt is still running. */
  readonly granted: Transaction | null
  discard(): void
}

interface KeyAttempts {
  /** The calls that wait for the key or hold it, in the order of their arrival. */
  readonly calls: Set<CallAttempts>
  orphan: Orphan | null
  /** How many of these calls hold the key. */
  holderCount: number
  /** Why the latest attempt has failed. Null if Postgres has answered it, whether or not with the lock. */
  failure: Error | null
  /** When the first attempt began that Postgres has not answered yet. */
  unansweredSince: number | null
}

export type AttemptsById = Map<string, KeyAttempts>

/** What one call knows and reports about the attempts for its keys. */
export class CallAttempts {
  readonly #attemptsById: AttemptsById
  readonly #locks: AdvisoryLocks
  readonly #own: Map<string, KeyAttempts>
  readonly #startedAt = now()
  #isHolder = false

  /**
   * @param attemptsById shared by all calls of a provider
   * @param locks the advisory locks of this call
   */
  constructor(attemptsById: AttemptsById, locks: AdvisoryLocks) {
    this.#attemptsById = attemptsById
    this.#locks = locks
    this.#own = new Map(
      locks.ids.map((id) => [
        id,
        attemptsById.getOrInsertComputed(id, () => ({
          calls: new Set(),
          orphan: null,
          holderCount: 0,
          failure: null,
          unansweredSince: null,
        })),
      ]),
    )

    for (const attempts of this.#own.values()) attempts.calls.add(this)
  }

  onGranted(): void {
    this.#isHolder = true
    for (const attempts of this.#own.values()) attempts.holderCount += 1
  }

  /** The call has failed, or its lock has ended. What went wrong while it held the key has not held anybody up. */
  end(): void {
    if (this.#isHolder) this.onAttemptEnded(null)

    for (const [id, attempts] of this.#own) {
      attempts.holderCount -= Number(this.#isHolder)
      attempts.calls.delete(this)
      if (attempts.calls.size === 0) this.#attemptsById.delete(id)
    }

    for (const { orphan } of this.#own.values()) {
      if (orphan === null || orphan.parent.#hasHeir) continue

      orphan.parent.#setOrphan(null)
      orphan.discard()
    }
  }

  /** The call was aborted during an attempt. Calls `interrupt` as soon as no other call could inherit that. */
  leaveAttempt(interrupt: () => void): void {
    if (this.#hasHeir) this.#setOrphan({ parent: this, granted: null, discard: interrupt })
    else interrupt()
  }

  /** The call was aborted, but has got its locks. Leaves them to the next call, or else releases them. */
  async leaveGrant(granted: Transaction): Promise<void> {
    const discard = () => granted.end().catch(() => {})

    if (this.#hasHeir) this.#setOrphan({ parent: this, granted, discard })
    else await discard()
  }

  /** Returns the locks that an aborted call has left to this one, which must have its local lock by now. */
  inherit(): Transaction | null {
    const [attempts] = this.#own.values()
    const orphan = attempts?.orphan
    if (!orphan?.granted || !this.#wantsSameAs(orphan.parent)) return null

    this.#setOrphan(null)
    if (!orphan.granted.hasEnded && !orphan.granted.isSilent) return orphan.granted

    orphan.discard()
    return null
  }

  /** Whether the next call for each key wants the same locks. Shared calls do not wait for each other. */
  get #hasHeir(): boolean {
    if (this.#locks.shared) return false

    return this.#own.values().every(({ calls }) => {
      const next = calls.values().find((call) => call !== this)
      return next !== undefined && this.#wantsSameAs(next)
    })
  }

  #wantsSameAs(other: CallAttempts): boolean {
    const { ids, shared, ttl } = other.#locks
    const hasSameIds = other.#own.size === this.#own.size && ids.every((id) => this.#own.has(id))
    return hasSameIds && shared === this.#locks.shared && ttl === this.#locks.ttl
  }

  #setOrphan(orphan: Orphan | null): void {
    for (const attempts of this.#own.values()) attempts.orphan = orphan
  }

  onAttemptBegun(): void {
    for (const attempts of this.#own.values()) attempts.unansweredSince ??= now()
  }

  /** @param failure null if Postgres has answered */
  onAttemptEnded(failure: Error | null): void {
    for (const attempts of this.#own.values()) Object.assign(attempts, { failure, unansweredSince: null })
  }

  /**
   * Returns the fault that holds up the calls ahead of this one, or null if they have met none. A held key has no
   * fault.
   */
  findFault(hasWaited: boolean): Error | null {
    const keys = [...this.#own.values()].filter(({ holderCount }) => holderCount === 0)
    const failure = keys.find(({ failure }) => failure !== null)?.failure
    if (failure) return failure

    const waitedMs = now() - this.#startedAt
    const isSilent = ({ unansweredSince }: KeyAttempts) =>
      unansweredSince !== null && now() - unansweredSince > SILENT_SHARE * waitedMs
    if (!hasWaited || !keys.some(isSilent)) return null

    return timeoutError('no answer', waitedMs)
  }
}
