// The hook by which `quorlock/nestjs` gives the callbacks of all instances an async context, once it has been loaded.
// Other processes have no `currentLock()`, and so do not pay for a context in each call.

import type { LockCallback } from '../lock/source'
import type { Settings } from '../options/settings'
import { INTERFACE_VERSION } from '../runtime/control'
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

const NO_LOCK_CONTEXT: LockContext = {
  aroundCall: (_call, fn, start) => start(fn),
  run: (_lock, fn) => fn(),
}

/** All copies of the package with this version of the interface share the hook, since only one may have loaded NestJS. */
const HOOK = Symbol.for(`quorlock.lockContext.${INTERFACE_VERSION}`)

if (!(HOOK in globalThis)) Object.defineProperty(globalThis, HOOK, { value: { context: NO_LOCK_CONTEXT } })
const hook: { context: LockContext } = Reflect.get(globalThis, HOOK)

/** The locks of quorlock-redlock have no context, because they would hide the lock that the application has taken. */
export function getLockContext({ isDropIn }: Pick<Settings, 'isDropIn'>): LockContext {
  return isDropIn ? NO_LOCK_CONTEXT : hook.context
}

export function setLockContext(context: LockContext): void {
  hook.context = context
}
