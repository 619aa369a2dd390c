// `acquire()` and `tryAcquire()`, whose callers release the lock themselves.

import { isContention } from '../errors/classes'
import type { Lease } from '../lock/lease'
import { type LockRequest, parseRequest, withWait } from '../options/options'
import type { AcquireOptions, Lock, LockKey } from '../types'
import { type CallContext, reportFailure, startTrace } from './context'

export async function acquire(
  context: CallContext,
  key: LockKey,
  ttl: number,
  options: AcquireOptions | undefined,
): Promise<Lock> {
  const request = parseRequest(context.settings, 'acquire', key, ttl, options)
  const trace = startTrace(context, request)

  try {
    const { lock } = await context.source.acquire(request)
    trace?.granted(lock)
    return lock
  } catch (error) {
    reportFailure(context, request, trace, error)
    throw error
  }
}

export async function tryAcquire(
  context: CallContext,
  key: LockKey,
  ttl: number,
  options: AcquireOptions | undefined,
): Promise<Lock | null> {
  const request = parseRequest(context.settings, 'tryAcquire', key, ttl, options)
  const trace = startTrace(context, request)

  try {
    const lease = await (request.hasOwnWait ? context.source.acquire(request) : attemptOnce(context, request))
    if (lease === null) trace?.skipped()
    else trace?.granted(lease.lock)
    return lease === null ? null : lease.lock
  } catch (error) {
    reportFailure(context, request, trace, error)
    if (isContention(error)) return null
    throw error
  }
}

function attemptOnce({ source, settings }: CallContext, request: LockRequest): Promise<Lease | null> {
  return source.tryAcquire?.(request) ?? source.acquire(withWait(request, settings, 0))
}
