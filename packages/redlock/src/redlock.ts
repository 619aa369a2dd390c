import { EventEmitter } from 'node:events'
import {
  isLockError,
  type LockError,
  type Lock as QuorlockLock,
  QuorumUnavailableError,
  type Vote,
  type WithLockOptions,
} from 'quorlock'
import { type Backend, openBackend } from './backend'
import { ExecutionError, NO_QUORUM, ResourceLockedError } from './errors'
import { type Acquisition, assertOwnLock, Lock, listResources } from './lock'
import type {
  Attempts,
  Callback,
  CompatibleRedisClient,
  Disposer,
  ExecutionResult,
  ExecutionStats,
  Options,
  Routine,
} from './types'
import { toBluebird, type Version } from './version'

/**
 * The faults of a server that is away, not ready yet, or being replaced, which the clients of redlock hide from it. Any other
 * is an error reply, which redlock counts as a vote.
 */
const SILENT_CODES = new Set<Vote['code']>([
  'CONNECT',
  'TIMEOUT',
  'LOADING',
  'CLUSTERDOWN',
  'NOT_MASTER',
  'QUARANTINED',
])

/** The largest finite `wait` that quorlock accepts, which is almost 25 days. */
const LONGEST_MS = 2 ** 31 - 1

const DEFAULT_SETTINGS = { retryCount: 10, retryDelay: 200 }

/** The property `error` of redlock's signal. All signals share the getter, because V8 is slow to add a new one to each. */
const ERROR_PROPERTY: PropertyDescriptor = {
  get(this: AbortSignal): unknown {
    return this.reason
  },
}

/** A program's request for a lock. */
interface LockRequest {
  resources: string | string[]
  durationMs: number
  /** The argument in the place of the settings, which may also be a callback or a routine. */
  settings: object | undefined
  version: Version
}

/**
 * Locks resources on the servers of the given Redis clients, with the methods of both redlock 4 and redlock 5.
 *
 * When a call fails, it emits `error` for each server that did not grant the lock, and also `clientError` unless the
 * reason was that somebody else holds it.
 *
 * @example
 * const redlock = new Redlock([new Redis()], { retryCount: 3 })
 * await redlock.using(['lock:stock'], 5000, () => sell())
 */
export class Redlock extends EventEmitter {
  readonly clients: Set<CompatibleRedisClient>
  /** The clients, as redlock 4 lists them. */
  readonly servers: CompatibleRedisClient[]
  /** @internal */
  readonly settings: typeof DEFAULT_SETTINGS

  readonly #getBackend: () => Promise<Backend>

  /** Throws if there is no client, or if quorlock cannot lock in the place where the clients would. */
  constructor(clients: Iterable<CompatibleRedisClient>, settings?: Options | null)
  /** @internal redlock 5 takes custom Lua scripts as a third argument, and redlock 4 among its settings. */
  constructor(clients: Iterable<CompatibleRedisClient>, settings?: Options | null, scripts?: object)
  constructor(clients: Iterable<CompatibleRedisClient>, settings?: Options | null, scripts: object = settings ?? {}) {
    super()
    // Without a listener, emitting an error would throw it.
    this.on('error', () => {})

    if (Object.keys(scripts).some((name) => name.endsWith('Script'))) {
      throw new Error('quorlock-redlock has no scripts to change')
    }

    this.clients = new Set(clients)
    this.servers = [...this.clients]
    this.settings = { ...DEFAULT_SETTINGS, ...pickNumbers(settings) }
    this.#getBackend = openBackend(this.servers, new.target.chooseDatabase(settings))
  }

  /** @internal Only the fork has a setting for this. The others lock in the databases of their clients. */
  protected static chooseDatabase(_settings: Options | null | undefined): number | undefined {
    return undefined
  }

  /** The setting `retryCount`, which redlock 4 lets a program change. */
  get retryCount(): number {
    return this.settings.retryCount
  }

  set retryCount(count: number) {
    this.settings.retryCount = count
  }

  /** The setting `retryDelay` in milliseconds, which redlock 4 lets a program change. */
  get retryDelay(): number {
    return this.settings.retryDelay
  }

  set retryDelay(delay: number) {
    this.settings.retryDelay = delay
  }

  /**
   * Locks all the resources for `duration` milliseconds, without renewing the lock. Rejects with an `ExecutionError` if
   * the lock is still taken, or too few servers are available, when the retries are used up.
   */
  acquire(resources: string | string[], duration: number, settings?: Options): Promise<Lock>
  acquire(resources: string | string[], duration: number, callback: Callback<Lock>): Promise<Lock>
  acquire(resources: string | string[], duration: number, settings?: Options | Callback<Lock>): Promise<Lock> {
    const version = typeof resources === 'string' || typeof settings === 'function' ? 4 : 5
    const lock = this.#acquire({ resources, durationMs: duration, settings, version })
    return version === 4 ? toBluebird(lock, settings) : lock
  }

