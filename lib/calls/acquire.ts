// `acquire()` and `tryAcquire()`, whose callers release the lock themselves.

import { isContention } from '../errors/classes'
import type { Grant } from '../lock/source'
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
    const grant = await (request.hasOwnWait ? context.source.acquire(request) : attemptOnce(context, request))
    if (grant === null) trace?.skipped()
    else trace?.granted(grant.lock)
    return grant === null ? null : grant.lock
  } catch (error) {
    reportFailure(context, request, trace, error)
    if (isContention(error)) return null
    throw error
  }
}

function attemptOnce({ source, settings }: CallContext, request: LockRequest): Promise<Grant | null> {
  return source.tryAcquire?.(request) ?? source.acquire(withWait(request, settings, 0))
}
