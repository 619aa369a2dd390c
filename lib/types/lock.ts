// The locks that users hold. These are interfaces rather than classes, so that mocks can implement them. Our own
// implementations are in lock/handle.ts and calls/create-lock.ts.

import type { AcquireOptions, CreateLockOptions, LockKey, WithLockOptions } from './options'

/**
 * A lock that has been acquired. `acquire` resolves with one, and `withLock` passes one to its callback. It is held
 * until it is released or lost, and cannot be acquired again after that.
 */
export interface Lock extends AsyncDisposable {
  /** The key as you passed it, without the `keyPrefix`. For an array of keys, this is a frozen copy. */
  readonly key: LockKey

  /**
   * Identifies the lock on the nodes, where the stored value begins with it. It consists of 32 lowercase hexadecimal
   * digits, of which the first 12 are the Unix time of the request in milliseconds. When a lock is handed directly from
   * one call to the next within a process, both calls have the same id.
   */
  readonly id: string

  /** The TTL with which the lock was granted or last extended, in milliseconds. */
  readonly ttl: number

  /** Which permit of a semaphore this holder has, from 0 to {@link AcquireOptions.limit} - 1. Otherwise it is 0. */
  readonly permit: number

  /** How many attempts it took to acquire the lock. */
  readonly attempts: number

  /**
   * Whether the lock was granted by the fallback of a {@link FallbackLock}. If so, another process may hold the same
   * key on the nodes.
   */
  readonly degraded: boolean

  /**
   * Whether the lock is held right now. This is accurate even just after the event loop was blocked or the machine was
   * asleep. It cannot detect that a virtual machine was paused, so use a {@link FencedLock.fencingToken} against that.
   */
  readonly isHeld: boolean

  /**
   * How much longer the lock is certain to be held, in milliseconds, possibly with a fraction. It is 0 once the lock
   * has been released or lost.
   */
  readonly remaining: number

  /**
   * Aborts with a {@link LockLostError} if the lock is lost, even if no node responds, and with an `AbortError` once it
   * is released or transferred. Check it before a write, and let the write finish, because one that you abort can still
   * land after the release.
   *
   * Pass it to reads and waits, and await them before the release. For example, read the body of a response that you
   * have fetched with it inside the callback. A stream or a child process that gets the signal needs an `'error'`
   * listener, or the abort at the release can end your process. The signal cannot abort when your process crashes or
   * exits, so a child process then runs on.
   *
   * `lock.signal.aborted` and `throwIfAborted()` are as accurate as `isHeld`. If you keep the signal in a variable,
   * however, its `aborted` property only catches up with a blocked event loop on the loop's next turn. The same goes
   * for signals derived from it with `AbortSignal.any()`.
   */
  readonly signal: AbortSignal

  /**
   * Extends the lock so that it lasts for `ttl` from now, and resolves with the same lock. Without renewal, a TTL
   * below the remaining time ends the lock sooner. Overlapping calls run one after another.
   *
   * If the lock has been lost and you do not handle the rejection, the process keeps running, because `signal` reports
   * the loss too.
   *
   * @example
   * ```ts
   * for (const page of pages) {
   *   await lock.extend(10_000)
   *   await exportPage(page)
   * }
   * ```
   *
   * @param ttl The new TTL in milliseconds, from 10 to `maxTtl`. The default is the lock's current `ttl`.
   * @throws {LockLostError} If the lock is no longer held.
   * @throws {TypeError | RangeError} If `ttl` is invalid.
   */
  extend(ttl?: number): Promise<this>

  /**
   * Releases the lock. It never rejects, so it is safe in a `finally` block, and it resolves within `nodeTimeout`.
   * Calling it again returns the same promise. Once `close()` has left a lock in Redis to expire, this frees nothing.
   *
   * @example
   * ```ts
   * const outcome = await lock.release()
   * if (outcome === 'expired') console.warn('Some of the work may have run without the lock.')
   * ```
   *
   * @returns What became of the lock:
   *
   * - `'released'`: as far as the nodes know, it was held until now.
   * - `'expired'`: it had been lost already. Unless a listener of `lost` has heard of it, the first such loss causes a
   *   process warning (`QUORLOCK_LOST`).
   * - `'unknown'`: too few nodes replied. The client keeps trying to release it until the TTL has passed, unless it is
   *   closed or the process ends first.
   */
  release(): Promise<ReleaseResult>

