// Decides whether the calls for the keys of one partition are worth sending to the primary of a `FallbackLock`.
//
// The breaker opens once a call has failed for lack of a quorum. Calls then go straight to the fallback for as long as the
// engine has none, except that one call per second probes the primary first, because some faults only a real request shows
// to have ended. As soon as the engine has a quorum again, every call goes to the primary.
//
// The breaker closes with the first vote, or once that quorum has lasted for a while. If it is lost before, the old outage
// simply goes on, because nodes that always reply too late seem to recover with each reply.

import { isContention, isOutage, QuorumUnavailableError } from '../errors/classes'
import { getFault } from '../errors/faults'
import { type FailedNode, noMajorityError } from '../errors/messages'
import { countLiveNodes } from '../errors/votes'
import type { Partition } from '../events/emitter'
import type { Lease } from '../lock/lease'
import type { LockSource } from '../lock/source'
import { type LockRequest, type Settings, TIMING, withWait } from '../options/options'
import { CombinedSignal } from '../runtime/abort-listeners'
import type { NodeStats } from '../types'

export class CircuitBreaker {
  readonly #primary: LockSource
  readonly #partition: Partition
  readonly #settings: Settings
  readonly #onVote: () => void

  /** Aborts the calls that are waiting for the primary, once an outage has lasted for `TIMING.fallbackAfter`. */
  #outage = new AbortController()
  /** Cancels the timer that aborts `#outage`. Null unless that timer is running. */
  #cancelOutageTimer: (() => void) | null = null
  #isWatchingCluster = false
  /** Why the breaker is open. Null while the primary grants the locks. */
  #outageError: QuorumUnavailableError | null = null
  /** Cancels the timer that closes the breaker. Null unless that timer is running. */
  #cancelRecoveryTimer: (() => void) | null = null
  /** While the breaker is open, the earliest time at which a call may probe the primary. */
  #nextProbeAt = 0

  /** @param onVote called whenever a quorum has voted, which closes the breaker */
  constructor(primary: LockSource, partition: Partition, settings: Settings, onVote: () => void) {
    this.#primary = primary
    this.#partition = partition
    this.#settings = settings
    this.#onVote = onVote
    this.handleNodeChange()
  }

  /** Whether calls go straight to the fallback. A quarantine ends without any event, so this looks at the nodes anew. */
  get skipsPrimary(): boolean {
    return this.#outageError !== null && !this.#partition.hasQuorum
  }

  /** Gets the lock from the primary, or rejects with the error of an outage if the call should fall back. */
  acquire(request: LockRequest): Promise<Lease> {
    const outageError = this.skipsPrimary ? this.#outageError : null
    return outageError === null ? this.#waitForPrimary(request) : this.#probePrimary(request, outageError)
  }

  open(outageError: QuorumUnavailableError): void {
    this.#outageError = outageError
    this.#watchRecovery()
  }

