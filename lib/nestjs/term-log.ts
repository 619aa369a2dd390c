// Logs the terms of one provider with @LeaderElection: one line when a term begins, and one when it ends.
//
// A leader whose hook fails at once has a term every second. So after a failure, a term is only announced once it has
// lasted for a moment, and the failures of terms that were not announced are throttled.

import { formatKeys } from '../errors/messages'
import { callListener } from '../events/emitter'
import type { Clock } from '../runtime/clock'
import { getErrorMessage, getErrorStack } from '../runtime/warnings'
import type { Election } from './declarations'
import type { InstanceLog } from './logger'

/** How long a term that follows a failure has to last before it is announced. */
const PROBATION_MS = 2000
const THROTTLE_MS = 10_000

export class TermLog {
  readonly #election: Election
  readonly #log: InstanceLog
  readonly #clock: Clock

  /** Whether the log has a line about the present term, or about the latest one. */
  #isTermLogged = false
  #hasTermFailed = false
  #cancelAnnouncement: (() => void) | undefined
  #lastFailureLoggedAt = -Infinity
  #suppressedCount = 0

  constructor(election: Election, log: InstanceLog, clock: Clock) {
    this.#election = election
    this.#log = log
    this.#clock = clock
  }

  onBegin(): void {
    const followsFailure = this.#hasTermFailed
    this.#hasTermFailed = false
    this.#isTermLogged = false

    if (followsFailure)
      this.#cancelAnnouncement = this.#clock.after(PROBATION_MS, () => this.#announce(), { unref: true })
    else this.#announce()
  }

  /** The line about a failure also says that the term has ended. */
  onEnd(reason: string): void {
    this.#cancelAnnouncement?.()
    if (this.#hasTermFailed) return

    if (!this.#isTermLogged) this.#announce()
    this.#write('log', `is no longer the leader of ${formatKeys(this.#election.key)}: ${reason}`)
  }

  onFailure(error: unknown): void {
    this.#cancelAnnouncement?.()
    this.#hasTermFailed = true

    if (!this.#isTermLogged && this.#clock.now() < this.#lastFailureLoggedAt + THROTTLE_MS) {
      this.#suppressedCount += 1
      return
    }

    this.#isTermLogged = true
    this.#lastFailureLoggedAt = this.#clock.now()
    const problem = `failed${this.#takeSuppressed()}, and is not the leader now: ${getErrorMessage(error)}`
    this.#write('warn', problem, getErrorStack(error))
  }

  /** For a call of `runAsLeader()` that has failed before its term. */
  onFailedCampaign(error: unknown): void {
    this.#isTermLogged = false
    this.onFailure(error)
  }

  onOverrun(problem: string): void {
    this.#write('warn', problem)
  }

  #announce(): void {
    this.#isTermLogged = true
    this.#write('log', `is now the leader of ${formatKeys(this.#election.key)}${this.#takeSuppressed()}`)
  }

  #takeSuppressed(): string {
    const count = this.#suppressedCount
    this.#suppressedCount = 0
    return count === 0 ? '' : ` after ${count} more failure${count === 1 ? '' : 's'}`
  }

  #write(level: keyof InstanceLog, text: string, stack?: string): void {
    const { decorator, where } = this.#election
    callListener('logger', () => this.#log[level](`${decorator} on ${where} ${text}`, stack))
  }
}
