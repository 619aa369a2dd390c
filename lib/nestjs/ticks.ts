// How @OncePerTick lets only one process run each tick of a `@Cron` job.
//
// That takes two steps. A process first claims the tick on the nodes, which only one can do, however late the others
// are. It then takes the job's lock, which keeps the run from overlapping with an earlier tick or a manual call.

import { isOutage, RedlockClosedError } from '../errors/classes'
import { AcquireTrace, channels } from '../events/diagnostics'
import { MAX_TTL_MS } from '../options/options'
import { CLAIM, unwrapProxy } from '../runtime/symbols'
import { warnThrough } from '../runtime/warnings'
import { TICK_INFIX } from '../storage/key-layout'
import type { LockKey, WithLockOptions } from '../types'
import { asRealRedlock, closing, finishing, type ProvidedRedlock } from './discovery'
import type { Trigger } from './schedule'

/** One call of a method with @OncePerTick. */
interface JobCall {
  readonly redlock: ProvidedRedlock
  readonly key: LockKey
  readonly ttl: number
  /** Names the method in messages. */
  readonly where: string
  /** Whether the method has started. */
  hasStarted(): boolean
  /** Runs the method unless its lock is held. */
  tryWithLock(overrides?: WithLockOptions): Promise<unknown>
}

/** Resolves with the result of the method, or with undefined if the call was skipped. */
export async function runOncePerTick(call: JobCall, trigger: Trigger): Promise<unknown> {
  if (trigger.kind === 'manual') return runAlone(call, 'a direct call')

  // The tick is not claimed yet, so it is left to the processes that go on running. An unknown caller may be
  // a request, though, whose call nobody repeats.
  if (finishing.has(unwrapProxy(call.redlock))) {
    return trigger.kind === 'tick' ? undefined : skip(call, 'a call', 'the application is shutting down')
  }

  // Without a claim, only a lock that lasts for its whole ttl keeps other processes from repeating the run.
  if (trigger.kind === 'unknown') return call.tryWithLock()
  const isClaimed = await claimTick(call, trigger.nextTickAt)
  if (isClaimed === undefined) return call.tryWithLock()

  // Losing a tick to another process is normal. A late call is logged, though, because it looks just like a manual call
  // after the scheduler has left out a tick.
  if (!isClaimed) return trigger.isLate ? skip(call, 'a late call', 'another process has run its tick') : undefined

  // By now, the claim of another process would have expired.
  if (Date.now() >= trigger.nextTickAt + call.ttl) {
    return skip(call, 'a tick', 'it is too old to tell whether another process has run it')
  }

  try {
    return await runAlone(call, 'a tick')
  } catch (error) {
    if (call.hasStarted() || !isShutdown(error, call.redlock)) throw error
    return skip(call, 'a tick', 'the application is shutting down')
  }
}

/** Whether a call was cut off by the shutdown of its application. */
export function isShutdown(error: unknown, redlock: ProvidedRedlock): boolean {
  return error instanceof RedlockClosedError && closing.has(unwrapProxy(redlock))
}

/** No other process repeats a claimed tick or a manual call, so its lock can end with the method. */
async function runAlone(call: JobCall, subject: string): Promise<unknown> {
  const result = await call.tryWithLock({ holdForTtl: false })
  return call.hasStarted() ? result : skip(call, subject, 'another run still holds its lock')
}

/**
 * Resolves with true for the first call among all processes, and with false for the others. It resolves with undefined
 * if the tick cannot be recorded: the instance is a test's mock, or it has a fallback and too few nodes can vote.
 *
 * The claim is a lock that is held until the next run is due, and for another `ttl` because the clocks of the processes
 * differ. Restarted nodes may forget it, since the restart guard protects it only as far as the job's own lock.
 *
 * @param nextTickAt When the next run is due, in milliseconds since the Unix epoch. This identifies the current run.
 */
async function claimTick({ redlock, key, ttl }: JobCall, nextTickAt: number): Promise<boolean | undefined> {
  // While a job is being renamed, it has both its old and its new key, and the run must be unclaimed under each.
  const keys = [...new Set([key].flat())].map((name) => `${name}${TICK_INFIX}${nextTickAt}`)

  // A run that ends at its claim is published under the key of the job. Any other is published when it takes its lock.
  const traced = { key: typeof key === 'string' ? key : Object.freeze([...key]), ttl, limit: 1, shared: false }
  const trace = channels.acquire.hasSubscribers ? new AcquireTrace(unwrapProxy(redlock), traced) : null

  try {
    const claimTtl = Math.min(nextTickAt - Date.now() + ttl, MAX_TTL_MS)
    const isClaimed = await asRealRedlock(redlock)?.[CLAIM](keys, claimTtl, ttl)
    if (isClaimed === false) trace?.skipped()
    return isClaimed
  } catch (error) {
    if (redlock.hasFallback === true && isOutage(error)) return undefined

    trace?.failed(error, null)
    throw error
  }
}

function skip({ redlock, where }: JobCall, subject: string, reason: string): undefined {
  warnThrough(redlock, 'SKIPPED', `${subject} of ${where} was skipped, because ${reason}`)
}
