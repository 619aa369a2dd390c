// Detects calls that wait for a lock which their own caller holds, in a locked method or callback around the call.
//
// Locks are not reentrant, so if the holder awaits such a call, the call can only time out. We cannot know whether the
// holder does, though, and a call that is not awaited is legal: it simply gets the lock next. So the call is never
// rejected up front. Instead, it causes a warning after a second, and if it does time out, its error is marked as a
// mistake in the code.

import type { LockCall } from '../calls/lock-context'
import { isContention } from '../errors/classes'
import { formatKeys, selfDeadlockError } from '../errors/messages'
import { systemClock } from '../runtime/clock'
import { unwrapProxy } from '../runtime/control'
import { warnThrough } from '../runtime/warnings'
import { getEnclosingLocks } from './current-lock'
import type { EnclosingLock } from './shared-state'

const WARN_AFTER_MS = 1000

/** For each Redlock, the explanations that its log already has. */
const loggedExplanations = new WeakMap<object, Set<string>>()

/**
 * Starts a call, and watches it if it may be waiting for itself.
 *
 * @param start starts the call. If it receives `onGranted`, it must call that before the user's callback
 */
export function watchForSelfDeadlock<Result>(
  call: LockCall,
  start: (onGranted?: () => void) => Promise<Result>,
): Promise<Result> {
  const holder = getEnclosingLocks().find((candidate) => blocks(candidate, call))
  if (holder === undefined) return start()

  let isGranted = false
  const cancelWarning = systemClock.after(WARN_AFTER_MS, () => warnOfWait(call, holder), { unref: true })
  const onGranted = (): void => {
    isGranted = true
    cancelWarning()
  }

  return Promise.resolve(start(onGranted))
    .catch((error: unknown) => {
      const isSelfDeadlock = !isGranted && isContention(error) && holder.lock?.isHeld
      throw isSelfDeadlock ? selfDeadlockError(error, explainDeadlock(call, holder)) : error
    })
    .finally(cancelWarning)
}

/** Whether the call cannot be granted for as long as the holder keeps its lock. */
function blocks({ lock, call: holderCall }: EnclosingLock, { redlock, key, options }: LockCall): boolean {
  if (!lock?.isHeld || holderCall.redlock === undefined) return false
  if (unwrapProxy(holderCall.redlock) !== unwrapProxy(redlock)) return false

  // With a semaphore, another permit may become free. Two shared locks do not exclude each other.
  if ((options?.limit ?? 1) > 1 || (options?.shared && holderCall.options?.shared)) return false

  const requestedKeys: unknown[] = [key].flat()
  return [holderCall.key].flat().some((heldKey) => requestedKeys.includes(heldKey))
}

/** Warns once for each pair of methods. Once for each key would not do, because there may be any number of keys. */
function warnOfWait(call: LockCall, holder: EnclosingLock): void {
  const redlock = unwrapProxy(call.redlock)
  const logged = loggedExplanations.getOrInsertComputed(redlock, () => new Set())
  const explanation = explainDeadlock(call, holder)
  if (!holder.lock?.isHeld || logged.has(explanation)) return

  logged.add(explanation)
  warnThrough(redlock, 'REENTRANT', `a call has waited a second for the lock ${formatKeys(call.key)}: ${explanation}`)
}

function explainDeadlock({ where }: LockCall, holder: EnclosingLock): string {
  const situation = `${where} was called from within ${holder.call.where}, which holds it`
  return `${situation}. Locks are not reentrant, so if the holder awaits that call, it waits for itself. Lock the key only once`
}
