// The option `deferRelease` of `withLock()`, which keeps the lock after the callback has ended, for example until a
// surrounding transaction commits.
//
// It works by wrapping the user's callback in one that lasts until `release` is called or the lock is lost, so the source
// renews the lock and waits for it as in any `withLock()`. The lease has to know when the wrapper and the holder do not
// end together. If the wrapper ends first, after a loss or the timeout of `close()`, it detaches the lease, so that its
// end frees no keys. If the holder ends first, `isHolderDone` lets a process that exits at once still send the release.
//
// The caller gets the result as soon as the user's callback has ended. A later rejection would reach nobody, so
// `throwIfLost` is applied here, and a later loss is reported as it is for any call without that option.

import { withResult } from '../errors/messages'
import type { Emitter } from '../events/emitter'
import { LockHandle } from '../lock/handle'
import { isObservable } from '../lock/lazy-result'
import type { Lease } from '../lock/lease'
import type { LockCallback } from '../lock/source'
import { getErrorMessage } from '../runtime/warnings'
import type { Lock, WithLockOptions } from '../types'

/** The options that this file applies. */
interface DeferredReleaseOptions {
  deferRelease: NonNullable<WithLockOptions['deferRelease']>
  throwIfLost: boolean
}

/**
 * Runs `fn` under a lock that is held until the `deferRelease` hook releases it.
 *
 * @param hold acquires the lock, and holds it while its callback runs
 */
export function withDeferredRelease<T>(
  hold: (callback: LockCallback<void>) => Promise<unknown>,
  fn: LockCallback<T>,
  { deferRelease, throwIfLost }: DeferredReleaseOptions,
  emitter: Emitter,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const holdUntilReleased = async (lock: Lock) => {
      const lease = LockHandle.getLease(lock)
      const released = Promise.withResolvers<void>()
      const lockEnded = lease.whenAborted()

      let hasCallbackEnded = false
      let isReleaseRequested = false
      const onCallbackEnd = () => {
        hasCallbackEnded = true
        lease.isHolderDone = isReleaseRequested
      }
      // Users pass `release` directly to other hooks, which may call it with arguments.
      const release = () => {
        isReleaseRequested = true
        lease.isHolderDone = hasCallbackEnded
        released.resolve()
      }

      // The hook runs first, so that `fn` is never called if the hook throws.
      const result = Promise.withResolvers<T>()
      const hookResult = deferRelease(release, result.promise)
      result.resolve((async () => fn(lock))())

      const checkedResult = throwIfLost ? rejectIfLost(lease, result.promise) : result.promise
      const callerResult = resolveCallerResult(checkedResult, hookResult)
      const callbackEnded = callerResult.then(onCallbackEnd, onCallbackEnd)
      callerResult.then(resolve, reject)
      if (hookResult !== undefined) releaseIfHookRejects(hookResult, result.promise, release, emitter)

      await callbackEnded

      // Nobody has to release a lock that has been lost, but the transaction may still need the keys that remain.
      await Promise.race([released.promise, lockEnded])
      if (!isReleaseRequested) lease.detach(released.promise)

      // The lease only warns of a loss that the callback may have missed, so it has to know whether that has thrown.
      await result.promise
    }

    // This settles the call only if `fn` never ran. It then rejects, or resolves with the undefined of a skipped
    // `tryWithLock()`, which that method's signature adds to `T`.
    const call = hold(holdUntilReleased) as Promise<T>
    call.then(resolve, reject)
  })
}

/** Applies `throwIfLost` at the end of the callback, which is the last moment at which the call can be rejected. */
async function rejectIfLost<T>(lease: Lease, result: Promise<T>): Promise<T> {
  const value = await result

  const loss = lease.findLoss()
  if (loss !== null) throw withResult(loss, value)
  return value
}

/** What the caller gets: the callback's result, or the Observable with which the hook has replaced it. */
async function resolveCallerResult<T>(result: Promise<T>, hookResult: unknown): Promise<T> {
  const value = await result
  if (!isObservable(value)) return value

  const replacement = await hookResult
  return isObservable(replacement) ? (replacement as T) : value
}

/** A hook that has failed will never call `release`, so the lock then ends with the callback. */
async function releaseIfHookRejects(
  hookResult: unknown,
  result: Promise<unknown>,
  release: () => void,
  emitter: Emitter,
): Promise<void> {
  try {
    await hookResult
  } catch (error) {
    release()

    // A hook that awaits the result rejects with the callback's own error, which the caller gets anyway.
    if (error === (await result.catch((callbackError: unknown) => callbackError))) return

    const message = `the function \`deferRelease\` of a lock failed, so the lock ends with its function: ${getErrorMessage(error)}`
    emitter.warn('DEFER_RELEASE', message, error)
  }
}
