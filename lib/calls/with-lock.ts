// The core of `withLock()`: acquires the lock, runs the user's callback, and releases the lock. `tryWithLock()`,
// `batch()`, `runAsLeader()` and the option `deferRelease` are all built on top of it.
//
// The callback's result or error passes through unchanged, even if the release fails. The exception is
// `throwIfLost: true`, which rejects the result of a callback that lost its lock. It never replaces an error, so the
// loss of a callback that has failed becomes a warning, as it does without the option.
//
// This file is on the hot path, so the common case avoids closures and additional async functions.

import type { Client } from '../engine/client'
import { closedError, lostBeforeUseError } from '../errors/messages'
import { channels, traceAcquire } from '../events/diagnostics'
import { internals, type Lock } from '../lock/lock'
import type { LockRequest } from '../options/options'
import { getAbortReason } from '../runtime/abort-listeners'
import { rejectLazyResult } from './lazy-result'

/** Runs `fn` under the lock that `request` describes. The caller has already validated the arguments. */
export async function runWithLock<T>(
  client: Client,
  request: LockRequest,
  fn: (lock: Lock) => T | PromiseLike<T>,
): Promise<T> {
  const { holdForTtl, throwIfLost } = request.callOptions
  const startedAt = client.clock.now()

  let lock: Lock
  if (channels.acquire.hasSubscribers) {
    lock = await acquireTraced(client, request, startedAt)
  } else {
    // The first acquisition begins here, which saves the common case the microtasks of another async function.
    lock = await client.request(request, false)
    if (isStale(lock, request)) lock = await acquireUntilHeld(client, request, startedAt, lock)
  }

  // This also protects the call from garbage collection: if the callback waits only for `lock.signal`, nothing else
  // refers to the lock or to this call.
  client.running.add(lock)
  if (throwIfLost) internals.suspendWarning(lock)

  let result: T
  try {
    result = rejectLazyResult(await fn(lock))
  } catch (error) {
    if (throwIfLost) internals.resumeWarning(lock)
    throw error
  } finally {
    client.running.delete(lock)

    // Neither promise ever rejects, so an error of the callback cannot be replaced here.
    const outcome = await (holdForTtl ? internals.keep(lock) : lock.release())
    if (outcome === 'expired') internals.warnIfUnobserved(lock)

    // `close()` may be waiting for this callback. A lost lock is already released, so no completion would wake it.
    client.onProgress?.()
  }

  // This check comes last, because the nodes' replies to the release may be the first sign of a loss.
  if (throwIfLost) await internals.mustNotBeLost(lock, result)
  return result
}

/** Acquires the lock, and publishes a single diagnostics message however many requests that takes. */
function acquireTraced(client: Client, request: LockRequest, startedAt: number): Promise<Lock> {
  return traceAcquire(client.redlock, request, acquireUntilHeld(client, request, startedAt))
}

/**
 * Acquires a lock that is still held when the callback gets it.
 *
 * A lock is always held at the moment when its promise is resolved, but other microtasks may run before ours, and take
 * long enough for it to expire. Such a lock is released, and the call tries again for the rest of its wait.
 *
 * @param firstLock the result of the first acquisition, if the caller has already made it
 */
async function acquireUntilHeld(
  client: Client,
  request: LockRequest,
  startedAt: number,
  firstLock?: Lock,
): Promise<Lock> {
  const retry = request.retry ?? client.settings.retry
  let lock = firstLock ?? (await client.request(request, false))
  let { attempts } = lock

  while (isStale(lock, request)) {
    await lock.release()
    if (request.signal?.aborted === true) throw getAbortReason(request.signal)
    if (client.isClosing) throw closedError('lock', request.key)

    const remainingMs = Math.floor(retry.wait - (client.clock.now() - startedAt))
    if (remainingMs <= 0) throw lostBeforeUseError(request.key, attempts)

    lock = await client.request({ ...request, retry: { ...retry, wait: remainingMs } }, false)
    attempts += lock.attempts
  }

  return lock
}

/** Whether the lock has expired, or the call has been aborted, since the grant. */
function isStale(lock: Lock, request: LockRequest): boolean {
  return !lock.isHeld || request.signal?.aborted === true
}
