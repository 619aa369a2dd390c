// The backend of a `Lock` that is held in Postgres. provider.ts creates one for each grant.

import type { LockLostError } from '../errors/classes'
import type { LossMessages } from '../errors/messages'
import { NO_VOTES } from '../errors/votes'
import { createGrantCompletion, internals, Lock, type LockBackend } from '../lock/lock'
import type { LockRequest, Settings } from '../options/options'
import { now, setTimeout } from '../runtime/clock'
import type * as api from '../types'
import type { Transaction } from './transaction'

/** What a call has acquired by the time its lock is granted. */
interface LeaseParts {
  readonly transaction: Transaction
  readonly attempts: number
  readonly ttlLock: api.Lock
  readonly localLock: api.Lock
}

const LOSS_MESSAGES: LossMessages = {
  expired: 'it expired because its ttl passed without a renewal',
  gone: 'the connection to Postgres that held it is gone',
  maxHold: 'it reached maxHold, the time limit for automatic renewal. If the work needs longer, raise maxHold',
  stalled: 'automatic renewal stopped because the event loop was blocked for a minute',
  closed: 'its PostgresLockProvider was closed while the lock was still held',
  released: 'it has already been released',
}

/**
 * Gives advisory locks the lifetime of a lease.
 *
 * The transaction provides the mutual exclusion, but Postgres knows nothing of a TTL. So the lease also holds the *TTL
 * lock*, an in-memory lock that nobody contends for, and that takes care of expiry, renewal and `maxHold`. The user's
 * lock is lost as soon as either of the two ends.
 *
 * The lease also owns the call's *local lock*, behind which the other calls of this process are queued. It ends all
 * three together.
 */
export class PostgresLease implements LockBackend {
  readonly lossMessages = LOSS_MESSAGES
  /** The provider, which identifies the source of messages on the diagnostics channels. */
  readonly redlock: api.LockProvider
  readonly settings: Settings
  /** The lock that the user receives. */
  readonly lock: Lock

  readonly #transaction: Transaction
  readonly #ttlLock: api.Lock
  readonly #localLock: api.Lock
  /** When the first TTL ends. With `holdForTtl`, the lock is kept until then. */
  readonly #keepUntil: number
  #endPromise: Promise<'released' | 'unknown'> | null = null
  #isLost = false

  constructor(
    provider: api.LockProvider,
    settings: Settings,
    { key, ttl, renew }: LockRequest,
    { transaction, attempts, ttlLock, localLock }: LeaseParts,
  ) {
    this.redlock = provider
    this.settings = settings
    this.#transaction = transaction
    this.#ttlLock = ttlLock
    this.#localLock = localLock
    this.#keepUntil = now() + ttl
    this.lock = new Lock(this, 0, key, createGrantCompletion(ttl, attempts), 0, renew)

    ttlLock.signal.addEventListener('abort', () => this.poll(), { once: true })
    transaction.onBroken = () => this.poll()
  }

  remaining(): number {
    return this.#transaction.hasEnded ? 0 : this.#ttlLock.remaining
  }

  /** Reports the lock as lost if the transaction or the TTL lock has ended. */
  poll(): void {
    const reason = this.#getLossReason()
    if (reason === undefined || this.#endPromise !== null) return

    this.#isLost = true
    internals.lose(this.lock, reason, NO_VOTES)
    this.#end()
    internals.abort(this.lock)
  }

  /** Extends the TTL lock once Postgres has confirmed that the transaction is still open. */
  async extend(_slot: number, ttl: number, lock: Lock): Promise<void> {
    await this.#transaction
      .keepAlive()
      .then(() => this.#ttlLock.extend(ttl))
      .catch(() => this.poll())

    if (lock.isHeld) internals.extended(lock, ttl)
    else internals.notExtended(lock)
  }

  async release(): Promise<'released' | 'expired' | 'unknown'> {
    this.poll()

    const outcome = await this.#end()
    return this.#isLost ? 'expired' : outcome
  }

  /** Implements `holdForTtl` by postponing the release until one TTL after the grant. */
  async keep(): Promise<api.ReleaseMessage['outcome']> {
    this.poll()

    const remainingMs = this.#keepUntil - now()
    if (this.#isLost || remainingMs <= 0) return this.release()

    setTimeout(() => this.release(), remainingMs).unref()
    return 'kept'
  }

  #getLossReason(): LockLostError['reason'] | undefined {
    if (this.#transaction.hasEnded) return 'gone'

    const error: LockLostError | undefined = this.#ttlLock.signal.reason
    return error?.reason
  }

  /**
   * Releases the local lock only after Postgres has replied, so that the next call does not find the key still locked.
   */
  #end(): Promise<'released' | 'unknown'> {
    this.#endPromise ??= this.#transaction
      .end()
      .then(
        () => 'released' as const,
        () => 'unknown' as const,
      )
      .finally(() => Promise.all([this.#ttlLock.release(), this.#localLock.release()]))
    return this.#endPromise
  }
}
