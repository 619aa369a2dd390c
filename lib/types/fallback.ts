// The contract between a `FallbackLock` (../fallback/fallback-lock.ts) and the provider that grants its locks during an outage.

import type { Lock } from './lock'
import type { CloseOptions, LockKey, WithLockOptions } from './options'

/**
 * What grants the locks of a {@link FallbackLock} while too few nodes can vote: `'local'` for locks that only exclude
 * calls within this process, or a {@link FallbackProvider}.
 */
export type Fallback = 'local' | FallbackProvider

/** The options that a {@link FallbackProvider} receives with each call. */
export interface FallbackCallOptions {
  /** How long the provider may wait for the lock, in milliseconds. This is what remains of the call's `wait`. */
  wait: number

  /** Whether the provider should renew the lock until it is released. */
  renew: boolean

  /**
   * Present if the call asks for a shared lock, see {@link AcquireOptions.shared}. A provider may ignore it and grant
   * an exclusive lock.
   */
  shared?: true

  /** Aborts when the call has ended, at which point the provider should stop waiting. */
  signal: AbortSignal
}

/**
 * The interface to implement for a fallback of your own. `PostgresLockProvider` and {@link Redlock} implement it
 * already.
 *
 * A provider receives keys without the `keyPrefix`, so use a separate provider for each prefix. Calls with a `limit`
 * only fall back if the provider is a `Redlock`.
 *
 * If the provider fails, the call rejects with a {@link QuorumUnavailableError} whose `cause` is the provider's error.
 * The other errors of this package, such as a {@link LockContendedError}, reach the caller unchanged.
 *
 * Do not freeze the locks that you return, because the {@link FallbackLock} defines the property `degraded` on them,
 * a method `transfer` that rejects, and with fencing also `fencingToken`.
 */
export interface FallbackProvider {
  /**
   * The longest TTL that the provider accepts, in milliseconds. It must be at least the `maxTtl` of the `Redlock`.
   *
   * @default no limit
   */
  readonly maxTtl?: number | undefined

  /**
   * Acquires a lock that the caller will release. It serves `acquire`, `tryAcquire` and `createLock`.
   *
   * @param key The key or keys to lock, without the prefix.
   * @param ttl How long the lock lasts without a renewal, in milliseconds.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError} If others held the lock until the wait ended.
   */
  acquire(key: LockKey, ttl: number, options: FallbackCallOptions): Promise<Lock>

  /**
   * Runs `fn` under the lock, and resolves with its result. It serves `withLock`, `tryWithLock` and `batch`.
   *
   * @param key The key or keys to lock, without the prefix.
   * @param ttl How long the lock lasts without a renewal, in milliseconds.
   * @param fn The work to do under the lock. With {@link WithLockOptions.deferRelease}, it lasts until the deferred
   * release, so the provider needs no support for that option. `throwIfLost` is then false, because the caller has its
   * result before the provider's call ends.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError} If others held the lock until the wait ended.
   */
  withLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: Lock) => T | PromiseLike<T>,
    options: FallbackCallOptions & Required<Pick<WithLockOptions, 'throwIfLost' | 'holdForTtl'>>,
  ): Promise<T>

  /**
   * Shuts the provider down. The {@link FallbackLock} calls it from its own `close()`.
   *
   * @param options The options of that call.
   */
  close?(options?: CloseOptions): Promise<void>
}
