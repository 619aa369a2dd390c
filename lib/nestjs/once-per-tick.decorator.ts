// The decorator @OncePerTick, which lets only one process run each tick of a scheduled job. locked-method.ts claims the
// tick and takes the lock, and schedule.ts works out which tick has called the method.

import { MIN_TTL_MS, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { MAX_TTL_MS } from '../options/options'
import type { LockKey } from '../types'
import type { AnyArgs } from './decorator-types'
import { createLockDecorator, parseDecoratorArguments } from './locked-method'
import { isLockingEnabled, type WithLockDecorator } from './with-lock.decorator'

const DECORATOR = '@OncePerTick()'
const KNOWN_OPTIONS = ['ttl', 'wait', 'maxHold', 'redlockName']

/** One day. */
const DEFAULT_MAX_HOLD_MS = 86_400_000

/** The options of `@OncePerTick`. */
export interface OncePerTickOptions {
  /**
   * The ttl of the lock, in milliseconds, from 10 to `maxTtl`. It must be longer than the difference between the clocks
   * of your processes. With a scheduler other than `@Cron`, it must also be longer than a process may be late, and
   * shorter than the time between two ticks.
   *
   * @default the module's `defaultTtl`
   */
  ttl?: number | undefined

  /**
   * How long a call waits for another process, in milliseconds. It must be shorter than `ttl`.
   *
   * @default the call is skipped at once
   */
  wait?: number | undefined

  /**
   * For how long the lock of a running job is renewed, in milliseconds. After that, another process may run the job at
   * the same time.
   *
   * @default 86_400_000 (one day)
   */
  maxHold?: number | undefined

  /**
   * The name of the Redlock instance to lock with.
   *
   * @default 'default'
   */
  redlockName?: string | undefined
}

/**
 * Runs the method at most once for each tick of `@Cron`, across all processes. The other processes skip the tick, even
 * if they are late. All processes need the same schedule, and a run that fails is not repeated before the next tick.
 *
 * You may also call the method yourself. Such a call and a tick exclude each other only while one of them is running:
 * the other is then skipped, with a warning in the log. On a method without `@Cron`, every call counts as a tick of
 * some other scheduler, and behaves like {@link TryWithLock} with `holdForTtl: true`.
 *
 * The application does not start if the method has `@Interval`, which each process counts from its own start, if its
 * class needs a request-scoped provider, or if two jobs have the same key or name. If another job has the same schedule,
 * this one needs the option `name` of `@Cron`. Without `RedlockModule`, these mistakes fail the ticks instead.
 *
 * @param key What to lock, or a function that computes it from the method's arguments and `this`.
 * @throws {TypeError | RangeError} When the class is declared, if the key or an option is invalid.
 * @example
 * Write `@Cron('0 0 3 * * *')` and `@OncePerTick('lock:cron:nightly-report')` above this method:
 * ```ts
 * async nightlyReport() {
 *   await sendReport()
 * }
 * ```
 */
export function OncePerTick<Args extends AnyArgs>(
  key: LockKey | ((...args: Args) => LockKey),
  options: OncePerTickOptions = {},
): WithLockDecorator<Args, true> {
  validateObject(`options of ${DECORATOR}`, options, 'be an object like { ttl: 30_000 }')
  validateKnownOptions(`options of ${DECORATOR}`, options, KNOWN_OPTIONS)

  const { ttl, redlockName, wait, maxHold = DEFAULT_MAX_HOLD_MS } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  if (wait !== undefined) validateInteger('wait', wait, 0, (ttl ?? MAX_TTL_MS) - 1, { maxName: 'less than ttl' })

  const args = parseDecoratorArguments(DECORATOR, key, { ttl, redlockName, wait, maxHold, holdForTtl: true })
  return createLockDecorator(args, { lockMethod: 'tryWithLock', isOncePerTick: true, isEnabled: isLockingEnabled })
}
