import type { AcquireOptions, CreateLockOptions, LockKey, WithLockOptions } from './options'

/** Held until it is released or lost. */
export interface Lock extends AsyncDisposable {
  /** The key as you gave it. An array is a frozen copy. */
  readonly key: LockKey
  /**
   * 32 lowercase hexadecimal characters, with which the value on the nodes begins. The first 12 are the Unix time of the request.
   * Calls of one process that pass on a lock share the id.
   */
  readonly id: string
  /** The ttl of the grant, or of the last extension. */
  readonly ttl: number
  /** Which of the {@link AcquireOptions.limit} permits this holder has, from 0. */
  readonly permit: number
  /** How many rounds were tried. */
  readonly attempts: number
  /** Whether the fallback of a {@link FallbackLock} granted the lock. Then others may hold the key on the nodes. */
  readonly degraded: boolean
  /**
   * Whether the lock is held now, even right after a blocked event loop or a sleeping machine. Against a paused virtual machine,
   * use a {@link FencedLock.fencingToken}.
   */
  readonly isHeld: boolean
  /** How much longer the lock is sure to be held. May be a fraction. */
  readonly remaining: number
  /**
   * Aborts with a {@link LockLostError} when the lock is lost, even if all nodes hang. Pass it to all work that needs the lock.
   * `throwIfAborted()` and `lock.signal.aborted` are as exact as `isHeld`. If you have kept the signal in a variable, its `aborted`
   * follows only on the next turn of a blocked event loop, as do signals made from it by `AbortSignal.any()`.
   */
  readonly signal: AbortSignal
  /**
   * Makes the lock last `ttl` from now, and resolves with this lock. A smaller ttl does not shorten it on the nodes. Overlapping
   * calls queue. An unhandled rejection does not end the process.
   *
   * @param ttl 10 to `maxTtl`. @default this.ttl
   * @throws {LockLostError} when the lock is not held any more
   */
  extend(ttl?: number): Promise<this>
  /**
   * Releases the lock. Never rejects, and resolves within `nodeTimeout`. Later calls return the same promise.
   *
   * - `'released'`: the lock was held until now, as far as the nodes know
   * - `'expired'`: the lock was lost before
   * - `'unknown'`: too few nodes answered. The client keeps asking until the ttl has passed
   */
  release(): Promise<'released' | 'expired' | 'unknown'>
  [Symbol.asyncDispose](): Promise<void>
}

/** A lock of an instance with `fencing: true`. */
export interface FencedLock extends Lock {
  /**
   * A positive integer below 2^53, larger than those of all earlier holders of the key, or with a `limit`, of the same `permit`. Send it
   * with each write. The store must refuse a token below the largest one so far. -1 if `degraded`.
   */
  readonly fencingToken: number
}

export type LockOf<Fencing extends boolean> = [Fencing] extends [true] ? FencedLock : Lock

/** For code that works with any source of locks. */
export interface LockProvider {
  createLock(resource: LockKey, options?: CreateLockOptions): DistributedLock
  withLock<T>(key: LockKey, ttl: number, fn: (lock: Lock) => T | PromiseLike<T>, options?: WithLockOptions): Promise<T>
}

/** A reusable lock. Create one for each request, or one request can release the lock of another. */
export interface DistributedLock extends AsyncDisposable {
  readonly resource: LockKey
  /** As {@link Lock.isHeld}. */
  readonly isHeld: boolean
  /**
   * Resolves to true with the lock, or to false when others held it until `timeout` had passed.
   *
   * @param timeout 0 asks once. @default 0
   * @throws {LockContendedError} if this object already holds or acquires the lock
   * @throws {QuorumUnavailableError} too few nodes could vote
   * @throws `options.signal.reason` when aborted
   */
  tryAcquire(timeout?: number, options?: Pick<AcquireOptions, 'signal'>): Promise<boolean>
  /**
   * Makes the lock last `duration` from now. Resolves to false when the lock is not held any more.
   *
   * @param duration 10 to `maxTtl`. @default the ttl given to createLock
   */
  extend(duration?: number): Promise<boolean>
  /** Releases the lock, if this object holds it. Never rejects. */
  release(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

export interface FencedDistributedLock extends DistributedLock {
  /** The {@link FencedLock.fencingToken} of the held lock. */
  readonly fencingToken: number | undefined
}

/**
 * Why a lock was lost:
 *
 * - `expired` not renewed, or no quorum confirmed the renewal in time
 * - `gone` the key was deleted, evicted or replaced on too many nodes, or they restarted without data
 * - `maxHold` it was renewed for this time; `stalled` the event loop was blocked for a minute
 * - `revoked` by `npx quorlock unlock`; `closed` by `close()`; `released` by `release()` (only in the error of `extend`)
 * - `broken` see {@link RedlockClosedError}
 */
export type LostReason = 'expired' | 'gone' | 'maxHold' | 'stalled' | 'revoked' | 'closed' | 'broken' | 'released'
