// The decorators @WithLock and @TryWithLock, and the types with which the compiler checks a decorated method. The work
// is done in locked-method.ts.

import type { LockKey } from '../types'
import type { AnyArgs, Composable, WithLockDecoratorOptions } from './decorator-types'
import { createLockDecorator, parseDecoratorArguments } from './locked-method'
import { sharedState } from './shared-state'

/**
 * A decorator for a method that returns a promise, and whose parameters begin with `Args`, the parameters of the key
 * function. If `IsTry` is true, a call may be skipped, so the promise must allow `undefined`.
 */
export interface WithLockDecorator<Args extends AnyArgs, IsTry extends boolean> extends Composable {
  <MethodArgs extends [...Args, ...AnyArgs], Result>(
    target: IsTry extends true ? SkippableTarget<Result> : object,
    property: string | symbol,
    descriptor: LockedMethodDescriptor<Args, MethodArgs, Result>,
  ): PropertyDescriptor
}

/** Like `TypedPropertyDescriptor`, which demands the exact type of the method, and so would reject a generic one. */
export interface LockedMethodDescriptor<Args extends AnyArgs, MethodArgs extends AnyArgs, Result> {
  /** The decorated method. */
  value?: (...args: MethodArgs) => Promise<Result>

  /** Rejects a method that has fewer parameters than the key function needs. */
  set?: (value: (...args: [...Args, ...AnyArgs]) => never) => void
}

/** No class fits the string type, so the compiler prints it as part of its error. */
export type SkippableTarget<Result> = undefined extends Result ? object : AddUndefined

/** The compiler's error for a method that may be skipped, but whose return type does not allow `undefined`. */
export type AddUndefined =
  'A skipped call resolves with undefined. Add it to the return type, as in Promise<number | undefined>'

/** A method that can be locked. */
export type AsyncMethod = (...args: AnyArgs) => PromiseLike<unknown>

/** The default for a decorator that does not name its method as a type argument. */
export type UnspecifiedMethod = (...args: AnyArgs) => Promise<never>

/**
 * Runs the method while it holds a lock, like {@link Redlock.withLock}. Inside the method, `currentLock()` returns the
 * lock. The method keeps its metadata, its `name` and its `length`.
 *
 * **Begin and commit your transaction inside the method,** or the lock ends before the commit and the next caller reads
 * the old data. Nest runs every interceptor outside the lock, so a transaction that an interceptor or the caller has
 * begun is not covered. For that case, there is the option `deferRelease`. Without it, the call rejects with a
 * `TypeError` if the method returns an Observable, a generator or a function, whose work would only begin after the
 * release.
 *
 * If the work of a stream or an Observable needs the lock, read it to its end inside the method, and return the data.
 *
 * The method uses the Redlock of the application that created its object, or else that of the only running application.
 * In unit tests, set {@link WithLock.enabled} to false, or mock {@link RedlockService}. Without a Redlock, the method
 * rejects and does not run. {@link RedlockModule} keeps the application from starting if no instance has its
 * `redlockName`, or if the `ttl` is above its `maxTtl`, and it warns of a `ttl` below 1000.
 *
 * @param key What to lock, or a function that computes it from the method's arguments and `this`. Either declare the
 * types of that function's parameters, or name the method, as in `@WithLock<OrdersService['place']>`. If the function
 * returns an invalid key, the call rejects.
 * @throws {TypeError | RangeError} When the class is declared, if the key or an option is invalid, or if a decorator
 * below this one adds an interceptor.
 * @example
 * Write ``@WithLock((productId: number) => `lock:product:${productId}`, { ttl: 5000 })`` above this method:
 * ```ts
 * async place(productId: number) {
 *   await this.dataSource.transaction((manager) => sell(manager, productId))
 * }
 * ```
 */
export function WithLock<Method extends AsyncMethod = UnspecifiedMethod, Args extends AnyArgs = Parameters<Method>>(
  key: LockKey | ((...args: Args) => LockKey),
  options: WithLockDecoratorOptions = {},
): WithLockDecorator<Args, false> {
  const args = parseDecoratorArguments('@WithLock()', key, options)
  return createLockDecorator(args, { lockMethod: 'withLock', isEnabled: isLockingEnabled }) as WithLockDecorator<
    Args,
    false
  >
}

export declare namespace WithLock {
  /**
   * Set this to false in unit tests to run decorated methods without a lock or an application. If your test files share
   * their modules, set it back afterwards.
   *
   * @default true
   */
  export let enabled: boolean
}

Object.defineProperty(WithLock, 'enabled', {
  get: () => sharedState.isLockingEnabled,
  set: (isEnabled: boolean) => {
    sharedState.isLockingEnabled = isEnabled
  },
  enumerable: true,
  configurable: true,
})

/**
 * Reads the public property rather than the shared state, because a test may have stubbed it.
 *
 * @internal
 */
export const isLockingEnabled = (): boolean => WithLock.enabled

/**
 * Like {@link WithLock}, but while another call holds the lock, the method is skipped and resolves with `undefined`, as
 * with {@link Redlock.tryWithLock}. With `strictNullChecks`, the compiler checks that the method's return type allows
 * that.
 *
 * @param key What to lock, or a function that computes it from the method's arguments and `this`.
 * @throws {TypeError | RangeError} When the class is declared, for the same reasons as {@link WithLock}.
 * @example
 * Write `@TryWithLock('lock:carts:cleanup', { ttl: 5000 })` above this method:
 * ```ts
 * async cleanUp(): Promise<number | undefined> {
 *   return await deleteExpiredCarts()
 * }
 * ```
 */
export function TryWithLock<Method extends AsyncMethod = UnspecifiedMethod, Args extends AnyArgs = Parameters<Method>>(
  key: LockKey | ((...args: Args) => LockKey),
  options: WithLockDecoratorOptions = {},
): WithLockDecorator<Args, true> {
  const args = parseDecoratorArguments('@TryWithLock()', key, options)
  return createLockDecorator(args, { lockMethod: 'tryWithLock', isEnabled: isLockingEnabled }) as WithLockDecorator<
    Args,
    true
  >
}
