// The public class. Each method validates its arguments and delegates to the client (engine/) or to the module that
// implements the call (calls/, admin/). The doc comments here and in types/ become the manual, index.d.ts.
//
// A method that returns a promise never throws synchronously. Most of them catch and reject by hand instead of being
// `async`, which would cost an extra promise and extra microtasks on every call.
//
// Whether locks have a fencing token is decided at run time by the option `fencing`, which the compiler cannot connect
// to the type parameter. Public signatures therefore speak of `LockOf<Fencing>` and the implementation of plain locks,
// with an overload or a cast of the callback in between.

import { isLocked } from './admin/is-locked'
import { listLocks } from './admin/scan'
import { createBatch } from './calls/batch'
import { createLock } from './calls/create-lock'
import { type DeferredReleaseOptions, withDeferredRelease } from './calls/defer-release'
import { type CampaignContext, campaign } from './calls/leader-election'
import { PendingCalls } from './calls/pending-calls'
import { runOrSkip } from './calls/try-with-lock'
import { runWithLock } from './calls/with-lock'
import { Client } from './engine/client'
import {
  closeClient,
  DEFAULT_CLOSE_TIMEOUT_MS,
  DRAIN,
  disconnect,
  drainClient,
  IS_DRAINING,
  watchExit,
} from './engine/close'
import { decodeStats, toClosedStats } from './engine/decode'
import { isContention } from './errors/classes'
import { closedError } from './errors/messages'
import { channels, traceAcquire, withoutTracing } from './events/diagnostics'
import { Emitter } from './events/emitter'
import type { Lock as NativeLock } from './lock/lock'
import { nodesFromEnv } from './options/env'
import { validateKey } from './options/keys'
import {
  allowedOptions,
  DEFAULT_CALL_OPTIONS,
  hasWait,
  type LockRequest,
  MAX_LIMIT,
  MAX_TTL_MS,
  parseOptions,
  parseRequest,
  type Settings,
} from './options/options'
import {
  MAX_MS,
  validateAbortSignal,
  validateCallback,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateObject,
  validateTtl,
} from './options/validate'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from './runtime/abort-listeners'
import { TARGET } from './runtime/symbols'
import { WARN } from './runtime/warnings'
import { TICK_INFIX } from './storage/key-layout'
import type {
  AcquireOptions,
  BatchOptions,
  CloseOptions,
  ConnectOptions,
  CreateLockOptions,
  DistributedLock,
  FencedDistributedLock,
  FoundLock,
  HeldLock,
  Inspection,
  Lock,
  LockKey,
  LockOf,
  LockProvider,
  RedlockEvents,
  RedlockOptions,
  Stats,
  WithFencing,
  WithLockOptions,
} from './types'

const DEFAULT_CONNECT_TIMEOUT_MS = 10_000

const WITH_LOCK_OPTIONS = allowedOptions('withLock')

/** The method with which `@OncePerTick` claims a scheduled run. All copies of this package share the symbol. */
export const CLAIM_TICK = Symbol.for('quorlock.claimTick')

/** Exposes an instance's `defaultTtl` to decorators without a TTL, which may belong to another copy of this package. */
export const DEFAULT_TTL = Symbol.for('quorlock.defaultTtl')

/** The method with which the health indicator has the nodes tested for whether they accept writes. */
export const PROBE_WRITES = Symbol.for('quorlock.probeWrites')

/** Exposes an instance's settings to the `FallbackLock` that wraps it. */
export const SETTINGS = Symbol('settings')

/** A callback of the user, who only knows the public interface of a lock. */
type UserCallback<T> = (lock: Lock) => T | PromiseLike<T>

/** A callback of the user or of this package. Ours may rely on the internals of the lock. */
type LockCallback<T> = (lock: NativeLock) => T | PromiseLike<T>

/** A running call of `runAsLeader()`. */
interface Candidate {
  readonly key: string
  /** Ends the campaign, on behalf of the caller's signal or of `close()`. */
  readonly stop: AbortController
  /** The caller's signal while we listen to it. `listenForAbort()` maintains this field. */
  signal: AbortSignalLike | null
}