  #close(): void {
    this.#outageError = null
    this.#watchRecovery()
    this.#onVote()
  }

  /** Runs the recovery timer while the breaker is open although the engine has a quorum. */
  #watchRecovery(): void {
    if (this.#outageError === null || !this.#partition.hasQuorum) {
      this.#cancelRecoveryTimer?.()
      this.#cancelRecoveryTimer = null
      return
    }

    const forgetOutage = () => {
      this.#cancelRecoveryTimer = null
      this.#outageError = null
    }
    this.#cancelRecoveryTimer ??= this.#settings.clock.after(TIMING.recoveredAfter, forgetOutage, { unref: true })
  }

  /** Asks the primary even if the breaker is open. */
  async askPrimary(request: LockRequest): Promise<Lease> {
    try {
      const lease = await this.#primary.acquire(request)
      this.#close()
      return lease
    } catch (error) {
      // A refusal is a vote too, and may be all that a process with one busy key ever gets.
      if (isContention(error) && !this.skipsPrimary) this.#onVote()
      throw error
    }
  }

  /** Waits for the primary until the call's wait ends, or until an outage has lasted for `TIMING.fallbackAfter`. */
  #waitForPrimary(request: LockRequest): Promise<Lease> {
    // Quarantined nodes begin to vote without any event.
    if (this.#outage.signal.aborted && this.#detectOutage() === null) this.#outage = new AbortController()

    const outage = this.#outage.signal
    const signal = request.signal === null ? outage : new CombinedSignal(request.signal, outage)
    return this.askPrimary({ ...request, signal })
  }

  /**
   * Lets one call per interval make a single attempt on the primary. Rejects with `outageError`, which sends the call to
   * the fallback, if no probe is due or the probe shows no quorum.
   */
  async #probePrimary(request: LockRequest, outageError: QuorumUnavailableError): Promise<Lease> {
    const now = this.#settings.clock.now()
    if (now < this.#nextProbeAt) throw outageError
    this.#nextProbeAt = now + TIMING.probeInterval

    try {
      return await this.askPrimary({ ...withWait(request, this.#settings, 0), hasOwnWait: true })
    } catch (error) {
      if (!isContention(error) && !isInconclusive(error)) throw error

      // This process may have refused the call by itself, because it holds the key. That says nothing about the nodes,
      // but it is reason enough for `tryWithLock` to skip the work.
      const isSkipped = request.method === 'tryWithLock' && isContention(error)
      if (isSkipped || countLiveNodes(error.votes) >= this.#settings.native.quorum) this.#close()
      if (this.skipsPrimary) throw outageError
      if (isSkipped && !request.hasOwnWait) throw error
    }

    // The nodes are back, so the call now waits for its key like any other.
    return this.#waitForPrimary(request)
  }

  /**
   * A call that is waiting for a holder would notice an outage late. So this watches the nodes, and sends such calls to
   * the fallback once the quorum has been missing for `TIMING.fallbackAfter`, or at once if the breaker is open.
   */
  handleNodeChange(): void {
    this.#watchRecovery()
    if (this.#outage.signal.aborted) this.#outage = new AbortController()

    if (this.#detectOutage() === null) {
      this.#cancelOutageTimer?.()
      this.#cancelOutageTimer = null
      this.#watchStoppedCluster()
      return
    }

    const abortWaitingCalls = () => {
      this.#cancelOutageTimer = null

      const unavailableNodes = this.#detectOutage()
      if (unavailableNodes === null) this.#watchStoppedCluster()
      if (unavailableNodes === null || this.#primary.isDraining) return

      const failedNodes = unavailableNodes.map(toFailedNode)
      this.#outage.abort(noMajorityError(failedNodes, this.#partition.stats().nodes.length, 'lock'))
    }
    const delayMs = this.#outageError === null ? TIMING.fallbackAfter : 0
    this.#cancelOutageTimer ??= this.#settings.clock.after(delayMs, abortWaitingCalls, { unref: true })
  }

  /** A node that waits for its cluster is down already, so no event would tell us if its server failed as well. */
  #watchStoppedCluster(): void {
    const { nodes, hasQuorum } = this.#partition.stats()
    if (this.#isWatchingCluster || this.#primary.isDraining || hasQuorum || !nodes.some(awaitsCluster)) return

    const lookAgain = () => {
      this.#isWatchingCluster = false
      this.handleNodeChange()
    }
    this.#isWatchingCluster = true
    this.#settings.clock.after(TIMING.probeInterval, lookAgain, { unref: true })
  }

  /**
   * Returns the nodes that are not up, or null if there is a quorum or the first connections may still make one. A
   * server that only waits for its cluster is no outage either.
   */
  #detectOutage(): NodeStats[] | null {
    const { nodes, quorum, hasQuorum } = this.#partition.stats()
    if (hasQuorum) return null

    const unavailable = nodes.filter(
      (node) => node.state !== 'up' && node.state !== 'connecting' && !awaitsCluster(node),
    )
    return nodes.length - unavailable.length >= quorum ? null : unavailable
  }
}

function awaitsCluster(node: NodeStats): boolean {
  return getFault(node)?.code === 'CLUSTERDOWN'
}

/** A node that cannot vote has a fault, unless a panic has closed its client. */
function toFailedNode(node: NodeStats): FailedNode {
  return { name: node.name, fault: getFault(node) ?? { code: 'PROTOCOL', message: node.state } }
}

/** Whether the attempt has shown neither a holder nor an outage. */
function isInconclusive(error: unknown): error is QuorumUnavailableError {
  return error instanceof QuorumUnavailableError && !isOutage(error)
}
