// The locks of the @WithLock methods around the running code. currentLock() gives the innermost one to methods, which get no lock as
// an argument, and the NestJS module searches all of them for calls that wait for themselves.

import { AsyncLocalStorage } from 'node:async_hooks'
import { IS_RELEASED } from './lock'

/** @type {AsyncLocalStorage<{ lock: any, call: object }[]>} */
const contexts = new AsyncLocalStorage()

/** Calls `fn` in an async context in which currentLock() gives the lock. `call` describes the call that has acquired it. */
export function runInLockContext(lock, fn, call = {}) {
  // Each call may start the next one from within its own context for ever, so locks that have ended are left out.
  const outer = getEnclosingLocks().filter((held) => held.lock?.isHeld)
  return contexts.run([{ lock, call }, ...outer], fn)
}

/** The lock may be lost. */
export function currentLock() {
  const lock = getEnclosingLocks()[0]?.lock
  return lock?.[IS_RELEASED] ? undefined : lock
}

/** The locks around the running code with their calls, innermost first. */
export const getEnclosingLocks = () => contexts.getStore() ?? []