/**
 * Distributed locks on one or more independent Redis or Valkey servers, which are called *nodes* here. A lock is
 * granted when a quorum of the nodes, by default the majority, has voted for it.
 *
 * One instance per process is enough. It connects in the background, and does not keep an idle process alive.
 *
 * These rules apply to the whole API:
 *
 * - All durations are in milliseconds, and those that you pass must be integers.
 * - An option that is `undefined` counts as not set.
 * - Invalid input, including an unknown option, causes a `TypeError` or `RangeError` with one of Node.js's error codes
 *   before anything is sent. A method that returns a promise rejects with it instead of throwing.
 *
 * If the native addon cannot be loaded, importing the package throws an `Error` with the code
 * `ERR_QUORLOCK_NATIVE_LOAD`, whose message names the usual causes.
 *
 * @example
 * ```ts
 * const redlock = new Redlock({ nodes: ['redis://redis-1:6379', 'redis://redis-2:6379', 'redis://redis-3:6379'] })
 * await redlock.withLock(`lock:product:${id}`, 5000, (lock) => createOrder(id, lock.signal))
 * ```
 *
 * @typeParam Fencing `true` for an instance with {@link RedlockOptions.fencing}, whose locks are {@link FencedLock}s.
 */
export class Redlock<out Fencing extends boolean = boolean> implements LockProvider {
  readonly #settings: Settings
  readonly #client: Client
  /** Whether new calls are rejected, because the instance has been drained or closed. */
  #draining = false
  /** The calls of `tryWithLock()` that are between two attempts, which the client does not know about. */
  #pendingSkips: PendingCalls | null = null
  readonly #candidates = new Set<Candidate>()
  #closePromise: Promise<void> | null = null
  /** The statistics at the time of closing, after which the native client can no longer provide them. */
  #finalStats: Stats | null = null

  /**
   * Creates an instance and starts connecting to its nodes. You can request locks right away.
   *
   * @example
   * ```ts
   * const redlock = new Redlock({ nodes: 'redis://localhost:6379', keyPrefix: 'shop:' })
   * ```
   *
   * @param options The nodes and other settings. Only `nodes` is required.
   * @throws {TypeError | RangeError} If an option is invalid or unknown.
   * @throws {QuorumUnavailableError} If the process has run out of file descriptors or threads.
   */
  constructor(options: RedlockOptions<Fencing> & WithFencing<Fencing>) {
    this.#settings = parseOptions(options)
    this.#client = new Client(this.#settings, new Emitter(), this)
    watchExit()
  }

  /**
   * Creates an instance whose nodes come from environment variables. It uses the first of these that is set and not
   * empty:
   *
   * 1. `QUORLOCK_NODES`: comma-separated URLs, or `memory`.
   * 2. `REDIS_NODE1_HOST` and `REDIS_NODE1_PORT` (6379 by default), `REDIS_NODE2_HOST` and so on, for up to 15 nodes
   *    numbered without gaps. `REDIS_PASSWORD` applies to all of them. The form that Kubernetes sets for a Service,
   *    `REDIS_NODE1_PORT=tcp://10.0.0.1:6379` without a host variable, works too.
   * 3. `REDIS_URL`, in the same format as `QUORLOCK_NODES`.
   *
   * @example
   * ```ts
   * const redlock = Redlock.fromEnv()
   * const fenced = Redlock.fromEnv(process.env, { fencing: true })
   * ```
   *
   * @param env The variables to read. The default is `process.env`.
   * @param overrides Further options for the constructor. If they include `nodes`, the variables are ignored.
   * @throws {TypeError | RangeError} If none of the variables is set, or if a variable or an option is invalid.
   */
  static fromEnv<Fencing extends boolean = boolean>(
    env: Record<string, string | undefined> | undefined,
    overrides: Partial<RedlockOptions<Fencing>> & WithFencing<Fencing>,
  ): Redlock<Fencing>
  static fromEnv(env?: Record<string, string | undefined>, overrides?: Partial<RedlockOptions>): Redlock
  static fromEnv(
    env: Record<string, string | undefined> = process.env,
    overrides: Partial<RedlockOptions> = {},
  ): Redlock {
    validateKnownOptions('overrides', validateObject('overrides', overrides), allowedOptions('Redlock'))
    return new this({ ...overrides, nodes: overrides.nodes === undefined ? nodesFromEnv(env) : overrides.nodes })
  }

