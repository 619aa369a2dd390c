// Detects calls that wait for a lock which their own caller holds. The holder is either a locked method or callback
// around the call, or an earlier call in the same transaction that has deferred its release.
//
// Locks are not reentrant, so if the holder awaits such a call, the call can only time out. We cannot know whether the
// holder does, though, and a call that is not awaited is legal: it simply gets the lock next. So the call is never
// rejected up front. Instead, it causes a warning after a second, and if it does time out, its error is marked as a
// mistake in the code.

import { isContention } from '../errors/classes'
import { formatKeys, selfDeadlockError } from '../errors/messages'
import { systemClock } from '../runtime/clock'
import { unwrapProxy } from '../runtime/symbols'
import { isFirstWarning, warnThrough } from '../runtime/warnings'
import type { Lock } from '../types'
import { type EnclosingLock, getEnclosingLocks, type LockCall } from './current-lock'
import { getCurrentTransaction } from './transactions'

const WARN_AFTER_MS = 1000

/** A lock that the caller of the running code may hold. */
interface CallerLock extends EnclosingLock {
  /** Whether the lock stays held until its transaction ends. */
  isDeferred?: boolean
}

/** For each transaction, the locks that stay held until it ends. */
const deferredLocks = new WeakMap<object, CallerLock[]>()

/**
 * Starts a call, and watches it if it may be waiting for itself.
 *
 * @param callback the function that is to run under the lock, which tells apart calls with the same `where`
 * @param start starts the call. If it receives `onGranted`, it must call that before `callback`
 */
export function watchForSelfDeadlock<Result>(
  call: LockCall,
  callback: object,
  start: (onGranted?: (lock: Lock) => void) => Promise<Result>,
): Promise<Result> {
  const transaction = getCurrentTransaction()
  const holders: CallerLock[] = [...getEnclosingLocks(), ...getDeferredLocks(transaction)]
  const holder = holders.find((candidate) => blocks(candidate, call))
  const isDeferred = transaction !== undefined && call.options?.deferRelease !== undefined
  if (holder === undefined && !isDeferred) return start()

  let isGranted = false
  const cancelWarning =
    holder && systemClock.after(WARN_AFTER_MS, () => warnOfWait(call, callback, holder), { unref: true })
  const onGranted = (lock: Lock): void => {
    isGranted = true
    cancelWarning?.()
    if (isDeferred) deferredLocks.set(transaction, [...getDeferredLocks(transaction), { lock, call, isDeferred }])
  }

  return Promise.resolve(start(onGranted))
    .catch((error: unknown) => {
      const isSelfDeadlock = !isGranted && isContention(error) && holder?.lock?.isHeld
      throw isSelfDeadlock ? selfDeadlockError(error, explainDeadlock(call, holder)) : error
    })
    .finally(cancelWarning)
}

function getDeferredLocks(transaction: object | undefined): CallerLock[] {
  return (transaction && deferredLocks.get(transaction)) ?? []
}

/** Whether the call cannot be granted for as long as the holder keeps its lock. */
function blocks({ lock, call: holderCall }: CallerLock, { redlock, key, options }: LockCall): boolean {
  if (!lock?.isHeld || holderCall.redlock === undefined) return false
  if (unwrapProxy(holderCall.redlock) !== unwrapProxy(redlock)) return false

  // With a semaphore, another permit may become free. Two shared locks do not exclude each other.
  if ((options?.limit ?? 1) > 1 || (options?.shared && holderCall.options?.shared)) return false

  const requestedKeys: unknown[] = [key].flat()
  return [holderCall.key].flat().some((heldKey) => requestedKeys.includes(heldKey))
}

/**
 * Warns once for each place in the code. All calls of `withLock()` have the same `where`, so the source text of the
 * callback stands for the place. The key would not do, because an application may have any number of them.
 */
function warnOfWait(call: LockCall, callback: object, holder: CallerLock): void {
  const source = Function.prototype.toString.call(callback)
  if (!holder.lock?.isHeld || !isFirstWarning(`REENTRANT ${call.where} ${holder.call.where} ${source}`)) return

  const message = `a call has waited a second for the lock ${formatKeys(call.key)}: ${explainDeadlock(call, holder)}`
  warnThrough(call.redlock, 'REENTRANT', message)
}

function explainDeadlock({ where }: LockCall, holder: CallerLock): string {
  const situation = holder.isDeferred
    ? `${holder.call.where} holds it until the end of the transaction in which ${where} wants it`
    : `${where} was called from within ${holder.call.where}, which holds it`
  return `${situation}. Locks are not reentrant, so if the holder awaits that call, it waits for itself. Lock the key only once`
}
