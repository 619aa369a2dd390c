// The decorator @DistributedCron. It leaves the user's method as it is, and adds a second one with Nest's `@Cron`. Only
// the scheduler calls that one, which runs the tick (run-tick.ts).

// This import ends up in our CommonJS declarations, which need the attribute if the package is an ES module.
import type * as schedule from '@nestjs/schedule' with { 'resolution-mode': 'import' }
import { Cron } from '@nestjs/schedule'
import { MIN_TTL_MS, validateInteger, validateObject } from '../../errors/validate'
import { validateKey } from '../../options/keys'
import { validateCallOptions } from '../../options/request'
import { MAX_TTL_MS } from '../../options/table'
import type { Job } from '../declarations'
import type { Composable } from '../decorator-types'
import { declare, injectContainer } from '../discovery'
import { TICK_SUFFIX } from '../jobs'
import { validateMethod } from '../locked-method'
import { DEFAULT_NAME, validateInstanceName } from '../tokens'
import { isLockingEnabled } from '../with-lock.decorator'
import { OwnTicks } from './own-ticks'
import { runTick } from './run-tick'

const DECORATOR = '@DistributedCron()'

/**
 * The options of `@DistributedCron`, which include those of `@Cron`, such as `timeZone`. Of those, `waitForCompletion`
 * only skips the ticks that fall into a run, with a warning: `stop()` of the scheduler's job does not wait for the run.
 */
export type DistributedCronOptions = schedule.CronOptions & JobOptions

/** The options that `@DistributedCron` adds to those of `@Cron`. */
export interface JobOptions {
  /**
   * Identifies the job among all processes that share your Redis and `keyPrefix`, and in the `SchedulerRegistry`. A run
   * holds the lock `lock:job:NAME`.
   */
  name: string

  /**
   * How long the job's lock outlasts a process that crashes during a run, in milliseconds, from 10 to `maxTtl`.
   *
   * @default the module's `defaultTtl`
   */
  ttl?: number | undefined

  /**
   * For how long the lock of a running job is renewed, in milliseconds. Once the lock has expired, the next tick may
   * run at the same time. The module's `maxHold` does not apply to jobs.
   *
   * @default Infinity
   */
  maxHold?: number | undefined

  /**
   * The name of the Redlock instance to lock with.
   *
   * @default 'default'
   */
  redlockName?: string | undefined
}

/** A decorator for a method that needs no arguments. */
export interface JobDecorator extends Composable {
  (target: object, property: string | symbol, descriptor: { value?: () => unknown }): void
}

/**
 * Like `@Cron` of `@nestjs/schedule`, but each tick runs on at most one process. The others skip it, even if they are
 * late, and all skip it while the previous run is still going on. All processes need the same schedule and time zone,
 * and clocks within a minute of each other. A run that fails is not repeated before the next tick.
 *
 * The method itself does not change, so its other decorators see only real runs, and your own calls take no lock.
 * During a tick, `currentLock()` returns the job's lock.
 *
 * The application does not start if two jobs have the same name, if the method also has `@Cron` or `@Interval`, or if
 * the class needs a request-scoped provider.
 *
 * @param cronTime A cron expression, or the date of a single run.
 * @throws {TypeError | RangeError} When the class is declared, if the name or another option of ours is invalid.
 * @example
 * Write `@DistributedCron('0 0 3 * * *', { name: 'nightly-report', timeZone: 'Europe/Berlin' })` above this method:
 * ```ts
 * async nightlyReport() {
 *   await sendReport()
 * }
 * ```
 */
export function DistributedCron(
  cronTime: Parameters<typeof schedule.Cron>[0],
  options: DistributedCronOptions,
): JobDecorator {
  validateObject(`options of ${DECORATOR}`, options, "be an object like { name: 'nightly-report' }")

  const { ttl, maxHold = Infinity, redlockName = DEFAULT_NAME, waitForCompletion, ...cronOptions } = options
  const { name } = cronOptions
  const key = `lock:job:${name}`
  validateKey(name, `name of ${DECORATOR}`)
  validateKey(key, `name of ${DECORATOR}, with "lock:job:" before it,`)
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateCallOptions({ maxHold }, ['maxHold'])
  validateInstanceName(redlockName, 'redlockName')

  const decorate = (prototype: object, property: string | symbol, descriptor: PropertyDescriptor): void => {
    const where = validateMethod(DECORATOR, prototype, property, descriptor)
    const tickProperty = String(property) + TICK_SUFFIX
    if (Object.hasOwn(prototype, tickProperty)) {
      throw new TypeError(`${DECORATOR} on ${where}: a method can have only one schedule`)
    }

    const job: Job = {
      kind: 'job',
      decorator: DECORATOR,
      where,
      property,
      name,
      key,
      ttl,
      maxHold,
      redlockName,
      isEnabled: isLockingEnabled,
    }
    injectContainer(prototype)
    declare(prototype, job)

    const ownTicksByObject = new WeakMap<object, OwnTicks>()
    const tickDescriptor = {
      value(this: object) {
        const ownTicks = ownTicksByObject.getOrInsertComputed(this, () => new OwnTicks())
        return runTick({ ...job, waitForCompletion: Boolean(waitForCompletion), ownTicks }, this)
      },
      writable: true,
      configurable: true,
    }
    Cron(cronTime, cronOptions)(prototype, tickProperty, tickDescriptor)
    Object.defineProperty(prototype, tickProperty, tickDescriptor)
  }
  return decorate as JobDecorator
}
