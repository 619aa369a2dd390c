// Decides where the calls for the keys of one partition wait: at the nodes, or at the fallback. They all wait in the same
// place and move together, so they keep their order.
//
// This is a circuit breaker (Nygard, "Release It!"), but it follows the engine's view of the nodes instead of counting
// failed calls. So it also acts while no call arrives, and for calls that are only waiting for a holder.

import type { QuorumUnavailableError } from '../errors/classes'
import { getFault } from '../errors/faults'
import { type FailedNode, noMajorityError } from '../errors/messages'
import type { Partition } from '../events/emitter'
import type { LockSource } from '../lock/source'
import { TIMING } from '../options/options'
import type { Clock } from '../runtime/clock'
import type { NodeStats, Stats } from '../types'
import { Route } from './route'

/** Calls wait at the fallback while the breaker is open, and at the nodes in every other state. */
type State =
  /** The nodes grant locks. */
  | 'closed'
  /** There is no quorum, but no outage either, because nodes are still connecting or only wait for their cluster. */
  | 'undecided'
  /** An outage has begun, which may be no more than a blip. */
  | 'failing'
  | 'open'
  /** The quorum is back, but has granted no lock yet. If it is lost again, the old outage simply goes on. */
  | 'halfOpen'

/** What the states of the nodes amount to. */
type Condition = 'quorum' | 'outage' | 'connecting' | 'clusterDown'

/** The next state, by the present one and the condition of the nodes. */
const TRANSITIONS: Record<State, Record<Condition, State>> = {
  closed: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  undecided: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  failing: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  open: { quorum: 'halfOpen', outage: 'open', connecting: 'open', clusterDown: 'undecided' },
  halfOpen: { quorum: 'halfOpen', outage: 'open', connecting: 'undecided', clusterDown: 'undecided' },
}

/**
 * How long each state lasts, and what follows if the nodes have not changed by then. A state that follows itself only
 * looks at them again, because not every change has an event: a quarantine may end without one, for example.
 */
const TIMEOUTS: Partial<Record<State, { after: keyof typeof TIMING; next: State }>> = {
  undecided: { after: 'recheckInterval', next: 'undecided' },
  failing: { after: 'fallbackAfter', next: 'open' },
  open: { after: 'recheckInterval', next: 'open' },
  halfOpen: { after: 'recoveredAfter', next: 'closed' },
}

export class CircuitBreaker {
  readonly #primary: LockSource
  readonly #partition: Partition
  readonly #clock: Clock

  #state: State = 'closed'
  #cancelTimeout: (() => void) | undefined
  #route = new Route(null)
  /** The nodes as the breaker last saw them. `stats()` is too slow to be read for every call. */
  #nodes: readonly NodeStats[] = []

  constructor(primary: LockSource, partition: Partition, clock: Clock) {
    this.#primary = primary
    this.#partition = partition
    this.#clock = clock
    this.handleNodeChange()
  }

  /** A call never goes to the fallback while there is a quorum, even if the breaker has not heard of it yet. */
  getRoute(): Route {
    if (this.#state === 'open' && this.#partition.hasQuorum) this.#enter('halfOpen')
    return this.#route
  }

  /**
   * Whether a node replies, but refuses locks. If it also denies the engine's write probe, only a real lock can show
   * that it has recovered.
   */
  get hasRefusingNode(): boolean {
    return this.#nodes.some(({ state }) => state === 'refusing')
  }

  handleNodeChange(): void {
    const next = this.#findNextState()
    if (next !== this.#state) this.#enter(next)
  }

  /** Without a quorum, the lock has only been handed over within this process, which says nothing about the nodes. */
  handleGrant(): void {
    if (this.#state !== 'closed' && this.#partition.hasQuorum) this.#enter('closed')
  }

  /**
   * A call's wait has ended in an outage. While there is a quorum, that concerns only this call, whose TTL may be too
   * long for restarted servers. But the engine may also be just about to notice that the nodes hang.
   */
  handleFailure(outage: QuorumUnavailableError): void {
    if (this.#partition.hasQuorum) this.#enter('halfOpen')
    else if (this.#state !== 'open') this.#enter('open', outage)
  }

  #handleTimeout(stateAfterTimeout: State): void {
    const next = this.#findNextState()
    this.#enter(next === this.#state ? stateAfterTimeout : next)
  }

  #findNextState(): State {
    const stats = this.#partition.stats()
    this.#nodes = stats.nodes
    return TRANSITIONS[this.#state][getCondition(stats)]
  }

  #enter(state: State, outage?: QuorumUnavailableError): void {
    this.#cancelTimeout?.()
    if (this.#primary.isDraining) return
    this.#state = state

    const timeout = TIMEOUTS[state]
    this.#cancelTimeout =
      timeout && this.#clock.after(TIMING[timeout.after], () => this.#handleTimeout(timeout.next), { unref: true })

    const isOpen = state === 'open'
    const wasOpen = this.#route.outage !== null
    if (isOpen !== wasOpen) this.#route = this.#route.redirect(isOpen ? (outage ?? this.#describeOutage()) : null)
  }

  #describeOutage(): QuorumUnavailableError {
    return noMajorityError(this.#nodes.filter(hasFailed).map(toFailedNode), this.#nodes.length, 'lock')
  }
}

function getCondition({ nodes, quorum, hasQuorum }: Stats): Condition {
  if (hasQuorum) return 'quorum'
  if (nodes.length - nodes.filter(hasFailed).length < quorum) return 'outage'
  return nodes.some(awaitsCluster) ? 'clusterDown' : 'connecting'
}

function hasFailed(node: NodeStats): boolean {
  return node.state !== 'up' && node.state !== 'connecting' && !awaitsCluster(node)
}

/** Such a server keeps its locks while another shard fails over, and a fallback would give them second holders. */
function awaitsCluster(node: NodeStats): boolean {
  return getFault(node)?.code === 'CLUSTERDOWN'
}

/** A node that cannot vote has a fault, unless a panic has closed its client. */
function toFailedNode(node: NodeStats): FailedNode {
  return { name: node.name, fault: getFault(node) ?? { code: 'PROTOCOL', message: node.state } }
}
