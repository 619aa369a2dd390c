// Leader election on top of `withLock()`, for `runAsLeader()`. The leader is the process that holds the lock, and the
// other candidates wait in the lock's queue without a deadline. A term lasts as long as the user's callback runs, so
// the lock is never released while the callback may still be acting as the leader.

import { isContention, isOutage, LockLostError, QuorumUnavailableError } from '../errors/classes'
import { lostError } from '../errors/messages'
import { NO_VOTES } from '../errors/votes'
import { internals, type Lock } from '../lock/lock'
import { MAX_MS } from '../options/validate'
import { getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import type { Clock } from '../runtime/clock'
import type { WithLockOptions } from '../types'

/** The delay before the next campaign, after a call has failed in spite of its infinite wait. */
const RETRY_DELAY_MS = 1000

/** How far a chain of `cause`s is followed, since it may be cyclic. */
const MAX_CAUSE_DEPTH = 10

/** A locking method that is bound to the election's key and TTL. It resolves with undefined if it skips the term. */
type RunTerm = (term: (lock: Lock) => Promise<boolean>, options: WithLockOptions) => Promise<boolean | undefined>

/** What a campaign needs from its Redlock. */
export interface CampaignContext {
  withLock: RunTerm
  tryWithLock: RunTerm
  clock: Clock
  warn: (message: string) => void
}

/** Campaigns for the leadership, term after term, until `stop` aborts or `fn` ends a term of its own accord. */
export async function campaign(
  { withLock, tryWithLock, clock, warn }: CampaignContext,
  fn: (lock: Lock) => unknown,
  stop: AbortSignal,
): Promise<void> {
  for (let isFirstAttempt = true; !stop.aborted; isFirstAttempt = false) {
    let isElected = false
    const term = (lock: Lock) => {
      isElected = true
      return serveTerm(lock, fn, stop, clock)
    }

    try {
      // A call without a deadline never reports why it is waiting. The first attempt therefore does not wait, which
      // brings wrong settings, or other data under the key, to light.
      const runTerm = isFirstAttempt ? tryWithLock : withLock
      const wait = isFirstAttempt ? 0 : Infinity

      const hasResigned = await runTerm(term, { wait, maxHold: Infinity, signal: stop })
      if (hasResigned) return
    } catch (error) {
      if (isElected) throw error
      if (stop.aborted) return
      if (!(error instanceof QuorumUnavailableError || isContention(error))) throw error

      if (!isFirstAttempt) await sleepUnlessAborted(clock, stop)
      else if (isOutage(error)) warn(`this process cannot become the leader yet, and keeps trying: ${error.message}`)
    }
  }
}

/** Runs `fn` as the leader. Resolves with true if `fn` has resigned, by returning or by releasing the lock. */
async function serveTerm(lock: Lock, fn: (lock: Lock) => unknown, stop: AbortSignal, clock: Clock): Promise<boolean> {
  const subscription = { signal: null }
  const interrupt = () => internals.interrupt(lock, getAbortReason(stop))
  listenForAbort(stop, subscription, interrupt)
  if (stop.aborted) interrupt()

  // Whatever still runs under the signal must stop before another process can lead.
  let hasReleased = false
  internals.beforeRelease(lock, () => {
    hasReleased = !lock.signal.aborted
    const { key, attempts } = lock
    internals.interrupt(lock, lostError({ key, reason: 'released', attempts, votes: NO_VOTES }))
  })

  // A held lock does not keep the process alive, and `fn` may be waiting for nothing but its signal.
  const cancelKeepAlive = clock.after(MAX_MS, () => {})

  try {
    await fn(lock)
    return hasReleased || !lock.signal.aborted
  } catch (error) {
    if (isCausedByAbort(error, lock)) return hasReleased
    throw error
  } finally {
    cancelKeepAlive()
    stopListeningForAbort(subscription)
  }
}

/** The properties that we read from a thrown value, which can be anything. */
type ErrorLike = { name?: unknown; cause?: unknown } | null | undefined

/**
 * Whether an error only says that the lock's signal has aborted. Depending on the API, that is the signal's reason
 * itself, an error with a conventional name, or an error that has one of these as its cause.
 */
export function isCausedByAbort(error: unknown, { signal, key }: Pick<Lock, 'signal' | 'key'>): boolean {
  if (!signal.aborted) return false

  let current = error as ErrorLike
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && current !== undefined; depth += 1) {
    const isAbortError = current?.name === 'AbortError' || current?.name === 'CanceledError'
    const isLoss = current instanceof LockLostError && current.key === key
    if (current === signal.reason || isAbortError || isLoss) return true

    current = current?.cause as ErrorLike
  }
  return false
}

/** Resolves after the retry delay, or as soon as `stop` aborts. */
export function sleepUnlessAborted(clock: Clock, stop: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      cancelTimer()
      stop.removeEventListener('abort', wake)
      resolve()
    }

    const cancelTimer = clock.after(RETRY_DELAY_MS, wake)
    stop.addEventListener('abort', wake)
    if (stop.aborted) wake()
  })
}
