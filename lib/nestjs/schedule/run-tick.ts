// What a process does when the scheduler fires a job of @DistributedCron.
//
// It first claims the tick on the nodes, which only one process can do, however late the others are. The winner then
// takes the job's lock, which keeps the run from overlapping with an earlier one.

import type { ModulesContainer } from '@nestjs/core'
import { SchedulerRegistry } from '@nestjs/schedule'
import { isOutage, RedlockClosedError } from '../../errors/classes'
import { AcquireTrace, channels } from '../../events/diagnostics'
import { rejectLazyResult } from '../../lock/lazy-result'
import { MAX_TTL_MS } from '../../options/options'
import { CLAIM, unwrapProxy } from '../../runtime/symbols'
import { warnThrough } from '../../runtime/warnings'
import { TICK_INFIX } from '../../storage/key-layout'
import type { Job } from '../declarations'
import {
  asRealRedlock,
  closing,
  findContainers,
  findInstance,
  type ProvidedRedlock,
  resolveRedlock,
  resolveTtl,
  validateJobs,
} from '../discovery'
import { callWithLockContext } from '../lock-context'
import { findTick, type Tick } from './find-tick'

/** How far the clocks of the processes may be apart. */
const MAX_CLOCK_SKEW_MS = 60_000

type Claim =
  | 'won'
  | 'lost'
  /** The tick was unclaimed, but an earlier claim could have expired by now. */
  | 'too late'
  /** The instance is a test's mock, or it has a fallback and too few nodes can vote. */
  | 'impossible'

/** Calls the job's method on `object`, unless this process has to skip the tick. */
export async function runTick(job: Job, object: object): Promise<void> {
  const { decorator, where, property, key, maxHold } = job
  const callMethod = (): unknown => Reflect.get(object, property).call(object)
  if (!job.isEnabled()) return void (await callMethod())

  // If a tick is due while Nest sets the job up, it fires just before the job is in the registry.
  await Promise.resolve()

  const redlock = resolveRedlock(object, job.redlockName, `${decorator} on ${where}`)
  const isShuttingDown = () => closing.has(unwrapProxy(redlock))
  if (isShuttingDown()) return

  const [container] = findContainers(object) as [ModulesContainer]
  validateJobs(container)

  const tick = findTick(getCronJob(container, job))
  if (tick === undefined) return

  let claim: Claim | undefined
  let hasStarted = false
  const run = async (): Promise<unknown> => {
    hasStarted = true
    return rejectLazyResult(await callMethod(), `the result of ${where}`)
  }
  const warnOfSkip = (reason: string) =>
    warnThrough(redlock, 'SKIPPED', `a tick of ${where} was skipped, because ${reason}`)

  try {
    claim = await claimTick(redlock, job, tick)
    if (claim === 'lost') return
    if (claim === 'too late') return warnOfSkip('it is too old to tell whether another process has run it')

    // Without a claim, only a lock that lasts for its whole ttl keeps other processes from repeating the run.
    const options = { maxHold, holdForTtl: claim === 'impossible' }
    await callWithLockContext({ redlock, key, options, where }, run, (callback) =>
      redlock.tryWithLock(key, resolveTtl(job, redlock), callback, options),
    )
    if (claim === 'won' && !hasStarted) warnOfSkip('another run still holds its lock')
  } catch (error) {
    // The scheduler logs every rejection as an error, but a tick that the shutdown has cut off is not one.
    const isCutOff = !hasStarted && error instanceof RedlockClosedError && isShuttingDown()
    if (!isCutOff) throw error
    if (claim === 'won') warnOfSkip('the application is shutting down')
  }
}

/** The schedule is read from the registry at each tick, because the application may have changed it there. */
function getCronJob(container: ModulesContainer, { decorator, where, name }: Job) {
  const registry = findInstance<SchedulerRegistry>(container, SchedulerRegistry)
  if (registry !== undefined) return registry.getCronJob(name)

  throw new Error(
    `${decorator} on ${where}: the application has no SchedulerRegistry of the @nestjs/schedule that quorlock has loaded`,
  )
}

/**
 * The claim is a lock that outlasts the time in which any process takes this tick for the current one. Restarted nodes
 * may forget it, since the restart guard protects it only as far as the job's own lock.
 */
async function claimTick(redlock: ProvidedRedlock, job: Job, { dueAt, nextDueAt }: Tick): Promise<Claim> {
  const realRedlock = asRealRedlock(redlock)
  if (realRedlock === undefined) return 'impossible'

  const { key } = job
  const ttl = resolveTtl(job, redlock)
  const claimTtl = Math.min(nextDueAt - dueAt + 2 * MAX_CLOCK_SKEW_MS, MAX_TTL_MS)

  // A tick that ends at its claim is published under the key of the job. Any other is published when it takes its lock.
  const traced = { key, ttl, limit: 1, shared: false }
  const trace = channels.acquire.hasSubscribers ? new AcquireTrace(unwrapProxy(redlock), traced) : null

  try {
    const isWon = await realRedlock[CLAIM](`${key}${TICK_INFIX}${dueAt}`, claimTtl, ttl)
    if (isWon && Date.now() < dueAt + claimTtl - MAX_CLOCK_SKEW_MS) return 'won'

    trace?.skipped()
    return isWon ? 'too late' : 'lost'
  } catch (error) {
    if (redlock.hasFallback === true && isOutage(error)) return 'impossible'

    trace?.failed(error, null)
    throw error
  }
}
