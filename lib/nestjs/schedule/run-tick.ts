// What a process does when the scheduler fires a job of @DistributedCron.
//
// It first claims the tick on the nodes, which only one process can do, however late the others are. The winner then
// takes the job's lock, which keeps the run from overlapping with an earlier one.

import type { InjectionToken } from '@nestjs/common'
import type { ModulesContainer } from '@nestjs/core'
import { SchedulerRegistry } from '@nestjs/schedule'
import { isOutage, RedlockClosedError } from '../../errors/classes'
import { AcquireTrace, channels } from '../../events/diagnostics'
import { rejectLazyResult } from '../../lock/lazy-result'
import { MAX_TTL_MS } from '../../options/table'
import { getControl } from '../../runtime/control'
import { warnThrough } from '../../runtime/warnings'
import { TICK_INFIX } from '../../storage/key-layout'
import type { Lock, WithLockOptions } from '../../types'
import type { Job } from '../declarations'
import { listProviders, type ProvidedRedlock, resolveRedlock, resolveTtl } from '../discovery'
import { findProviders } from '../find-providers'
import { trackTick, validateJobs } from '../jobs'
import { callWithLockContext } from '../lock-context'
import { isShuttingDown } from '../shared-state'
import { describeHeldLock } from './describe-holder'
import { findTick, type Tick } from './find-tick'
import type { OwnTicks } from './own-ticks'

/** How far the clocks of the processes may be apart. */
const MAX_CLOCK_SKEW_MS = 60_000

/** A job, as one object of this process runs it. */
interface OwnJob extends Job {
  /**
   * We apply this option in place of the scheduler, which would also hold up a shutdown for as long as the job runs,
   * whatever `shutdownTimeout` says.
   */
  readonly waitForCompletion: boolean
  readonly ownTicks: OwnTicks
}

type Claim =
  | 'won'
  | 'lost'
  /** The tick was unclaimed, but an earlier claim could have expired by now. */
  | 'too late'
  /** The instance is a test's mock, or it has a fallback and too few nodes can vote. */
  | 'impossible'

/** Calls the job's method on `object`, unless this process has to skip the tick. */
export async function runTick(job: OwnJob, object: object): Promise<void> {
  const { ownTicks } = job
  const mustSkip = () => job.waitForCompletion && ownTicks.isBusy
  const callMethod = (): unknown => Reflect.get(object, job.property).call(object)
  if (!job.isEnabled()) return mustSkip() ? undefined : ownTicks.track(Date.now(), callMethod)

  // If a tick is due while Nest sets the job up, it fires just before the job is in the registry.
  await Promise.resolve()

  const { container, redlock } = resolveRedlock(object, job.redlockName, `${job.decorator} on ${job.where}`)
  if (isShuttingDown(container)) return
  validateJobs(container)

  const tick = findCurrentTick(container, job)
  if (tick === undefined) return
  if (mustSkip()) return warnOfOwnRun(redlock, job, tick)

  await ownTicks.track(tick.dueAt, (onStart) =>
    runOnce(container, redlock, job, tick, (lock) => {
      onStart(lock)
      return callMethod()
    }),
  )
}

/** For a skip that no other process may notice. Does nothing unless an earlier tick of this process is the reason. */
function warnOfOwnRun(redlock: ProvidedRedlock, job: OwnJob, { dueAt }: Tick): void {
  const { where, waitForCompletion, ownTicks } = job
  const earlier = ownTicks.listEarlier(dueAt).find(({ lock }) => waitForCompletion || lock?.isHeld)
  if (earlier === undefined || !ownTicks.isFirstReport(dueAt)) return

  const state = earlier.hasStarted ? `running. ${formatRemedy(job)}` : 'waiting for its lock'
  warnOfSkip(redlock, where, `this process's tick of ${new Date(earlier.dueAt).toISOString()} is still ${state}`)
}

function formatRemedy({ waitForCompletion, maxHold }: OwnJob): string {
  const remedy = "If it hangs, restart this process. To prevent that, give the job's requests a timeout"
  if (waitForCompletion) return `${remedy}, or use a maxHold without waitForCompletion`
  return maxHold === Infinity ? `${remedy}, or the job a maxHold` : remedy
}

function warnOfSkip(redlock: ProvidedRedlock, where: string, reason: string): void {
  warnThrough(redlock, 'SKIPPED', `a tick of ${where} was skipped, because ${reason}`)
}

/**
 * The schedule is read at each tick, because the application may have changed it in the registry. There is a registry
 * for each import of `ScheduleModule.forRoot()`, and the job of any of them may have fired.
 */
