// `withLock()` and `tryWithLock()`: they acquire a lock that is still held when the callback gets it, and run the
// callback under it. `batch()` and `runAsLeader()` are built on top of them.
//
// This file is on the hot path, so the common case avoids closures and additional async functions.

import { invalidArgRedacted } from '../errors/arguments'
import { isContention } from '../errors/classes'
import { closedError, lostBeforeUseError, ticketWastedError } from '../errors/messages'
import { validateCallback } from '../errors/validate'
import type { Lease } from '../lock/lease'
import { type LockCallback, Refusal } from '../lock/source'
import { DEFAULT_HOLD_OPTIONS, type LockRequest, parseRequest } from '../options/request'
import { getTryPeriodMs, withWait } from '../options/retry'
import { getAbortReason } from '../runtime/abort-listeners'
import { loadNative } from '../runtime/load-native'
import type { LockKey, WithLockOptions } from '../types'
import { type CallContext, reportFailure, startTrace, tryLock } from './context'
import { withDeferredRelease } from './defer-release'

/** We cannot see the end of such a lock, and hooks do fail to fire, for example when a client leaves or a connection breaks. */
const DEFERRED_MAX_HOLD =
  'be set beside deferRelease, in the same call, because the lock would be renewed for ever if `release` were never ' +
  'called. Choose a time that covers your work, like maxHold: 30_000, or Infinity'

/** Only `tryWithLock` can resolve with undefined in place of the callback's result. */
export function withLock<T>(
  context: CallContext,
  method: 'withLock' | 'tryWithLock',
  key: LockKey,
  ttl: number,
  fn: LockCallback<T>,
  options: WithLockOptions | undefined,
): Promise<T | undefined> {
  try {
    validateCallback(fn)
    const request = parseRequest(context.settings, method, key, ttl, options)

    const { deferRelease, throwIfLost, maxHold } = request.holdOptions
    if (deferRelease === undefined) return runWithLock(context, request, fn)

    // `Infinity` on the instance is meant for long work elsewhere, and says nothing about this call.
    const isUnlimited = request.renew && maxHold === undefined && context.settings.native.maxHold === Infinity
    if (isUnlimited) throw invalidArgRedacted('maxHold', DEFERRED_MAX_HOLD)

    // The caller has its result before the lock ends, so `withDeferredRelease` applies `throwIfLost` itself.
    const holding = { ...request, holdOptions: { ...request.holdOptions, throwIfLost: false } }
    const hold = (callback: LockCallback<void>) => runWithLock(context, holding, callback)
    return withDeferredRelease(hold, fn, { deferRelease, throwIfLost }, context.emitter)
  } catch (error) {
    return Promise.reject(error)
  }
}

/**
 * Takes the key for the whole of `ttl`, and resolves with false if somebody else has it. The key is this package's own,
 * so it is not validated, and `maxTtl` does not apply to it. Restarted nodes grant it as soon as they would grant a
 * lock with `guardedTtl`.
 */
export async function claim(context: CallContext, key: string, ttl: number, guardedTtl: number): Promise<boolean> {
  const options = { hasOwnWait: false, needsVerdict: true, retry: null, signal: null, renew: false }
  const holdOptions = { ...DEFAULT_HOLD_OPTIONS, holdForTtl: true }
  const request: LockRequest = { method: 'tryWithLock', key, keys: null, ttl, guardedTtl, ...options, holdOptions }

  return (await runWithLock(context, request, () => true)) === true
}

/**
 * Runs `fn` under the lock that `request` describes.
 *
 * A lock is always held at the moment when its promise is resolved, but other microtasks may run before ours, and take
 * long enough for it to expire. Such a lock is given back, and the call tries again for the rest of its wait. Nothing
 * is awaited between that check and the callback.
 */
export async function runWithLock<T>(
  context: CallContext,
  request: LockRequest,
  fn: LockCallback<T>,
): Promise<T | undefined> {
  const { settings, source } = context
  const trace = startTrace(context, request)
  const startedAt = settings.clock.now()

  const isSkippable = request.method === 'tryWithLock'

  let lease: Lease
  try {
    const result = await (isSkippable ? tryLock(context, request) : source.acquire(request))
    if (result instanceof Refusal) {
      trace?.skipped(result.attempts, result.holderId)
      return undefined
    }

    lease = result
    let attempts = 0
    while (!lease.isHeld || request.signal?.aborted === true) {
      attempts += lease.lock.attempts
      lease = await replaceStaleLease(context, request, lease, { startedAt, attempts })
    }
  } catch (error) {
    reportFailure(context, request, trace, error)
    if (isSkippable && isContention(error)) return undefined
    throw error
  }

  context.heldLeases.add(lease, request)
  trace?.granted(lease.lock)
  return await lease.run(fn)
}

/** Gives back a lock that has ended, or whose call was aborted, since the grant. Acquires another if there is time. */
async function replaceStaleLease(
  { settings, source }: CallContext,
  request: LockRequest,
  stale: Lease,
  { startedAt, attempts }: { startedAt: number; attempts: number },
): Promise<Lease> {
  const { key, signal, method } = request
  await stale.release()

  if (signal?.aborted) throw getAbortReason(signal)
  if (source.isDraining) throw closedError('lock', key)
  if (request.holdOptions.ticket !== undefined) throw ticketWastedError(key, attempts)

  // Nobody else is known to do the work, so `tryWithLock` keeps trying beyond its wait, as it does after a split vote.
  const isSkippable = method === 'tryWithLock'
  const tryPeriodMs = request.hasOwnWait ? 0 : getTryPeriodMs(settings.retry)
  const overtimeMs = isSkippable ? Math.max(tryPeriodMs, loadNative().MIN_OVERTIME_MS) : 0
  const waitMs = isSkippable && !request.hasOwnWait ? 0 : (request.retry ?? settings.retry).wait
  const remainingMs = Math.floor(waitMs - (settings.clock.now() - startedAt))
  if (remainingMs + overtimeMs <= 0) throw lostBeforeUseError(key, attempts)

  return source.acquire(withWait(request, settings, Math.max(0, remainingMs)))
}
