// What RedlockModule does for the jobs of @DistributedCron: it checks them at start-up, and waits for their ticks at
// shutdown. Unlike the folder `schedule`, this file does not load `@nestjs/schedule`.

import { MetadataScanner, type ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import { callListener } from '../events/emitter'
import { systemClock, withTimeout } from '../runtime/clock'
import type { Job } from './declarations'
import { getDeclarations, getPrototype, hasRandomName, listProviders } from './discovery'
import type { WriteLog } from './logger'
import { getApplicationState } from './shared-state'

/** Follows the name of a job's method in the name of the method that the scheduler calls. */
export const TICK_SUFFIX = ' (tick)'

/** The decorators that `@DistributedCron` takes the place of, and the metadata in which each stores its options. */
const SCHEDULE_METADATA = { '@Cron': 'SCHEDULE_CRON_OPTIONS', '@Interval': 'SCHEDULE_INTERVAL_OPTIONS' }

/** A shutdown that has waited this long for a job says so, because it may be killed before it can log anything else. */
const SLOW_SHUTDOWN_MS = 1000

const containersWithValidJobs = new WeakSet<ModulesContainer>()

/**
 * Throws if Nest would leave out a job, or run it on every process. Without RedlockModule, the first tick has to check
 * that.
 */
export function validateJobs(container: ModulesContainer): void {
  if (containersWithValidJobs.has(container)) return

  // An alias provides the same object again.
  const providers = [...new Map(listProviders(container).map((it) => [it.instance ?? it, it])).values()]
  let cronMethodsByName: Map<string | undefined, ScheduledMethod[]> | undefined

  for (const provider of providers) {
    const jobs = getJobs(provider)
    if (jobs.length === 0) continue

    // This reads every method of the application, so it is done only once, and only if there is a job.
    cronMethodsByName ??= Map.groupBy(providers.flatMap(listCronMethods), ({ options }) => options.name)
    const nestDecorators = findNestDecorators(provider)

    for (const { decorator, where, name, property } of jobs) {
      if (!provider.isDependencyTreeStatic()) {
        const hint = 'Move the job to a class that takes such providers from ModuleRef, with resolve()'
        throw new Error(
          `${decorator} on ${where}: Nest runs no job of a class that needs a request-scoped provider. ${hint}`,
        )
      }

      const keptDecorator = nestDecorators.get(property)
      if (keptDecorator !== undefined) {
        const hint = `Remove ${keptDecorator}, or use two methods if you want both schedules`
        throw new Error(
          `${decorator} on ${where}: the method also has ${keptDecorator}, which runs it on every instance. ${hint}`,
        )
      }

      // Before version 12, the scheduler silently drops one of two jobs with one name.
      const namesakes = cronMethodsByName.get(name)?.map(describeMethod) ?? []
      if (namesakes.length > 1) {
        const hint = 'Give each job its own name, and provide its class only once'
        throw new Error(`${decorator} on ${where}: the name "${name}" is used by ${namesakes.join(' and ')}. ${hint}`)
      }
    }
  }
  containersWithValidJobs.add(container)
}

function getJobs(provider: InstanceWrapper): Job[] {
  return getDeclarations(getPrototype(provider)).filter((it): it is Job => it.kind === 'job' && it.isEnabled())
}

/** Maps each method of a provider that has `@Cron` or `@Interval` to the name of that decorator. */
function findNestDecorators(provider: InstanceWrapper): Map<string | symbol, string> {
  const entries = Object.entries(SCHEDULE_METADATA).flatMap(([decorator, metadataKey]) =>
    listScheduledMethods(provider, metadataKey).map(({ method }) => [method, decorator] as const),
  )
  return new Map(entries)
}

interface ScheduledMethod {
  type: { name: string }
  method: string
  options: { name?: string }
}

function describeMethod({ type, method }: ScheduledMethod): string {
  const shown = method.replace(TICK_SUFFIX, '')
  return hasRandomName(type) ? `${shown} of a mixin` : `${type.name}.${shown}`
}

function listCronMethods(provider: InstanceWrapper): ScheduledMethod[] {
  return listScheduledMethods(provider, SCHEDULE_METADATA['@Cron'])
}

/**
 * The methods with this metadata of the scheduler, including the ticks of our jobs. Like the scheduler, it calls no
 * getter.
 */
function listScheduledMethods(provider: InstanceWrapper, metadataKey: string): ScheduledMethod[] {
  const prototype = getPrototype(provider)
  if (!prototype) return []

  return new MetadataScanner().getAllMethodNames(prototype).flatMap((method) => {
    const options: ScheduledMethod['options'] | undefined = Reflect.getMetadata(
      metadataKey,
      Reflect.get(prototype, method),
    )
    return options === undefined ? [] : [{ type: prototype.constructor, method, options }]
  })
}

interface TrackedTick {
  /** The tick has its lock, and the job begins. */
  onStart(): void
  onEnd(): void
}

/** Makes the shutdown wait for a tick until it ends. */
export function trackTick(container: ModulesContainer, { redlockName, where }: Job): TrackedTick {
  const { runningTicks } = getApplicationState(container)
  const { promise: ended, resolve: end } = Promise.withResolvers<void>()

  const tick = { redlockName, where, isWaiting: true, ended }
  runningTicks.add(tick)
  return {
    onStart() {
      tick.isWaiting = false
    },
    onEnd() {
      runningTicks.delete(tick)
      end()
    },
  }
}

/**
 * The other processes skip a tick that this one has claimed, so it should end while it can still take further locks and
 * use the application's connections.
 */
export async function waitForTicks(container: ModulesContainer, name: string, timeoutMs: number): Promise<void> {
  const ticks = listTicks(container, name)
  if (ticks.length > 0) await withTimeout(timeoutMs, Promise.all(ticks.map(({ ended }) => ended)), 'ticks did not end')
}

/** Logs the ticks that have not ended a second from now, unless the returned function is called first. */
export function warnOfSlowTicks(container: ModulesContainer, name: string, warn: WriteLog): () => void {
  const check = () => {
    const ticks = listTicks(container, name)
    const events = new Set(
      ticks.map(({ where, isWaiting }) => `${where} to ${isWaiting ? 'get its lock and run' : 'end'}`),
    )
    if (events.size === 0) return

    callListener('logger', () => warn(`the shutdown waits for ${[...events].join(', and for ')}`))
  }
  return systemClock.after(SLOW_SHUTDOWN_MS, check, { unref: true })
}

function listTicks(container: ModulesContainer, name: string) {
  return [...getApplicationState(container).runningTicks].filter(({ redlockName }) => redlockName === name)
}