function findCurrentTick(container: ModulesContainer, { decorator, where, name }: Job): Tick | undefined {
  const registries = findProviders(container, SchedulerRegistry, () => listRegistryClasses(container))
  const cronJobs = registries.flatMap(({ instance }) => (instance as SchedulerRegistry).getCronJobs().get(name) ?? [])
  if (cronJobs.length === 0) {
    const hint = 'If you have not removed it, the application may use a second copy of @nestjs/schedule'
    throw new Error(
      `${decorator} on ${where}: the job must stay in the SchedulerRegistry under its name, "${name}". ${hint}`,
    )
  }

  const ticks = cronJobs.flatMap((cronJob) => findTick(cronJob) ?? [])
  return ticks.sort((a, b) => a.dueAt - b.dueAt).at(-1)
}

function listRegistryClasses(container: ModulesContainer): InjectionToken[] {
  const tokens = new Set(listProviders(container).map(({ token }) => token))
  return [...tokens].filter(isRegistryClass)
}

/**
 * The application may have another copy of the scheduler than quorlock has loaded, which fires our jobs all the same.
 */
function isRegistryClass(token: unknown): boolean {
  return typeof token === 'function' && token.name === SchedulerRegistry.name && 'getCronJobs' in token.prototype
}

async function runOnce(
  container: ModulesContainer,
  redlock: ProvidedRedlock,
  job: OwnJob,
  tick: Tick,
  callMethod: (lock: Lock) => unknown,
): Promise<void> {
  const { where, key, maxHold } = job
  const warn = (reason: string) => warnOfSkip(redlock, where, reason)

  const tracked = trackTick(container, job)
  let hasStarted = false
  const run = async (lock: Lock): Promise<unknown> => {
    hasStarted = true
    tracked.onStart()
    return rejectLazyResult(await callMethod(lock), `the result of ${where}`)
  }
  const tryToRun = (ttl: number, options: WithLockOptions) =>
    callWithLockContext({ redlock, key, options, where }, run, (callback) =>
      redlock.tryWithLock(key, ttl, callback, options),
    )

  try {
    const ttl = resolveTtl(job, redlock)

    switch (await claimTick(redlock, job, tick)) {
      case 'won':
        await tryToRun(ttl, { maxHold })
        if (!hasStarted) warn(`another run still holds its lock ${await describeHeldLock(redlock, key)}`)
        break
      case 'lost':
        break
      case 'too late':
        warn('it is too old to tell whether another process has run it')
        break
      case 'impossible':
        // Only the lock can keep a late process from repeating the run. It has to be gone before the next tick.
        await tryToRun(Math.min(ttl, (tick.nextDueAt - tick.dueAt) / 2), { maxHold, holdForTtl: true })
        // If another process has the lock, it may well be running this very tick.
        if (!hasStarted) warnOfOwnRun(redlock, job, tick)
    }
  } catch (error) {
    // The scheduler logs every rejection as an error, but a shutdown is not one.
    const isCutOff = !hasStarted && error instanceof RedlockClosedError && isShuttingDown(container)
    if (!isCutOff) throw error
    warn('the application is shutting down')
  } finally {
    tracked.onEnd()
  }
}

/**
 * The claim is a lock that outlasts the time in which any process takes this tick for the current one. Restarted nodes
 * may forget it, since the restart guard protects it only as far as the job's own lock.
 */
async function claimTick(redlock: ProvidedRedlock, job: Job, { dueAt, nextDueAt }: Tick): Promise<Claim> {
  const control = getControl(redlock)
  if (control === undefined) return 'impossible'

  const { key } = job
  const ttl = resolveTtl(job, redlock)
  const claimTtl = Math.min(nextDueAt - dueAt + 2 * MAX_CLOCK_SKEW_MS, MAX_TTL_MS)

  // A tick that ends at its claim is published under the key of the job. Any other is published when it takes its lock.
  const traced = { key, ttl, limit: 1, shared: false }
  const trace = channels.acquire.hasSubscribers ? new AcquireTrace(control.subject, traced) : null

  try {
    const isWon = await control.claim(`${key}${TICK_INFIX}${dueAt}`, claimTtl, ttl)
    if (isWon && Date.now() < dueAt + claimTtl - MAX_CLOCK_SKEW_MS) return 'won'

    trace?.skipped(1, undefined)
    return isWon ? 'too late' : 'lost'
  } catch (error) {
    if (redlock.hasFallback === true && isOutage(error)) return 'impossible'

    trace?.failed(error, null)
    throw error
  }
}
