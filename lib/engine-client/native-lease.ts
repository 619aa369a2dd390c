// A lease on Redis nodes. The native engine renews it and watches its validity, and the `Client` passes on what the
// engine reports about it.

import { Field, type TicketConfig } from '../../src/binding/binding'
import { NO_VOTES } from '../errors/votes'
import { Lease, type LeaseIssuer, type ReleaseOutcome, type Transfer, toReleaseResult } from '../lock/lease'
import type { LockRequest } from '../options/request'
import type { Settings } from '../options/settings'
import { createTicket, toTicketConfig } from '../storage/ticket'
import type { ReleaseResult, Vote } from '../types'
import { createPromise, type ResolverOwner, type Settle } from './resolvers'

const UINT32_RANGE = 2 ** 32

/** Metrics read the id of every lock, and `toString(16)` would cost them more than the histograms do. */
const HEX_BY_BYTE = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))

/** What a lease asks of the client that has issued it. */
export interface NativeLeaseIssuer extends LeaseIssuer {
  readonly settings: Settings
  toRedisKey(key: string): string
  remaining(slot: number): number
  poll(): void
  extend(lease: NativeLease, ttl: number): void
  release(lease: NativeLease): Promise<ReleaseOutcome>
  holdForTtl(lease: NativeLease): Promise<ReleaseOutcome>
  transfer(lease: NativeLease, ticket: TicketConfig): Promise<ReleaseOutcome>
  letExpire(lease: NativeLease): void
  forget(lease: NativeLease): void
}

/** One of these is created for every acquisition, so the constructor only copies numbers. */
export class NativeLease extends Lease implements ResolverOwner {
  /** The number by which the engine knows the call that acquired the lock. */
  declare readonly slot: number
  declare readonly permit: number
  /** Set if too few nodes have confirmed a transfer. */
  declare transferVotes?: readonly Vote[]
  /** Belongs to `RunningLeases`, and has a meaning only while the callback of `withLock` runs. */
  runningIndex = 0

  readonly #client: NativeLeaseIssuer
  readonly #id0: number
  readonly #id1: number
  readonly #id2: number
  readonly #id3: number

  /** Set once the engine has been asked to end the lock, or has ended it, which can be before the holder's release. */
  #ending: Promise<ReleaseOutcome> | null = null
  #resolveRelease: ((outcome: ReleaseOutcome) => void) | null = null

  /** The record of the grant starts at `fields[offset]`. Its values are copied, because the buffer is reused. */
  constructor(client: NativeLeaseIssuer, request: LockRequest, fields: Int32Array, offset: number) {
    const token = client.settings.native.fencing ? readToken(fields, offset) : undefined
    const attempts = fields[offset + Field.Code] as number
    super(client, request, fields[offset + Field.Ttl] as number, attempts, token)

    this.slot = fields[offset + Field.Slot] as number
    this.permit = fields[offset + Field.Permit] as number
    this.#client = client
    this.#id0 = fields[offset + Field.Id] as number
    this.#id1 = fields[offset + Field.Id + 1] as number
    this.#id2 = fields[offset + Field.Id + 2] as number
    this.#id3 = fields[offset + Field.Id + 3] as number
  }

  get id(): string {
    return toHex(this.#id0) + toHex(this.#id1) + toHex(this.#id2) + toHex(this.#id3)
  }

  /**
   * Takes the lock away from its holder, who finds out through the signal.
   *
   * @param keepsKeys whether the keys stay until they expire, even if the holder releases the lock afterwards. A holder
   * that stops because of the signal may have a write on its way. With `holdForTtl`, the keys stay in any case.
   */
  revoke({ keepsKeys }: { keepsKeys: boolean }): void {
    if (this.isReleased) return

    // close() may get here before the report that the lock has expired, which is then the true reason.
    const reason = this.isHeld ? 'closed' : 'expired'
    const isNewLoss = !this.isDetached && this.markLost(reason, NO_VOTES)

    if (!keepsKeys) this.recordRelease(this.holdForTtlInStore().then(toReleaseResult))
    else if (this.letExpireInStore()) this.#client.forget(this)

    if (isNewLoss) this.reportLoss(reason)
  }

  /** Records that the client is sending a release, and returns the promise that {@link finishRelease} resolves. */
  beginRelease(): Promise<ReleaseOutcome> {
    this.#ending = createPromise(this)
    return this.#ending
  }

  setResolvers(resolve: Settle): void {
    this.#resolveRelease = resolve
  }

  /**
   * Resolves the release, and rejects an extension that is still in flight. A lock that was left to expire can end
   * without a release, and a later one then sends nothing, because the slot may belong to another call.
   */
  finishRelease(outcome: ReleaseOutcome): void {
    this.#ending ??= Promise.resolve(outcome)
    this.#resolveRelease?.(outcome)
    this.#resolveRelease = null
    if (this.isExtending) this.failExtension()
  }

  releaseInStore(): Promise<ReleaseResult> {
    // The other outcomes come from holdForTtlInStore() and transferInStore(), after which nobody reads this method's
    // result.
    return (this.#ending ?? this.#client.release(this)) as Promise<ReleaseResult>
  }

  holdForTtlInStore(): Promise<ReleaseOutcome> {
    return this.#ending ?? this.#client.holdForTtl(this)
  }

  letExpireInStore(): boolean {
    if (this.#ending !== null) return false

    this.#client.letExpire(this)
    return true
  }

  protected transferInStore(expiresIn: number): Transfer {
    const redisKey = this.#client.toRedisKey(this.key as string)
    const ticket = createTicket(redisKey, expiresIn)
    const outcome = this.#client.transfer(this, toTicketConfig(ticket))
    return { ticket, outcome, getVotes: () => this.transferVotes ?? NO_VOTES }
  }

  protected extendInStore(ttl: number): void {
    this.#client.extend(this, ttl)
  }

  protected getValidity(): number {
    return this.#client.remaining(this.slot)
  }

  protected poll(): void {
    this.#client.poll()
  }
}

function readToken(fields: Int32Array, offset: number): number {
  const low = fields[offset + Field.Token] as number
  const high = fields[offset + Field.Token + 1] as number
  return high * UINT32_RANGE + (low >>> 0)
}

function toHex(field: number): string {
  return byteToHex(field >>> 24) + byteToHex(field >>> 16) + byteToHex(field >>> 8) + byteToHex(field)
}

function byteToHex(bits: number): string {
  return HEX_BY_BYTE[bits & 0xff] as string
}