  /**
   * Runs `routine` under a lock that is renewed until the routine ends, and resolves with its result. Rejects with an
   * `ExecutionError` if the lock cannot be acquired, or has been lost by then.
   */
  using<T>(resources: string[], duration: number, settings: Options, routine?: Routine<T>): Promise<T>
  using<T>(resources: string[], duration: number, routine: Routine<T>): Promise<T>
  async using<T>(
    resources: string[],
    duration: number,
    settings: Options | Routine<T>,
    routine = settings as Routine<T>,
  ): Promise<T> {
    const request: LockRequest = { resources, durationMs: duration, settings, version: 5 }

    const { result } = await this.#withLock(request, undefined, async (acquisition) => {
      const lock = Lock.create(this, resources, acquisition)
      const result = await routine(createLossSignal(acquisition.held.signal), { lock, extensions: 0 })
      await lock.release()

      // The result is wrapped, because quorlock refuses some that redlock allows, such as generators.
      return { result }
    })
    return result
  }

  /** The same as `lock.release()`. The settings have no effect. */
  release(lock: Lock, settings?: Options): Promise<ExecutionResult>
  async release(lock: Lock): Promise<ExecutionResult> {
    assertOwnLock(lock)
    return lock.release()
  }

  /** The same as `lock.extend()`. The settings have no effect. */
  extend(lock: Lock, duration: number, settings?: Options | Callback<Lock>): Promise<Lock> {
    assertOwnLock(lock)
    return lock.extend(duration, typeof settings === 'function' ? settings : undefined)
  }

  /** Closes the clients that were given to the constructor. */
  quit(callback?: Callback<void>): Promise<void> {
    const clients = this.servers as (CompatibleRedisClient & { quit(): unknown })[]
    const replies: Promise<unknown> = Promise.all(clients.map((client) => client.quit()))
    return toBluebird(replies as Promise<void>, callback)
  }

  /** The name of `acquire()` in redlock 4. */
  lock(resource: string | string[], ttl: number, callback?: Callback<Lock>): Promise<Lock> {
    return this.lockWithOptions(resource, ttl, {}, callback)
  }

  /** Like `lock()`, with retry settings for this call. As in redlock 4, a setting of 0 counts as not set. */
  lockWithOptions(
    resource: string | string[],
    ttl: number,
    options: Options,
    callback?: Callback<Lock>,
  ): Promise<Lock> {
    const settings = { retryCount: options?.retryCount || undefined, retryDelay: options?.retryDelay || undefined }
    return toBluebird(this.#acquire({ resources: resource, durationMs: ttl, settings, version: 4 }), callback)
  }

  /** Another name of `lockWithOptions()`. */
  acquireWithOptions(...args: Parameters<Redlock['lockWithOptions']>): Promise<Lock> {
    return this.lockWithOptions(...args)
  }

  /** The name of `release()` in redlock 4. */
  unlock(lock: Lock, callback?: Callback<void>): Promise<void> {
    const released = this.release(lock).then(() => {})
    return toBluebird(released, callback)
  }

  /** Acquires a lock for `Bluebird.using()`, which releases it. If the release fails, `errorHandler` gets the error. */
  disposer(resource: string | string[], ttl: number, errorHandler: Callback<void> = () => {}): Disposer<Lock> {
    return toBluebird(this.lock(resource, ttl)).disposer((lock) => lock.unlock().catch(errorHandler))
  }

  /**
   * Cron jobs rely on a lock of redlock to last for its whole duration unless they release it. Only `withLock()`
   * promises that, through `holdForTtl`, so we call it with a release that is deferred until the program asks for it.
   */
  #acquire(request: LockRequest): Promise<Lock> {
    let onReleased: (() => void) | undefined
    const deferRelease = (release: () => void) => {
      onReleased = release
    }

    return this.#withLock(request, { renew: false, holdForTtl: true, deferRelease }, (acquisition) =>
      Lock.create(this, request.resources, { ...acquisition, onReleased }),
    )
  }

  /**
   * Runs `fn` under the lock, with the retries and the errors of redlock. The errors of `fn` pass through unchanged.
   */
  async #withLock<T>(
    { resources, durationMs, settings, version }: LockRequest,
    options: WithLockOptions | undefined,
    fn: (acquisition: Acquisition) => T | Promise<T>,
  ): Promise<T> {
    const { retryCount, retryDelay } = settings ? { ...this.settings, ...pickNumbers(settings) } : this.settings
    const deadlineMs = retryCount < 0 ? Number.POSITIVE_INFINITY : performance.now() + retryCount * retryDelay
    const keys = [...new Set(listResources(resources).map(String))]
    const key = keys.length === 1 ? String(keys[0]) : keys
    const { quorlock, nodeNames } = await this.#getBackend()

    let isAcquired = false
    const run = (held: QuorlockLock) => {
      isAcquired = true
      // A lock does not tell which servers have voted for it.
      const attempts = describeAttempts(version, held.attempts, this.#countVotes([], nodeNames))
      return fn({ held, version, attempts })
    }

    try {
      if (retryCount === 0) {
        try {
          return await quorlock.withLock(key, durationMs, run, { ...options, retryCount: 0 })
        } catch (error) {
          if (isAcquired || !isUnanswered(error)) throw error
        }
      }

      // This attempt asks the servers even if this process holds the lock, because a test may have called FLUSHALL. It
      // also waits for servers that are restarting, whatever `retryCount` is.
      const result = await quorlock.tryWithLock(key, durationMs, run, options).catch((error: unknown) => {
        if (isAcquired || !(error instanceof QuorumUnavailableError)) throw error
      })
      if (isAcquired) return result as T

      const wait = Math.max(0, Math.min(Math.floor(deadlineMs - performance.now()), LONGEST_MS))
      // Once its retries are used up, redlock does not try again after a split vote.
      const retries = wait === 0 ? { retryCount: 0 } : { wait }
      return await quorlock.withLock(key, durationMs, run, { ...options, ...retries })
    } catch (error) {
      if (isAcquired) throw error

      if (!isLockError(error)) {
        // Many programs take every error for a taken lock, so invalid input would go unnoticed without a warning.
        process.emitWarning(error as Error)
        throw error
      }

      const stats = this.#countVotes(getVotes(error, nodeNames), nodeNames)
      const message = version === 4 ? `Exceeded ${retryCount} attempts to lock the resource "${keys}".` : NO_QUORUM
      throw new ExecutionError(message, describeAttempts(version, Math.max(retryCount, 0) + 1, stats), error)
    }
  }

  /** Converts the votes to the form of redlock 5, and emits the reason of each server that did not grant the lock. */
  #countVotes(votes: readonly Vote[], nodeNames: string[]): ExecutionStats {
    const votesFor = new Set<CompatibleRedisClient>()
    const votesAgainst = new Map<CompatibleRedisClient, Error>()
    // The refusals share one error, because capturing a stack costs more than asking a server.
    let refusal: Error | undefined
    const getRefusal = () => {
      refusal ??= new ResourceLockedError('The lock is taken')
      return refusal
    }

    for (const { node, vote, code, message } of votes) {
      const client = this.servers[nodeNames.indexOf(node)] as CompatibleRedisClient
      if (vote === 'granted') {
        votesFor.add(client)
        continue
      }

      const isTaken = vote === 'refused'
      const error = isTaken ? getRefusal() : new Error(message)
      votesAgainst.set(client, error)

      this.emit('error', error)
      // Programs for redlock 4 log this event as a fault of Redis, which a taken lock is not.
      if (!isTaken || code === 'NOT_A_LOCK') this.emit('clientError', error)
    }

    const membershipSize = nodeNames.length
    return { membershipSize, quorumSize: Math.floor(membershipSize / 2) + 1, votesFor, votesAgainst }
  }
}

