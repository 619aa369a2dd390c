// Tells `@OncePerTick` which tick of `@nestjs/schedule` has called a method, and which jobs cannot run once for each tick. This file does
// not load that package. It reads the metadata that the package's decorators write.

/** Values of `SCHEDULER_TYPE`. */
const CRON = 1
const INTERVAL = 3

/** The scheduler calls a job within this time after it has set `lastDate()`, unless the process is paused in between. */
const JUST_NOW_MS = 1000

/** For each object, the last tick that has called each of its jobs: when it fired, and when the next one was due. */
const lastTicks = new WeakMap()

/** How `@Cron`, `@Interval` and `@Timeout` mark a method. Undefined for other methods. */
export const schedulerOf = (method) =>
  typeof method === 'function' ? Reflect.getOwnMetadata?.('SCHEDULER_TYPE', method) : undefined

/**
 * Tells who has called a method. The first call after its cron job has fired is that tick, however late it comes, and any other call
 * is made by hand. If no cron job of the method is found, the caller may be any scheduler.
 *
 * @returns {{ by: 'tick' | 'hand' | 'unknown', next?: number, isLate?: boolean }} `next` is when the following tick is due, in
 *   ms since 1970. Until then, all processes compute the same time, so it identifies the tick
 */
export function callerOf(container, object, property) {
  const jobs = cronJobsOf(container, object?.[property])
  if (jobs.length === 0) return { by: 'unknown' }

  const firedAt = Math.max(...jobs.map((job) => job.lastDate()?.getTime() ?? 0))
  if (firedAt === 0) return { by: 'hand' }

  const next = jobs
    .find((job) => job.lastDate()?.getTime() === firedAt)
    .nextDate()
    .toMillis()
  const ticks = lastTicks.get(object) ?? new Map()
  const last = ticks.get(property) ?? { firedAt: 0 }
  lastTicks.set(object, ticks.set(property, { firedAt, next: firedAt > last.firedAt ? next : last.next }))

  // Jobs without a name are only known by their schedule. If several have the same, another one may call this method just before its
  // own tick does. Then both calls count as the tick, which must never run twice.
  const isLate = Date.now() - firedAt >= JUST_NOW_MS
  const isFirstCall = firedAt > last.firedAt
  const isTick = jobs.length === 1 ? isFirstCall : !isLate || (isFirstCall && next !== last.next)
  return isTick ? { by: 'tick', next, isLate } : { by: 'hand' }
}

/** The recurring jobs of `@Cron` that may belong to this method. */
function cronJobsOf(container, method) {
  if (schedulerOf(method) !== CRON) return []

  const cron = /** @type {any} */ (Reflect.getOwnMetadata('SCHEDULE_CRON_OPTIONS', method))
  const isIts = ([name, job]) => (cron.name === undefined ? job.cronTime.source === cron.cronTime : name === cron.name)
  return [...jobsIn(container)].flatMap((entry) => (isIts(entry) && !entry[1].cronTime.realDate ? [entry[1]] : []))
}

/** @returns {Iterable<[string, any]>} the jobs of `@Cron` by their names */
function jobsIn(container) {
  for (const { providers } of container?.values() ?? []) {
    for (const [token, { instance }] of providers) {
      // The application may have a class of its own with this name.
      const isRegistry = token?.name === 'SchedulerRegistry' && typeof instance?.getCronJobs === 'function'
      if (isRegistry) return instance.getCronJobs()
    }
  }
  return []
}

/**
 * Refuses jobs that `@OncePerTick` cannot run once for each tick.
 *
 * @param {{ plan: { property: string, key?: string, name: string }, provider: any, prototype: object }[]} methods those with `@OncePerTick`
 */
export function checkJobs(methods) {
  const jobs = new Map()
  for (const { plan, provider, prototype } of methods) {
    const { metatype: type } = provider
    const { property, key, name } = plan
    const method = type.prototype[property]
    const scheduler = schedulerOf(method)
    if (scheduler === undefined || method !== prototype[property]) continue // the class has another method instead
    const where = `${type.name}.${String(property)}`
    if (scheduler === INTERVAL) {
      const cure = "Use @Cron, like @Cron('*/10 * * * * *') for every ten seconds"
      throw new Error(`@OncePerTick() on ${where}: each process counts an @Interval from its own start. ${cure}`)
    }
    if (!provider.isDependencyTreeStatic()) {
      const cure = 'Move the job to a class that takes such providers from ModuleRef, with resolve()'
      throw new Error(
        `@OncePerTick() on ${where}: Nest runs no job of a class that needs a request-scoped provider. ${cure}`,
      )
    }
    if (key === undefined) continue // a function makes it for each call
    const id = JSON.stringify([name, key])
    const other = jobs.get(id) ?? where
    if (other !== where) {
      const cure = 'Give each job its own key'
      throw new Error(
        `@OncePerTick() on ${where}: ${other} has the same key, so each would skip the other's ticks. ${cure}`,
      )
    }
    jobs.set(id, where)
  }
}
