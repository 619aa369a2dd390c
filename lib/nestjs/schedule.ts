// What @OncePerTick needs to know about `@nestjs/schedule`: which tick has called a method, and which jobs cannot run
// once per tick at all. This file does not load that package. It reads the metadata that the package's decorators
// write, and its registry of jobs.

import type { ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import type { LockedMethod } from './locked-method'

/** Two values of the package's enum `SchedulerType`. */
const CRON = 1
const INTERVAL = 3

/** The scheduler calls a job within this time of setting its `lastDate()`, unless the process is paused in between. */
const MAX_CALL_DELAY_MS = 1000

/** What this file needs of a `CronJob` of the package `cron`. */
interface CronJob {
  /** `realDate` is true for a job that runs once, at a fixed date. */
  cronTime: { source: unknown; realDate: boolean }
  lastDate(): Date | null | undefined
  nextDate(): { toMillis(): number }
}

interface SchedulerRegistry {
  getCronJobs(): Map<string, CronJob>
}

/** The metadata that `@Cron` puts on a method. */
interface CronOptions {
  name?: string
  cronTime: unknown
}

/** What has called a method. */
export type Trigger =
  | Tick
  /** The method has a cron job, but other code has called it. */
  | { kind: 'manual' }
  /** No cron job of the method was found, so the caller may be any scheduler. */
  | { kind: 'unknown' }

interface Tick {
  kind: 'tick'
  /**
   * When the following tick is due, in milliseconds since 1970. Until that moment, all processes compute the same
   * value, so it identifies the tick.
   */
  nextTickAt: number
  /** Whether the call came noticeably later than the job fired. */
  isLate: boolean
}

/** The most recent tick that was seen at a call of a method. Both times are in milliseconds since 1970. */
interface LastTick {
  firedAt: number
  nextTickAt: number | undefined
}

const NO_TICK: LastTick = { firedAt: 0, nextTickAt: undefined }

/** For each object, the last tick of each of its methods. */
const lastTicks = new WeakMap<object, Map<PropertyKey, LastTick>>()

/** Returns the mark that `@Cron`, `@Interval` or `@Timeout` has left on a method, or undefined for other methods. */
export function getSchedulerType(method: unknown): number | undefined {
  return typeof method === 'function' ? Reflect.getOwnMetadata?.('SCHEDULER_TYPE', method) : undefined
}

/** Reads a method by its name. `object` may be the `this` of a method that was called without one. */
export function getMethod(object: object | undefined, property: PropertyKey): unknown {
  return (object as Record<PropertyKey, unknown> | undefined)?.[property]
}

/**
 * Works out what has called a method, and must be called once for each call. The first call after the method's cron job
 * has fired counts as that tick, however late it comes, and any other call counts as a manual one.
 */
export function identifyTrigger(
  container: ModulesContainer | undefined,
  object: object,
  property: PropertyKey,
): Trigger {
  const method = getMethod(object, property)
  const registry = getSchedulerType(method) === CRON ? findSchedulerRegistry(container) : undefined
  if (registry === undefined) return { kind: 'unknown' }

  // Nest registers its jobs late in the start-up. Until any job has fired, the caller cannot be one.
  const jobs = findCronJobs(registry, method as object)
  if (jobs.length === 0) return { kind: hasAnyJobFired(registry) ? 'unknown' : 'manual' }

  const firedAt = Math.max(...jobs.map((job) => job.lastDate()?.getTime() ?? 0))
  const firedJob = jobs.find((job) => job.lastDate()?.getTime() === firedAt)
  if (firedAt === 0 || firedJob === undefined) return { kind: 'manual' }

  const nextTickAt = firedJob.nextDate().toMillis()
  const ticks = lastTicks.get(object) ?? new Map<PropertyKey, LastTick>()
  const last = ticks.get(property) ?? NO_TICK
  const isFirstCall = firedAt > last.firedAt
  ticks.set(property, { firedAt, nextTickAt: isFirstCall ? nextTickAt : last.nextTickAt })
  lastTicks.set(object, ticks)

  // A job without a name can only be recognized by its schedule. If several jobs have the same one, another of them may
  // call this method just before its own job does. Both calls then count as the tick, because a tick must never run
  // twice.
  const isLate = Date.now() - firedAt >= MAX_CALL_DELAY_MS
  const isTick = jobs.length === 1 ? isFirstCall : !isLate || (isFirstCall && nextTickAt !== last.nextTickAt)
  return isTick ? { kind: 'tick', nextTickAt, isLate } : { kind: 'manual' }
}

/** Returns the recurring jobs of `@Cron` that may belong to this method. */
function findCronJobs(registry: SchedulerRegistry, method: object): CronJob[] {
  const options: CronOptions = Reflect.getOwnMetadata('SCHEDULE_CRON_OPTIONS', method)
  const jobs: CronJob[] = []
  for (const [name, job] of registry.getCronJobs()) {
    const isMatch = options.name === undefined ? job.cronTime.source === options.cronTime : name === options.name
    if (isMatch && !job.cronTime.realDate) jobs.push(job)
  }
  return jobs
}

function hasAnyJobFired(registry: SchedulerRegistry): boolean {
  return [...registry.getCronJobs().values()].some((job) => job.lastDate())
}

function findSchedulerRegistry(container: ModulesContainer | undefined): SchedulerRegistry | undefined {
  for (const { providers } of container?.values() ?? []) {
    for (const [token, { instance }] of providers) {
      // The name alone is not enough, since the application may have a class of its own with this name.
      if (typeof token === 'function' && token.name === 'SchedulerRegistry' && hasCronJobs(instance)) return instance
    }
  }
  return undefined
}

function hasCronJobs(instance: unknown): instance is SchedulerRegistry {
  return typeof (instance as Partial<SchedulerRegistry> | undefined)?.getCronJobs === 'function'
}

/** A method with `@OncePerTick`, as one provider of the application has it. */
export interface TickMethod {
  declaration: LockedMethod
  provider: InstanceWrapper
  /** The prototype that declares the method, which may be that of a base class of the provider. */
  prototype: object
}

/** Throws if one of these methods is a job that `@OncePerTick` cannot run once per tick. */
export function validateJobs(methods: TickMethod[]): void {
  const jobsByKey = new Map<string, string>()

  for (const { declaration, provider, prototype } of methods) {
    const { property, key, name } = declaration
    const method = getMethod(provider.metatype?.prototype, property)
    const schedulerType = getSchedulerType(method)
    const isOverridden = method !== getMethod(prototype, property)
    if (schedulerType === undefined || isOverridden) continue

    const where = `${provider.metatype?.name}.${String(property)}`
    if (schedulerType === INTERVAL) {
      const hint = "Use @Cron, like @Cron('*/10 * * * * *') for every ten seconds"
      throw new Error(`@OncePerTick() on ${where}: each process counts an @Interval from its own start. ${hint}`)
    }
    if (!provider.isDependencyTreeStatic()) {
      const hint = 'Move the job to a class that takes such providers from ModuleRef, with resolve()'
      throw new Error(
        `@OncePerTick() on ${where}: Nest runs no job of a class that needs a request-scoped provider. ${hint}`,
      )
    }

    // A key that a function computes for each call cannot be compared in advance.
    if (key === undefined) continue

    const id = JSON.stringify([name, key])
    const otherJob = jobsByKey.get(id) ?? where
    if (otherJob !== where) {
      const hint = 'Give each job its own key'
      throw new Error(
        `@OncePerTick() on ${where}: ${otherJob} has the same key, so each would skip the other's ticks. ${hint}`,
      )
    }
    jobsByKey.set(id, where)
  }
}
