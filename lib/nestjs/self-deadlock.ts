// Detects calls that wait for a lock which their own caller holds. The holder is either a @WithLock method around the
// call, or an earlier call in the same transaction that has deferred its release.
//
// Locks are not reentrant, so if the holder awaits such a call, the call can only time out. We cannot know whether the
// holder does, though, and a call that is not awaited is legal: it simply gets the lock next. So the call is never
// rejected up front. Instead, it causes a warning after a second, and if it does time out, its error is marked as a
// mistake in the code.

import { systemClock } from '../clock'
import { isContention } from '../errors/classes'
import { formatKeys, selfDeadlockError } from '../errors/messages'
import { unwrapProxy } from '../proxy'
import type { Lock } from '../types'
import { isFirstWarning, warnThrough } from '../warnings'
import { type EnclosingLock, getEnclosingLocks, type LockCall } from './current-lock'
import { getCurrentTransaction } from './transactions'

const WARN_AFTER_MS = 1000

/** A lock that the caller of the running code may hold. */
interface Holder extends EnclosingLock {
  /** Whether the lock stays held until its transaction ends. */
  isDeferred?: boolean
}

type Callback<L, T> = (lock: L) => T

/** For each transaction, the locks that stay held until it ends. */
const deferredLocks = new WeakMap<object, Holder[]>()

/**
 * True while a watched call starts. A decorator goes through `RedlockService.withLock()`, which must not watch the same
 * call again.
 */
let isWatching = false

/**
 * Starts a call, and watches it if it may be waiting for itself.
 *
 * @param callback the function that is to run under the lock
 * @param withLock starts the call, with `callback` or a wrapper around it
 */
export function watchForSelfDeadlock<L extends Lock, T, Result>(
  call: LockCall,
  callback: Callback<L, T>,
  withLock: (callback: Callback<L, T>) => Promise<Result>,
): Promise<Result> {
  if (isWatching) return withLock(callback)

  const transaction = getCurrentTransaction()
  const holders: Holder[] = [...getEnclosingLocks(), ...getDeferredLocks(transaction)]
  const holder = holders.find((candidate) => blocks(candidate, call))
  const isDeferred = transaction !== undefined && call.options?.deferRelease !== undefined

  // An invalid callback must reach the validation of the arguments unwrapped, or it would pass.
  if (!isValidCallback(callback) || (holder === undefined && !isDeferred)) return startCall(withLock, callback)

  let isGranted = false
  const cancelWarning = holder && systemClock.after(WARN_AFTER_MS, () => warnOfWait(call, holder), { unref: true })
  const onGranted = (lock: L): T => {
    isGranted = true
    cancelWarning?.()
    if (isDeferred) deferredLocks.set(transaction, [...getDeferredLocks(transaction), { lock, call, isDeferred }])
    return callback(lock)
  }

  return Promise.resolve(startCall(withLock, onGranted))
    .catch((error: unknown) => {
      const isSelfDeadlock = !isGranted && isContention(error) && holder?.lock?.isHeld
      throw isSelfDeadlock ? selfDeadlockError(error, explainDeadlock(call, holder)) : error
    })
    .finally(cancelWarning)
}

function getDeferredLocks(transaction: object | undefined): Holder[] {
  return (transaction && deferredLocks.get(transaction)) ?? []
}

function isValidCallback(callback: unknown): boolean {
  if (typeof callback !== 'function') return false
  return !String(Reflect.get(callback, Symbol.toStringTag)).endsWith('GeneratorFunction')
}

function startCall<C, Result>(withLock: (callback: C) => Result, callback: C): Result {
  isWatching = true
  try {
    return withLock(callback)
  } finally {
    isWatching = false
  }
}

/** Whether the call cannot be granted for as long as the holder keeps its lock. */
function blocks({ lock, call: holderCall }: Holder, { redlock, key, options }: LockCall): boolean {
  if (!lock?.isHeld || holderCall.redlock === undefined) return false
  if (unwrapProxy(holderCall.redlock) !== unwrapProxy(redlock)) return false

  // With a semaphore, another permit may become free. Two shared locks do not exclude each other.
  if ((options?.limit ?? 1) > 1 || (options?.shared && holderCall.options?.shared)) return false

  const requestedKeys: unknown[] = [key].flat()
  return [holderCall.key].flat().some((heldKey) => requestedKeys.includes(heldKey))
}

function warnOfWait(call: LockCall, holder: Holder): void {
  if (!holder.lock?.isHeld || !isFirstWarning(`REENTRANT ${call.where} ${holder.call.where}`)) return

  const message = `a call has waited a second for the lock ${formatKeys(call.key)}: ${explainDeadlock(call, holder)}`
  warnThrough(call.redlock, 'REENTRANT', message)
}

function explainDeadlock({ where }: LockCall, holder: Holder): string {
  const situation = holder.isDeferred
    ? `${holder.call.where} holds it until the end of the transaction in which ${where} wants it`
    : `${where} was called from within ${holder.call.where}, which holds it`
  return `${situation}. Locks are not reentrant, so if the holder awaits that call, it waits for itself. Lock the key only once`
}
