// The hook by which a subclass gives the callbacks of its locks an async context. Only the instances of the NestJS
// module do, because only that module has `currentLock()`, and a context has a cost for each call.

import type { LockCallback } from '../lock/source'
import type { Lock, LockKey, WithLockOptions } from '../types'

/** Describes a call that takes a callback. Its arguments have not been validated yet. */
export interface LockCall {
  redlock: object
  key: LockKey
  options: WithLockOptions | undefined
  /** Names the caller in messages. */
  where: string
}

export interface LockContext {
  /** Makes a call. `start` receives the callback to run under the lock, which may be a wrapper around `fn`. */
  aroundCall<T, Result>(
    call: LockCall,
    fn: LockCallback<T>,
    start: (fn: LockCallback<T>) => Promise<Result>,
  ): Promise<Result>

  /** Runs `fn` in the context of a lock that was acquired in another async context. */
  run<T>(lock: Lock, fn: () => T, call: LockCall): T
}

export const NO_LOCK_CONTEXT: LockContext = {
  aroundCall: (_call, fn, start) => start(fn),
  run: (_lock, fn) => fn(),
}