  /**
   * Releases the lock at the end of the block that declares it. It never rejects.
   *
   * @example
   * ```ts
   * await using lock = await redlock.acquire('lock:report', 10_000)
   * return await sendReport()
   * ```
   */
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * The {@link Lock} that a {@link Redlock} gives you, which can also be passed to another process. It is a type of its
 * own so that the locks of mocks need not implement `transfer`.
 */
export interface TransferableLock extends Lock {
  /**
   * Ends this lock, and resolves with a ticket: a string with which any process can acquire the key once, by passing it
   * as the option {@link AcquireOptions.ticket}. Nobody else gets the key in between. Use it when a request takes a
   * lock, and a queued job must continue under that lock.
   *
   * Finish your own work first, because `isHeld` is false from this call on. A later `release()`, such as that of
   * `withLock`, sends nothing. The ticket outlives this process, so **a ticket that nobody redeems blocks its key for
   * the whole of `expiresIn`**. To cancel it, acquire the key with the ticket and release it.
   *
   * Whoever has the ticket can take the lock, so do not log it. It needs no escaping in URLs or JSON.
   *
   * @example
   * ```ts
   * const lock = await redlock.acquire(`lock:export:${user}`, 5000)
   * const ticket = await lock.transfer(30 * 60_000)
   * await queue.add('export', { user, ticket })
   * ```
   *
   * @param expiresIn How long the key waits for the receiver, in milliseconds, from 10 to 86,400,000 (one day). It may
   * exceed `maxTtl`.
   * @throws {LockLostError} If the lock has been lost, released or transferred already.
   * @throws {QuorumUnavailableError} If too few nodes confirmed the ticket within twice the `nodeTimeout`. The lock is
   * then released, as soon as this process can reach the nodes.
   * @throws {TypeError} With the code `ERR_INVALID_STATE`, if this kind of lock cannot be transferred: one with an
   * array of keys, `shared`, `limit` or `holdForTtl`, that of a batch or a leader, one in Postgres, or a `degraded`
   * one. The lock stays held.
   * @throws {TypeError | RangeError} If `expiresIn` is invalid. The lock stays held.
   */
  transfer(expiresIn: number): Promise<string>
}

/** What became of a lock, as {@link Lock.release} reports it. */
export type ReleaseResult = 'released' | 'expired' | 'unknown'

/** A lock from an instance with `fencing: true`. See docs/guide/fencing-tokens.md for how to use its token. */
export interface FencedLock extends Lock {
  /**
   * A positive integer below 2^53 that is larger than the tokens of all earlier holders of the key. With a `limit`,
   * this holds for each `permit` separately. Send the token with every read and every write, and let your database
   * reject those whose token is below the largest one that it has seen.
   *
   * If the lock is `degraded`, the token is -1.
   *
   * @throws {TypeError} With the code `ERR_INVALID_STATE`, if the instance lacks `fencing: true` after all.
   */
  readonly fencingToken: number
}

/**
 * The lock of an instance: a {@link TransferableLock}, and also a {@link FencedLock} if it is known to have fencing.
 */
export type LockOf<Fencing extends boolean> = [Fencing] extends [true]
  ? FencedLock & TransferableLock
  : TransferableLock

/**
 * What all sources of locks have in common, such as a {@link Redlock}, a {@link FallbackLock} or a
 * `PostgresLockProvider`. Depend on this interface if your code should work with any of them.
 */
export interface LockProvider {
  /**
   * Creates a reusable lock object, without acquiring it. See {@link Redlock.createLock}.
   *
   * @example
   * ```ts
   * const lock = provider.createLock('lock:report', { ttl: 10_000 })
   * ```
   *
   * @param resource The key to lock, or several keys to lock together.
   * @param options The TTL and other settings, which apply each time the lock is acquired.
   * @throws {TypeError | RangeError} If the key or an option is invalid, or if no TTL has been chosen.
   */
  createLock(resource: LockKey, options?: CreateLockOptions): DistributedLock

