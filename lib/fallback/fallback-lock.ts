// `FallbackLock` combines a Redlock, the primary, with a fallback that grants the locks while no quorum of nodes can
// vote. To its users it looks like a single Redlock.
//
// It is a circuit breaker. Normally calls go to the primary. Once one of them fails because of an outage, the lock is
// degraded and calls go straight to the fallback, except that one call per second probes the primary first. As soon as
// a quorum votes, whether for or against that call, the primary is in charge again.
//
// Only a `QuorumUnavailableError` that proves an outage leads to the fallback. A call that the nodes have refused stays
// refused, and so does one whose wait ends before the first connections are made, because other processes may well be
// holding locks on these nodes.

import { createHash } from 'node:crypto'
import { createBatch } from '../calls/batch'
import { createLock } from '../calls/create-lock'
import { type DeferredReleaseOptions, withDeferredRelease } from '../calls/defer-release'
import { PendingCalls } from '../calls/pending-calls'
import { DRAIN, IS_DRAINING } from '../engine/close'
import { argError, invalidArgType } from '../errors/arguments'
import { isContention, isLockError, isOutage, QuorumUnavailableError } from '../errors/classes'
import { describeValue } from '../errors/describe'
import { closedError, fallbackFailedError, noMajorityError } from '../errors/messages'
import { countVotes } from '../errors/votes'
import { channels, disableTracing, traceAcquire, traceWithLock, withoutTracing } from '../events/diagnostics'
import { ACQUIRE_FAILED, Emitter, emitAcquireFailed } from '../events/emitter'
import { allowedOptions, hasWait, type LockRequest, parseRequest, type Settings } from '../options/options'
import { validateAbortSignal, validateCallback, validateObject } from '../options/validate'
import { CLAIM_TICK, DEFAULT_TTL, PROBE_WRITES, Redlock, SETTINGS } from '../redlock'
import { type AbortSignalLike, CombinedSignal, getAbortReason } from '../runtime/abort-listeners'
import { FAKE_CLUSTER, MANUAL_CLOCK } from '../runtime/clock'
import { TARGET } from '../runtime/symbols'
import { getErrorMessage } from '../runtime/warnings'
import type {
  AcquireOptions,
  BatchOptions,
  CloseOptions,
  ConnectOptions,
  CreateLockOptions,
  DistributedLock,
  Fallback,
  FallbackCallOptions,
  FallbackProvider,
  FoundLock,
  HeldLock,
  Inspection,
  Lock,
  LockKey,
  NodeStats,
  RedlockEvents,
  Stats,
  WithLockOptions,
} from '../types'

const ACQUIRE_OPTIONS = allowedOptions('acquire')
const WITH_LOCK_OPTIONS = allowedOptions('withLock')

/**
 * The timing of the circuit breaker, in milliseconds. Only tests change it.
 *
 * @internal
 */
export const TIMING = {
  /**
   * How long a quorum must have been unavailable before calls that are already waiting go to the fallback. A second is
   * enough to reconnect, and still short for a waiting customer.
   */
  fallbackAfter: 1000,
  /** While the lock is degraded, one call in each such interval probes the primary. */
  probeInterval: 1000,
}

type Callback<T> = (lock: Lock) => T | PromiseLike<T>
type EventName = keyof RedlockEvents
type Listener<E extends EventName> = (payload: RedlockEvents[E]) => void
type ListenerMethod = 'on' | 'once' | 'off' | 'removeListener'

/**
 * The public members of a Redlock. The class itself cannot be implemented, because its private fields make it nominal.
 * For the same reason, the methods that return `this` are listed without their return type.
 */
type RedlockMembers = Omit<Redlock, symbol | ListenerMethod> &
  Record<ListenerMethod, <E extends EventName>(event: E, listener: Listener<E>) => unknown>

/** A fallback, with the additional members that the providers of this package have. */
interface Provider extends FallbackProvider {
  stats?(): Pick<Stats, 'held'>
  [DRAIN]?(): void
}

/** One call of the public API, on its way through the primary and perhaps the fallback. */
interface Call<T> {
  /** `tryAcquire` counts as `acquire`, and `tryWithLock` as `withLock`. */
  readonly method: 'acquire' | 'withLock'
  /** The user's arguments. They are validated by the primary, or before they are passed to the fallback. */
  readonly key: LockKey
  readonly ttl: number
  readonly options: WithLockOptions | undefined
  readonly callOptions: CallOptions
  /** Receives the lock. For `acquire`, it simply returns it. */
  readonly fn: Callback<T>
  /** Whether `fn` has been called. From then on, every error is the user's own and must not lead to the fallback. */
  hasStarted: boolean
}