  /** The longest TTL that this instance accepts, in milliseconds. See {@link RedlockOptions.maxTtl}. */
  get maxTtl(): number {
    return this.#settings.maxTtl
  }

  /**
   * Acquires the lock, runs `fn`, releases the lock, and resolves with the result of `fn`. While `fn` runs, the lock is
   * renewed automatically for up to `maxHold`, even while the event loop is blocked for up to a minute. If the release
   * fails, you still get the result, up to `nodeTimeout` later.
   *
   * A lock can be lost while `fn` is running, for example during an outage. `lock.signal` then aborts, but nothing can
   * interrupt `fn`, and the call still resolves with its result unless you set `throwIfLost`. If your code does not
   * watch for lost locks, or if a loss is only discovered by the release, quorlock emits a process warning
   * (`QUORLOCK_LOST`) the first time it happens.
   *
   * Inside `fn`, read from your primary database, because data from replicas, caches and DataLoaders may be older than
   * the lock. Locks are not reentrant: if `fn` awaits another call for the same key, that call fails after its `wait`.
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
   * @throws {QuorumUnavailableError} If too few nodes could vote. `fn` has not been called.
   * @throws {LockLostError} With `throwIfLost: true`, if the lock was lost before its release.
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
    return this.#withLock(key, ttl, fn as UserCallback<T>, options, false)
  }

  /**
   * Like {@link Redlock.withLock}, but skips the work if another call holds the lock: it then resolves with `undefined`
   * without calling `fn`. It does not wait for the holder, unless this call has a `wait` or `retryCount` of its own.
   *
   * The work is only skipped when a quorum of the nodes names the same holder, since otherwise nobody might be doing
   * it. After a split vote or during an outage, the call keeps trying for the instance's `wait` (6,550 ms if that is
   * unset or infinite), and for at least a second.
   *
   * A call that arrives after the release finds the lock free and repeats the work. To prevent that, add
   * `holdForTtl: true`.
   *
   * @example
   * ```ts
   * const report = await redlock.tryWithLock('lock:report', 5000, () => buildReport())
   * if (report === undefined) console.log('Another process is building the report.')
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock without a renewal, in milliseconds, from 10 to `maxTtl`.
   * @param fn The work to do under the lock.
   * @param options The same options as for `withLock`.
   * @throws {LockContendedError} If the votes stayed split, or if the key holds something other than a lock.
   * @throws {QuorumUnavailableError} If too few nodes could vote.
   * @throws The other errors of {@link Redlock.withLock}, including whatever `fn` throws.
   */
  tryWithLock<T>(
    key: LockKey,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => T | PromiseLike<T>,
    options?: WithLockOptions,
  ): Promise<T | undefined> {
    return this.#withLock(key, ttl, fn as UserCallback<T>, options, true)
  }

  /**
   * Acquires a lock that you release yourself, in a `finally` block or as in the example. Unlike `withLock`, it does
   * not renew the lock unless you pass `renew: true`, so the TTL must outlast your work.
   *
   * @example
   * ```ts
   * await using lock = await redlock.acquire('lock:report', 10_000) // needs TypeScript 5.2 or later
   * return await sendReport() // without this `await`, the lock would be released before the work is done
   * ```
   *
   * @param key The key to lock, or several keys to lock together. See {@link LockKey}.
   * @param ttl How long the nodes keep the lock, in milliseconds, from 10 to `maxTtl`. The first TTL below 1000 causes
   * a warning (`QUORLOCK_TTL`), because it may have been meant in seconds.
   * @param options How to wait for the lock, and how to hold it.
   * @throws {LockContendedError} If others held the lock until the wait ended.
   * @throws {QuorumUnavailableError} If too few nodes could vote.
   * @throws {RedlockClosedError} If `close()` was called before the lock was acquired.
   * @throws `options.signal.reason`, as soon as the signal aborts the wait.
   */
  acquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<LockOf<Fencing>>
  acquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<Lock | null> {
    const promise = this.#acquire(key, ttl, options, false)
    return channels.acquire.hasSubscribers ? traceAcquire(this, { key, ttl, ...options }, promise) : promise
  }

