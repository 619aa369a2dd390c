// Leader election on top of withLock(). The leader is the process that holds the lock, and the others wait for it in the lock's
// queue, without a deadline. A term lasts as long as the user's function runs, so the lock is never released while the function may
// still be acting as the leader.

import { getAbortReason, listenForAbort, stopListeningForAbort } from '../abort-listeners'
import { isContention, isOutage, LockLostError, QuorumUnavailableError } from '../errors/classes'
import { lostError } from '../errors/messages'
import { internals } from '../lock'
import { MAX_MS } from '../options/validate'
import { NO_VOTES } from '../votes'

/** The pause after a call has failed in spite of its infinite wait. */
const RETRY_DELAY_MS = 1000

/** Error chains may be cyclic. */
const MAX_CAUSES = 10

/**
 * @typedef {(term: (lock: object) => Promise<boolean>, options: object) => Promise<boolean | undefined>} RunTerm with the key and the ttl
 * @typedef {{ now(): number, after(ms: number, fn: () => void): () => void }} Clock
 * @typedef {{ withLock: RunTerm, tryWithLock: RunTerm, clock: Clock, warn(message: string): void }} Instance
 */

/**
 * Campaigns until `stop` aborts, or until `fn` ends a term of its own accord.
 *
 * @param {Instance} instance
 * @param {(lock: object) => unknown} fn
 * @param {AbortSignal} stop
 */
export async function campaign({ withLock, tryWithLock, clock, warn }, fn, stop) {
  // A call without a deadline never says why it is waiting. So the first one only tries, and shows wrong settings or data under the key.
  for (let isFirst = true; !stop.aborted; isFirst = false) {
    let isElected = false
    const term = (lock) => {
      isElected = true
      return serveTerm(lock, fn, stop, clock)
    }

    try {
      const options = { wait: isFirst ? 0 : Infinity, maxHold: Infinity, signal: stop }
      const hasResigned = await (isFirst ? tryWithLock : withLock)(term, options)
      if (hasResigned) return
    } catch (error) {
      if (isElected) throw error
      if (stop.aborted) return
      if (!(error instanceof QuorumUnavailableError || isContention(error))) throw error

      if (!isFirst) await sleepUnlessAborted(clock, stop)
      else if (isOutage(error)) warn(`this process cannot become the leader yet, and keeps trying: ${error.message}`)
    }
  }
}

/** Resolves with true if `fn` has given up the leadership itself, by returning or by releasing the lock. */
async function serveTerm(lock, fn, stop, clock) {
  const subscription = { signal: null }
  const interrupt = () => internals.interrupt(lock, getAbortReason(stop))
  listenForAbort(stop, subscription, interrupt)
  if (stop.aborted) interrupt()

  // Whatever still runs under the signal must stop before another process can lead.
  let hasReleased = false
  internals.beforeRelease(lock, () => {
    hasReleased = !lock.signal.aborted
    internals.interrupt(lock, lostError(lock.key, 'released', lock.attempts, NO_VOTES))
  })

  // A held lock does not keep the process alive, and `fn` may be waiting for nothing but its signal.
  const allowExit = clock.after(MAX_MS, () => {})
  try {
    await fn(lock)
    return hasReleased || !lock.signal.aborted
  } catch (error) {
    if (isCausedByAbort(error, lock)) return hasReleased
    throw error
  } finally {
    allowExit()
    stopListeningForAbort(subscription)
  }
}

/** APIs reject with the signal's reason, with an error that has it as its cause, or with an error of a conventional name. */
function isCausedByAbort(error, { signal, key }) {
  if (!signal.aborted) return false

  for (let depth = 0, link = error; depth < MAX_CAUSES && link !== undefined; depth += 1, link = link?.cause) {
    const isAbortError = link?.name === 'AbortError' || link?.name === 'CanceledError'
    const isLoss = link instanceof LockLostError && link.key === key
    if (link === signal.reason || isAbortError || isLoss) return true
  }
  return false
}

/** Resolves after the retry delay, or as soon as `stop` aborts. */
export function sleepUnlessAborted(clock, stop) {
  return new Promise((resolve) => {
    const end = () => {
      cancel()
      stop.removeEventListener('abort', end)
      resolve(undefined)
    }
    const cancel = clock.after(RETRY_DELAY_MS, end)
    stop.addEventListener('abort', end)
    if (stop.aborted) end()
  })
}
