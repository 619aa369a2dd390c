import type { Lock } from './lock'
import type { CloseOptions, LockKey, WithLockOptions } from './options'

export type Fallback = 'local' | FallbackProvider

export interface FallbackCallOptions {
  /** What is left of the call's wait. */
  wait: number
  renew: boolean
  /** As {@link AcquireOptions.shared}. A provider may ignore it. */
  shared?: true
  /** Aborts when the call has ended. */
  signal: AbortSignal
}

/**
 * The interface of a fallback. Use one for each `keyPrefix`: it receives keys without the prefix. A `limit` is only for a `Redlock`.
 *
 * If it fails, the call rejects with a {@link QuorumUnavailableError} and this `cause`. Other errors of this package are passed
 * on unchanged.
 *
 * The {@link FallbackLock} defines `degraded` on each lock that the provider returns, and with fencing also `fencingToken`, so do not
 * freeze these objects.
 */
export interface FallbackProvider {
  /** The longest ttl that it accepts: at least that of the `Redlock`. @default any */
  readonly maxTtl?: number | undefined
  acquire(key: LockKey, ttl: number, options: FallbackCallOptions): Promise<Lock>
  /** Called by `close()` of the {@link FallbackLock}. */
  close?(options?: CloseOptions): Promise<void>
  /** With {@link WithLockOptions.deferRelease}, `fn` lasts until the release. */
  withLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: Lock) => T | PromiseLike<T>,
    options: FallbackCallOptions & Required<Pick<WithLockOptions, 'throwIfLost' | 'holdForTtl'>>,
  ): Promise<T>
}
