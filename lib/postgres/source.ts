// The source of a `PostgresLockProvider`, which grants Postgres advisory locks on the user's own pool.
//
// A call acquires its lock in three steps:
//
// 1. It takes a *local lock* on the same keys, from an engine with an in-memory node. That makes the calls of this
//    process go to Postgres one at a time and in order. Otherwise, a thousand buyers of one item would use up the pool,
//    only to learn that the item is locked.
// 2. It makes attempts until a transaction holds the advisory locks (transaction.ts). Each needs a connection
//    (connections.ts), and may wait inside Postgres (waits.ts).
// 3. It takes a second in-memory lock, the *TTL lock*, which keeps time because advisory locks never expire.
//
// A `PostgresLease` (lease.ts) then owns all three, and is what the call receives.

import { hash } from 'node:crypto'
import type * as pg from 'pg'
import { Client } from '../engine-client/client'
import { isContention, LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'
import { redactErrorMessage } from '../errors/describe'
import { couldNotLock, formatAttempts } from '../errors/messages'
import { formatCauses, formatVotes } from '../errors/votes'
import { Emitter } from '../events/emitter'
import type { Lease, LeaseIssuer } from '../lock/lease'
import { type CallProgress, PendingCalls } from '../lock/pending-calls'
import type { LockSource } from '../lock/source'
import { warnOfSuspiciousKey } from '../lock/suspicious-key'
import { type LockRequest, parseRequest } from '../options/request'
import type { RetryPolicy } from '../options/retry'
import { parseOptions, type Settings } from '../options/settings'
import { MAX_TTL_MS } from '../options/table'
import type { Cancellation } from '../runtime/cancellation'
import { now, sleep } from '../runtime/clock'
import { getErrorMessage } from '../runtime/warnings'
import type * as api from '../types'
import { type AttemptsById, CallAttempts } from './attempts'
import { Connections } from './connections'
import { LOSS_MESSAGES, PostgresLease } from './lease'
import type { AdvisoryLocks } from './sql'
import { type Refusal, Transaction } from './transaction'
import { WaitPlan } from './waits'

export interface PostgresSettings extends Settings {
  /** The address of the in-memory node for local locks and TTL locks, which is unique to this provider. */
  readonly memoryNode: string
  readonly pool: pg.Pool
  readonly answerTimeoutMs: number
}

interface PostgresRequest extends LockRequest {
  readonly advisoryLocks: AdvisoryLocks
  readonly retry: RetryPolicy
}

/** The result of the second step. */
interface Granted {
  readonly transaction: Transaction
  readonly attempts: number
}

/** An error of this package, of Postgres or of the network. */
type CodedError = Error & { code?: string }

/** The name under which Postgres appears in the votes of an error. */
export const NODE_NAME = 'postgres'

export class PostgresSource implements LockSource, LeaseIssuer {
  readonly settings: PostgresSettings
  readonly emitter: Emitter
  readonly lossMessages = LOSS_MESSAGES

  /** Grants both the local locks and the TTL locks. */
  readonly #memory: LockSource
  readonly #memorySettings: Settings
  readonly #connections: Connections
  readonly #pending = new PendingCalls()
  readonly #attemptsById: AttemptsById = new Map()

  constructor(settings: PostgresSettings, emitter: Emitter) {
    this.settings = settings
    this.emitter = emitter
    this.#connections = Connections.of(settings.pool)

    const { memoryNode, native } = settings
    this.#memorySettings = parseOptions({
      nodes: memoryNode,
      maxTtl: MAX_TTL_MS,
      maxHold: native.maxHold,
      driftFactor: 0,
    })
    this.#memory = new Client(this.#memorySettings, new Emitter({ isTraced: false }))
  }

  get isDraining(): boolean {
    return this.#memory.isDraining
  }

  acquire(lockRequest: LockRequest): Promise<Lease> {
    if (this.isDraining) return Promise.reject(closedError(lockRequest.key))
    warnOfSuspiciousKey(lockRequest.key, this.emitter)

    const request = this.#toPostgresRequest(lockRequest)

    return this.#pending.run(request, (progress) => {
      const callAttempts = new CallAttempts(this.#attemptsById, request.advisoryLocks)
      return this.#acquireInSteps(request, progress, callAttempts).catch((error) => {
        callAttempts.end()
        throw error
      })
    })
  }

  async #acquireInSteps(request: PostgresRequest, progress: CallProgress, callAttempts: CallAttempts): Promise<Lease> {
    const { ttl, renew, retry, holdOptions } = request
    const { signal } = progress
    const deadline = now() + retry.wait
    const localLock = await this.#acquireLocalLock(request, signal, callAttempts)

    let granted: Granted | null = null
    try {
      granted = await this.#askPostgres(request, deadline, progress, callAttempts)
      if (signal.aborted) {
        await callAttempts.place.leaveGrant(granted.transaction)
        granted = null
        throw signal.reason
      }

      const ttlLock = await this.#lockInMemory(localLock.id, ttl, { renew, maxHold: holdOptions.maxHold })
      callAttempts.onGranted()
      const lease = new PostgresLease(this, request, { ...granted, ttlLock, localLock, callAttempts })

      // If the call was aborted just as the lock was granted, nobody will receive the lock.
      if (signal.aborted) await lease.release()
      progress.detach()
      return lease
    } catch (error) {
      // There is a transaction here if close() was called just as Postgres granted the lock.
      granted?.transaction.end().catch(() => {})
      localLock.release()
      throw error
    }
  }

  limitWaits(limitMs: number): void {
    this.#memory.limitWaits(limitMs)
    this.#pending.limitWaits(limitMs)
  }

  drain(): void {
    this.#memory.drain()
    this.#pending.rejectAll((_operation, key) => closedError(key))
  }

  /** Closing the in-memory engine revokes its locks, which each lease then reports as a loss. */
  close(options: api.CloseOptions): Promise<void> {
    return this.#memory.close(options)
  }

  #toPostgresRequest(request: LockRequest): PostgresRequest {
    const { namespace, retry } = this.settings
    const ids = (request.keys ?? [request.key as string]).map((key) => hashKey(namespace, key))
    const advisoryLocks = { ids, shared: request.holdOptions.shared, ttl: request.ttl }

    return { ...request, advisoryLocks, retry: request.retry ?? retry }
  }

  #lockInMemory(
    key: api.LockKey,
    ttl: number,
    options: Omit<api.AcquireOptions, 'signal'> & { signal?: Cancellation },
  ): Promise<Lease> {
    return this.#memory.acquire(parseRequest(this.#memorySettings, 'acquire', key, ttl, options))
  }

  /**
   * A call keeps its local lock until its lock in Postgres ends. The user's `maxHold` does not apply to it, because the
   * call may have to wait for a long time.
   */
  async #acquireLocalLock(
    { key, advisoryLocks, retry }: PostgresRequest,
    signal: Cancellation,
    callAttempts: CallAttempts,
  ): Promise<Lease> {
    const { ids, shared } = advisoryLocks

    try {
      // The engine is fastest with a single key, and without a `maxHold` on the call.
      const maxHold = this.settings.hasOwnMaxHold ? Infinity : undefined
      const options = { wait: retry.wait, signal, shared, renew: true, maxHold }
      return await this.#lockInMemory(ids.length === 1 ? String(ids[0]) : ids, MAX_TTL_MS, options)
    } catch (error) {
      // That error would name the hashes of the keys.
      if (error instanceof RedlockClosedError) throw closedError(key)
      if (!isContention(error)) throw error

      const fault = callAttempts.findFault(retry.wait > 0)
      if (fault !== null) throw unavailableError(key, 1, fault)
      throw contendedError(key, 1, 'earlier calls of this process hold it or are waiting for it')
    }
  }

  /**
   * Makes attempts until Postgres grants the lock or the wait is over. After a refusal, the next attempt waits inside
   * Postgres if it can. Otherwise the call retries with exponential backoff and jitter, and holds no connection meanwhile.
   */
  async #askPostgres(
    request: PostgresRequest,
    deadline: number,
    progress: CallProgress,
    callAttempts: CallAttempts,
  ): Promise<Granted> {
    const { signal } = progress
    const { key, retry } = request

    const inherited = callAttempts.place.inherit()
    if (inherited !== null) return { transaction: inherited, attempts: 1 }

    let backoffMs = retry.retryDelay
    let retriesLeft = retry.retries?.count ?? Infinity

    // With a `retryCount`, the last retry makes up for the time that jitter has taken off the earlier delays.
    const lastRetryAt = now() + (retry.retries?.totalDelay ?? Infinity)
    const plan = new WaitPlan(deadline, lastRetryAt, this.settings.answerTimeoutMs)

    for (let attempts = 1; ; attempts += 1) {
      signal.throwIfAborted()

      let failure: CodedError | null = null
      let hasYielded = false
      try {
        const outcome = await this.#attempt(request, deadline, plan, signal, callAttempts)
        callAttempts.onAttemptEnded(null)
        if (outcome instanceof Transaction) return { transaction: outcome, attempts }

        plan.onRefusal(outcome)
        hasYielded = outcome.hasYielded
      } catch (error) {
        failure = error as CodedError
        plan.onFailure()
        if (!signal.aborted) callAttempts.onAttemptEnded(failure)
      }

      signal.throwIfAborted()
      progress.isBlocked = failure === null

      const remainingMs = deadline - now()
      const waitsInPostgres = !hasYielded && plan.getWait() !== null
      if (remainingMs <= 0 || plan.isUsedUp || (retriesLeft === 0 && !waitsInPostgres)) {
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

  async #attempt(
    { advisoryLocks }: PostgresRequest,
    deadline: number,
    plan: WaitPlan,
    signal: Cancellation,
    callAttempts: CallAttempts,
  ): Promise<Transaction | Refusal> {
    // Postgres is meant to be silent while a statement waits for a lock.
    if (plan.getWait() === null) callAttempts.onAttemptBegun()

    const patience = { answerTimeoutMs: this.settings.answerTimeoutMs, deadline, signal }
    const transaction = await Transaction.connect(this.#connections, patience, advisoryLocks.ttl)
    if (signal.aborted) {
      transaction.abandon()
      throw signal.reason
    }

    // The connection may have taken up some of the time.
    const wait = plan.getWait()
    if (wait !== null) signal.onabort = () => callAttempts.place.leaveAttempt(() => transaction.interruptWait())

    try {
      return (await transaction.begin(advisoryLocks, wait, now() < deadline)) ?? transaction
    } finally {
      signal.onabort = null
    }
  }
}

function sleepUnlessAborted(ms: number, signal: Cancellation): Promise<unknown> {
  return new Promise((resolve) => {
    sleep(ms).then(resolve)
    signal.onabort = () => resolve(undefined)
  })
}

/**
 * Returns the id of a key's advisory lock, as a decimal string for Postgres' signed `bigint`. It is the first 64 bits
 * of a SHA-256 hash, and a collision does no harm beyond making two keys wait for each other. The length prefix keeps
 * the namespace "a" with the key "bc" apart from "ab" with "c".
 */
function hashKey(namespace: string, key: string): string {
  const digest = hash('sha256', `${Buffer.byteLength(namespace)}:${namespace}${key}`)
  return String(BigInt.asIntN(64, BigInt(`0x${digest.slice(0, 16)}`)))
}

function closedError(key: api.LockKey): RedlockClosedError {
  const { message, detail } = couldNotLock(key, 'this PostgresLockProvider is closed or shutting down')
  return new RedlockClosedError(message, { detail, key })
}

function contendedError(
  key: api.LockKey,
  attempts: number,
  reason = 'held by another session in Postgres',
): LockContendedError {
  const { message, detail } = couldNotLock(key, reason, reason + formatAttempts(attempts))
  return new LockContendedError(message, { detail, key, attempts })
}

function unavailableError(key: api.LockKey, attempts: number, cause: CodedError): QuorumUnavailableError {
  const vote: api.Vote = Object.freeze({
    node: NODE_NAME,
    vote: 'faulted',
    code: getVoteCode(cause),
    message: redactErrorMessage(cause, getErrorMessage(cause)),
  })
  const votes = [vote]

  const problem = 'Postgres is unavailable'
  const explanation = `${problem}${formatAttempts(attempts)} (${formatVotes(votes)})`
  const { message, detail } = couldNotLock(key, problem + formatCauses(votes), explanation)
  return new QuorumUnavailableError(message, { detail, key, attempts, votes, cause })
}

function getVoteCode(error: CodedError): api.VoteCode {
  const code = String(error.code)

  if (code === 'TIMEOUT' || code === 'NOT_MASTER') return code
  if (code === '57014') return 'TIMEOUT' // the SQLSTATE `query_canceled`, as after a `statement_timeout`
  if (code.startsWith('28')) return 'AUTH' // the SQLSTATE class "invalid authorization specification"
  return 'CONNECT'
}
