// The calls that lock, for every kind of instance. Each method delegates to the file beside this one that implements
// it, and all of those get their locks from a `LockSource`. A subclass only chooses that source.
//
// A method that returns a promise never throws synchronously.
//
// Whether locks have a fencing token is decided at run time by the option `fencing`, which the compiler cannot connect
// to the type parameter. Public signatures therefore speak of `LockOf<Fencing>` and the implementation of plain locks,
// with an overload or a cast in between.

import { EventEmitter } from 'node:events'
import { MAX_MS, validateCallback, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { validateSubscription } from '../events/emitter'
import type { RedlockEvents } from '../events/types'
import { HeldLeases } from '../lock/held-leases'
import type { LockCallback } from '../lock/source'
import { CONTROL, type Control, INTERFACE_VERSION } from '../runtime/control'
import { CAMPAIGNS, PARTS } from '../runtime/symbols'
import type {
  AcquireOptions,
  BatchOptions,
  CloseOptions,
  CreateLockOptions,
  DistributedLock,
  FencedDistributedLock,
  Lock,
  LockKey,
  LockOf,
  LockProvider,
  WithLockOptions,
} from '../types'
import { acquire, tryAcquire } from './acquire'
import { type BatchCallback, type BatchHost, createBatch } from './batch'
import type { CallContext, ProviderParts } from './context'
import { createLock } from './create-lock'
import { Campaigns } from './leader-election'
import { getLockContext, type LockCall } from './lock-context'
import { claim, withLock } from './with-lock'

/**
 * What a {@link Redlock}, a {@link FallbackLock} and a `PostgresLockProvider` have in common: the calls that lock, the
 * events, and `close()`.
 */
export abstract class BaseLockProvider<out Fencing extends boolean = boolean>
  extends EventEmitter
  implements LockProvider, AsyncDisposable
{
  readonly #context: CallContext
  readonly #campaigns: Campaigns
  readonly #control: Control
  #closePromise: Promise<void> | null = null

  /**
   * @param control the members in which the `Control` of a subclass differs
   * @internal
   */
  constructor({ settings, source, emitter }: ProviderParts, control: Partial<Control> = {}) {
    super()
    const context = { settings, source, emitter, heldLeases: new HeldLeases(settings, emitter) }
    this.#context = context
    this.#campaigns = new Campaigns(context)
    this.#control = { ...this.#createControl(), ...control }
    emitter.attach(this)
  }

  /** The longest TTL that this instance accepts, in milliseconds. See {@link RedlockOptions.maxTtl}. */
  get maxTtl(): number {
    return this.#context.settings.maxTtl
  }

  /**
   * Acquires the lock, runs `fn`, releases the lock, and resolves with the result of `fn`. While `fn` runs, the lock is
   * renewed automatically, without a time limit unless you set `maxHold`, and even while the event loop is blocked for
   * up to a minute. If the release fails, you still get the result, up to `nodeTimeout` later.
   *
   * **Begin and commit your transaction inside `fn`,** or the lock ends before the commit and the next holder reads the
   * old data. Also read inside `fn`, and from your primary database, because data from replicas, caches and DataLoaders
   * may be older than the lock.
   *
   * A lock can be lost while `fn` is running, for example during an outage. `lock.signal` then aborts, but nothing can
   * interrupt `fn`, and the call still resolves with its result unless you set `throwIfLost`. Unless a listener of
   * `lost` has heard of it, the first such loss causes a process warning (`QUORLOCK_LOST`).
   *
   * Locks are not reentrant: if `fn` awaits another call for the same key, that call fails after its `wait`.
   *
   * @example
   * ```ts
   * const order = await redlock.withLock(`lock:product:${id}`, 5000, async (lock) => {
   *   const stock = await readStock(id)
   *   lock.signal.throwIfAborted()
   *   return createOrder(id, stock)
   * })
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock without a renewal, in milliseconds, from 10 to `maxTtl`. It does not
   * limit how long `fn` may run. The first TTL below 1000 causes a warning (`QUORLOCK_TTL`), because it may have been
   * meant in seconds.
   * @param fn The work to do under the lock. It runs in the caller's async context.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError} If others held the lock until the wait ended. `fn` has not been called.
   * @throws {QuorumUnavailableError} If too few nodes could vote in time, or if the votes stayed split. `fn` has not
   * been called.
   * @throws {LockLostError} With `throwIfLost: true`, if the lock was lost before its release. With a `ticket`, also
   * if that has been used, has expired or was lost, in which case `fn` has not been called.
   * @throws {RedlockClosedError} If `close()` was called before the lock was acquired.
   * @throws `options.signal.reason`, if the signal aborts the wait.
   * @throws Whatever `fn` throws, unchanged.
   */
  withLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
    options?: WithLockOptions,
  ): Promise<T> {
    return this.#withLock('withLock', { redlock: this, key, options, where: 'withLock()' }, ttl, fn) as Promise<T>
  }

  /**
   * Like {@link Redlock.withLock}, but skips the work if another call holds the lock: it then resolves with `undefined`
   * without calling `fn`. It does not wait for the holder, unless this call has a `wait` or `retryCount` of its own.
   *
   * For work that a change triggers, such as rebuilding a cache, use `withLock` instead, because the holder may have
   * read its data before that change.
   *
   * The work is only skipped if this process holds the lock or a quorum of the nodes names its holder, since otherwise
   * nobody might be doing it. After a split vote or during an outage of Redis, however long that has lasted, a call
   * without a `wait` or `retryCount` of its own keeps trying for the instance's `wait` (6,550 ms if that is unset or
   * infinite), and for at least a second.
   *
   * A call that arrives after the release finds the lock free and repeats the work. To prevent that, add
   * `holdForTtl: true`.
   *
   * @example
   * ```ts
   * const count = await redlock.tryWithLock('lock:carts:cleanup', 5000, () => deleteExpiredCarts())
   * if (count === undefined) console.log('Another process is cleaning up.')
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock without a renewal, in milliseconds, from 10 to `maxTtl`.
   * @param fn The work to do under the lock.
   * @param options The same options as for `withLock`, except for `ticket`.
   * @throws {LockContendedError} If the key holds something other than a lock.
   * @throws {QuorumUnavailableError} If too few nodes could vote in time, or if the votes stayed split.
   * @throws The other errors of {@link Redlock.withLock}, including whatever `fn` throws.
   */
  tryWithLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
    options?: Omit<WithLockOptions, 'ticket'>,
  ): Promise<T | undefined> {
    return this.#withLock('tryWithLock', { redlock: this, key, options, where: 'tryWithLock()' }, ttl, fn)
  }

  #withLock<T>(
    method: 'withLock' | 'tryWithLock',
    call: LockCall,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
  ): Promise<T | undefined> {
    return getLockContext(this.#context.settings).aroundCall(call, fn as LockCallback<T>, (run) =>
      withLock(this.#context, method, call.key, ttl, run, call.options),
    )
  }

  /**
   * Acquires a lock that you release yourself, in a `finally` block or as in the example. Unlike `withLock`, it does
   * not renew the lock unless you pass `renew: true`, so the TTL must outlast your work.
   *
   * @example
   * ```ts
   * await using lock = await redlock.acquire('lock:report', 10_000)
   * return await sendReport() // without this `await`, the lock would be released before the work is done
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock, in milliseconds, from 10 to `maxTtl`. The first TTL below 1000 causes
   * a warning (`QUORLOCK_TTL`), because it may have been meant in seconds.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError} If others held the lock until the wait ended.
   * @throws {QuorumUnavailableError} If too few nodes could vote in time, or if the votes stayed split.
   * @throws {LockLostError} If the call's `ticket` has been used, has expired or was lost.
   * @throws {RedlockClosedError} If `close()` was called before the lock was acquired.
   * @throws `options.signal.reason`, as soon as the signal aborts the wait.
   */
  acquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<LockOf<Fencing>> {
    return acquire(this.#context, key, ttl, options) as Promise<LockOf<Fencing>>
  }

  /**
   * Like {@link Redlock.acquire}, but resolves with `null` if another call holds the lock. It does not wait for the
   * holder, unless this call has a `wait` or `retryCount` of its own.
   *
   * After a split vote, it keeps trying until it has the lock or knows of a holder, for as long as `tryWithLock` would.
   * In an outage, a call that does not wait rejects after one attempt, which can take a second if the nodes are silent.
   *
   * @example
   * ```ts
   * const lock = await redlock.tryAcquire('lock:report', 10_000)
   * if (lock === null) return
   *
   * try {
   *   await sendReport()
   * } finally {
   *   await lock.release()
   * }
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock, in milliseconds, from 10 to `maxTtl`.
   * @param options The same options as for `acquire`, except for `ticket`.
   * @throws {LockContendedError} Only if the key holds something other than a lock.
   * @throws {QuorumUnavailableError} If too few nodes could vote in time, or if the votes stayed split.
   * @throws {RedlockClosedError} If `close()` was called before the lock was acquired.
   * @throws `options.signal.reason`, as soon as the signal aborts the wait.
   */
  tryAcquire(key: LockKey, ttl: number, options?: Omit<AcquireOptions, 'ticket'>): Promise<LockOf<Fencing> | null> {
    return tryAcquire(this.#context, key, ttl, options) as Promise<LockOf<Fencing> | null>
  }

  /**
   * Leader election: of all the processes that call this method with the same key, one at a time runs `fn`. The others
   * wait without a deadline, even through outages, and one takes over when the leader stops or dies. On Redis, that is
   * the one that has waited longest.
   *
   * A process stays the leader for as long as `fn` runs. `fn` must stop when `lock.signal` aborts, which happens when
   * the lock is lost, when `options.signal` aborts, and on `close()`. The lock is only released once `fn` has settled.
   * After a loss, the process campaigns again, so `fn` may be called many times. To resign, return from `fn`, or
   * release the lock, which also aborts its signal.
   *
   * If the first attempt finds no quorum, quorlock emits a warning (`QUORLOCK_LEADER`) and keeps trying. A
   * {@link FallbackLock} never uses its fallback for an election, since every process could then become the leader.
   *
   * A leader whose process was paused may carry on for a moment after its successor has been elected. If that would do
   * harm, use {@link RedlockOptions.fencing}.
   *
   * @example
   * ```ts
   * await redlock.runAsLeader('lock:outbox', 10_000, async ({ signal }) => {
   *   while (!signal.aborted) {
   *     await publishPendingEvents()
   *     await setTimeout(1000, undefined, { signal }) // from node:timers/promises
   *   }
   * })
   * ```
   *
   * @param key The key that all candidates compete for.
   * @param ttl How long a leader that has crashed keeps the others waiting, in milliseconds, from 10 to `maxTtl`.
   * @param fn The leader's work. It is called each time this process is elected.
   * @param options A `signal` with which to stop.
   * @returns A promise that resolves when `options.signal` or `close()` has stopped the call, or when `fn` has
   * resigned.
   * @throws Whatever `fn` throws, unless the aborted `lock.signal` caused the error. That is assumed for the signal's
   * reason, an `AbortError` or `CanceledError`, a {@link LockLostError} for this key, and any error that has one of
   * these as its `cause`.
   * @throws {LockContendedError} If the first attempt finds that the key holds something other than a lock.
   * @throws {RedlockClosedError} If it is called after `close()`.
   */
  runAsLeader(
    key: string,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => unknown,
    options: {
      /** Stops the campaign, and aborts `lock.signal` if this process is the leader. */
      signal?: AbortSignal | undefined
    } = {},
  ): Promise<void> {
    const call = { redlock: this, key, options, where: 'runAsLeader()' }
    return getLockContext(this.#context.settings).aroundCall(call, fn as LockCallback<unknown>, (run) =>
      this.#campaigns.run(key, ttl, run, options),
    )
  }

  /**
   * Creates a function that serves many callers under one lock. When many callers wait for the same key, it acquires
   * the lock once and passes all their items to `fn`. Call `batch` once, for example in a constructor, and then call
   * the returned function for each item.
   *
   * Each caller waits as it would in `withLock`. The first to acquire the lock also serves the other callers of this
   * function that are waiting for the key, while those that arrive later form the next batch.
   *
   * **Call the returned function before you begin a transaction.** `fn` runs outside its callers' transactions, so it
   * needs a database connection of its own. If the waiting callers hold all connections of the pool, or one has written
   * a row that `fn` writes too, they and `fn` wait for each other.
   *
   * Batching pays off when one request to a slow service can handle many items, or when all callers want the same
   * thing, such as a new access token: `(callers) => callers.map(() => token)`. In the second case, first check whether
   * another process has fetched the token already. If `fn` handles its items one by one, `withLock` is just as fast,
   * and if the stock is in a database, a single `UPDATE` is simpler.
   *
   * @example
   * ```ts
   * const reserve = redlock.batch(
   *   (order: Order) => `lock:book:${order.book}`,
   *   5000,
   *   (orders) => warehouse.reserve([...orders]),
   * )
   *
   * const book = await reserve({ id, book: 'novel' })
   * ```
   *
   * @param key The key to lock, or a function that derives it from an item.
   * @param ttl How long the nodes keep the lock without a renewal, in milliseconds, from 10 to `maxTtl`.
   * @param fn Handles a batch, in which the same item may occur twice. It must return a result or an `Error` for each
   * item, in the same order. If it throws, every caller in the batch gets that error. It runs in the async context in
   * which `batch` was called, and so outside the callers' transactions.
   * @param options The maximum size of a batch, and the options for its lock.
   * @returns A function that takes an item, and optionally a `wait` and a `signal` for this caller. It resolves with
   * the item's result, and rejects with the item's `Error` or with an error of {@link Redlock.withLock}.
   * @throws {TypeError | RangeError} If an argument is invalid.
   */
  batch<Result, Item = void>(
    key: string | ((item: Item) => string),
    ttl: number,
    fn: (items: readonly Item[], lock: LockOf<Fencing>) => readonly Result[] | PromiseLike<readonly Result[]>,
    options?: BatchOptions,
  ): (item: Item, options?: Pick<AcquireOptions, 'wait' | 'signal'>) => Promise<Exclude<Awaited<Result>, Error>> {
    validateCallback(fn)
    const caller = { redlock: this, where: 'batch()' }

    const host: BatchHost<Lock> = {
      // A subclass that overrides `withLock()` must not see these calls as the user's.
      withLock: <T>(key: string, ttl: number, serve: LockCallback<T>, options: WithLockOptions) =>
        this.#withLock('withLock', { ...caller, key, options }, ttl, serve) as Promise<T>,

      // Each caller waits in its own async context, but `fn` runs in that of `batch()`, and needs the lock added there.
      runInLockContext: (lock, run) =>
        getLockContext(this.#context.settings).run(lock, run, { ...caller, key: lock.key, options }),
    }

    return createBatch(this.#context.settings, host, { key, ttl, fn: fn as BatchCallback<Lock, Item, Result>, options })
  }

  /**
   * Creates a {@link DistributedLock}: an object for one resource that can be acquired and released many times. It
   * suits code that is written against the {@link LockProvider} interface. Creating it does not acquire anything.
   * Its lock is not renewed, so for work that may outlast the TTL, use {@link withLock}.
   *
   * @example
   * ```ts
   * const lock = redlock.createLock('lock:report', { ttl: 10_000 })
   * if (!(await lock.tryAcquire(2000))) return
   *
   * try {
   *   await sendReport()
   * } finally {
   *   await lock.release()
   * }
   * ```
   *
   * @param resource The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param options The TTL and other settings, which apply each time the lock is acquired.
   * @throws {TypeError | RangeError} If the key or an option is invalid, or if there is no `ttl` and the instance was
   * given no `defaultTtl`.
   */
  createLock(
    resource: LockKey,
    options?: CreateLockOptions,
  ): [Fencing] extends [true] ? FencedDistributedLock : DistributedLock
  createLock(resource: LockKey, options?: CreateLockOptions): DistributedLock {
    return createLock(this.#context.settings, this, resource, options)
  }

  /**
   * Adds a listener for one of the {@link RedlockEvents}. If a listener throws or rejects, its error becomes a process
   * warning (`QUORLOCK_LISTENER`). Keep a reference to the instance, because events stop if it is garbage collected.
   *
   * @example
   * ```ts
   * redlock.on('lost', ({ key, reason }) => console.error('Lost a lock', key, reason))
   * ```
   *
   * @param event The name of the event.
   * @param listener Called with the event's payload.
   * @throws {TypeError} If there is no such event.
   */
  override on<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    validateSubscription(event, listener)
    return super.on(event, listener)
  }

  /**
   * Like {@link Redlock.on}, but removes the listener after its first call.
   *
   * To await an event, use `once()` from `node:events`, or wrap this method in a promise to get a typed payload.
   *
   * @example
   * ```ts
   * const { node } = await new Promise<RedlockEvents['nodeDown']>((resolve) => redlock.once('nodeDown', resolve))
   * ```
   *
   * @param event The name of the event.
   * @param listener Called with the event's payload.
   * @throws {TypeError} If there is no such event.
   */
  override once<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    validateSubscription(event, listener)
    return super.once(event, listener)
  }

  /**
   * Removes a listener that was added with `on` or `once`.
   *
   * @example
   * ```ts
   * redlock.on('nodeDown', alertOperators)
   * redlock.off('nodeDown', alertOperators)
   * ```
   *
   * @param event The name of the event.
   * @param listener The function that was added.
   * @throws {TypeError} If there is no such event.
   */
  override off<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    validateSubscription(event, listener)
    return super.off(event, listener)
  }

  /**
   * An alias of {@link Redlock.off}, which the functions `once()` and `on()` of `node:events` rely on.
   *
   * @example
   * ```ts
   * redlock.removeListener('nodeDown', alertOperators)
   * ```
   *
   * @param event The name of the event.
   * @param listener The function that was added.
   * @throws {TypeError} If there is no such event.
   */
  override removeListener<E extends keyof RedlockEvents>(
    event: E,
    listener: (payload: RedlockEvents[E]) => void,
  ): this {
    return this.off(event, listener)
  }

  /** @internal */
  override addListener<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    validateSubscription(event, listener)
    return super.addListener(event, listener)
  }

  /**
   * `prependOnceListener()` goes through this method too.
   *
   * @internal
   */
  override prependListener<E extends keyof RedlockEvents>(
    event: E,
    listener: (payload: RedlockEvents[E]) => void,
  ): this {
    validateSubscription(event, listener)
    return super.prependListener(event, listener)
  }

  /**
   * Shuts the instance down gracefully. New and waiting calls are rejected at once with a {@link RedlockClosedError},
   * while current holders, including running `withLock` callbacks, get up to `timeout` to finish. Locks that are still
   * held after that are left to expire, and their signals abort. Only locks in memory are freed instead. Calling
   * `close()` again returns the same promise.
   *
   * It then waits for the nodes to confirm the releases. Even if they hang, it ends after `timeout` or four seconds,
   * whichever is longer, plus half a second.
   *
   * A callback that has transferred its lock can still redeem the ticket, in case it fails to send it.
   *
   * Do not await `close()` inside a `withLock` callback, because it waits for that callback, even if the lock has been
   * lost.
   *
   * If you never call `close()`, the instance spends up to 100 ms on its last releases when the process or worker
   * thread exits. Locks that you have not released are left to expire then, too.
   *
   * @example
   * ```ts
   * process.once('SIGTERM', async () => {
   *   await redlock.close({ timeout: 10_000 })
   *   process.exit() // with a listener, the signal no longer ends the process
   * })
   * ```
   *
   * @param options How long to wait for holders.
   * @throws {TypeError | RangeError} If an option is invalid.
   */
  close(options?: CloseOptions): Promise<void>
  // A manual clock does not move by itself, so by default there is no point in waiting for holders.
  close(options: CloseOptions = this.#control.hasManualClock ? { timeout: 0 } : {}): Promise<void> {
    try {
      validateKnownOptions('options', validateObject('options', options), ['timeout'])
      if (options.timeout !== undefined) validateInteger('timeout', options.timeout, 0, MAX_MS)

      const { source, emitter, heldLeases } = this.#context
      this.#control.drain()
      this.#closePromise ??= source.close(options).finally(() => {
        this.#campaigns.close()
        heldLeases.close()
        emitter.close()
      })
      return this.#closePromise
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Calls {@link Redlock.close} at the end of the block that declares the instance.
   *
   * @example
   * ```ts
   * await using locks = new Redlock({ nodes: 'redis://localhost:6379' })
   * return await locks.withLock('lock:report', 5000, () => sendReport())
   * ```
   */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  // The members with symbol keys are for the other modules of this package. runtime/control.ts and runtime/symbols.ts
  // explain them.

  /**
   * A mock may inherit this getter, but has no private fields.
   *
   * @internal
   */
  get [CONTROL](): Control | undefined {
    return #control in this ? this.#control : undefined
  }

  /** @internal */
  get [CAMPAIGNS](): Campaigns | undefined {
    return #campaigns in this ? this.#campaigns : undefined
  }

  /** @internal */
  [PARTS](): ProviderParts {
    return this.#context
  }

  #createControl(): Control {
    const { settings, source, emitter, heldLeases } = this.#context

    return {
      version: INTERFACE_VERSION,
      subject: this,
      defaultTtl: settings.defaultTtl,
      hasManualClock: settings.fakeCluster !== null,

      drain: () => {
        // Stopping a leader runs its listeners, whose calls must be rejected already.
        source.drain()
        this.#campaigns.stopAll()
      },
      beginShutdown: (waitLimitMs) => {
        this.#campaigns.stopAll()
        source.limitWaits(waitLimitMs)
        heldLeases.watchShutdown(waitLimitMs)
      },
      warn: (code, message) => emitter.warn(code, message),
      claim: (key, ttl, guardedTtl) => claim(this.#context, key, ttl, guardedTtl),
    }
  }
}
