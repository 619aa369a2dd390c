// The public types that the decorators share with the code behind them.

import type { Lock, WithLockOptions } from '../types'

/**
 * The arguments of any function. With `unknown[]`, a function that declares the types of its parameters would not fit.
 */
// biome-ignore lint/suspicious/noExplicitAny: see above
export type AnyArgs = any[]

/**
 * Lets a decorator that checks the type of its target into Nest's `applyDecorators()`, which takes this signature for
 * that of a class decorator. Nobody can call it, since no `this` fits, so every use with `@` is still checked.
 */
export type Composable = (this: never, target: unknown) => void

/** The options of `@WithLock` and `@TryWithLock`. */
export interface WithLockDecoratorOptions extends Omit<WithLockOptions, 'signal' | 'ticket'> {
  /**
   * How long the nodes keep the lock without a renewal, in milliseconds, from 10 to `maxTtl`.
   *
   * @default the module's `defaultTtl`
   */
  ttl?: number | undefined

  /**
   * The name of the Redlock instance to lock with.
   *
   * @default 'default'
   */
  redlockName?: string | undefined

  /**
   * A function that receives the method's arguments, and returns a signal that ends the wait for the lock.
   *
   * @default none
   */
  signal?: ((...args: AnyArgs) => AbortSignal | undefined) | undefined
}

/**
 * The methods of a provider with {@link LeaderElection}. At the end of a term, the lock is released when both have
 * settled. If that takes longer than the module's `shutdownTimeout`, it is left to expire. Your own `lock.release()`
 * waits for neither hook.
 */
export interface LeadershipHooks {
  /**
   * Called when this process has become the leader. The term can end while this hook is still starting your work, so
   * check `lock.signal` after the start, and stop the work again if it has aborted. {@link LeaderElection} has an
   * example.
   */
  onLeadershipAcquired(lock: Lock): unknown

  /**
   * Called when the term is over, because the lock was lost, the application is shutting down, or
   * `onLeadershipAcquired` has failed. `lock.signal` has aborted by then. It is called once for each term, and
   * immediately, even if `onLeadershipAcquired` is still running.
   */
  onLeadershipLost?(): unknown
}
