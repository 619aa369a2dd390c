// How a client shuts down: which calls it still accepts, and how long it waits for its holders and for the nodes.

import type * as binding from '../../src/binding/binding'
import { closedError, waitLimitError } from '../errors/messages'
import { limitWait } from '../lock/wait-limit'
import type { LockRequest } from '../options/request'
import type { Settings } from '../options/settings'
import { now, sleep } from '../runtime/clock'
import { type Call, OPERATION_NAMES } from './call'
import type { NativeLease } from './native-lease'
import { RunningLeases } from './running-leases'
import type { Slots } from './slots'

/**
 * How long `close()` waits for holders by default. Together with {@link LAST_REPLIES_MS}, it is below the 5 s after
 * which Jest and Vitest abort a hook.
 */
export const DEFAULT_CLOSE_TIMEOUT_MS = 4000

/**
 * How long `close()` still waits for the nodes if the holders have used up their time. The releases are sent in any
 * case.
 */
const LAST_REPLIES_MS = 500

/** How often `close()` checks whether the slowest nodes have replied. */
const REPLY_POLL_INTERVAL_MS = 2

/** What a closer asks of its client. */
interface ClosableClient {
  readonly settings: Settings
  readonly isClosed: boolean
  readonly isInMemory: boolean
  abandonCall(slot: number, call: Call, reason: unknown): void
}

/**
 * Winds down the work of one client, in up to three steps:
 *
 * 1. {@link limitWaits} lets calls wait for other holders only a little longer. NestJS begins its shutdown with this.
 * 2. {@link drain} rejects waiting and future calls. Locks that are held stay held.
 * 3. {@link endLocks} gives the holders time to finish, leaves the remaining locks to expire, and waits for the nodes.
 *
 * After that, nothing is in flight, and the client disconnects. A process that exits without closing skips all of this
 * (see exit.ts).
 */
export class Closer {
  readonly #client: ClosableClient
  readonly #nativeClient: binding.NativeClient
  readonly #slots: Slots
  /**
   * The leases whose `withLock` callback is running. This also protects the call from garbage collection: if the
   * callback waits only for `lock.signal`, nothing else refers to the lock or to the call.
   */
  readonly #running = new RunningLeases()

  /** Null until the application begins to shut down. */
  #waitLimitMs: number | null = null
  #isDraining = false
  /** Set while `endLocks` waits. It ends that wait if its condition has come true. */
  #checkCondition: (() => void) | null = null

  constructor(client: ClosableClient, nativeClient: binding.NativeClient, slots: Slots) {
    this.#client = client
    this.#nativeClient = nativeClient
    this.#slots = slots
  }

  // -- What the client reports

  onCall(slot: number, call: Call): void {
    if (this.#waitLimitMs !== null) this.#limitWait(slot, call, this.#waitLimitMs)
  }

  onRunStart(lease: NativeLease): void {
    this.#running.add(lease)
  }

  onRunEnd(lease: NativeLease): void {
    this.#running.delete(lease)
    // `endLocks` may be waiting for this callback. A lost lock may have ended already, so no completion would wake it.
    this.onProgress()
  }

  /** The client calls this after each completion, and whenever it gives up on one. */
  onProgress(): void {
    this.#checkCondition?.()
  }

  // -- Limiting waits

  limitWaits(limitMs: number): void {
    this.#waitLimitMs = limitMs
    for (const [slot, call] of this.#slots.calls) this.#limitWait(slot, call, limitMs)
  }

  #limitWait(slot: number, call: Call, limitMs: number): void {
    const waitingCall = {
      hasEnded: () => this.#slots.calls.get(slot) !== call,
      isBlocked: () => this.#nativeClient.isBlocked(slot),
      reject: () => this.#client.abandonCall(slot, call, waitLimitError(call.key)),
    }
    limitWait(waitingCall, limitMs)
  }

  // -- Draining

  get isDraining(): boolean {
    return this.#isDraining
  }

  drain(): void {
    this.#isDraining = true
    for (const [slot, call] of this.#slots.calls) {
      const isExempt = call.request !== null && this.#mayDiscardTicket(call.request)
      if (call.abandoned || isExempt) continue

      this.#client.abandonCall(slot, call, closedError(OPERATION_NAMES[call.kind], call.key))
    }
  }

  /** Whether the client may still grant this request. */
  admits(request: LockRequest): boolean {
    return !this.#isDraining || this.#mayDiscardTicket(request)
  }

  /**
   * Whether the call has a ticket for a key that a running callback has transferred. `close()` waits for such a
   * callback, which must be able to take back a ticket that it could not send.
   */
  #mayDiscardTicket({ key, holdOptions }: LockRequest): boolean {
    if (holdOptions.ticket === undefined || this.#client.isClosed) return false
    return this.#running.some((lease) => lease.isTransferred && lease.key === key)
  }

  // -- Ending the locks

  /** Waits up to `timeoutMs` for the holders of a drained client, ends their locks, and waits for the last releases. */
  async endLocks(timeoutMs: number): Promise<void> {
    const { clock, fakeCluster, native } = this.#client.settings
    const startedAt = clock.now()

    await this.#waitForHolders(timeoutMs)
    for (const [, lease] of this.#slots.leases) lease.revoke({ keepsKeys: !this.#client.isInMemory })

    // A short `timeout` only hurries the holders, so the nodes also get what is left of the default.
    const unusedMs = Math.max(timeoutMs, DEFAULT_CLOSE_TIMEOUT_MS) - (clock.now() - startedAt)
    const waitMs = Math.max(unusedMs, LAST_REPLIES_MS)
    const waitEnd = now() + waitMs

    await this.#waitFor(() => this.#slots.leases.isEmpty && !this.#slots.expectsCompletion, waitMs)
    if (fakeCluster !== null) return

    // A release completes as soon as a quorum has replied, so the other nodes may still be working on it.
    const deadline = Math.min(now() + native.nodeTimeout, waitEnd)
    while (!this.#nativeClient.isQuiet() && now() < deadline) await sleep(REPLY_POLL_INTERVAL_MS)
  }

  /**
   * Waits until no lock is held and no `withLock` callback is running. A drained client grants new locks only to such
   * callbacks, so each check resumes at the slot where the previous one stopped, instead of scanning all slots again.
   */
  #waitForHolders(timeoutMs: number): Promise<void> {
    const { leases } = this.#slots
    let slot = 0

    return this.#waitFor(() => {
      while (slot < leases.end && !leases.get(slot)?.isHeld) slot += 1
      return slot >= leases.end && !this.#hasRunningCallback()
    }, timeoutMs)
  }

  /**
   * A callback whose lock was lost counts, because it may still be cleaning up. A callback that has released its lock
   * itself does not, unless it has transferred the lock: a ticket that it fails to send would block the key.
   */
  #hasRunningCallback(): boolean {
    return this.#running.some((lease) => !lease.isReleased || lease.isTransferred)
  }

  /** Resolves once `isDone()` is true, or after `timeoutMs`. The condition is checked by {@link onProgress}. */
  #waitFor(isDone: () => boolean, timeoutMs: number): Promise<void> {
    if (isDone()) return Promise.resolve()

    return new Promise((resolve) => {
      const finish = () => {
        cancelTimer()
        this.#checkCondition = null
        resolve()
      }

      const cancelTimer = this.#client.settings.clock.after(timeoutMs, finish)
      this.#checkCondition = () => {
        if (isDone()) finish()
      }
    })
  }
}
