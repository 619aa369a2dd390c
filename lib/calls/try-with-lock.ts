// `tryWithLock()`: runs the callback under the lock, or skips it because another call is doing the work.
//
// A refusal alone does not prove that anybody holds the lock. For example, three processes may each get the vote of one
// node, and if all three skipped the work, it would never be done. So a call is skipped only once a quorum of nodes
// names the same holder. Until then it retries, with exponential backoff and full jitter.

import type { Client } from '../engine/client'
import { clearSplitVote, isConfirmedContention, isSplitVote, QuorumUnavailableError } from '../errors/classes'
import { closedError } from '../errors/messages'
import { quorumNamesHolder } from '../errors/votes'
import { channels, traceWithLock } from '../events/diagnostics'
import type { Lock } from '../lock/lock'
import { DEFAULT_RETRY, type LockRequest, type RetryPolicy } from '../options/options'
import type { PendingCalls } from './pending-calls'

/** A call whose outcome is inconclusive keeps retrying for at least this long. */
const MIN_RETRY_PERIOD_MS = 1000

/**
 * The upper bound of the delay between two attempts doubles from the first of these values to the second. The actual
 * delay is random, so that one of the competing calls eventually has the nodes to itself.
 */
const INITIAL_BACKOFF_MS = 4
const MAX_BACKOFF_MS = 200

type Callback<T> = (lock: Lock) => T | PromiseLike<T>

/**
 * Resolves with the result of `fn`, or with undefined if another call holds the lock.
 *
 * @param pending tracks the call between its attempts, so that its signal and `close()` can end it there too
 * @param waitsForHolder whether the call has a wait of its own. Otherwise it never waits for a holder, and the wait of
 * the instance only applies while too few nodes can vote
 * @param attempt runs a callback under the lock, without publishing a diagnostics message
 */
export async function runOrSkip<T>(
  client: Client,
  pending: PendingCalls,
  request: LockRequest,
  fn: Callback<T>,
  waitsForHolder: boolean,
  attempt: (request: LockRequest, callback: Callback<T>) => Promise<T>,
): Promise<T | undefined> {
  const { clock, settings } = client

  // Once `fn` has started, every error is its own. Even a contention error then comes from some other lock.
  let hasStarted = false
  const start = (lock: Lock) => {
    hasStarted = true
    return fn(lock)
  }

  const isInconclusive = (error: unknown) =>
    isSplitVote(error) || (!waitsForHolder && error instanceof QuorumUnavailableError)

  const retryUntilConclusive = async (callback: Callback<T>): Promise<T> => {
    const singleAttempt = { ...request, retry: { ...(request.retry ?? settings.retry), wait: 0 } }
    let nextRequest = waitsForHolder ? request : singleAttempt

    // For a call with its own wait, the retry period begins only when that wait has ended inconclusively.
    let deadline = waitsForHolder ? undefined : clock.now() + getRetryPeriodMs(settings.retry)

    for (let backoffMs = INITIAL_BACKOFF_MS; ; backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS)) {
      try {
        return await attempt(nextRequest, callback)
      } catch (error) {
        if (hasStarted || !isInconclusive(error)) throw error
        deadline ??= clock.now() + MIN_RETRY_PERIOD_MS

        if (isSplitVote(error) && (await pending.run(request, () => confirmHolder(client, request)))) {
          clearSplitVote(error)
          throw error
        }
        if (clock.now() >= deadline) throw error
      }

      const delayMs = Math.ceil(backoffMs * Math.random())
      await pending.run(request, () => new Promise<void>((resolve) => clock.after(delayMs, resolve)))
      if (client.isClosing) throw closedError('lock', request.key)
      nextRequest = singleAttempt
    }
  }

  try {
    if (channels.acquire.hasSubscribers)
      return await traceWithLock(client.redlock, request, start, retryUntilConclusive)
    return await retryUntilConclusive(start)
  } catch (error) {
    if (!hasStarted && isConfirmedContention(error)) return undefined
    throw error
  }
}

/**
 * How long a call without a wait of its own keeps retrying. Such a call would rather do without the lock, so the period
 * is finite even if the instance's `wait` is not.
 */
function getRetryPeriodMs({ outageWait, wait }: RetryPolicy): number {
  const periodMs = outageWait ?? (wait === Infinity ? DEFAULT_RETRY.outageWait : wait)
  return Math.max(periodMs, MIN_RETRY_PERIOD_MS)
}

/**
 * Whether a quorum of nodes names the same holder for one of the keys. An attempt may end before the slow nodes have
 * named the holder, whereas an inspection waits for them.
 */
async function confirmHolder(client: Client, request: LockRequest): Promise<boolean> {
  // An inspection sees only one permit of a semaphore, and the others may be free.
  if (request.callOptions.limit > 1) return false

  for (const key of [request.keys ?? request.key].flat()) {
    const inspections = await client.inspect(key)
    const votes = inspections.map(({ id, shared }) => ({ holder: shared ? `${id} shared` : id }))
    if (quorumNamesHolder(votes, client.settings.native.quorum)) return true
  }
  return false
}
