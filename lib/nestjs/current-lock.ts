// Tracks the locks of the locked methods and callbacks that enclose the running code. `currentLock()` returns the
// innermost one, and self-deadlock.ts searches all of them for a lock that a call is about to wait for.

import type { LockCall } from '../calls/lock-context'
import { INTERFACE_VERSION, incompatibleCopyError } from '../runtime/control'
import type { Lock, LockOf } from '../types'
import { type EnclosingLock, enclosingLocks } from './shared-state'

/**
 * Returns the innermost lock in the current async context: that of a method with `@WithLock`, `@TryWithLock` or
 * `@DistributedCron`, or that of a callback of any instance, such as {@link RedlockService}, a `PostgresLockProvider` or
 * a `TestRedlock`.
 *
 * The context follows `await` and `for await`. In a library's callback or a stream's listener, as with `pg`, the result
 * can be another request's lock or none, so for those, call this once at the top of the method.
 *
 * Outside any lock, the result is undefined. Work that outlives its lock still gets that lock, whose signal has
 * aborted, so that `currentLock()?.signal.throwIfAborted()` stops it. It never returns a lock from `acquire()`.
 *
 * If the instance has `fencing: true`, write `currentLock<true>()` to get the type with `fencingToken`. Without that
 * option, reading the token throws.
 *
 * @throws {Error} If the lock comes from a second copy of quorlock, whose release is incompatible with this one.
 * @example
 * In a method with `@WithLock`:
 * ```ts
 * currentLock()?.signal.throwIfAborted()
 * await warehouse.reserve(item)
 * ```
 */
export function currentLock<Fencing extends boolean = false>(): LockOf<Fencing> | undefined
export function currentLock(): Lock | undefined {
  const innermost = enclosingLocks.getStore()?.[0]
  if (innermost === undefined || innermost.version === INTERFACE_VERSION) return innermost?.lock

  throw incompatibleCopyError('The current lock', innermost.version)
}

/**
 * Calls `fn` in an async context in which `currentLock()` returns `lock`.
 *
 * @param callerLocks the locks that {@link runOutsideLockContext} has hidden from the call. They join those of the
 * running code, which has its own in a batch, or in a subclass that wraps the callback
 */
export function runInLockContext<T>(
  lock: Lock | undefined,
  fn: () => T,
  call: Partial<LockCall> = {},
  callerLocks: readonly EnclosingLock[] = [],
): T {
  // Of a holder's options, self-deadlock.ts reads only `shared`. Others, such as the signal of `AbortSignal.timeout()`,
  // can hold the caller's async context, and with it the caller's lock.
  const options = { shared: call.options?.shared }
  const innermost = { version: INTERFACE_VERSION, lock, call: { ...call, options } }

  return enclosingLocks.run([innermost, ...getEnclosingLocks(), ...callerLocks.filter(isHeld)], fn)
}

/** Calls `fn` without any enclosing locks. The application's own async context stays as it is. */
export function runOutsideLockContext<T>(fn: () => T): T {
  return enclosingLocks.getStore()?.length ? enclosingLocks.run([], fn) : fn()
}

/**
 * Returns the locks that enclose the running code, innermost first, without those of other versions. It also leaves out
 * the locks that have ended, which would pile up when each call starts the next one from within its own context.
 */
export function getEnclosingLocks(): readonly EnclosingLock[] {
  return enclosingLocks.getStore()?.filter((entry) => entry.version === INTERFACE_VERSION && isHeld(entry)) ?? []
}

function isHeld({ lock }: EnclosingLock): boolean {
  return lock?.isHeld ?? false
}