interface CallOptions extends Pick<WithLockOptions, 'throwIfLost' | 'holdForTtl'> {
  /** Whether the caller expects contention, as with `tryAcquire` and `tryWithLock`. */
  readonly isTry?: boolean
}

// This is a class expression so that it can have the same name at run time as the constant that exports it below.
const Implementation = class FallbackLock implements RedlockMembers {
  readonly #primary: Redlock
  readonly #fallback: Provider
  readonly #settings: Settings
  readonly #emitter = new Emitter()
  /** The calls that are waiting for the fallback. */
  readonly #pending = new PendingCalls()

  /** Aborts the calls that are waiting for the primary, once an outage has lasted for `TIMING.fallbackAfter`. */
  #outage = new AbortController()
  /** Cancels the timer that aborts `#outage`. Null unless that timer is running. */
  #cancelOutageTimer: (() => void) | null = null
  /** Why the lock is degraded. Null while the primary grants the locks. */
  #outageError: QuorumUnavailableError | null = null
  /** While the lock is degraded, the earliest time at which a call may probe the primary. */
  #nextProbeAt = 0

  constructor(redlock: Redlock, fallback: Fallback) {
    if (!(redlock instanceof Redlock)) throw invalidArgType('the first argument', 'be a Redlock', redlock)

    this.#primary = redlock
    this.#settings = redlock[SETTINGS]
    this.#fallback =
      fallback === 'local' ? createLocalFallback(this.#settings) : validateProvider(fallback, redlock.maxTtl)

    for (const event of ['nodeDown', 'nodeUp'] as const) redlock.on(event, () => this.#handleNodeChange())
    this.#handleNodeChange()
  }

  get maxTtl(): number {
    return this.#primary.maxTtl
  }

  acquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<Lock> {
    return this.#acquire(key, ttl, options, {})
  }

  async tryAcquire(key: LockKey, ttl: number, options?: AcquireOptions): Promise<Lock | null> {
    try {
      const optionsWithWait = hasWait(options) ? options : { ...options, wait: 0 }
      return await this.#acquire(key, ttl, optionsWithWait, { isTry: true })
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  #acquire(key: LockKey, ttl: number, options: AcquireOptions | undefined, callOptions: CallOptions): Promise<Lock> {
    const call: Call<Lock> = {
      method: 'acquire',
      key,
      ttl,
      options,
      callOptions,
      fn: (lock) => lock,
      hasStarted: false,
    }
    const promise = this.#route(call) as Promise<Lock> // only `tryWithLock` is ever skipped

    if (!channels.acquire.hasSubscribers) return promise
    return traceAcquire(this.#primary, { key, ttl, ...options, callOptions }, promise)
  }

  withLock<T>(key: LockKey, ttl: number, fn: Callback<T>, options?: WithLockOptions): Promise<T> {
    return this.#withLock(key, ttl, fn, options, false) as Promise<T> // only `tryWithLock` is ever skipped
  }

  tryWithLock<T>(key: LockKey, ttl: number, fn: Callback<T>, options?: WithLockOptions): Promise<T | undefined> {
    return this.#withLock(key, ttl, fn, options, true)
  }

  async #withLock<T>(
    key: LockKey,
    ttl: number,
    fn: Callback<T>,
    options: WithLockOptions | undefined,
    isTry: boolean,
  ): Promise<T | undefined> {
    validateCallback(fn)

    if (options?.deferRelease !== undefined) {
      // Neither the primary nor the fallback will see `deferRelease`, so it has to be validated here.
      this.#parse({ method: 'withLock', key, ttl, options })
      return withDeferredRelease(
        (callback, otherOptions) => this.#withLock(key, ttl, callback, otherOptions, isTry),
        fn,
        options as DeferredReleaseOptions,
      )
    }

    const callOptions = { ...options, isTry }
    const run = (callback: Callback<T>) =>
      this.#route({ method: 'withLock', key, ttl, options, callOptions, fn: callback, hasStarted: false })

    if (!channels.acquire.hasSubscribers) return run(fn)
    return traceWithLock(this.#primary, { key, ttl, ...callOptions, callOptions }, fn, run)
  }

  /** Never falls back, since every process could then be the leader. */
  runAsLeader(
    key: string,
    ttl: number,
    fn: (lock: Lock) => unknown,
    options?: Parameters<Redlock['runAsLeader']>[3],
  ): Promise<void> {
    return this.#primary.runAsLeader(key, ttl, fn, options)
  }

  batch<Result, Item = void>(
    key: string | ((item: Item) => string),
    ttl: number,
    fn: (items: readonly Item[], lock: Lock) => readonly Result[] | PromiseLike<readonly Result[]>,
    options?: BatchOptions,
  ): (item: Item, options?: Pick<AcquireOptions, 'wait' | 'signal'>) => Promise<Exclude<Awaited<Result>, Error>> {
    return createBatch(this.#settings, baseWithLock.bind(this), { key, ttl, fn, options })
  }

  createLock(resource: LockKey, options?: CreateLockOptions): DistributedLock {
    return createLock(this.#settings, this, resource, options)
  }

  connect(options?: ConnectOptions): Promise<void> {
    return this.#primary.connect(options)
  }

  inspectLock(key: string): Promise<Inspection[]> {
    return this.#primary.inspectLock(key)
  }

  isLocked(key: string, options?: Parameters<Redlock['isLocked']>[1]): Promise<boolean> {
    return this.#primary.isLocked(key, options)
  }

  stats(): Stats {
    const stats = this.#primary.stats()
    return {
      ...stats,
      held: stats.held + (this.#fallback.stats?.().held ?? 0),
      waiting: stats.waiting + this.#pending.count,
      degraded: this.#outageError !== null,
    }
  }

  heldLocks(): HeldLock[] {
    return this.#primary.heldLocks()
  }

  listLocks(pattern?: string): Promise<FoundLock[]> {
    return this.#primary.listLocks(pattern)
  }

  on<E extends EventName>(event: E, listener: Listener<E>): this {
    this.#getEmitter(event).on(event, listener)
    return this
  }

  once<E extends EventName>(event: E, listener: Listener<E>): this {
    this.#getEmitter(event).once(event, listener)
    return this
  }

  off<E extends EventName>(event: E, listener: Listener<E>): this {
    this.#getEmitter(event).off(event, listener)
    return this
  }

  removeListener<E extends EventName>(event: E, listener: Listener<E>): this {
    return this.off(event, listener)
  }

  /** Only this class knows when it is degraded, or when a call has failed for good. The primary emits the rest. */
  #getEmitter(event: string): Pick<RedlockMembers, 'on' | 'once' | 'off'> {
    return event === 'degraded' || event === ACQUIRE_FAILED ? this.#emitter : this.#primary
  }

  [PROBE_WRITES](): void {
    this.#primary[PROBE_WRITES]()
  }

  [DRAIN](): void {
    this.#primary[DRAIN]()
    this.#fallback[DRAIN]?.()
    this.#pending.rejectAll(closedError)
  }

  /** Around a `TestRedlock`, this does not wait for holders by default, because the clock does not move by itself. */
  async close(options: CloseOptions = this[MANUAL_CLOCK] ? { timeout: 0 } : {}): Promise<void> {
    this[DRAIN]()
    await Promise.all([this.#primary.close(options), this.#fallback.close?.(options)])
  }

  get [DEFAULT_TTL](): number {
    return this.#settings.defaultTtl
  }

  get [TARGET](): Redlock {
    return this.#primary
  }

  get [MANUAL_CLOCK](): boolean {
    return this.#settings.fakeCluster !== null
  }

  /** The fallback does not record the ticks of jobs, so this resolves with undefined if too few nodes can vote. */
  async [CLAIM_TICK](key: LockKey, nextTickAt: number, ttl: number): Promise<boolean | undefined> {
    try {
      return await this.#primary[CLAIM_TICK](key, nextTickAt, ttl)
    } catch (error) {
      if (error instanceof QuorumUnavailableError) return undefined
      throw error
    }
  }

  /**
   * Sends a call to the primary, and to the fallback if there is an outage. Resolves with the result of `call.fn`, or
   * with undefined if a `tryWithLock` was skipped.
   */
  async #route<T>(call: Call<T>): Promise<T | undefined> {
    const startedAt = this.#settings.clock.now()
    if (call.options !== undefined) validateObject('options', call.options)

    // Of all fallbacks, only a Redlock supports semaphores.
    const isSemaphore = (call.options?.limit ?? 1) > 1
    const canFallBack = !isSemaphore || this.#fallback instanceof Redlock

    try {
      if (!canFallBack) return await this.#callPrimary(call, call.options)
      if (this.#outageError === null) return await this.#tryPrimary(call)
      return await this.#probePrimary(call, this.#outageError)
    } catch (error) {
      if (call.hasStarted) throw error
      if (!canFallBack || !isOutage(error)) throw this.#reportFailure(call, error)
      return this.#callFallback(call, error, startedAt)
    }
  }

  /** Makes the call on the primary. It is not traced there, because this class publishes one message for the call. */
  #callPrimary<T>(call: Call<T>, options: WithLockOptions | undefined): Promise<T | undefined> {
    const start = (lock: Lock) => {
      this.#setOutageError(null)
      call.hasStarted = true
      return call.fn(lock)
    }

    return withoutTracing(() => {
      if (call.method === 'acquire') return acquireAndStart(this.#primary, call, options, start)

      const { throwIfLost, holdForTtl, isTry } = call.callOptions
      const method = isTry ? 'tryWithLock' : 'withLock'
      return this.#primary[method](call.key, call.ttl, start, { throwIfLost, holdForTtl, ...options })
    })
  }

  /** Waits for the primary until the call's wait ends, or until an outage has lasted for `TIMING.fallbackAfter`. */
  #tryPrimary<T>(call: Call<T>): Promise<T | undefined> {
    const { options } = call
    const userSignal = options?.signal

    // Quarantined nodes begin to vote without any event.
    if (this.#outage.signal.aborted && this.#detectOutage() === null) this.#outage = new AbortController()

    let signal: AbortSignalLike = this.#outage.signal
    if (userSignal !== undefined) signal = new CombinedSignal(validateAbortSignal('signal', userSignal), signal)

    // The public signature asks for an AbortSignal, but a Redlock only uses what a CombinedSignal has too.
    return this.#callPrimary(call, { ...options, signal: signal as AbortSignal })
  }

  /**
   * While the lock is degraded, lets one call per interval make a single attempt on the primary. Rejects with
   * `outageError`, which sends the call to the fallback, if no probe is due or the probe shows no quorum.
   */
  async #probePrimary<T>(call: Call<T>, outageError: QuorumUnavailableError): Promise<T | undefined> {
    const now = this.#settings.clock.now()
    if (now < this.#nextProbeAt && !this.#mayDependOnTtl(outageError)) throw outageError
    this.#nextProbeAt = now + TIMING.probeInterval

    try {
      const result = await this.#callPrimary(call, { ...call.options, wait: 0 })
      if (call.hasStarted) return result

      // The call was skipped, which means that a quorum has named the holder.
      this.#setOutageError(null)
      if (!hasWait(call.options)) return result
    } catch (error) {
      if (call.hasStarted || !isContention(error)) throw error

      // This process may have refused the call by itself, because it holds the key. That says nothing about the nodes.
      const voteCount = error.votes.length - countVotes(error.votes, 'faulted')
      if (voteCount < this.#settings.native.quorum) throw outageError
      this.#setOutageError(null)
    }

    // The nodes are back but the key is taken, so the call now waits for it like any other.
    return this.#tryPrimary(call)
  }

  /**
   * Quarantined nodes grant locks with a short TTL before those with a long one. Other processes get such locks from
   * the nodes, so one call's long TTL must not send the other calls to the fallback.
   */
  #mayDependOnTtl({ retryAfter }: QuorumUnavailableError): boolean {
    return retryAfter !== undefined && this.#primary.stats().hasQuorum
  }

  async #callFallback<T>(
    call: Call<T>,
    outageError: QuorumUnavailableError,
    startedAt: number,
  ): Promise<T | undefined> {
    const request = this.#parse(call)

    // A listener of the event `degraded` may close this instance, so the check comes second.
    this.#setOutageError(outageError)
    if (this.#primary[IS_DRAINING]) throw closedError('lock', call.key)

    // `tryAcquire` needs no special treatment: it has its own `wait` by now, and turns contention into null itself.
    const isSkippable = call.method === 'withLock' && call.callOptions.isTry
    const remainingMs = (request.retry ?? this.#settings.retry).wait - (this.#settings.clock.now() - startedAt)
    const wait = isSkippable && !hasWait(call.options) ? 0 : Math.max(0, Math.floor(remainingMs))
    const options = this.#createFallbackOptions(request, wait)

    try {
      return await this.#pending.run(request, (signal, detach) => {
        const start = (lock: Lock) => {
          if (signal.aborted) throw getAbortReason(signal)
          detach()
          call.hasStarted = true
          return call.fn(this.#markDegraded(lock))
        }

        if (call.method === 'acquire') return acquireAndStart(this.#fallback, request, { ...options, signal }, start)

        // A provider need not have `tryWithLock`, so contention is turned into a skipped call below.
        const { throwIfLost, holdForTtl } = request.callOptions
        return this.#fallback.withLock(request.key, request.ttl, start, { throwIfLost, holdForTtl, ...options, signal })
      })
    } catch (error) {
      if (call.hasStarted) throw error
      if (isSkippable && isContention(error)) return undefined
      throw this.#reportFailure(call, wrapFallbackError(error, request, outageError))
    }
  }

  /** A provider may reject an option that it does not know, so it gets each optional one only if it matters. */
  #createFallbackOptions({ renew, callOptions }: LockRequest, wait: number): Omit<FallbackCallOptions, 'signal'> {
    const options: Omit<FallbackCallOptions, 'signal'> & Pick<AcquireOptions, 'maxHold' | 'limit'> = { wait, renew }
    if (callOptions.shared) options.shared = true

    if (this.#fallback instanceof Redlock) {
      options.maxHold = callOptions.maxHold
      if (callOptions.limit > 1) options.limit = callOptions.limit
    }
    return options
  }

  #parse({ method, key, ttl, options }: Pick<Call<unknown>, 'method' | 'key' | 'ttl' | 'options'>): LockRequest {
    const isWithLock = method === 'withLock'
    return parseRequest(this.#settings, key, ttl, options, isWithLock, isWithLock ? WITH_LOCK_OPTIONS : ACQUIRE_OPTIONS)
  }

  /** Marks a lock of the fallback. The nodes' fencing tokens are positive, so every store refuses the token -1. */
  #markDegraded(lock: Lock): Lock {
    Object.defineProperty(lock, 'degraded', { value: true })
    if (this.#settings.native.fencing) Object.defineProperty(lock, 'fencingToken', { value: -1 })
    return lock
  }

  /** Reports a call that got no lock to the NestJS logger, and returns its error. */
  #reportFailure({ callOptions }: Call<unknown>, error: unknown): unknown {
    return emitAcquireFailed(this.#emitter, callOptions, error)
  }

  /** Enters or leaves the degraded state, and emits `degraded` if that is a change. */
  #setOutageError(error: QuorumUnavailableError | null): void {
    const wasDegraded = this.#outageError !== null
    const degraded = error !== null

    this.#outageError = error
    if (degraded !== wasDegraded) this.#emitter.emit('degraded', { degraded, cause: error ?? undefined })
  }

  /**
   * A call that is waiting for a holder would notice an outage late. So this watches the nodes, and sends such calls to
   * the fallback once the quorum has been missing for `TIMING.fallbackAfter`.
   */
  #handleNodeChange(): void {
    this.#nextProbeAt = 0
    if (this.#outage.signal.aborted) this.#outage = new AbortController()

    if (this.#detectOutage() === null) {
      this.#cancelOutageTimer?.()
      this.#cancelOutageTimer = null
      return
    }

    const abortWaitingCalls = () => {
      this.#cancelOutageTimer = null

      const unavailableNodes = this.#detectOutage()
      if (unavailableNodes === null || this.#primary[IS_DRAINING]) return

      // A node that cannot vote has an `error`, unless a panic has closed its client.
      const failedNodes = unavailableNodes.map(({ name, state, error }) => ({ name, error: error ?? state }))
      this.#outage.abort(noMajorityError(failedNodes, this.#primary.stats().nodes.length, 'lock'))
    }
    this.#cancelOutageTimer ??= this.#settings.clock.after(TIMING.fallbackAfter, abortWaitingCalls, { unref: true })
  }

  /** Returns the nodes that are not up, or null if there is a quorum or the first connections may still make one. */
  #detectOutage(): NodeStats[] | null {
    const { nodes, quorum, hasQuorum } = this.#primary.stats()
    if (hasQuorum) return null

    const unavailable = nodes.filter(({ state }) => state !== 'up' && state !== 'connecting')
    return nodes.length - unavailable.length >= quorum ? null : unavailable
  }
}

/** `batch` bypasses any override of `withLock`, so that a subclass sees only the calls that its users make. */
const baseWithLock = Implementation.prototype.withLock

/**
 * A Redlock with a fallback, which grants the locks while no quorum of nodes can vote. **This can lead to two
 * holders**, one on the nodes and one in the fallback, so use it only if something else checks every write. See
 * docs/operations/fallbacks.md.
 *
 * It has all the methods of a {@link Redlock}. A call falls back after one second without a quorum, or when its `wait`
 * ends if that is earlier. Later calls then go to the fallback at once, until a quorum votes again. For calls that must
 * never fall back, use the Redlock itself.
 *
 * A FallbackLock is not `instanceof Redlock`, and it cannot be the first argument of another FallbackLock.
 *
 * @example
 * ```ts
 * const strict = new Redlock({ nodes: 'redis://localhost:6379' })
 * const redlock = new FallbackLock(strict, new PostgresLockProvider({ pool }))
 *
 * await redlock.withLock('lock:product:42', 5000, () => sellIfInStock(42))
 * ```
 */
export const FallbackLock = Implementation as unknown as {
  /**
   * @param redlock the instance that grants the locks as long as a quorum of its nodes can vote
   * @param fallback what grants them otherwise. `'local'` locks within this process, and so excludes no other process.
   * The alternative is a {@link FallbackProvider}: a `PostgresLockProvider` from `quorlock/postgres`, another
   * `Redlock`, or your own
   * @throws {TypeError} if `redlock` is not a Redlock, or `fallback` is neither `'local'` nor a provider
   * @throws {RangeError} if the provider's `maxTtl` is shorter than that of `redlock`
   */
  new <Fencing extends boolean>(redlock: Redlock<Fencing>, fallback: Fallback): FallbackLock<Fencing>
}

/**
 * A Redlock with a fallback. It has the methods of a {@link Redlock}, but it is not `instanceof Redlock`, and it cannot
 * be the first argument of another FallbackLock.
 */
export interface FallbackLock<Fencing extends boolean = boolean> extends Redlock<Fencing> {}

/** Acquires a lock from the primary or the fallback, and passes it to `start`. */
async function acquireAndStart<Options, T>(
  source: { acquire(key: LockKey, ttl: number, options: Options): Promise<Lock> },
  { key, ttl }: { key: LockKey; ttl: number },
  options: Options,
  start: Callback<T>,
): Promise<T> {
  const lock = await source.acquire(key, ttl, options)

  try {
    return start(lock)
  } catch (error) {
    // The call was cancelled at the moment of the grant, so nobody else will release the lock.
    await lock.release()
    throw error
  }
}

/**
 * Chooses the error of a call that the fallback has not served. An abort, or a definite result such as contention,
 * passes through. Anything else counts as a failure of the fallback, since each store reports an outage in its own way.
 */
function wrapFallbackError(error: unknown, { key, signal }: LockRequest, outageError: QuorumUnavailableError): unknown {
  const isDefinite = isLockError(error) && !(error instanceof QuorumUnavailableError)
  if (isDefinite || signal?.aborted) return error

  // Some errors of Node.js have a code but no message.
  const message = getErrorMessage(error) || String((error as NodeJS.ErrnoException).code)
  return fallbackFailedError(key, outageError, error, message)
}

/**
 * Creates the fallback `'local'`: a Redlock with the settings of the primary, and a single node in the memory of this
 * process. All instances with the same nodes and key prefix share that node, even across worker threads, so they
 * exclude each other just as they do on the real nodes.
 */
function createLocalFallback({ scope, fakeCluster, native }: Settings): Redlock {
  const { keyPrefix, maxTtl, maxHold, driftFactor } = native
  const name = createHash('sha256').update(scope).digest('hex').slice(0, 32)

  const nodeOptions = {
    nodes: `memory:fallback ${name}`,
    restartGuard: false as const,
    [FAKE_CLUSTER]: fakeCluster?.getFallbackCluster(scope),
  }
  const local = new Redlock({ ...nodeOptions, keyPrefix, maxTtl, maxHold, driftFactor })

  disableTracing(local)
  return local
}

/** Also checks the provider's `maxTtl`, so that a TTL which it would reject shows up now and not during an outage. */
function validateProvider(provider: FallbackProvider, primaryMaxTtl: number): FallbackProvider {
  if (typeof provider?.acquire !== 'function' || typeof provider.withLock !== 'function') {
    const expected = "be 'local' or a FallbackProvider (an object with acquire and withLock)"
    throw invalidArgType('the fallback', expected, provider)
  }

  const { maxTtl = Infinity } = provider
  if (maxTtl >= primaryMaxTtl) return provider

  const expected = `take every ttl up to maxTtl (${primaryMaxTtl})`
  const actual = `one whose own maxTtl is ${describeValue(maxTtl)}`
  throw argError(RangeError, 'ERR_OUT_OF_RANGE', 'the fallback', expected, actual)
}
