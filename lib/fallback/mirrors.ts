// The mirrors (mirror.ts) of one partition, and the client through which they lock.

import type { RedisPartition, RedisSource } from '../engine-client/redis-source'
import { closedError } from '../errors/messages'
import { SILENT_EMITTER } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { LockRequest } from '../options/request'
import type { Settings } from '../options/settings'
import { keepProcessAlive } from '../runtime/clock'
import type { CloseOptions, HeldLock, LockKey } from '../types'
import { getMirrorTtl, Mirror, type MirrorOwner, toMirrorRequest } from './mirror'

/** How often holders without a mirror look for a quorum, which can return without an event. */
const RETRY_INTERVAL_MS = 100

/**
 * Mirrors have a client of their own, beside that of the user's Redlock and on the same connections. So they show in none
 * of its statistics and events, and a mirror that waits for its key does not keep the process alive.
 */
export class Mirrors implements MirrorOwner {
  readonly settings: Settings

  readonly #partition: RedisPartition
  readonly #onGrant: (ttl: number) => void
  readonly #all = new Set<Mirror>()
  /** Those that do not have their key on the nodes. */
  readonly #missing = new Set<Mirror>()
  #isRetryScheduled = false

  /** Null until it is needed, so that an instance pays nothing for it before its first outage has ended. */
  #client: RedisSource | null = null
  #waitLimitMs: number | null = null
  #closePromise: Promise<void> | undefined

  /** @param onGrant is called with the TTL of each mirror that the nodes grant */
  constructor(partition: RedisPartition, settings: Settings, onGrant: (ttl: number) => void) {
    this.#partition = partition
    this.#onGrant = onGrant
    this.settings = settings

    // On the nodes of a TestRedlock, each client has an engine of its own, which has to see the same restarts.
    if (settings.fakeCluster !== null) this.#getClient()
  }

  // -- The locks of the fallback

  /** Whether the nodes can vote on the mirror for a call with this TTL. */
  canBeGranted(ttl: number): boolean {
    return this.#partition.hasQuorum && !this.#partition.isTooYoungFor(getMirrorTtl(ttl, this.settings))
  }

  /** Gets the lock on the nodes for a call that has its lock in the fallback, but has not begun its work yet. */
  acquireFor(request: LockRequest, wait: number): Promise<Lease> {
    return keepProcessAlive(this.acquire(toMirrorRequest(request, wait, this.settings)))
  }

  /** @param onNodes the result of {@link acquireFor}, if there is one */
  add(original: Lease, request: LockRequest, onNodes: Lease | null): Mirror {
    const mirror = new Mirror(this, original, request)
    this.#all.add(mirror)

    if (onNodes === null) this.onChange(mirror)
    else mirror.adopt(onNodes)
    return mirror
  }

  /** Has the holders without a mirror ask for one, if there is a quorum. */
  askForMissing(): void {
    if (this.#missing.size === 0 || !this.#partition.hasQuorum) return
    for (const mirror of this.#missing) mirror.ask()
  }

  /** Whether one of the keys is held in the fallback, but not on the nodes. */
  isMissing(key: LockKey): boolean {
    const keys = [key].flat()
    return this.#missing.values().some(({ original }) => [original.key].flat().some((one) => keys.includes(one)))
  }

  /** How many locks of the fallback have a holder. */
  get holderCount(): number {
    return this.#all.values().reduce((count, { original }) => count + Number(!original.hasEnded), 0)
  }

  /** The locks of the fallback that are held on the nodes too, as their holders know them. */
  heldLocks(): HeldLock[] {
    const originalsById = new Map(this.#all.values().map(({ onNodes, original }) => [onNodes?.id, original]))

    return (this.#client?.heldLocks() ?? []).flatMap((lock) => {
      const original = originalsById.get(lock.id)
      if (!original?.isHeld) return []

      const { id, permit, remaining, heldSince } = original
      return { ...lock, id, permit, remaining, heldFor: this.settings.clock.now() - heldSince }
    })
  }

  // -- Serving the mirrors (see MirrorOwner)

  async acquire(request: LockRequest): Promise<Lease> {
    if (this.#partition.isDraining) throw closedError('lock', request.key)

    const lease = await this.#getClient().acquire(request)
    this.#onGrant(request.ttl)
    return lease
  }

  onChange(mirror: Mirror): void {
    if (mirror.hasEnded) this.#all.delete(mirror)

    if (mirror.hasEnded || mirror.onNodes !== null) this.#missing.delete(mirror)
    else this.#missing.add(mirror)
    this.#scheduleRetry()
  }

  #scheduleRetry(): void {
    if (this.#isRetryScheduled || this.#missing.size === 0 || this.#partition.isDraining) return

    const retry = () => {
      this.#isRetryScheduled = false
      this.askForMissing()
      this.#scheduleRetry()
    }
    this.#isRetryScheduled = true
    this.settings.clock.after(RETRY_INTERVAL_MS, retry, { unref: true })
  }

  #getClient(): RedisSource {
    if (this.#client === null) {
      this.#client = this.#partition.openBackgroundClient(SILENT_EMITTER)
      if (this.#waitLimitMs !== null) this.#client.limitWaits(this.#waitLimitMs)
    }
    return this.#client
  }

  // -- Closing. Mirrors that are held stay for as long as their holders get, but no new ones are taken.

  limitWaits(limitMs: number): void {
    this.#waitLimitMs = limitMs
    this.#client?.limitWaits(limitMs)
  }

  drain(): void {
    this.#client?.drain()
  }

  async close(options: CloseOptions): Promise<void> {
    this.drain()
    this.#closePromise ??= this.#client?.close(options)
    await this.#closePromise
  }

  /** For `TestRedlock.reset()`: frees the keys that are only kept because of `holdForTtl`. */
  reset(): void {
    for (const mirror of this.#all) {
      if (mirror.original.hasEnded) mirror.release()
    }
  }
}
