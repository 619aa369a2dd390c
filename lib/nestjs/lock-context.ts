// Gives lock calls an async context: `currentLock()` works in their callbacks (current-lock.ts), and a call that waits
// for its own caller is detected (self-deadlock.ts). The decorators and the instances of RedlockModule both do that
// through callWithLockContext(). A plain Redlock does not, because tracking async context slows down every promise of
// the process in older versions of Node.js.

import { createBatch } from '../calls/batch'
import type { Redlock } from '../redlock'
import { PARTS, unwrapProxy } from '../runtime/symbols'
import type { LockKey, TransferableLock } from '../types'
import { type LockCall, runInLockContext } from './current-lock'
import { watchForSelfDeadlock } from './self-deadlock'

/**
 * Marks a callback that already has its context. A decorator provides the context itself, because its Redlock may be a
 * test's mock, and RedlockService must not watch the same call again.
 */
const HAS_CONTEXT = Symbol('hasContext')

type Callback<T> = ((lock: TransferableLock) => T) & { [HAS_CONTEXT]?: true }

/**
 * Starts a call whose callback runs in the context of its lock.
 *
 * @param start starts the call, with a wrapper around `callback`
 */
export function callWithLockContext<T, Result>(
  call: LockCall,
  callback: Callback<T>,
  start: (callback: Callback<T>) => Promise<Result>,
): Promise<Result> {
  if (!isValidCallback(callback) || callback[HAS_CONTEXT]) return start(callback)

  return watchForSelfDeadlock(call, (onGranted) => {
    const run: Callback<T> = (lock) => {
      onGranted?.()
      return runInLockContext(lock, () => callback(lock), call)
    }
    run[HAS_CONTEXT] = true
    return start(run)
  })
}

/** An invalid callback must reach the validation of the arguments unwrapped, or it would pass. */
function isValidCallback(callback: unknown): boolean {
  if (typeof callback !== 'function') return false
  return !String(Reflect.get(callback, Symbol.toStringTag)).endsWith('GeneratorFunction')
}

type MethodsWithCallback = Pick<Redlock, 'withLock' | 'tryWithLock' | 'runAsLeader' | 'batch'>

/**
 * Overrides the methods that take a callback, in a subclass of Redlock or of FallbackLock. Each override only adds the
 * context, and leaves the call to the base class. A mixin would show in the public type of RedlockService.
 */
export function addLockContext({ prototype }: { prototype: MethodsWithCallback }): void {
  const base: MethodsWithCallback = Object.getPrototypeOf(prototype)

  const overrides: MethodsWithCallback & ThisType<Redlock> = {
    withLock(key, ttl, fn, options) {
      const call = { redlock: this, key, options, where: 'withLock()' }
      return callWithLockContext(call, fn, (run) => base.withLock.bind(this)(key, ttl, run, options))
    },

    tryWithLock(key, ttl, fn, options) {
      const call = { redlock: this, key, options, where: 'tryWithLock()' }
      return callWithLockContext(call, fn, (run) => base.tryWithLock.bind(this)(key, ttl, run, options))
    },

    runAsLeader(key, ttl, fn, options) {
      const call = { redlock: this, key, options, where: 'runAsLeader()' }
      return callWithLockContext(call, fn, (run) => base.runAsLeader.call(this, key, ttl, run, options))
    },

    batch(key, ttl, fn, options) {
      const describe = (key: LockKey): LockCall => ({ redlock: this, key, options, where: 'batch()' })

      // Each caller waits in its own async context, but `fn` runs in that of `batch()`, and needs the lock added there.
      const withLock: Redlock['withLock'] = (key, ttl, serve, options) =>
        callWithLockContext(describe(key), serve, (run) => base.withLock.bind(this)(key, ttl, run, options))
      const run: typeof fn = (items, lock) => runInLockContext(lock, () => fn(items, lock), describe(lock.key))

      return createBatch(unwrapProxy(this)[PARTS]().settings, withLock, {
        key,
        ttl,
        fn: isValidCallback(fn) ? run : fn,
        options,
      })
    },
  }

  // Like the methods of a class, these are not enumerable.
  for (const [name, value] of Object.entries(overrides)) {
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true })
  }
}
