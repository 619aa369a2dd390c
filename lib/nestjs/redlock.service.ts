// The two ways to inject a Redlock: by the class RedlockService, or by its name with @InjectRedlock(). RedlockService
// also adds two diagnostics to withLock() and tryWithLock(), for a lock that ends before the surrounding transaction
// (transactions.ts) and for a call that waits for its own caller (self-deadlock.ts).

import { Inject } from '@nestjs/common'
import { Redlock } from '../redlock'
import type { LockKey, LockOf, WithLockOptions } from '../types'
import { watchForSelfDeadlock } from './self-deadlock'
import { getRedlockToken } from './tokens'
import { warnInTransaction } from './transactions'

/** If a module lists the class among its own providers, Nest calls the constructor without arguments. */
const LISTED_AS_PROVIDER_MESSAGE =
  'RedlockService needs options. In NestJS, RedlockModule provides it: import RedlockModule.forRoot({ nodes }) once, and take ' +
  'RedlockService out of `providers`'

/**
 * The default {@link Redlock} of the application, as a class that Nest can inject by its type. If the module has the
 * option `fencing`, declare it as `RedlockService<true>`, so that its locks have a `fencingToken`.
 *
 * @example
 * ```ts
 * @Injectable()
 * export class OrdersService {
 *   constructor(private readonly redlock: RedlockService) {}
 * }
 * ```
 */
export class RedlockService<out Fencing extends boolean = boolean> extends Redlock<Fencing> {
  /** @internal */
  constructor(...args: ConstructorParameters<typeof Redlock<Fencing>>) {
    const argumentCount: number = args.length
    if (argumentCount === 0) throw new TypeError(LISTED_AS_PROVIDER_MESSAGE)

    super(...args)
  }

  /** @internal */
  override withLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
    options?: WithLockOptions,
  ): Promise<T> {
    if (releasesOnReturn(options)) warnInTransaction(key)

    const call = { redlock: this, key, options, where: 'withLock()' }
    return watchForSelfDeadlock(call, fn, (callback) => super.withLock(key, ttl, callback, options))
  }

  /** @internal */
  override tryWithLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
    options?: WithLockOptions,
  ): Promise<T | undefined> {
    if (releasesOnReturn(options)) warnInTransaction(key)

    const call = { redlock: this, key, options, where: 'tryWithLock()' }
    return watchForSelfDeadlock(call, fn, (callback) => super.tryWithLock(key, ttl, callback, options))
  }
}

/** Whether the lock ends as soon as the callback has finished. */
function releasesOnReturn(options: WithLockOptions | undefined): boolean {
  return options?.deferRelease === undefined && options?.holdForTtl !== true
}

/**
 * Injects the {@link Redlock} with this name into a constructor parameter or a property.
 *
 * @param name The name that was passed to `RedlockModule`, or `'default'` if you omit it.
 * @example
 * ```ts
 * @Injectable()
 * export class ReportsService {
 *   constructor(@InjectRedlock('reports') private readonly redlock: Redlock) {}
 * }
 * ```
 */
export function InjectRedlock(name?: string): PropertyDecorator & ParameterDecorator {
  return Inject(getRedlockToken(name))
}
