// `PostgresLockProvider`, which has the calls of every other instance, over a source that locks in Postgres
// (source.ts). It overrides methods only to declare the options that they take here, and to document how they differ.

import { randomUUID } from 'node:crypto'
import type * as pg from 'pg'
import { BaseLockProvider } from '../calls/base-lock-provider'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import { MAX_MS, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { Emitter } from '../events/emitter'
import { assertNoEnvFileResidue, assertNotUndefined } from '../options/keys'
import { parseOptions } from '../options/settings'
import { getOptionNames } from '../options/table'
import type * as api from '../types'
import { NODE_NAME } from './errors'
import { type PostgresSettings, PostgresSource } from './source'
import type { PostgresAcquireOptions, PostgresLockOptions, PostgresPool, PostgresWithLockOptions } from './types'

/** Evaluates to `Real`, and fails to compile unless `Real` satisfies the structural type in our public signatures. */
type Satisfying<Real extends Structural, Structural> = Real

type Pool = Satisfying<pg.Pool, PostgresPool>

const PROVIDER_OPTIONS: readonly (keyof PostgresLockOptions)[] = [
  'pool',
  'namespace',
  'wait',
  'answerTimeout',
  'maxTtl',
  'maxHold',
]

const DEFAULT_NAMESPACE = 'quorlock'
const MAX_NAMESPACE_BYTES = 512

/** Nothing notifies a call that cannot wait inside Postgres, so it polls more often than it would with Redis. */
const RETRY_DELAYS = { retryDelay: 20, retryDelayMax: 250 }

/**
 * Provides locks through Postgres advisory locks, either as the fallback of a `FallbackLock` or without Redis at all.
 *
 * Each lock is a transaction that does nothing else, and that this process ends when the TTL expires. If the connection
 * breaks, the lock is lost at once, with the reason `'gone'`. It is also lost if Postgres does not reply within
 * `answerTimeout`, but its key then stays taken until you release it, or for up to one TTL. `lock.extend()` checks with
 * Postgres that the transaction is still there.
 *
 * Calls in one process acquire a key in the order in which they were made, except that they can pass one for several keys.
 * Processes queue inside Postgres while the pool has connections to spare. Keys are hashed to 64 bits, so two
 * keys with the same hash exclude each other. It needs Postgres 14 or later, with `plpgsql`.
 *
 * No call takes `limit` or `ticket`, and of the events, only `lost` is emitted.
 *
 * A `QuorumUnavailableError` means here that Postgres or the pool did not respond, or that the server is a replica.
 * Unlike with Redis, `tryWithLock` does not wait for an outage to end by default, while `acquire` and `withLock` use
 * their whole `wait` however long it has lasted.
 *
 * @example
 * ```ts
 * import { Pool } from 'pg'
 *
 * const pool = new Pool()
 * pool.on('error', console.error)
 *
 * const locks = new PostgresLockProvider({ pool, maxHold: 600_000 })
 * await locks.withLock('job:report', 5000, sendReport)
 * ```
 */
export class PostgresLockProvider extends BaseLockProvider<false> {
  /**
   * Creates a provider. It takes no connection from the pool until you request a lock.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   */
  constructor(options: PostgresLockOptions) {
    const settings = parseProviderOptions(options)
    const emitter = new Emitter()
    super({ settings, emitter, source: new PostgresSource(settings, emitter) })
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
  override acquire(key: api.LockKey, ttl: number, options?: PostgresAcquireOptions): Promise<api.LockOf<false>> {
    return super.acquire(key, ttl, options)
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
  override tryAcquire(
    key: api.LockKey,
    ttl: number,
    options?: PostgresAcquireOptions,
  ): Promise<api.LockOf<false> | null> {
    return super.tryAcquire(key, ttl, options)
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
   * const report = await locks.withLock('job:report', 5000, () => buildReport())
   * ```
   */
  override withLock<T>(
    key: api.LockKey,
    ttl: number,
    fn: (lock: api.LockOf<false>) => T | PromiseLike<T>,
    options?: PostgresWithLockOptions,
  ): Promise<T> {
    return super.withLock(key, ttl, fn, options)
  }

  /**
   * Creates a reusable lock object for one resource, without acquiring it. It works like {@link Redlock.createLock}.
   *
   * @throws {TypeError | RangeError} if an argument is invalid, or `ttl` is missing
   *
   * @example
   * ```ts
   * await using lock = locks.createLock('job:report', { ttl: 10_000 })
   * if (await lock.tryAcquire()) return await sendReport()
   * ```
   */
  override createLock(resource: api.LockKey, options?: Omit<api.CreateLockOptions, 'limit'>): api.DistributedLock {
    return super.createLock(resource, options)
  }

  /**
   * Rejects new and waiting calls, waits up to `timeout` milliseconds for the holders, and then aborts their signals. Such
   * a holder keeps its key and its connection until it is done, for up to one more TTL. Unlike {@link Redlock.close},
   * this also ends the locks that are being kept because of `holdForTtl: true`.
   *
   * The pool stays open, so you have to end it yourself. `pool.end()` waits for those connections.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   *
   * @example
   * ```ts
   * await locks.close({ timeout: 2000 })
   * await pool.end()
   * ```
   */
  override close(options?: api.CloseOptions): Promise<void> {
    return super.close(options)
  }
}

function parseProviderOptions(options: PostgresLockOptions): PostgresSettings {
  const expected = 'be an object with a pool, like { pool: new Pool() } of the package pg'
  const isBarePool = typeof validateObject('options', options, expected).connect === 'function'
  if (isBarePool) throw invalidArgType('options', expected, options)
  validateKnownOptions('options', options, PROVIDER_OPTIONS)
  assertNotUndefined(options, 'namespace', DEFAULT_NAMESPACE)

  const { pool, namespace = DEFAULT_NAMESPACE, answerTimeout = 2000, wait = 6550, ...otherOptions } = options
  const memoryNode = `memory:postgres ${randomUUID()}`
  const settings = parseOptions({ ...otherOptions, nodes: memoryNode, wait })

  return Object.freeze({
    ...settings,
    retry: { ...settings.retry, ...RETRY_DELAYS },
    optionNames: getOptionNames({ isPostgres: true }),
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
  assertNoEnvFileResidue('namespace', namespace)
  return namespace
}
