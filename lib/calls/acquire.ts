// `acquire()` and `tryAcquire()`, whose callers release the lock themselves.

import { isContention } from '../errors/classes'
import { Refusal } from '../lock/source'
import { parseRequest } from '../options/request'
import type { AcquireOptions, Lock, LockKey } from '../types'
import { type CallContext, reportFailure, startTrace, tryLock } from './context'

export async function acquire(
  context: CallContext,
  key: LockKey,
  ttl: number,
  options: AcquireOptions | undefined,
): Promise<Lock> {
  const request = parseRequest(context.settings, 'acquire', key, ttl, options)
  const trace = startTrace(context, request)

  try {
    const lease = await context.source.acquire(request)
    context.heldLeases.add(lease, request)
    trace?.granted(lease.lock)
    return lease.lock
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
    const result = await tryLock(context, request)
    if (result instanceof Refusal) {
      trace?.skipped(result.attempts, result.holderId)
      return null
    }

    context.heldLeases.add(result, request)
    trace?.granted(result.lock)
    return result.lock
  } catch (error) {
    reportFailure(context, request, trace, error)
    if (isContention(error)) return null
    throw error
  }
}
