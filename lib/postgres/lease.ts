// The lease of a lock that is held in Postgres. source.ts creates one for each grant.

import type { LockLostError } from '../errors/classes'
import { isExpiry } from '../errors/lost-reasons'
import { type LossMessages, notTransferableError } from '../errors/messages'
import { NO_VOTES } from '../errors/votes'
import { Lease, type LeaseIssuer, type ReleaseOutcome } from '../lock/lease'
import type { LockRequest } from '../options/request'
import { snapshotAsyncContext } from '../runtime/async-context'
import { now, systemClock } from '../runtime/clock'
import type * as api from '../types'
import type { Transaction } from './transaction'

/** The bid through which a call has got its lock, and in which the next calls of this process are waiting. */
interface LeaseBid {
  handOver(transaction: Transaction): boolean
  onReleased(): void
}

/** What a call has acquired by the time its lock is granted. */
interface LeaseParts {
  readonly transaction: Transaction
  readonly attempts: number
  readonly ttlLock: Lease
  readonly bid: LeaseBid
}

export const LOSS_MESSAGES: LossMessages = {
  expired: 'it expired because its ttl passed without a renewal',
  gone: 'the connection to Postgres that held it has broken or stopped responding',
  maxHold: 'it reached maxHold, the time limit that was set for its renewal',
  stalled: 'automatic renewal stopped because the event loop was blocked for a minute',
  closed: 'its PostgresLockProvider was closed while the lock was still held',
  released: 'it has already been released',
}

/**
 * Gives advisory locks the lifetime of a lease.
 *
 * The transaction provides the mutual exclusion, but Postgres knows nothing of a TTL. So the lease also holds the *TTL
 * lock*, an in-memory lock that nobody contends for, and that takes care of expiry, renewal and `maxHold`. The user's
 * lock is lost as soon as either of the two ends, or the connection falls silent.
 *
 * Only its holder frees a key early. So after a loss that cuts the validity short, such as a silence or `close()`, the
 * transaction stays open until the release, or for up to one TTL.
 */
export class PostgresLease extends Lease {
  readonly id: string
  readonly permit = 0

  readonly #transaction: Transaction
  readonly #ttlLock: Lease
  readonly #bid: LeaseBid
  /** When the first TTL ends. With `holdForTtl`, the lock is kept until then. */
  readonly #keepUntil: number
  /** When the lock expires, unless it is renewed. */
  #expiresAt: number
  #cancelExpiry: (() => void) | undefined
  #endPromise: Promise<'released' | 'unknown'> | null = null
  #isLost = false
  /** Whether the holder is done, and the lock only stays taken because of `holdForTtl`. */
  #isHeldForTtl = false

  constructor(issuer: LeaseIssuer, request: LockRequest, parts: LeaseParts) {
    const { transaction, attempts, ttlLock, bid } = parts
    super(issuer, request, request.ttl, attempts)
    this.id = ttlLock.id
    this.#transaction = transaction
    this.#ttlLock = ttlLock
    this.#bid = bid
    this.#keepUntil = now() + request.ttl
    this.#expiresAt = request.renew ? Infinity : this.#keepUntil

    ttlLock.whenAborted().then(() => this.poll())

    // The events of a connection run in the async context of the request that has opened it.
    const runInHolderContext = snapshotAsyncContext()
    transaction.onFault = () => runInHolderContext(() => this.poll())
  }

  protected getValidity(): number {
    return this.#transaction.hasEnded || this.#transaction.isSilent ? 0 : this.#ttlLock.remaining
  }

  /** Reports the lock as lost if the transaction is silent, or if it or the TTL lock has ended. */
  protected poll(): void {
    const reason = this.#getLossReason()
    if (reason === undefined || this.#endPromise !== null) return

    this.#isLost = true
    const isNewLoss = !this.#isHeldForTtl && !this.isDetached && this.markLost(reason, NO_VOTES)
    if (this.#mustKeepKeys()) this.#endAtExpiry()
    else this.#end()
    if (isNewLoss) this.reportLoss(reason)
  }

  /** Whether the keys of a lost lock have to stay taken. */
  #mustKeepKeys(): boolean {
    const reason = this.#getTtlLossReason()
    if (this.#transaction.hasEnded || isExpiry(reason)) return false

    // Nobody is working any more, so `pool.end()` should not have to wait for this connection.
    return !(this.#isHeldForTtl && reason === 'closed')
  }

  /** The holder may still be writing, so unless it releases the lock, the next one has to wait as it would in Redis. */
  #endAtExpiry(): void {
    const remainingMs = Math.max(0, Math.min(this.ttl, this.#expiresAt - now()))
    this.#cancelExpiry ??= systemClock.after(remainingMs, () => this.#end(), { unref: true })
  }

  /** Extends the TTL lock once Postgres has confirmed that the transaction is still open. */
  protected async extendInStore(ttl: number): Promise<void> {
    await this.#transaction
      .keepAlive(ttl)
      .then(() => this.#ttlLock.extend(ttl))
      .catch(() => this.poll())

    if (!this.isHeld) return this.failExtension()

    if (this.#expiresAt !== Infinity) this.#expiresAt = now() + ttl
    this.finishExtension(ttl)
  }

  protected async releaseInStore(): Promise<api.ReleaseResult> {
    this.poll()

    if (!this.#isLost && this.#endPromise === null) this.#tryToHandOver()
    const outcome = await this.#end()
    return this.#isLost ? 'expired' : outcome
  }

  /** Implements `holdForTtl` by postponing the release until one TTL after the grant. */
  protected async holdForTtlInStore(): Promise<ReleaseOutcome> {
    this.poll()

    const remainingMs = this.#keepUntil - now()
    if (this.#isLost || remainingMs <= 0) return this.releaseInStore()

    this.#isHeldForTtl = true
    systemClock.after(remainingMs, () => this.releaseInStore(), { unref: true })
    return 'heldForTtl'
  }

  protected letExpireInStore(): boolean {
    if (this.#endPromise !== null) return false

    this.#endAtExpiry()
    return true
  }

  protected transferInStore(): never {
    throw notTransferableError(this.key, 'it is held in Postgres, where a lock cannot outlive its connection')
  }

  #getLossReason(): LockLostError['reason'] | undefined {
    if (this.#transaction.hasEnded) return 'gone'
    return this.#getTtlLossReason() ?? (this.#transaction.isSilent ? 'gone' : undefined)
  }

  #getTtlLossReason(): LockLostError['reason'] | undefined {
    return this.#ttlLock.findLoss()?.reason
  }

  /** If the next call of this process takes the transaction, this lease has ended, and must not touch it again. */
  #tryToHandOver(): void {
    if (!this.#bid.handOver(this.#transaction)) return

    this.#endPromise = Promise.resolve('released')
    this.#ttlLock.release()
  }

  #end(): Promise<'released' | 'unknown'> {
    this.#cancelExpiry?.()
    this.#endPromise ??= this.#releaseParts()
    return this.#endPromise
  }

  /** Lets the next call in only after Postgres has replied, so that it does not find the key still locked. */
  async #releaseParts(): Promise<'released' | 'unknown'> {
    try {
      await this.#transaction.end()
      return 'released'
    } catch {
      return 'unknown'
    } finally {
      this.#bid.onReleased()
      this.#ttlLock.release()
    }
  }
}
