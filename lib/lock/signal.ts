// Makes `lock.signal.throwIfAborted()` exact. While the event loop is blocked, nothing can report that a lock was lost,
// so its signal would still look fine on the line right after the blocking work. Code that was handed only the signal
// has no other way to find out, so `throwIfAborted()` checks the lock itself first.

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

/** Makes `signal.throwIfAborted()` call `check` first, which may abort the signal. */
export function checkBeforeThrowing(signal: AbortSignal, check: () => void): void {
  const lockSignal = signal as LockSignal
  lockSignal[CHECK] = check
  Object.setPrototypeOf(lockSignal, lockSignalPrototype)
}
