// What @OncePerTick needs to know about `@nestjs/schedule`: which tick has called a method, and which jobs cannot run
// once per tick at all. This file does not load that package. It reads the metadata that the package's decorators
// write, and its registry of jobs.

import type { ModulesContainer } from '@nestjs/core'
import type { TickMethod } from './declarations'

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

/** When each job had last fired at the previous call of its method, in milliseconds since 1970. */
const seenFirings = new WeakMap<CronJob, number>()

/**
 * For each application, the jobs without a name, by their schedule. They are remembered, because the application
 * may add a job with the same schedule later.
 */
const unnamedJobs = new WeakMap<SchedulerRegistry, Map<unknown, CronJob>>()

/** Returns the mark that `@Cron`, `@Interval` or `@Timeout` has left on a method, or undefined for other methods. */
export function getSchedulerType(method: unknown): number | undefined {
  return typeof method === 'function' ? Reflect.getOwnMetadata?.('SCHEDULER_TYPE', method) : undefined
}

function getCronOptions(method: unknown): CronOptions | undefined {
  return Reflect.getOwnMetadata('SCHEDULE_CRON_OPTIONS', method as object)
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
  const job = findCronJob(registry, object, property)
  if (job === undefined) return { kind: hasAnyJobFired(registry) ? 'unknown' : 'manual' }

  const firedAt = job.lastDate()?.getTime() ?? 0
  if (firedAt === (seenFirings.get(job) ?? 0)) return { kind: 'manual' }

  seenFirings.set(job, firedAt)
  return { kind: 'tick', nextTickAt: job.nextDate().toMillis(), isLate: Date.now() - firedAt >= MAX_CALL_DELAY_MS }
}

/**
 * Returns the recurring job of a method with `@Cron`, if Nest has registered it.
 *
 * @throws {Error} if the job has no name, and its schedule does not tell it from the others
 */
function findCronJob(registry: SchedulerRegistry, object: object, property: PropertyKey): CronJob | undefined {
  const { name, cronTime } = getCronOptions(getMethod(object, property)) ?? {}
  const recurring = new Map([...registry.getCronJobs()].filter(([, job]) => !job.cronTime.realDate))
  if (name !== undefined) return recurring.get(name)

  const known = unnamedJobs.get(registry) ?? new Map<unknown, CronJob>()
  const knownJob = known.get(cronTime)
  if (knownJob !== undefined && [...recurring.values()].includes(knownJob)) return knownJob

  const [job, anotherJob] = [...recurring.values()].filter((candidate) => candidate.cronTime.source === cronTime)
  if (anotherJob !== undefined) {
    const where = `${object.constructor.name}.${String(property)}`
    const hint = `Give it a name, like @Cron('${cronTime}', { name: '${where}' })`
    throw new Error(`@OncePerTick() on ${where}: another job has the same schedule, and this one has no name. ${hint}`)
  }

  if (job !== undefined) unnamedJobs.set(registry, known.set(cronTime, job))
  return job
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

/** Throws if one of these methods is a job that `@OncePerTick` cannot run once per tick. */
export function validateJobs(methods: TickMethod[]): void {
  const jobsByKey = new Map<string, string>()
  const jobsByName = new Map<string, string>()

  for (const { declaration, provider, ownPrototype, prototype } of methods) {
    const { property, key, redlockName } = declaration
    const method = getMethod(ownPrototype, property)
    const schedulerType = getSchedulerType(method)
    const isOverridden = method !== getMethod(prototype, property)
    if (schedulerType === undefined || isOverridden) continue

    const where = `${ownPrototype.constructor.name}.${String(property)}`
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

    const jobName = getCronOptions(method)?.name
    const namesake = jobName === undefined ? where : getOrInsert(jobsByName, jobName, where)
    if (namesake !== where) {
      const hint = 'Give each class a method of its own, whose @Cron has another name'
      throw new Error(
        `@OncePerTick() on ${where}: ${namesake} has the same name, so Nest runs only one of them. ${hint}`,
      )
    }

    // A key that a function computes for each call cannot be compared in advance.
    if (key === undefined) continue

    const otherJob = getOrInsert(jobsByKey, JSON.stringify([redlockName, key]), where)
    if (otherJob !== where) {
      const hint = 'Give each job its own key'
      throw new Error(
        `@OncePerTick() on ${where}: ${otherJob} has the same key, so each would skip the other's ticks. ${hint}`,
      )
    }
  }
}

function getOrInsert(map: Map<string, string>, key: string, value: string): string {
  const result = map.get(key) ?? value
  map.set(key, result)
  return result
}

/** Throws if this method is a job that needs a name. Nest must have registered its jobs by now. */
export function validateJobName(container: ModulesContainer, object: object, property: PropertyKey): void {
  const registry = findSchedulerRegistry(container)
  if (registry && getSchedulerType(getMethod(object, property)) === CRON) findCronJob(registry, object, property)
}