  /**
   * Like {@link Redlock.acquire}, but resolves with `null` if another call holds the lock or the votes were split. It
   * gives up at once, unless this call has a `wait` or `retryCount` of its own.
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
   * @param options The same options as for `acquire`.
   * @throws {LockContendedError} Only if the key holds something other than a lock.
   * @throws {QuorumUnavailableError} If too few nodes could vote.
   * @throws {RedlockClosedError} If `close()` was called before the lock was acquired.
   * @throws `options.signal.reason`, as soon as the signal aborts the wait.
   */
  tryAcquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<LockOf<Fencing> | null>
  tryAcquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<Lock | null> {
    if (hasWait(options)) return this.#tryAcquireWithWait(key, ttl, options)

    const promise = this.#acquire(key, ttl, options, true)
    return channels.acquire.hasSubscribers ? traceAcquire(this, { key, ttl, ...options }, promise) : promise
  }

  /**
   * Leader election: of all the processes that call this method with the same key, one at a time runs `fn`. The others
   * wait without a deadline, even through outages, and the one that has waited longest takes over when the leader stops
   * or dies.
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
  async runAsLeader(
    key: string,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => unknown,
    options: {
      /** Stops the campaign, and aborts `lock.signal` if this process is the leader. */
      signal?: AbortSignal | undefined
    } = {},
  ): Promise<void> {
    validateKey(key)
    validateTtl(ttl, this.#settings.maxTtl)
    validateFunction('fn', fn, 'be a function, as in runAsLeader(key, ttl, fn, options)')
    validateCallback(fn)
    validateKnownOptions('options', validateObject('options', options), ['signal'])

    const { signal } = options
    if (signal !== undefined && validateAbortSignal('signal', signal).aborted) return
    if (this.#draining) throw closedError('lock', key)

    const stop = new AbortController()
    const candidate: Candidate = { key, stop, signal: null }
    if (signal !== undefined) listenForAbort(signal, candidate, () => stop.abort(getAbortReason(signal)))
    this.#candidates.add(candidate)

    try {
      const context: CampaignContext = {
        withLock: (term, termOptions) => this.#withLock(key, ttl, term, termOptions, false),
        tryWithLock: (term, termOptions) => this.#withLock(key, ttl, term, termOptions, true),
        clock: this.#settings.clock,
        warn: (message) => this.#client.emitter.warn('LEADER', message),
      }
      await campaign(context, fn as UserCallback<unknown>, stop.signal)
    } finally {
      stopListeningForAbort(candidate)
      this.#candidates.delete(candidate)
    }
  }

  /**
   * Creates a function that serves many callers under one lock. When many callers wait for the same key, it acquires
   * the lock once and passes all their items to `fn`. Call `batch` once, for example in a constructor, and then call
   * the returned function for each item.
   *
   * Each caller waits as it would in `withLock`. The first to acquire the lock also serves the other callers of this
   * function that are waiting for the key, while those that arrive later form the next batch.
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
    return createBatch(this.#settings, baseWithLock.bind(this), { key, ttl, fn, options })
  }

  /**
   * Creates a {@link DistributedLock}: an object for one resource that can be acquired and released many times. It
   * suits code that is written against the {@link LockProvider} interface. Creating it does not acquire anything.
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
   * @throws {TypeError | RangeError} If the key or an option is invalid.
   */
  createLock(
    resource: LockKey,
    options?: CreateLockOptions,
  ): [Fencing] extends [true] ? FencedDistributedLock : DistributedLock
  createLock(resource: LockKey, options?: CreateLockOptions): DistributedLock {
    return createLock(this.#settings, this, resource, options)
  }

  /**
   * Resolves once a quorum of the nodes is ready to grant locks, which takes a second if the servers have just started.
   * You do not have to call it, because the instance connects by itself, but it lets you detect a wrong address or
   * password at startup.
   *
   * @example
   * ```ts
   * await redlock.connect({ timeout: 5000 })
   * ```
   *
   * @param options How long to wait.
   * @throws {QuorumUnavailableError} If there is no quorum within `timeout`. The error's `votes` say why.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  connect(options: ConnectOptions = {}): Promise<void> {
    try {
      validateObject('options', options)
      validateKnownOptions('options', options, ['timeout'])
      const { timeout = DEFAULT_CONNECT_TIMEOUT_MS } = options
      validateInteger('timeout', timeout, 0, MAX_MS)

      if (this.#draining) throw closedError('connect')
      return this.#client.connect(timeout)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Checks whether any call in any process holds the key, exclusively or shared. The result may be out of date by the
   * time you get it, so do not use it to decide whether to start work. Use `tryAcquire` for that, which checks and
   * locks in one step.
   *
   * The result is also true if the key holds data that is not a lock, because nobody can lock such a key.
   *
   * @example
   * ```ts
   * const status = (await redlock.isLocked('lock:import')) ? 'running' : 'idle'
   * ```
   *
   * @param key The key to check.
   * @param options For a semaphore, its `limit`.
   * @throws {QuorumUnavailableError} If no majority of the nodes replied.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  async isLocked(
    key: string,
    options: {
      /**
       * How many permits to check, from 1 to 128. Each one costs two commands on every node.
       *
       * @default 1
       */
      limit?: number | undefined
    } = {},
  ): Promise<boolean> {
    validateKey(key)
    validateKnownOptions('options', validateObject('options', options), ['limit'])
    const { limit = 1 } = options
    validateInteger('limit', limit, 1, MAX_LIMIT, { unit: '' })

    if (this.#draining) throw closedError('inspect', key)
    return isLocked(this.#client, key, limit)
  }

  /**
   * Asks every node who holds a key, and resolves with one entry per node. It is meant for diagnosis, since the result
   * may be out of date by the time you get it. A node that does not reply has an `error` in its entry.
   *
   * @example
   * ```ts
   * for (const { node, isHeld, heldBy } of await redlock.inspectLock('lock:report')) {
   *   console.log(node, isHeld, heldBy)
   * }
   * ```
   *
   * @param key The key to look up. For a semaphore, only permit 0 is inspected.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  inspectLock(key: string): Promise<Inspection[]> {
    try {
      validateKey(key)

      if (this.#draining) throw closedError('inspect', key)
      return this.#client.inspect(key)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Returns the locks that this instance holds on its nodes. It sends no request, so it is cheap. To see the locks of
   * other processes too, use {@link Redlock.listLocks}.
   *
   * @example
   * ```ts
   * const heldForAMinute = redlock.heldLocks().filter(({ heldFor }) => heldFor > 60_000)
   * ```
   */
  heldLocks(): HeldLock[] {
    return this.#finalStats === null ? this.#client.nativeClient.locks() : []
  }

  /**
   * Finds the locks of all processes that use this `keyPrefix`, oldest first. This is expensive, because every node
   * scans all of its keys, for up to ten minutes. If other data shares the server, pass a pattern that matches only
   * locks. A lock whose expiry somebody has removed is only found if at most 1,000 matching keys have no expiry.
   *
   * @example
   * ```ts
   * for (const { key, heldBy, heldFor } of await redlock.listLocks('lock:order:*')) {
   *   console.log(key, heldBy, heldFor)
   * }
   * ```
   *
   * @param pattern A Redis glob pattern for the keys, without the prefix. Put a backslash before a literal `*`, `?` or
   * `[`. The default is `'*'`.
   * @throws {QuorumUnavailableError} If no majority of the nodes completed the scan, for example because the ACL does
   * not permit `SCAN`.
   * @throws {TypeError} If the instance uses `'memory'` instead of Redis. Use {@link Redlock.heldLocks} there.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  async listLocks(pattern = '*'): Promise<FoundLock[]> {
    validateKey(pattern, 'pattern')

    if (this.#draining) throw closedError('list the locks')
    return listLocks(this.#settings, pattern)
  }

  /**
   * Returns a snapshot of this instance's counters and of the state of each node. It sends no request, and still works
   * after `close()`.
   *
   * @example
   * ```ts
   * const { held, hasQuorum } = redlock.stats()
   * console.log(`${held} locks held`, hasQuorum ? 'healthy' : 'no quorum')
   * ```
   */
  stats(): Stats {
    return this.#finalStats ?? decodeStats(this.#client.nativeClient.stats(), this.#settings)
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
  on<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    this.#client.emitter.on(event, listener)
    return this
  }

  /**
   * Like {@link Redlock.on}, but removes the listener after its first call.
   *
   * To await an event, wrap this method in a promise, as in the example. `once(redlock, 'nodeDown')` from `node:events`
   * works at run time too, but TypeScript only accepts it with a cast, since a `Redlock` is not a full `EventEmitter`.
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
  once<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    this.#client.emitter.once(event, listener)
    return this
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
  off<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    this.#client.emitter.off(event, listener)
    return this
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
  removeListener<E extends keyof RedlockEvents>(event: E, listener: (payload: RedlockEvents[E]) => void): this {
    return this.off(event, listener)
  }

  /**
   * Shuts the instance down gracefully. New and waiting calls are rejected at once with a {@link RedlockClosedError},
   * while current holders, including running `withLock` callbacks, get up to `timeout` to finish. Locks that are still
   * held after that are released, and their signals abort. Calling `close()` again returns the same promise.
   *
   * Do not await `close()` inside a `withLock` callback, because it waits for that callback, even if the lock has been
   * lost.
   *
   * If you never call `close()`, the instance spends up to 100 ms trying to release its locks when the process or
   * worker thread exits. It cannot do so if a signal kills the process.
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
  close(options: CloseOptions = {}): Promise<void> {
    try {
      validateObject('options', options)
      validateKnownOptions('options', options, ['timeout'])
      const { timeout = DEFAULT_CLOSE_TIMEOUT_MS } = options
      validateInteger('timeout', timeout, 0, MAX_MS)

      this.#drain()
      this.#closePromise ??= this.#close(timeout)
      return this.#closePromise
    } catch (error) {
      return Promise.reject(error)
    }
  }

  // The members with symbol keys are for the other modules of this package, and for other copies of it.

  /** @internal */
  get [DEFAULT_TTL](): number {
    return this.#settings.defaultTtl
  }

  /** @internal */
  get [SETTINGS](): Settings {
    return this.#settings
  }

  /** @internal */
  get [TARGET](): this {
    return this
  }

  /** @internal */
  get [IS_DRAINING](): boolean {
    return this.#draining
  }

  /** @internal */
  [PROBE_WRITES](): void {
    if (!this.#draining) this.#client.nativeClient.probeWrites()
  }

  /** @internal */
  [DRAIN](): void {
    this.#drain()
  }

  /** @internal */
  [WARN](code: string, message: string): void {
    this.#client.emitter.warn(code, message)
  }

  /**
   * Claims one scheduled run of a job. Resolves with true for the first call among all processes, and with false for
   * the others.
   *
   * The claim is a lock that is held until the next run is due, and for another `ttl` because the clocks of the
   * processes differ. A restarted node may forget it, since its quarantine only covers ordinary locks, up to `maxTtl`.
   *
   * @param key The key of the job.
   * @param nextTickAt When the next run is due, in milliseconds since the Unix epoch. This identifies the current run.
   * @internal
   */
  async [CLAIM_TICK](key: LockKey, nextTickAt: number, ttl: number): Promise<boolean> {
    const callOptions = { ...DEFAULT_CALL_OPTIONS, holdForTtl: true, isTry: true }
    const claimTtl = Math.min(nextTickAt - Date.now() + ttl, MAX_TTL_MS)
    // While a job is being renamed, it has both its old and its new key, and the run must be unclaimed under each.
    const keys = [...new Set([key].flat())].map((name) => `${name}${TICK_INFIX}${nextTickAt}`)
    const request = { key: keys, keys, ttl: claimTtl, retry: null, signal: null, renew: false, callOptions }

    await this.#rejectEarly(key, null)
    return (await this.#runOrSkip(request, () => true, false)) === true
  }

  /** Implements `withLock()` and, with `isTry`, `tryWithLock()`. Only the latter can resolve without calling `fn`. */
  #withLock<T>(
    key: LockKey,
    ttl: number,
    fn: LockCallback<T>,
    options: WithLockOptions | undefined,
    isTry: false,
  ): Promise<T>
  #withLock<T>(
    key: LockKey,
    ttl: number,
    fn: LockCallback<T>,
    options: WithLockOptions | undefined,
    isTry: boolean,
  ): Promise<T | undefined>
  #withLock<T>(
    key: LockKey,
    ttl: number,
    fn: LockCallback<T>,
    options: WithLockOptions | undefined,
    isTry: boolean,
  ): Promise<T | undefined> {
    try {
      validateCallback(fn)
      const parsed = parseRequest(this.#settings, key, ttl, options, true, WITH_LOCK_OPTIONS)

      if (parsed.callOptions.deferRelease !== undefined) {
        return withDeferredRelease(
          (callback, rest) => this.#withLock(key, ttl, callback, rest, isTry),
          fn,
          options as DeferredReleaseOptions,
        )
      }

      const request = isTry ? markAsTry(parsed) : parsed
      const rejection = this.#rejectEarly(request.key, request.signal)
      if (rejection !== null) {
        return channels.acquire.hasSubscribers ? traceAcquire(this, request, rejection) : rejection
      }

      return isTry ? this.#runOrSkip(request, fn, hasWait(options)) : runWithLock(this.#client, request, fn)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  #runOrSkip<T>(request: LockRequest, fn: LockCallback<T>, waitsForHolder: boolean): Promise<T | undefined> {
    this.#pendingSkips ??= new PendingCalls()

    // `runOrSkip()` publishes one diagnostics message for the whole call, so its attempts must not publish their own.
    return runOrSkip(this.#client, this.#pendingSkips, request, fn, waitsForHolder, (attempt, callback) =>
      withoutTracing(() => runWithLock(this.#client, attempt, callback)),
    )
  }

  /** Implements `acquire()` and, with `isTry`, a `tryAcquire()` that does not wait. Only the latter can yield null. */
  #acquire(key: LockKey, ttl: number, options: AcquireOptions | undefined, isTry: boolean): Promise<Lock | null> {
    try {
      if (options !== undefined || typeof key !== 'string') {
        const request = parseRequest(this.#settings, key, ttl, options, false)
        return this.#rejectEarly(request.key, request.signal) ?? this.#client.request(request, isTry)
      }

      // The hot path: a single key without options needs no request object.
      validateKey(key)
      validateTtl(ttl, this.#settings.maxTtl)
      return this.#rejectEarly(key, null) ?? this.#client.acquire(key, ttl, isTry, false, null, null, null)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** A `tryAcquire()` with its own `wait` or `retryCount` waits like `acquire()`, and turns contention into null. */
  async #tryAcquireWithWait(key: LockKey, ttl: number, options: AcquireOptions | undefined): Promise<Lock | null> {
    try {
      const request = markAsTry(parseRequest(this.#settings, key, ttl, options, false))
      const promise = this.#rejectEarly(request.key, request.signal) ?? this.#client.request(request, false)
      return await (channels.acquire.hasSubscribers ? traceAcquire(this, request, promise) : promise)
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  /** Returns a rejected promise if the call must fail without contacting the nodes, and null if it may go ahead. */
  #rejectEarly(key: LockKey, signal: AbortSignalLike | null): Promise<never> | null {
    if (this.#draining) return Promise.reject(closedError('lock', key))
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))
    return null
  }

  /** Rejects new and waiting calls, and asks leaders to stop. Held locks stay held. */
  #drain(): void {
    if (this.#draining) return
    this.#draining = true

    for (const { key, stop } of this.#candidates) stop.abort(closedError('keep the leadership of', key))
    drainClient(this.#client)
    this.#pendingSkips?.rejectAll(closedError)
  }

  async #close(timeoutMs: number): Promise<void> {
    try {
      await closeClient(this.#client, timeoutMs)
    } finally {
      this.#finalStats = toClosedStats(this.stats())
      disconnect(this.#client)
      this.#client.emitter.clear()
    }
  }
}

/** Marks a request whose caller expects contention, so that diagnostics and logs do not report it as a failure. */
function markAsTry(request: LockRequest): LockRequest {
  return { ...request, callOptions: { ...request.callOptions, isTry: true } }
}

/** `batch()` bypasses an overridden `withLock()`, so that a subclass does not see our own calls as the user's. */
const baseWithLock = Redlock.prototype.withLock
