// Keeps the key of a fallback's lock taken on the nodes, once these can vote again.
//
// Say that an invoice is being charged under a lock from Postgres when Redis returns. Redis has never heard of that lock,
// and would grant the key to the next call. So the holder takes the key on the nodes too, and keeps this *mirror* until
// its own lock ends. Instances do not notice the return at the same moment, so calls stay in the fallback for three more
// seconds (circuit-breaker.ts), in which all holders can get their mirrors.
//
// A mirror only keeps others out. Its holder never sees it, and is not disturbed if it is refused or lost.

import { isOutage, QuorumUnavailableError } from '../errors/classes'
import { isExpiry } from '../errors/lost-reasons'
import { SUSPICIOUS_TTL_MS } from '../errors/validate'
import { countVotes } from '../errors/votes'
import type { Lease, LeaseMirror } from '../lock/lease'
import { DEFAULT_HOLD_OPTIONS, type LockRequest } from '../options/request'
import { DEFAULT_RETRY } from '../options/retry'
import type { Settings } from '../options/settings'
import { keepProcessAlive } from '../runtime/clock'
import type { LostReason } from '../types'

/** Restarted servers grant a short TTL first. One of two seconds is granted before the calls move back. */
const MAX_TTL_MS = 2000

/** For how long a request for a mirror waits for nodes that turn out to be unable to vote. */
const OUTAGE_WAIT_MS = 250

/** The pause before a mirror asks again for a key that the ACL denies, which only an operator can change. */
const DENIED_PAUSE_MS = 5000

/** Whether nodes that grant other locks have denied this key. */
export function isKeyDenied(error: unknown): boolean {
  return error instanceof QuorumUnavailableError && countVotes(error.votes, 'faulted', 'NOPERM') > 0 && !isOutage(error)
}

/** What a mirror needs from the `Mirrors` of its partition. */
export interface MirrorOwner {
  readonly settings: Settings
  acquire(request: LockRequest): Promise<Lease>
  /** Called when the mirror gains or loses its key, and when it has ended. */
  onChange(mirror: Mirror): void
}

/** The TTL of the mirror for a call with this TTL. One below a second would leave the nodes too little time to vote. */
export function getMirrorTtl(ttl: number, { maxTtl }: Settings): number {
  return Math.min(Math.max(ttl, SUSPICIOUS_TTL_MS), MAX_TTL_MS, maxTtl)
}

/** Returns the request for the mirror of a call's lock. */
export function toMirrorRequest(request: LockRequest, wait: number, settings: Settings): LockRequest {
  const { shared, limit } = request.holdOptions

  return {
    ...request,
    ttl: getMirrorTtl(request.ttl, settings),
    renew: true,
    hasOwnWait: true,
    retry: { ...DEFAULT_RETRY, wait, outageWait: OUTAGE_WAIT_MS },
    holdOptions: { ...DEFAULT_HOLD_OPTIONS, shared, limit, maxHold: Infinity },
  }
}

/** Follows one lease of the fallback from its grant to its end. For most of an outage, it has nothing on the nodes. */
export class Mirror implements LeaseMirror {
  /** The lock in the fallback. */
  readonly original: Lease
  /** The lock on the nodes, or null while the key is not held there. */
  onNodes: Lease | null = null
  hasEnded = false

  readonly #owner: MirrorOwner
  readonly #request: LockRequest
  /** When the first TTL ends. With `holdForTtl`, the key is kept until then. */
  readonly #keepUntil: number
  #isHeldForTtl = false
  /** Set while the nodes are being asked. */
  #asking: AbortController | null = null
  #pausedUntil = -Infinity

  constructor(owner: MirrorOwner, original: Lease, request: LockRequest) {
    this.#owner = owner
    this.original = original
    this.#request = request
    this.#keepUntil = owner.settings.clock.now() + request.ttl
  }

  // -- Getting the key

  /** Asks the nodes for the key, unless it is doing so already. It waits for any holder, but not for an outage. */
  async ask(): Promise<void> {
    const { settings } = this.#owner
    if (this.#asking !== null || settings.clock.now() < this.#pausedUntil) return

    this.#asking = new AbortController()
    const request = toMirrorRequest(this.#request, Infinity, settings)
    const { signal } = this.#asking
    try {
      this.adopt(await this.#owner.acquire({ ...request, method: 'acquire', needsVerdict: true, signal }))
    } catch (error) {
      // The owner has it ask again.
      if (isKeyDenied(error)) this.#pausedUntil = settings.clock.now() + DENIED_PAUSE_MS
    } finally {
      this.#asking = null
    }
  }

  adopt(lease: Lease): void {
    if (this.hasEnded) return void lease.release()

    this.onNodes = lease
    this.#owner.onChange(this)
    if (this.#request.holdOptions.holdForTtl) this.#extendForTtl(lease)

    lease.whenAborted().then(() => {
      if (this.hasEnded || lease.isDetached) return

      lease.release()
      this.onNodes = null
      this.#owner.onChange(this)
    })
  }

  // -- Following the original to its end

  async release(): Promise<void> {
    this.#end()
    if (this.onNodes !== null) await keepProcessAlive(this.onNodes.release())
  }

  async holdForTtl(): Promise<void> {
    const { clock } = this.#owner.settings
    const remainingMs = this.#keepUntil - clock.now()
    if (remainingMs <= 0) return this.release()

    this.#isHeldForTtl = true
    clock.after(remainingMs, () => this.release(), { unref: true })
    if (this.onNodes !== null) await keepProcessAlive(this.#extendForTtl(this.onNodes))
  }

  onLoss(reason: LostReason): void {
    if (isExpiry(reason)) this.release()
    else this.letExpire()
  }

  letExpire(): void {
    this.#end()
    this.onNodes?.detach()
  }

  /**
   * Gives the key the rest of the first TTL, so that it outlasts this process. This runs when the key is taken, and again
   * when the holder is done. Only an extension that begins after that leaves the key to the nodes, so that `close()` need
   * not wait for it.
   */
  async #extendForTtl(lease: Lease): Promise<void> {
    const { settings } = this.#owner
    const isHolderDone = this.#isHeldForTtl
    const remainingMs = Math.ceil(this.#keepUntil - settings.clock.now())

    try {
      await lease.extend(Math.max(remainingMs, getMirrorTtl(this.#request.ttl, settings)))
      if (isHolderDone) lease.detach()
    } catch {
      // The key has been released, or has been lost and is asked for again.
    }
  }

  #end(): void {
    this.hasEnded = true
    this.#asking?.abort('the lock in the fallback has ended')
    this.#owner.onChange(this)
  }
}