/**
 * Whether an attempt has failed only for lack of replies. That of redlock would not have ended yet, because its clients hold
 * a command back until they have reconnected, or until a cluster is up.
 */
function isUnanswered(error: unknown): boolean {
  if (!(error instanceof QuorumUnavailableError) || error.votes.some(({ vote }) => vote === 'refused')) return false

  const errorReplies = error.votes.filter(({ code }) => code !== undefined && !SILENT_CODES.has(code))
  return errorReplies.length < error.votes.length / 2
}

/** Keeps the settings that are numbers, so that any other value leaves the default in place. */
function pickNumbers(settings: object | null | undefined): Record<string, number> {
  return Object.fromEntries(Object.entries(settings ?? {}).filter(([, value]) => typeof value === 'number'))
}

/** quorlock reports only the votes of the last attempt, so they stand for all attempts. */
function describeAttempts(version: Version, count: number, stats: ExecutionStats): Attempts {
  return version === 4 ? count : Array(count).fill(Promise.resolve(stats))
}

/**
 * Programs tell a taken lock from an outage by the votes against it. A call that has only waited behind another call of
 * its own process has no such votes, so the servers that it did not ask count as refusing.
 */
function getVotes({ code, votes }: LockError, nodeNames: string[]): readonly Vote[] {
  if (code !== 'ERR_LOCK_CONTENDED' || votes.some(({ vote }) => vote === 'refused')) return votes
  return nodeNames.map((node) => votes.find((vote) => vote.node === node) ?? { node, vote: 'refused' })
}

/** The signal of redlock aborts only when the lock is lost, whereas that of quorlock also aborts at the release. */
function createLossSignal(lockSignal: AbortSignal): AbortSignal {
  const controller = new AbortController()
  lockSignal.addEventListener('abort', () => {
    if (isLockError(lockSignal.reason)) controller.abort(lockSignal.reason)
  })

  return Object.defineProperty(controller.signal, 'error', ERROR_PROPERTY)
}
