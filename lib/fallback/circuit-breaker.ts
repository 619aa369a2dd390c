// Decides where the calls for the keys of one partition wait: at the nodes, or at the fallback. When an outage begins
// or ends, the waiters for one key move together, so they keep their order. But if the nodes have replied too late or
// refused locks, new calls still try them, and can overtake the waiters in the fallback once the nodes have recovered.
//
// This is a circuit breaker (Nygard, "Release It!"), but it follows the engine's view of the nodes instead of counting
// failed calls. So it also acts while no call arrives, and for calls that are only waiting for a holder.

import type { QuorumUnavailableError } from '../errors/classes'
import { getFault } from '../errors/faults'
import { type FailedNode, noMajorityError, say } from '../errors/messages'
import type { Partition } from '../events/emitter'
import type { LockSource } from '../lock/source'
import type { LockRequest } from '../options/request'
import { TIMING } from '../options/timing'
import type { Clock } from '../runtime/clock'
import type { LockKey, NodeStats, Stats } from '../types'
import { Route } from './route'

type State =
  /** The nodes grant locks. */
  | 'closed'
  /** There is no quorum, but no outage either, because nodes are still connecting or only wait for their cluster. */
  | 'undecided'
  /** An outage has begun, which may be no more than a blip. */
  | 'failing'
  /**
   * The same, but a call's wait has already ended in it, so new calls use the fallback. Those that were waiting for
   * unrelated keys stay at the nodes, because a blip would otherwise give each of their keys a second holder.
   */
  | 'tripped'
  /** All calls wait at the fallback. */
  | 'open'
  /**
   * There is a quorum again, but calls stay in the fallback while its holders take their keys on the nodes (mirror.ts).
   * If the quorum is lost meanwhile, they stay on, and the time begins anew when it is back.
   */
  | 'returning'

/** What a breaker needs to know of the fallback. */
export interface FallbackView {
  isUnavailable(): boolean
  /** Whether this instance holds one of the keys in the fallback, but not on the nodes. */
  lacksMirror(key: LockKey): boolean
}

/** What the states of the nodes amount to. */
type Condition = 'quorum' | 'outage' | 'connecting' | 'clusterDown'

/**
 * The next state, by the present one and the condition of the nodes. Only a failed call leads into `tripped`. An open
 * breaker waits for a quorum, because a cluster's server that is back still says for two seconds that the cluster is
 * down. While the fallback is in use, the way to `closed` leads through `returning`.
 */
const TRANSITIONS: Record<State, Record<Condition, State>> = {
  closed: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  undecided: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  failing: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
  tripped: { quorum: 'closed', outage: 'tripped', connecting: 'undecided', clusterDown: 'undecided' },
  open: { quorum: 'closed', outage: 'open', connecting: 'open', clusterDown: 'open' },
  returning: { quorum: 'closed', outage: 'failing', connecting: 'undecided', clusterDown: 'undecided' },
}

/**
 * The states that end by themselves, and what follows if the nodes have not changed by then. `tripped` ends with
 * `failing`.
 */
const TIMEOUTS: Partial<Record<State, { after: keyof typeof TIMING; next: State }>> = {
  failing: { after: 'fallbackAfter', next: 'open' },
  returning: { after: 'returnAfter', next: 'closed' },
}

/** How often a returning breaker checks that the fallback still works. Otherwise, its calls move back at once. */
const RETURN_CHECK_INTERVAL_MS = 100

/** Calls with one TTL that wait in the fallback, although the nodes may serve other calls. */
interface Detour {
  readonly route: Route
  /**
   * Whether the nodes have failed the calls for no reason that they show, for example by being too slow. Only a grant
   * for such a TTL shows that this is over. If the calls returned without one, they would spend their wait at the nodes
   * again.
   */
  awaitsGrant: boolean
}

export class CircuitBreaker {
  readonly #primary: LockSource
  readonly #partition: Partition
  readonly #fallback: FallbackView
  readonly #clock: Clock

  #state: State = 'closed'
  #cancelTimer: (() => void) | undefined

  #atNodes = new Route(null)
  /** Set when the breaker trips or opens, until it closes. */
  #atFallback: Route | null = null
  /** Whether the breaker has been open since it was last closed, so that all calls use the fallback. */
  #hasOpened = false
  /**
   * By TTL, the calls that the nodes have failed without an outage, for example because they are too young or too slow.
   */
  readonly #detours = new Map<number, Detour>()
  /** Resolves once the waiters that are moving have arrived. Until then, a new call would overtake them. */
  arrival: Promise<void> | null = null

  /** The nodes as the breaker last saw them. `stats()` is too slow to be read for every call. */
  #nodes: readonly NodeStats[] = []

