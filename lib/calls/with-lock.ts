// withLock(): acquires, calls the user's function, and releases. The function's result or error passes through
// unchanged, even if the release fails. Only with `throwIfLost: true`, a result without the lock is refused.
// A *section* is the user's function while it runs under its lock.

import { getAbortReason } from '../abort-listeners'
import { channels, traceAcquire } from '../diagnostics'
import { closedError, lostBeforeUseError } from '../errors/messages'
import { internals } from '../lock'
import { rejectLazyResult } from './lazy-result'

/**
 * @param {import('../engine/client').RedlockClient} client
 * @param {import('../options/options').Request} request
 */
export async function runWithLock(client, request, fn) {
  const { holdForTtl, throwIfLost } = request.callOptions
  const since = client.clock.now()
  let lock
  if (channels.acquire.hasSubscribers) lock = await acquireTraced(client, request, since)
  else {
    lock = await client.request(request, false)
    // The usual case ends here, without the microtasks of one more async function.
    if (isStale(lock, request)) lock = await acquireHeld(client, request, since, lock)
  }
  // A function may wait only for its lock's signal. Then nothing else refers to the lock, or to this call.
  client.running.set(lock, throwIfLost)
  let result
  try {
    result = rejectLazyResult(await fn(lock))
  } finally {
    client.running.delete(lock)
    const outcome = await (holdForTtl ? internals.keep(lock) : lock.release()) // never rejects
    if (outcome === 'expired' && !throwIfLost) internals.warnIfUnobserved(lock)
    client.onProgress?.() // no answer follows if the lock was lost, since it has been released
  }
  if (throwIfLost) await internals.mustNotBeLost(lock, result) // the nodes have answered the release
  return result
}

/** Acquires with one message for all tries. */
function acquireTraced(client, request, since) {
  return traceAcquire(client.redlock, request, acquireHeld(client, request, since))
}

/**
 * The lock was held when it was delivered, but other microtasks may have run since. One that has expired is released,
 * and the call tries again for the rest of its wait.
 *
 * @param {object} [first] the lock that the call has got already
 */
async function acquireHeld(client, request, since, first) {
  const base = request.retry ?? client.settings.retry
  let lock = first ?? (await client.request(request, false))
  let { attempts } = lock
  while (isStale(lock, request)) {
    await lock.release()
    if (isAborted(request)) throw getAbortReason(request.signal)
    if (client.isClosing) throw closedError('lock', request.key)
    const left = Math.floor(base.wait - (client.clock.now() - since))
    if (left <= 0) throw lostBeforeUseError(request.key, attempts)
    lock = await client.request({ ...request, retry: { ...base, wait: left } }, false)
    attempts += lock.attempts
  }
  return lock
}

const isStale = (lock, request) => !lock.isHeld || isAborted(request)

const isAborted = ({ signal }) => signal?.aborted === true
