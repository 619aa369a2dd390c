// Timers for timeouts that are nearly always cancelled, such as that of a query.
//
// Cancelling a timer of `systemClock` is slow, because Node.js builds an error for it. Timeouts of the same length end in
// the order in which they began, so here they form a list, and share one timer for its head.

import { AsyncLocalStorage } from 'node:async_hooks'
import { type Clock, now, sleep, systemClock, type TimerOptions } from './clock'
import { LinkedList } from './linked-list'

/** For how long the timer of an empty list stays for the next timeout. It keeps the process alive meanwhile. */
const LINGER_MS = 10

/** A timer serves many calls, so it must neither keep the async context of one of them alive, nor lend it to the others. */
const runOutsideCalls = AsyncLocalStorage.snapshot()

interface Timeout {
  readonly dueAt: number
  readonly fn: () => void
}

class TimeoutList {
  readonly #timeouts = new LinkedList<Timeout>()
  readonly #options: TimerOptions
  readonly #onEnd: () => void
  #cancelTimer: (() => void) | null = null
  #isLingering = false

  constructor(options: TimerOptions, onEnd: () => void) {
    this.#options = options
    this.#onEnd = onEnd
  }

  add(ms: number, fn: () => void): () => void {
    const link = this.#timeouts.push({ dueAt: now() + ms, fn })
    if (this.#cancelTimer === null) this.#startTimer(ms)

    return () => {
      if (!this.#timeouts.has(link)) return

      this.#timeouts.delete(link)
      this.#endIfUnused()
    }
  }

  #startTimer(ms: number): void {
    this.#cancelTimer = runOutsideCalls(() => systemClock.after(Math.ceil(ms), () => this.#fire(), this.#options))
  }

  #fire(): void {
    const firedAt = now()
    for (let link = this.#timeouts.first; link !== null; link = this.#timeouts.first) {
      const timeout = link.value
      if (timeout.dueAt > firedAt) {
        this.#startTimer(timeout.dueAt - firedAt)
        return
      }

      this.#timeouts.delete(link)
      timeout.fn()
    }
    this.#cancelTimer = null
    this.#endIfUnused()
  }

  #endIfUnused(): void {
    if (this.#timeouts.size > 0 || this.#isLingering) return

    this.#isLingering = true
    sleep(LINGER_MS).then(() => {
      this.#isLingering = false
      if (this.#timeouts.size > 0) return

      this.#cancelTimer?.()
      this.#onEnd()
    })
  }
}

/** By the length of their timeouts. */
const lists = { ref: new Map<number, TimeoutList>(), unref: new Map<number, TimeoutList>() }

/** Like `systemClock`, except that `fn` must not throw, and does not run in the async context of its caller. */
export const sharedTimers: Pick<Clock, 'after'> = Object.freeze({
  after(ms: number, fn: () => void, options: TimerOptions = {}) {
    const byLength = options.unref ? lists.unref : lists.ref
    return byLength.getOrInsertComputed(ms, () => new TimeoutList(options, () => byLength.delete(ms))).add(ms, fn)
  },
})
