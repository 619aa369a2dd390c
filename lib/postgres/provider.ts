// `PostgresLockProvider`, which provides locks through Postgres advisory locks on the user's own pool.
//
// A call acquires its lock in three steps:
//
// 1. It takes a *local lock* on the same keys, from a Redlock on in-memory nodes. That makes the calls of this process
//    go to Postgres one at a time and in order. Otherwise, a thousand buyers of one item would use up the pool, only to
//    learn that the item is locked.
// 2. It polls Postgres until a transaction holds the advisory locks (transaction.ts).
// 3. It takes a second in-memory lock, the *TTL lock*, which keeps time because advisory locks never expire.
//
// A `PostgresLease` (lease.ts) then owns all three, and backs the `Lock` that the user receives.

import { createHash, randomUUID } from 'node:crypto'
import type * as pg from 'pg'
import { DistributedLock } from '../calls/create-lock'
import { type DeferredReleaseOptions, withDeferredRelease } from '../calls/defer-release'
import { rejectLazyResult } from '../calls/lazy-result'
import { PendingCalls } from '../calls/pending-calls'
import { IS_DRAINING } from '../engine/close'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import { isContention, LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'
import { redactErrorMessage } from '../errors/describe'
import { formatAttempts, formatKeys } from '../errors/messages'
import { formatVotes } from '../errors/votes'
import { disableTracing } from '../events/diagnostics'
import { internals, type Lock } from '../lock/lock'
import {
  allowedOptions,
  type CallOptionName,
  hasWait,
  type LockRequest,
  MAX_TTL_MS,
  parseOptions,
  parseRequest,
  type RetryPolicy,
  type Settings,
  sumOfDelays,
} from '../options/options'
import { MAX_MS, validateCallback, validateInteger, validateKnownOptions, validateObject } from '../options/validate'
import { Redlock } from '../redlock'
import { now, setTimeout } from '../runtime/clock'
import type * as api from '../types'
import { PostgresLease } from './lease'
import { type AdvisoryLocks, type BlockingWait, Transaction } from './transaction'
import type { PostgresAcquireOptions, PostgresLockOptions, PostgresPool, PostgresWithLockOptions } from './types'

/** Evaluates to `Real`, and fails to compile unless `Real` satisfies the structural type in our public signatures. */
type Satisfying<Real extends Structural, Structural> = Real

type Pool = Satisfying<pg.Pool, PostgresPool>

interface ProviderSettings extends Settings {
  /** The address of the in-memory node for local locks and TTL locks, which is unique to this provider. */
  readonly memoryNode: string
  readonly pool: Pool
  readonly namespace: string
  readonly answerTimeoutMs: number
}

interface PostgresRequest extends LockRequest {
  readonly advisoryLocks: AdvisoryLocks
  readonly retry: RetryPolicy
  /** This is `retry.wait`, except that `tryAcquire` does not wait by default. */
  readonly waitMs: number
}

interface Grant {
  readonly transaction: Transaction
  readonly attempts: number
}

/** An error of this package, of Postgres or of the network. */
type CodedError = Error & { code?: string }

const PROVIDER_OPTIONS: readonly (keyof PostgresLockOptions)[] = [
  'pool',
  'namespace',
  'wait',
  'answerTimeout',
  'maxTtl',
  'maxHold',
]
const ACQUIRE_OPTIONS = allowedOptions('acquire', true)
const WITH_LOCK_OPTIONS = allowedOptions('withLock', true)
const CREATE_LOCK_OPTIONS = allowedOptions('createLock', true)

const MAX_NAMESPACE_BYTES = 512

/** The name under which Postgres appears in the votes of an error. */
const NODE_NAME = 'postgres'

/**
 * A statement that waits for a lock ends after this time, and the next one follows at once. Without the limit there
 * could be a deadlock: CREATE INDEX CONCURRENTLY waits for the snapshot of every running statement, and the holder of
 * the lock may be waiting for that index.
 */
const MAX_BLOCKING_WAIT_MS = 10_000

/** Postgres does not notify us when a lock is released, so waiters poll more often than they do with Redis. */
const RETRY_DELAYS = { retryDelay: 20, retryDelayMax: 250 }

/**
 * Provides locks through Postgres advisory locks, either as the fallback of a `FallbackLock` or without Redis at all.
 *
 * Each lock is a transaction that does nothing else, and that this process ends when the TTL expires. If the connection
 * breaks, the lock is lost at once, with the reason `'gone'`. `lock.extend()` checks with Postgres that the transaction
 * is still there.
 *
 * Calls in one process acquire a lock in the order in which they were made, but there is no order between processes. A
 * call that wants a key exclusively occupies a connection for as long as it waits for holders with `shared: true`. Keys
 * are hashed to 64 bits, so two keys with the same hash exclude each other.
 *
 * A `QuorumUnavailableError` means here that Postgres or the pool did not respond, or that the server is a replica.
 *
 * @example
 * ```ts
 * import { Pool } from 'pg'
 *
 * const pool = new Pool()
 * pool.on('error', console.error)
 *
 * const locks = new PostgresLockProvider({ pool })
 * await locks.withLock('job:report', 5000, sendReport)
 * ```
 */
export class PostgresLockProvider implements api.LockProvider {
  readonly #settings: ProviderSettings
  /** Grants both the local locks and the TTL locks. */
  readonly #memory: Redlock
  readonly #pendingCalls = new PendingCalls()

  /**
   * Creates a provider. It takes no connection from the pool until you request a lock.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   */
  constructor(options: PostgresLockOptions) {
    this.#settings = parseProviderOptions(options)

    const { memoryNode, native } = this.#settings
    this.#memory = new Redlock({ nodes: memoryNode, maxTtl: MAX_TTL_MS, maxHold: native.maxHold, driftFactor: 0 })

    disableTracing(this)
    disableTracing(this.#memory)
  }

  /** The longest TTL that this provider accepts, in milliseconds. */
  get maxTtl(): number {
    return this.#settings.maxTtl
  }

  /**
   * Acquires a lock, which you must release yourself. It works like {@link Redlock.acquire}.
   *
   * @param key One key, or 1 to 64 keys to lock all or none.
   * @param ttl How long the lock lasts without renewal, in milliseconds: 10 to `maxTtl`.
   * @throws {LockContendedError} if others held the lock until the wait ended
   * @throws {QuorumUnavailableError} if Postgres or the pool did not respond, or the server is a replica
   * @throws {RedlockClosedError} if the provider has been closed
   * @throws {TypeError | RangeError} if an argument is invalid
   * @throws `options.signal.reason` if the signal aborts the wait
   *
   * @example
   * ```ts
   * const lock = await locks.acquire('job:report', 10_000)
   * try {
   *   await sendReport()
   * } finally {
   *   await lock.release()
   * }
   * ```
   */
  async acquire(key: api.LockKey, ttl: number, options?: PostgresAcquireOptions): Promise<api.Lock> {
    return this.#acquire(this.#parseRequest(key, ttl, options, false, ACQUIRE_OPTIONS))
  }

  /**
   * Works like `acquire`, but resolves to `null` if someone else holds the lock. As with {@link Redlock.tryAcquire}, it
   * does not wait unless the call has its own `wait` or `retryCount`.
   *
   * @param key One key, or 1 to 64 keys to lock all or none.
   * @param ttl How long the lock lasts without renewal, in milliseconds: 10 to `maxTtl`.
   * @throws the same errors as `acquire`, except for `LockContendedError`
   *
   * @example
   * ```ts
   * await using lock = await locks.tryAcquire('job:report', 10_000)
   * if (lock !== null) return await sendReport()
   * ```
   */
  async tryAcquire(key: api.LockKey, ttl: number, options?: PostgresAcquireOptions): Promise<api.Lock | null> {
    const request = this.#parseRequest(key, ttl, options, false, ACQUIRE_OPTIONS)

    try {
      return await this.#acquire(hasWait(options) ? request : { ...request, waitMs: 0 })
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  /**
   * Holds and renews a lock while `fn` runs, and resolves with the result of `fn`. It works like
   * {@link Redlock.withLock}.
   *
   * @param key One key, or 1 to 64 keys to lock all or none.
   * @param ttl How long the lock lasts without renewal, in milliseconds: 10 to `maxTtl`.
   * @throws the same errors as `acquire`, before `fn` is called, and any error of `fn` unchanged
   * @throws {LockLostError} with `throwIfLost: true`, if the lock was lost before its release
   *
   * @example
   * ```ts
   * const report = await locks.withLock('job:report', 5000, (lock) => buildReport(lock.signal))
   * ```
   */
  async withLock<T>(
    key: api.LockKey,
    ttl: number,
    fn: (lock: api.Lock) => T | PromiseLike<T>,
    options?: PostgresWithLockOptions,
  ): Promise<T> {
    validateCallback(fn)
    const request = this.#parseRequest(key, ttl, options, true, WITH_LOCK_OPTIONS)
    const { deferRelease, holdForTtl, throwIfLost } = request.callOptions

    if (deferRelease !== undefined) {
      return withDeferredRelease(
        (callback, otherOptions) => this.withLock(key, ttl, callback, otherOptions),
        fn,
        options as DeferredReleaseOptions,
      )
    }

    const lock = await this.#acquire(request)
    if (throwIfLost) internals.suspendWarning(lock)

    let result: T
    try {
      result = rejectLazyResult(await fn(lock))
    } catch (error) {
      if (throwIfLost) internals.resumeWarning(lock)
      throw error
    } finally {
      const outcome = await (holdForTtl ? internals.keep(lock) : lock.release())
      if (outcome === 'expired') internals.warnIfUnobserved(lock)
    }

    if (throwIfLost) await internals.mustNotBeLost(lock, result)
    return result
  }

  /**
   * Creates a reusable lock object for one resource, without acquiring it. It works like {@link Redlock.createLock}.
   *
   * @throws {TypeError | RangeError} if an argument is invalid
   *
   * @example
   * ```ts
   * await using lock = locks.createLock('job:report', { ttl: 10_000 })
   * if (await lock.tryAcquire()) return await sendReport()
   * ```
   */
  createLock(resource: api.LockKey, options: Omit<api.CreateLockOptions, 'limit'> = {}): api.DistributedLock {
    validateObject('options', options)
    validateKnownOptions('options', options, CREATE_LOCK_OPTIONS)

    const { ttl = this.#settings.defaultTtl, renew = false, ...otherOptions } = options
    const acquireOptions = { ...otherOptions, renew }
    const { key } = this.#parseRequest(resource, ttl, acquireOptions, false, ACQUIRE_OPTIONS)

    return new DistributedLock(this, key, { ttl, maxTtl: this.#settings.maxTtl, options: acquireOptions })
  }

  /**
   * Rejects new and waiting calls, waits up to `timeout` milliseconds for the holders, and then releases their locks.
   * Unlike {@link Redlock.close}, it also ends the locks that are being kept because of `holdForTtl: true`. The pool
   * stays open, so you have to end it yourself.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   *
   * @example
   * ```ts
   * await locks.close({ timeout: 2000 })
   * await pool.end()
   * ```
   */
  async close(options?: api.CloseOptions): Promise<void> {
    // Closing the in-memory instance revokes its locks, and each lease then ends its transaction.
    const closing = this.#memory.close(options)

    // The instance is not draining if it has rejected the options.
    if (this.#memory[IS_DRAINING]) this.#pendingCalls.rejectAll((_operation, key) => closedError(key))
    await closing
  }

  #parseRequest(
    key: api.LockKey,
    ttl: number,
    options: PostgresWithLockOptions | undefined,
    renewDefault: boolean,
    optionNames: readonly CallOptionName[],
  ): PostgresRequest {
    const request = parseRequest(this.#settings, key, ttl, options, renewDefault, optionNames)
    const retry = request.retry ?? this.#settings.retry
    const keys = request.keys ?? [key as string]
    const ids = keys.map((key) => hashKey(this.#settings.namespace, key))

    return { ...request, advisoryLocks: { ids, shared: request.callOptions.shared }, retry, waitMs: retry.wait }
  }

  #acquire(request: PostgresRequest): Promise<Lock> {
    if (this.#memory[IS_DRAINING]) throw closedError(request.key)
    const deadline = now() + request.waitMs

    return this.#pendingCalls.run(request, async (signal, markGranted) => {
      const localLock = await this.#acquireLocalLock(request, signal)

      let grant: Grant | null = null
      try {
        grant = await this.#pollPostgres(request, deadline, signal)
        const ttlLock = await this.#memory.acquire(localLock.id, request.ttl, { renew: request.renew })
        const { lock } = new PostgresLease(this, this.#settings, request, { ...grant, ttlLock, localLock })

        // If the call was aborted just as the lock was granted, nobody will receive the lock.
        if (signal.aborted) await lock.release()
        markGranted()
        return lock
      } catch (error) {
        // There is a grant here if close() was called just as Postgres granted the lock.
        grant?.transaction.end().catch(() => {})
        localLock.release()
        throw error
      }
    })
  }

  /**
   * A call keeps its local lock until its lock in Postgres ends. The local lock has the longest possible TTL instead of
   * being renewed, so that `maxHold` does not apply to it: the call may have to wait for a long time.
   */
  async #acquireLocalLock({ key, advisoryLocks, waitMs }: PostgresRequest, signal: AbortSignal): Promise<api.Lock> {
    const { ids, shared } = advisoryLocks

    try {
      return await this.#memory.acquire(ids, MAX_TTL_MS, { wait: waitMs, signal, shared })
    } catch (error) {
      if (isContention(error))
        throw contendedError(key, 1, 'earlier calls of this process hold it or are waiting for it')
      throw error
    }
  }

  /**
   * Retries with exponential backoff and jitter until Postgres grants the lock or the wait is over. Between attempts,
   * the call holds no connection.
   *
   * Polling could starve an exclusive call, because a shared key may never be without holders. So once an attempt finds
   * shared holders, the next one waits inside Postgres, which admits no new ones in the meantime.
   */
  async #pollPostgres(request: PostgresRequest, deadline: number, signal: AbortSignal): Promise<Grant> {
    const { key, retry, advisoryLocks } = request
    const { pool, answerTimeoutMs } = this.#settings

    let backoffMs = retry.retryDelay
    let retriesLeft = retry.retryCount ?? Infinity
    let sharedByOthers: string | null = null

    // With a `retryCount`, the last retry makes up for the time that jitter has taken off the earlier delays.
    const lastRetryAt = now() + sumOfDelays(retry.retryCount ?? 0, retry)

    for (let attempts = 1; ; attempts += 1) {
      let failure: CodedError | null = null
      try {
        const timeoutMs = Math.min(MAX_BLOCKING_WAIT_MS, Math.max(1, Math.ceil(deadline - now())))
        const wait: BlockingWait | null = sharedByOthers === null ? null : { ids: sharedByOthers, timeoutMs, signal }
        const result = await Transaction.begin(pool, answerTimeoutMs, advisoryLocks, wait)
        if (result.transaction !== null) return { transaction: result.transaction, attempts }
        sharedByOthers = result.sharedByOthers
      } catch (error) {
        failure = error as CodedError
      }

      const remainingMs = deadline - now()
      const waitsInPostgres = sharedByOthers !== null && failure === null
      if (remainingMs <= 0 || signal.aborted || (retriesLeft === 0 && !waitsInPostgres)) {
        throw failure === null ? contendedError(key, attempts) : unavailableError(key, attempts, failure)
      }
      if (waitsInPostgres) continue

      retriesLeft -= 1
      let delayMs = backoffMs * (0.5 + Math.random() / 2)
      if (retriesLeft === 0) delayMs = Math.max(delayMs, lastRetryAt - now())

      await sleepUnlessAborted(Math.min(remainingMs, delayMs), signal)
      backoffMs = Math.min(backoffMs * 2, retry.retryDelayMax)
    }
  }
}

function sleepUnlessAborted(ms: number, signal: AbortSignal): Promise<unknown> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms)
    signal.onabort = resolve
  })
}

/**
 * Returns the id of a key's advisory lock, as a decimal string for Postgres' signed `bigint`. It is the first 64 bits
 * of a SHA-256 hash, and a collision does no harm beyond making two keys wait for each other. The length prefix keeps
 * the namespace "a" with the key "bc" apart from "ab" with "c".
 */
function hashKey(namespace: string, key: string): string {
  const hash = createHash('sha256').update(`${Buffer.byteLength(namespace)}:${namespace}${key}`)
  return String(hash.digest().readBigInt64BE(0))
}

function parseProviderOptions(options: PostgresLockOptions): ProviderSettings {
  const expected = 'be an object with a pool, like { pool: new Pool() } of the package pg'
  const isBarePool = typeof validateObject('options', options, expected).connect === 'function'
  if (isBarePool) throw invalidArgType('options', expected, options)
  validateKnownOptions('options', options, PROVIDER_OPTIONS)

  const { pool, namespace = 'quorlock', answerTimeout = 2000, wait = 6550, ...otherOptions } = options
  const memoryNode = `memory:postgres ${randomUUID()}`
  const settings = parseOptions({ ...otherOptions, nodes: memoryNode, wait })

  return Object.freeze({
    ...settings,
    retry: { ...settings.retry, ...RETRY_DELAYS },
    memoryNode,
    names: [NODE_NAME],
    pool: validatePool(pool),
    namespace: validateNamespace(namespace),
    answerTimeoutMs: validateInteger('answerTimeout', answerTimeout, 1, MAX_MS),
  })
}

function validatePool(pool: PostgresPool): Pool {
  if (typeof pool?.connect !== 'function' || typeof pool.totalCount !== 'number') {
    const expected = 'be a Pool of the package pg, which you install, create and end yourself (npm install pg)'
    throw invalidArgType('pool', expected, pool)
  }
  return pool as Pool
}

function validateNamespace(namespace: unknown): string {
  const expected = `be a string of at most ${MAX_NAMESPACE_BYTES} UTF-8 bytes`
  if (typeof namespace !== 'string') throw invalidArgType('namespace', expected, namespace)
  if (Buffer.byteLength(namespace) > MAX_NAMESPACE_BYTES) throw invalidArgValue('namespace', expected, namespace)
  return namespace
}

function closedError(key: api.LockKey): RedlockClosedError {
  return new RedlockClosedError(`could not lock ${formatKeys(key)}: this PostgresLockProvider is closed`, { key })
}

function contendedError(
  key: api.LockKey,
  attempts: number,
  reason = 'held by another session in Postgres',
): LockContendedError {
  const message = `could not lock ${formatKeys(key)}: ${reason}${formatAttempts(attempts)}`
  return new LockContendedError(message, { key, attempts })
}

function unavailableError(key: api.LockKey, attempts: number, cause: CodedError): QuorumUnavailableError {
  const vote: api.Vote = Object.freeze({
    node: NODE_NAME,
    vote: 'faulted',
    code: getVoteCode(cause),
    message: redactErrorMessage(cause, String(cause.message)),
  })
  const votes = [vote]

  const problem = `Postgres is unavailable${formatAttempts(attempts)} (${formatVotes(votes)})`
  return new QuorumUnavailableError(`could not lock ${formatKeys(key)}: ${problem}`, { key, attempts, votes, cause })
}

function getVoteCode(error: CodedError): api.VoteCode {
  const code = String(error.code)

  if (code === 'TIMEOUT' || code === 'NOT_MASTER') return code
  if (code === '57014') return 'TIMEOUT' // the SQLSTATE `query_canceled`, as after a `statement_timeout`
  if (code.startsWith('28')) return 'AUTH' // the SQLSTATE class "invalid authorization specification"
  return 'CONNECT'
}
