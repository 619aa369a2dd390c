// What `lock.signal` has beyond a plain AbortSignal: a reason for the release, and an exact `throwIfAborted()`.

import { formatKeys } from '../errors/messages'
import type { LockKey } from '../types'

/** The reason of a signal whose holder has ended the lock. Its name and code are those of the AbortError of Node.js. */
export class ReleasedError extends Error {
  override readonly name = 'AbortError'
  readonly code = 'ABORT_ERR'

  constructor(key: LockKey) {
    super(`the lock ${formatKeys(key)} has been released. Finish all work that uses its signal before the release`)
  }
}

const CHECK = Symbol('check')

interface LockSignal extends AbortSignal {
  [CHECK]: () => void
}

/**
 * The prototype of all lock signals, which is cheaper than defining the method on each of them.
 *
 * It deliberately does not override `aborted` and `reason`. `AbortSignal.any()` reads those, and Node.js fails with
 * ERR_INTERNAL_ASSERTION if a signal aborts while it is being read.
 */
const lockSignalPrototype: AbortSignal = Object.create(AbortSignal.prototype, {
  throwIfAborted: {
    value(this: LockSignal) {
      this[CHECK]()
      if (this.aborted) throw this.reason
    },
  },
})

/**
 * Makes `signal.throwIfAborted()` call `check` first, which may abort the signal. While the event loop is blocked,
 * nothing can report that a lock was lost, so its signal would still look fine on the line right after the blocking
 * work, and code that was handed only the signal has no other way to find out.
 */
export function checkBeforeThrowing(signal: AbortSignal, check: () => void): void {
  const lockSignal = signal as LockSignal
  lockSignal[CHECK] = check
  Object.setPrototypeOf(lockSignal, lockSignalPrototype)
}

/** Whether a lock's signal has aborted for another reason than the release. */
export function isInterrupted({ aborted, reason }: AbortSignal): boolean {
  return aborted && !(reason instanceof ReleasedError)
}
