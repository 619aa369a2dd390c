const CHECK = Symbol('check')

/**
 * The prototype of lock signals, which costs less than a property on each. `aborted` and `reason` stay as they are: `AbortSignal.any()`
 * reads them, and in Node.js it fails with ERR_INTERNAL_ASSERTION if a signal aborts meanwhile.
 */
const lockSignalPrototype = Object.create(AbortSignal.prototype, {
  throwIfAborted: {
    value() {
      this[CHECK]()
      if (this.aborted) throw this.reason
    },
  },
})

/**
 * Makes `throwIfAborted()` call `check` first. A blocked event loop delays the news of a loss, and code that has only the lock's
 * signal may ask it on the very next line.
 */
export function checkBeforeThrowing(signal, check) {
  signal[CHECK] = check
  Object.setPrototypeOf(signal, lockSignalPrototype)
}
