// Detects calls that wait for a lock which their own caller holds. Locks are not reentrant, so such a call can only time out if the
// holder awaits it. Whether the holder does cannot be known: a call that is not awaited simply gets the lock next, and is legal. So
// the call is never refused. It causes a warning after a second, and if it does time out, its error is marked as a mistake in the code.
//
// The holder is either a @WithLock method around the call, or an earlier call in the same transaction that has deferred its release.

import { systemClock } from '../clock'
import { getEnclosingLocks } from '../current-lock'
import { isContention } from '../errors/classes'
import { formatKeys, selfDeadlockError } from '../errors/messages'
import { unwrapProxy } from '../proxy'
import { isFirstWarning, warnThrough } from '../warnings'
import { currentTransaction } from './transactions'

const WARN_AFTER_MS = 1000

/** For each transaction, the locks that stay held until it ends, with their calls. */
const deferredLocks = new WeakMap()

/** A decorator calls withLock(), which must not watch the same call again. */
let isWatching = false

/**
 * Makes a call for a lock, and watches it if it may be waiting for itself.
 *
 * @param {{ redlock: object, key: any, options: any, where: string }} call `where` names the caller in messages
 * @param {(lock: any) => unknown} fn the locked function
 * @param {(fn: (lock: any) => unknown) => Promise<unknown>} withLock makes the call
 */
export function watchForSelfDeadlock(call, fn, withLock) {
  if (isWatching) return withLock(fn)

  const transaction = currentTransaction()
  const holder = [...getEnclosingLocks(), ...(deferredLocks.get(transaction) ?? [])].find((held) => blocks(held, call))
  const isDeferred = transaction !== undefined && call.options?.deferRelease !== undefined
  // A wrong `fn` must reach the check of the arguments as it is.
  const isOrdinary = typeof fn === 'function' && !String(fn[Symbol.toStringTag]).endsWith('GeneratorFunction')
  if (!isOrdinary || (holder === undefined && !isDeferred)) return onlyOnce(withLock, fn)

  let isGranted = false
  const cancelWarning = holder && systemClock.after(WARN_AFTER_MS, () => warnOfWait(call, holder), { unref: true })
  const granted = (lock) => {
    isGranted = true
    cancelWarning?.()
    if (isDeferred)
      deferredLocks.set(transaction, [...(deferredLocks.get(transaction) ?? []), { lock, call, isDeferred }])
    return fn(lock)
  }

  return Promise.resolve(onlyOnce(withLock, granted))
    .catch((error) => {
      const isOwnFault = !isGranted && isContention(error) && holder?.lock.isHeld
      throw isOwnFault ? selfDeadlockError(error, describe(call, holder)) : error
    })
    .finally(cancelWarning)
}

function onlyOnce(withLock, fn) {
  isWatching = true
  try {
    return withLock(fn)
  } finally {
    isWatching = false
  }
}

/** Whether the call cannot be granted while this lock is held. With a limit, another permit may become free. */
function blocks({ lock, call: held }, { redlock, key, options }) {
  if (!lock?.isHeld || held.redlock === undefined || unwrapProxy(held.redlock) !== unwrapProxy(redlock)) return false
  if (options?.limit > 1 || (options?.shared && held.options?.shared)) return false

  const wanted = [key].flat()
  return [held.key].flat().some((one) => wanted.includes(one))
}

function warnOfWait(call, holder) {
  if (!holder.lock.isHeld || !isFirstWarning(`REENTRANT ${call.where} ${holder.call.where}`)) return
  const text = `a call has waited a second for the lock ${formatKeys(call.key)}: ${describe(call, holder)}`
  warnThrough(call.redlock, 'REENTRANT', text)
}

function describe({ where }, holder) {
  const situation = holder.isDeferred
    ? `${holder.call.where} holds it until the end of the transaction in which ${where} wants it`
    : `${where} was called from within ${holder.call.where}, which holds it`
  return `${situation}. Locks are not reentrant, so if the holder awaits that call, it waits for itself. Lock the key only once`
}
