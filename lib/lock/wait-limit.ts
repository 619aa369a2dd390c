// Limits how long calls wait for other holders while a NestJS application shuts down.
//
// Nest waits for its running requests without a time limit, so one that waits for a busy key could hold up the shutdown
// until the process is killed. Refusing all calls from some moment on would be simpler, but it would also fail the
// orders whose key is free, and whose customers may have been charged already.

import { isContention } from '../errors/classes'
import { waitLimitError } from '../errors/messages'
import { type LockRequest, type Settings, withWait } from '../options/options'
import { systemClock } from '../runtime/clock'
import type { Grant, LockSource } from './source'

export class WaitLimit {
  readonly #source: LockSource
  readonly #settings: Settings
  readonly #limitMs: number

  constructor(source: LockSource, settings: Settings, limitMs: number) {
    this.#source = source
    this.#settings = settings
    this.#limitMs = limitMs
  }

  /**
   * Starts the time of a call. It is real time, because nobody advances the clock of a TestRedlock during a shutdown.
   *
   * @param onTimeUp if the call is still waiting, cancels it in its source, and settles it with `makeLastAttempt()`
   */
  watch(request: LockRequest, onTimeUp: (makeLastAttempt: () => Promise<Grant>) => void): void {
    const { wait } = request.retry ?? this.#settings.retry
    const mayWaitForHolder = wait > 0 && request.holdOptions.ticket === undefined
    if (!mayWaitForHolder) return

    systemClock.after(this.#limitMs, () => onTimeUp(() => this.#makeLastAttempt(request)), { unref: true })
  }

  /** That the time is up does not prove that the key is taken: the limit may be 0, or the event loop was blocked. */
  async #makeLastAttempt(request: LockRequest): Promise<Grant> {
    try {
      return await this.#source.acquire(withWait(request, this.#settings, 0))
    } catch (error) {
      throw isContention(error) ? waitLimitError(request.key) : error
    }
  }
}
