// Only the call that has the local lock on a key asks Postgres for it (source.ts). If that call is failing, those
// behind it must not report that the key is busy, since nobody may hold it. So this file remembers how the attempts for
// each key are going, for as long as some call is waiting for that key or holds it.

import { now, timeoutError } from '../runtime/clock'
import { type Line, PlaceInLine } from './inheritance'
import type { AdvisoryLocks } from './sql'

/** A call has only waited for a fault if Postgres was silent for this share of its wait. */
const SILENT_SHARE = 0.9

interface KeyAttempts extends Line {
  /** How many calls hold the key. */
  holderCount: number
  /** Why the latest attempt has failed. Null if Postgres has answered it, whether or not with the lock. */
  failure: Error | null
  /** When the first attempt began that Postgres has not answered yet. */
  unansweredSince: number | null
}

export type AttemptsById = Map<string, KeyAttempts>

/** What one call knows and reports about the attempts for its keys. */
export class CallAttempts {
  readonly place: PlaceInLine

  readonly #attemptsById: AttemptsById
  readonly #own: Map<string, KeyAttempts>
  readonly #startedAt = now()
  #isHolder = false

  /**
   * @param attemptsById shared by all calls of a provider
   * @param locks the advisory locks of this call
   */
  constructor(attemptsById: AttemptsById, locks: AdvisoryLocks) {
    this.#attemptsById = attemptsById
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

    this.place = new PlaceInLine(this.#own, locks)
  }

  onGranted(): void {
    this.#isHolder = true
    for (const attempts of this.#own.values()) attempts.holderCount += 1
  }

  /** The call has failed, or its lock has ended. What went wrong while it held the key has not held anybody up. */
  end(): void {
    if (this.#isHolder) this.onAttemptEnded(null)

    this.place.end()

    for (const [id, attempts] of this.#own) {
      attempts.holderCount -= Number(this.#isHolder)
      if (attempts.calls.size === 0) this.#attemptsById.delete(id)
    }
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
