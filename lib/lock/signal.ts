// What `lock.signal` has beyond a plain AbortSignal: a reason for the release, and an exact `throwIfAborted()`.

import { formatKeys } from '../errors/messages'
import type { LockKey } from '../types'

const RELEASED = 'has been released. Finish all work that uses its signal before the release'

/**
 * The reason of a signal whose holder has ended the lock. Its name and code are those of the AbortError of Node.js.
 *
 * Every release creates one, and a stack trace would cost more than the rest of the lock, so it has none.
 */
export class ReleasedError extends Error {
  override readonly name = 'AbortError'
  readonly code = 'ABORT_ERR'
  /** The message with the key, as in a `LockError`. */
  readonly detail: string

  constructor(key: LockKey) {
    // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
    const { stackTraceLimit } = Error
    Reflect.set(Error, 'stackTraceLimit', 0)
    super(`the lock ${RELEASED}`)
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)

    this.detail = `the lock ${formatKeys(key)} ${RELEASED}`
    this.stack = `${this.name}: ${this.detail}`
  }
}

/**
 * Makes `signal.throwIfAborted()` call `check` first, which may abort the signal. While the event loop is blocked,
 * nothing can report that a lock was lost, so its signal would still look fine on the line right after the blocking
 * work, and code that was handed only the signal has no other way to find out.
 *
 * `aborted` and `reason` cannot do the same. `AbortSignal.any()` reads those, and Node.js fails with
 * ERR_INTERNAL_ASSERTION if a signal aborts while it is being read.
 */
export function checkBeforeThrowing(signal: AbortSignal, check: () => void): void {
  signal.throwIfAborted = () => {
    check()
    if (signal.aborted) throw signal.reason
  }
}

/** Whether a lock's signal has aborted for another reason than the release. */
export function isInterrupted({ aborted, reason }: AbortSignal): boolean {
  return aborted && !(reason instanceof ReleasedError)
}