  constructor(primary: LockSource, partition: Partition, fallback: FallbackView, clock: Clock) {
    this.#primary = primary
    this.#partition = partition
    this.#fallback = fallback
    this.#clock = clock
    this.handleNodeChange()
  }

  chooseRoute(key: LockKey): Route {
    if (this.#atFallback !== null) this.#lookForQuorum()

    const atFallback = this.#atFallback
    if (atFallback === null) return this.#atNodes
    if (this.#hasOpened) return atFallback
    if (this.#atNodes.hasWaiterFor(key)) return this.#atNodes
    if (this.#state === 'tripped') return atFallback

    // In a blip, most keys have never left the nodes. So only those that are still in use in the fallback stay there.
    return atFallback.hasWaiterFor(key) || this.#fallback.lacksMirror(key) ? atFallback : this.#atNodes
  }

  /** Where a call that the fallback has failed can still be served. Undefined unless the quorum has returned. */
  findWayBack(): Route | undefined {
    this.#lookForQuorum()
    return this.isReturning ? this.#atNodes : undefined
  }

  get isReturning(): boolean {
    return this.#state === 'returning'
  }

  /** Whether the nodes have failed calls with this TTL for no reason that they show, and have granted none since. */
  isTooSlowFor(ttl: number): boolean {
    return this.#detours.get(ttl)?.awaitsGrant === true
  }

  /**
   * Where a call waits in the fallback while restarted servers are too young for its TTL. Undefined if they are not.
   */
  findDetour(ttl: number, outage: QuorumUnavailableError): Route | undefined {
    return this.#partition.isTooYoungFor(ttl) ? this.#openDetour(ttl, outage).route : undefined
  }

  /** Whether calls are still being sent to the fallback. */
  get isOut(): boolean {
    return this.#atFallback !== null && (this.#hasOpened || !this.#atFallback.isEmpty || !this.#partition.hasQuorum)
  }

  /**
   * Whether a node replies, but refuses locks. If it also denies the engine's write probe, only a real lock can show
   * that it has recovered.
   */
  get hasRefusingNode(): boolean {
    return this.#nodes.some(({ state }) => state === 'refusing')
  }

  handleNodeChange(): void {
    this.#endNeedlessDetours()

    const next = this.#findNextState()
    if (next !== this.#state) this.#enter(next)
  }

  handleGrant(ttl: number): void {
    if (this.#state === 'closed' && this.#detours.size === 0) return
    // Without a quorum, the lock has only been handed over within this process, which says nothing about the nodes.
    if (!this.#partition.hasQuorum) return

    for (const [detourTtl, detour] of this.#detours) detour.awaitsGrant &&= detourTtl < ttl
    this.#lookForQuorum()
  }

  /** For `TestRedlock.reset()`, after which no holder is left whom the next calls would have to wait for. */
  reset(): void {
    if (this.#partition.hasQuorum) this.#enter('closed')
  }

  /**
   * The nodes have failed a call. Returns the route on which it falls back, which depends on why they have:
   *
   * - **An outage has just begun.** Say that Redis stops, and a call's `wait` ends one second later. This may still be
   *   a blip, so the breaker only trips: the call takes the waiters for its key along, and those for other keys stay.
   * - **The outage has lasted for three seconds.** The timer has opened the breaker, and the call joins all others.
   * - **There is no lasting outage.** Say that every reply takes 1.2 s, so that a call has got no vote in 6.5 s, while
   *   the nodes have gone down and up with each reply. Or they are too young for its TTL. Only this call moves, to
   *   the detour for its TTL.
   *
   * @param hasOutlastedBlip whether the call has tried for three seconds or more, and still has some of its wait left.
   * For a call with the default wait, this tells the third case from the first, even if slow nodes are down just now
   */
  handleFailure({ key, ttl }: LockRequest, outage: QuorumUnavailableError, hasOutlastedBlip: boolean): Route {
    this.handleNodeChange()

    const isBlip = !hasOutlastedBlip && (this.#state === 'failing' || this.#state === 'tripped')
    if (isBlip) this.#trip(key, outage)
    if (isBlip || this.#state === 'open') return this.#atFallback as Route

    const detour = this.#openDetour(ttl, outage)
    detour.awaitsGrant = !this.#partition.isTooYoungFor(ttl)
    return detour.route
  }

  /** Bypasses `#enter`, because the timer runs on. */
  #trip(key: LockKey, outage: QuorumUnavailableError): void {
    this.#state = 'tripped'
    this.#atFallback ??= new Route(outage)

    // Calls that wait for the same key must come along, or one short wait after the other would overtake them.
    if (this.#atNodes.hasWaiterFor(key) && !this.#primary.isDraining)
      this.#track(this.#atNodes.endFor(key, this.arrival))
  }

  #handleTimer(endsAt: number, stateAfterTimeout: State, hasEnded: boolean): void {
    const next = this.#findNextState()
    if (next !== this.#state) this.#enter(next)
    else if (hasEnded) this.#enter(stateAfterTimeout)
    else if (!this.#primary.isDraining) this.#watchNodes(endsAt, stateAfterTimeout)
  }

  #findNextState(): State {
    const stats = this.#partition.stats()
    this.#nodes = stats.nodes
    return this.#getNextState(getCondition(stats))
  }

  #getNextState(condition: Condition): State {
    const next = TRANSITIONS[this.#state][condition]
    return next === 'closed' && this.#atFallback !== null && !this.#fallback.isUnavailable() ? 'returning' : next
  }

  /** The quorum may be back although the breaker has not heard of it yet. */
  #lookForQuorum(): void {
    if (this.#state === 'closed' || this.isReturning || !this.#partition.hasQuorum) return
    this.#enter(this.#getNextState('quorum'))
  }

  #enter(state: State): void {
    this.#cancelTimer?.()
    // A source that is draining takes no new calls, so the waiters have to stay where they are.
    if (this.#primary.isDraining) return

    const wasOpen = this.#state === 'open'
    this.#state = state

    const timeout = TIMEOUTS[state]
    if (timeout !== undefined) this.#watchNodes(this.#clock.now() + TIMING[timeout.after], timeout.next)
    else if (state !== 'closed') this.#watchNodes(Number.POSITIVE_INFINITY, state)

    if (state === 'closed') this.#leaveFallback()
    else if (state === 'open' && !wasOpen) this.#leaveNodes(this.#describeOutage())
  }

  #leaveFallback(): void {
    const route = this.#atFallback
    this.#atFallback = null
    this.#hasOpened = false

    this.#endNeedlessDetours()
    if (route !== null) this.#end(route)
  }

  #leaveNodes(outage: QuorumUnavailableError): void {
    // The outage explains the earlier failures too, so all calls return when it ends.
    for (const detour of this.#detours.values()) detour.awaitsGrant = false

    const route = this.#atNodes
    this.#atNodes = new Route(null)
    this.#atFallback ??= new Route(outage)
    this.#hasOpened = true
    this.#end(route)
  }

  /**
   * Looks at the nodes regularly until the state ends, because not every change has an event: a quarantine may end
   * without one, for example. An outage may never end, so the timer must not keep an instance alive that its user has
   * dropped.
   */
  #watchNodes(endsAt: number, stateAfterTimeout: State): void {
    const remaining = Math.max(endsAt - this.#clock.now(), 0)
    const interval = this.isReturning ? RETURN_CHECK_INTERVAL_MS : TIMING.recheckInterval
    const reference = new WeakRef<CircuitBreaker>(this)
    const onTimer = () => {
      const breaker = reference.deref()
      if (breaker !== undefined) breaker.#handleTimer(endsAt, stateAfterTimeout, remaining <= interval)
    }
    this.#cancelTimer = this.#clock.after(Math.min(remaining, interval), onTimer, { unref: true })
  }

  #openDetour(ttl: number, outage: QuorumUnavailableError): Detour {
    let detour = this.#detours.get(ttl)
    if (detour === undefined) {
      detour = { route: new Route(outage), awaitsGrant: false }
      this.#detours.set(ttl, detour)
      this.#watchDetour(ttl, detour)
    }
    return detour
  }

  /** Servers grow old enough without any event. */
  #watchDetour(ttl: number, detour: Detour): void {
    const recheck = () => {
      this.#endNeedlessDetours()
      if (this.#detours.get(ttl) === detour) this.#watchDetour(ttl, detour)
    }
    this.#clock.after(TIMING.recheckInterval, recheck, { unref: true })
  }

  #endNeedlessDetours(): void {
    for (const [ttl, { route, awaitsGrant }] of this.#detours) {
      const mayBeServed = !awaitsGrant && this.#partition.hasQuorum && !this.#partition.isTooYoungFor(ttl)
      const canReturn = mayBeServed && this.#atFallback === null && !this.#primary.isDraining
      if (!canReturn && !route.isEmpty) continue

      this.#detours.delete(ttl)
      this.#end(route)
    }
  }

  #end(route: Route): void {
    this.#track(route.end(this.arrival))
  }

  #track(move: Promise<void>): void {
    const arrival = move.then(() => {
      if (this.arrival === arrival) this.arrival = null
    })
    this.arrival = arrival
  }

  #describeOutage(): QuorumUnavailableError {
    return noMajorityError(this.#nodes.filter(hasFailed).map(toFailedNode), this.#nodes.length, say('lock'))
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
