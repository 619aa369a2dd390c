// The retry policy: how long a call waits for its lock, and how often it polls.

import type { AcquireOptions } from '../types'
import type { LockRequest } from './request'
import type { Settings } from './settings'

/** How long a call waits for a lock, and how often it polls. All durations are in milliseconds. */
export interface RetryPolicy {
  readonly wait: number
  /** How much of `wait` the call may spend while too few nodes can vote. Without it, the call may spend all of it. */
  readonly outageWait?: number
  /** How many times the call may retry by polling, and the sum of that many delays before jitter. */
  readonly retries?: { readonly count: number; readonly totalDelay: number }
  /** The first delay. Each later one is twice as long, up to `retryDelayMax`. */
  readonly retryDelay: number
  readonly retryDelayMax: number
}

export const DEFAULT_RETRY = Object.freeze({
  // Many HTTP routers give up after 30 s, so a call waits a little less than that for other holders.
  wait: 25_000,
  // Long enough to outlast the lock of a crashed process, if its TTL is 5 s.
  outageWait: 6550,
  retryDelay: 50,
  // The nodes notify the next waiter, so long delays only matter where they cannot.
  retryDelayMax: 1000,
}) satisfies RetryPolicy

export type RetryOptions = Pick<AcquireOptions, 'wait' | 'retryCount' | 'retryDelay'>

/**
 * Applies validated retry options on top of `base`: those of a call override the instance's, which override the
 * defaults. Returns null if there are none.
 *
 * `retryCount` limits the retries by polling. Without a `wait`, it also sets the deadline, to the sum of that many
 * delays before jitter.
 */
export function resolveRetry({ wait, retryCount, retryDelay }: RetryOptions, base: RetryPolicy): RetryPolicy | null {
  if (wait === undefined && retryCount === undefined && retryDelay === undefined) return null

  const delay = retryDelay ?? base.retryDelay
  const retryDelayMax = Math.max(base.retryDelayMax, delay)
  // Most calls with options end here, so this path spreads no objects.
  if (wait !== undefined && retryCount === undefined) return { wait, retryDelay: delay, retryDelayMax }

  const delays = { retryDelay: delay, retryDelayMax }
  const limitTo = (count: number) => ({ count, totalDelay: sumOfDelays(count, delay, retryDelayMax) })

  if (retryCount !== undefined) {
    const retries = limitTo(retryCount)
    return { ...delays, retries, wait: wait ?? retries.totalDelay }
  }
  return base.retries ? { ...base, ...delays, retries: limitTo(base.retries.count) } : { ...base, ...delays }
}

/** The total of the first `count` delays of the engine's `RetryPolicy::backoff`, in milliseconds and without jitter. */
function sumOfDelays(count: number, firstDelay: number, maxDelay: number): number {
  let sum = 0
  let delay = firstDelay
  for (let retry = 0; retry < count; retry += 1) {
    if (delay >= maxDelay) return sum + (count - retry) * maxDelay
    sum += delay
    delay *= 2
  }
  return sum
}

/** Returns a copy of the request that waits for `wait` milliseconds. */
export function withWait(request: LockRequest, settings: Settings, wait: number): LockRequest {
  return { ...request, retry: { ...(request.retry ?? settings.retry), wait } }
}

/**
 * For how long a try-lock without a wait of its own keeps trying while nobody is known to hold the lock. Such a call
 * would rather do without the lock, so the period is finite even if the instance's `wait` is not. The addon raises
 * it to `MIN_OVERTIME_MS`.
 */
export function getTryPeriodMs({ outageWait, wait }: RetryPolicy): number {
  return outageWait ?? (wait === Infinity ? DEFAULT_RETRY.outageWait : wait)
}
