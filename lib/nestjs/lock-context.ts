// Gives lock calls an async context: `currentLock()` works in their callbacks (current-lock.ts), and a call that waits
// for its own caller is detected (self-deadlock.ts). The decorators do that through callWithLockContext(), and so
// does every instance once this file has been loaded.

import { type LockCall, setLockContext } from '../calls/lock-context'
import type { LockCallback } from '../lock/source'
import { getEnclosingLocks, runInLockContext, runOutsideLockContext } from './current-lock'
import { watchForSelfDeadlock } from './self-deadlock'
import { sharedState } from './shared-state'

setLockContext({ aroundCall: callWithLockContext, run: runInLockContext })

/** A callback that can take `contextMark` by an assignment, which costs a fraction of `Reflect.set()`. */
type MarkedCallback<T> = LockCallback<T> & Record<symbol, boolean>

/**
 * Starts a call whose callback runs in the context of its lock.
 *
 * The call itself runs outside its caller's locks, and only the callback gets them back. That is because a lease holds
 * timers and the reactions of promises, and those hold the async context in which they were created. Each lock could
 * therefore keep its caller's lock in memory, and a poller that schedules its next round from within its lock would
 * keep all earlier rounds.
 *
 * @param start starts the call, with a wrapper around `callback`
 */
export function callWithLockContext<T, Result>(
  call: LockCall,
  callback: LockCallback<T>,
  start: (callback: LockCallback<T>) => Promise<Result>,
): Promise<Result> {
  // A decorator provides the context itself, because its Redlock may be a test's mock. The instance must not watch
  // the same call again.
  if (hasContext(callback) || !isValidCallback(callback)) return start(callback)

  return watchForSelfDeadlock(call, (onGranted) => {
    const callerLocks = getEnclosingLocks()
    const run = ((lock) => {
      onGranted?.()
      return runInLockContext(lock, () => callback(lock), call, callerLocks)
    }) as MarkedCallback<T>
    run[sharedState.contextMark] = true
    return runOutsideLockContext(() => start(run))
  })
}

function hasContext(callback: unknown): boolean {
  return typeof callback === 'function' && sharedState.contextMark in callback
}

/** An invalid callback must reach the validation of the arguments unwrapped, or it would pass. */
function isValidCallback(callback: unknown): boolean {
  if (typeof callback !== 'function') return false
  return !String(Reflect.get(callback, Symbol.toStringTag)).endsWith('GeneratorFunction')
}
