// What all calls share: the parts of their instance, how a try-lock asks, and how they report their outcome.

import {
  getHolderId,
  isContention,
  LockContendedError,
  QuorumUnavailableError,
  RedlockClosedError,
} from '../errors/classes'
import { AcquireTrace, channels } from '../events/diagnostics'
import type { Emitter } from '../events/emitter'
import type { HeldLeases } from '../lock/held-leases'
import type { Lease } from '../lock/lease'
import type { LockSource, Refusal } from '../lock/source'
import { expectsContention, type LockRequest } from '../options/request'
import { withWait } from '../options/retry'
import type { Settings } from '../options/settings'
import { ServedByBatch } from './batch'

/** What an instance is made of. A `Redlock`, a `FallbackLock` and a `PostgresLockProvider` differ in their source. */
export interface ProviderParts {
  readonly settings: Settings
  readonly source: LockSource
  readonly emitter: Emitter
}

/** What the calls of one instance work with. */
export interface CallContext extends ProviderParts {
  readonly heldLeases: HeldLeases
}

/** Asks for the lock of a try-lock, which waits for a holder only if the call has a wait of its own. */
export function tryLock({ source, settings }: CallContext, request: LockRequest): Promise<Lease | Refusal> {
  if (request.hasOwnWait) return source.acquire(request)
  return source.tryAcquire?.(request) ?? source.acquire(withWait(request, settings, 0))
}

/** Returns null unless somebody has subscribed, and for a candidate, whose standby is no wait that anybody suffers. */
export function startTrace({ emitter }: CallContext, request: LockRequest): AcquireTrace | null {
  if (!channels.acquire.hasSubscribers || request.isLeadership) return null

  const { key, ttl, holdOptions } = request
  return new AcquireTrace(emitter.subject, { key, ttl, limit: holdOptions.limit, shared: holdOptions.shared })
}

/** Reports a call that has ended without its lock, to the diagnostics channel and to the log of its instance. */
export function reportFailure(
  { emitter }: CallContext,
  request: LockRequest,
  trace: AcquireTrace | null,
  error: unknown,
): void {
  const isSkipped = expectsContention(request.method) && isContention(error)
  const abortReason = request.signal?.reason

  if (abortReason instanceof ServedByBatch) trace?.granted(abortReason.lock)
  else if (isSkipped) trace?.skipped(error.attempts, getHolderId(error))
  else trace?.failed(error, request.signal)

  const isRefusal = error instanceof LockContendedError || error instanceof QuorumUnavailableError
  // A shutdown is the ordinary end of a candidate's wait, and no work is dropped with it.
  const isCutOff = error instanceof RedlockClosedError && !request.isLeadership
  if ((isRefusal && !isSkipped) || isCutOff) emitter.reportFailure(error)
}