  /**
   * Runs `fn` under the lock, and resolves with its result. See {@link Redlock.withLock}.
   *
   * @example
   * ```ts
   * const report = await provider.withLock('lock:report', 5000, () => buildReport())
   * ```
   *
   * @param key The key to lock, or several keys to lock together.
   * @param ttl How long the lock lasts without a renewal, in milliseconds.
   * @param fn The work to do under the lock.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError | QuorumUnavailableError} If the lock could not be acquired.
   * @throws Whatever `fn` throws.
   */
  withLock<T>(key: LockKey, ttl: number, fn: (lock: Lock) => T | PromiseLike<T>, options?: WithLockOptions): Promise<T>
}

/**
 * A reusable lock for one resource, as returned by `createLock`. It can be acquired and released many times, and
 * reports contention and loss by resolving with `false` instead of rejecting.
 *
 * The lock is not renewed, so it expires after its TTL unless you call `extend()`.
 *
 * **Create a separate object for each request,** because an object cannot tell its callers apart. If concurrent requests
 * share one, a late `release()` of one can free the lock that another has acquired. If the object has refused callers,
 * it frees the key only once they and the holder have all called `release()`, and otherwise lets the lock expire.
 */
export interface DistributedLock extends AsyncDisposable {
  /** The key or keys that were passed to `createLock`. */
  readonly resource: LockKey

  /** Whether this object holds the lock right now. It is as accurate as {@link Lock.isHeld}. */
  readonly isHeld: boolean

  /**
   * Tries to acquire the lock. Resolves with `true` on success, and with `false` if others held the lock until
   * `timeout` had passed.
   *
   * @example
   * ```ts
   * if (!(await lock.tryAcquire(2000))) throw new Error('The report is already being sent.')
   * ```
   *
   * @param timeout How long to wait for a holder, in milliseconds, from 0 to 2^31 - 1. The default is 0.
   * @param options A `signal` that cancels the wait.
   * @throws {LockContendedError} If this object already holds the lock or is acquiring it, or if the key holds
   * something other than a lock.
   * @throws {QuorumUnavailableError} If too few nodes could vote in time, or if the votes stayed split.
   * @throws {RedlockClosedError} If the provider has been closed.
   * @throws `options.signal.reason`, if the signal aborts the wait.
   */
  tryAcquire(timeout?: number, options?: Pick<AcquireOptions, 'signal'>): Promise<boolean>

  /**
   * Extends the lock so that it lasts for `duration` from now. Resolves with `true` on success, and with `false` if
   * this object does not hold the lock, for example because it has been lost.
   *
   * @example
   * ```ts
   * for (const page of pages) {
   *   if (!(await lock.extend(10_000))) break
   *   await exportPage(page)
   * }
   * ```
   *
   * @param duration The new TTL in milliseconds, from 10 to `maxTtl`. The default is the `ttl` of `createLock`.
   * @throws {TypeError | RangeError} If `duration` is invalid.
   */
  extend(duration?: number): Promise<boolean>

  /**
   * Releases the lock, and does nothing if this object does not hold it. If a `tryAcquire` is in progress, it waits for
   * that first. It never rejects. After the object has refused callers, only the last of their calls and the holder's
   * releases the lock.
   *
   * @example
   * ```ts
   * try {
   *   if (await lock.tryAcquire()) await sendReport()
   * } finally {
   *   await lock.release()
   * }
   * ```
   */
  release(): Promise<void>

  /**
   * Calls `release()` at the end of the block that declares the object. It never rejects.
   *
   * @example
   * ```ts
   * await using lock = redlock.createLock('lock:report', { ttl: 10_000 })
   * if (await lock.tryAcquire()) return await sendReport()
   * ```
   */
  [Symbol.asyncDispose](): Promise<void>
}

/** A {@link DistributedLock} from an instance with `fencing: true`. */
export interface FencedDistributedLock extends DistributedLock {
  /** The {@link FencedLock.fencingToken} of the current lock. It is undefined before acquiring and after releasing. */
  readonly fencingToken: number | undefined
}

/**
 * Why a lock was lost:
 *
 * - `expired`: its TTL ran out, because it was not renewed or because no quorum confirmed a renewal in time.
 * - `gone`: its key was deleted, evicted or overwritten on too many nodes, or they restarted without their data.
 * - `maxHold`: it had been renewed for as long as `maxHold` allows.
 * - `stalled`: the event loop was blocked for a minute, so renewal stopped.
 * - `revoked`: somebody force-released it with `npx quorlock unlock`.
 * - `closed`: the timeout of `close()` ran out, so renewal stopped.
 * - `broken`: an internal error stopped the instance. See {@link RedlockClosedError}.
 * - `released`: you had released or transferred it. This only occurs in the error of a later `extend()` or
 *   `transfer()`.
 * - `ticket`: the {@link AcquireOptions.ticket} of a call has been used, has expired or was lost. This only occurs in
 *   the error of that call, whose callback has not run.
 */
export type LostReason =
  'expired' | 'gone' | 'maxHold' | 'stalled' | 'revoked' | 'closed' | 'broken' | 'released' | 'ticket'
