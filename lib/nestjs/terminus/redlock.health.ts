// The health indicator for @nestjs/terminus. A write probe brings the instance's node states up to date, and an
// inspection that follows it shows which nodes reply in time.

import { Inject, Injectable, Optional } from '@nestjs/common'
import { ModuleRef, ModulesContainer } from '@nestjs/core'
// This import ends up in our CommonJS declarations, which need the attribute if the package is an ES module.
import type { HealthIndicatorResult } from '@nestjs/terminus' with { 'resolution-mode': 'import' }
import { HealthIndicatorService } from '@nestjs/terminus'
import { getFault } from '../../errors/faults'
import type { Redlock } from '../../redlock'
import { getControl } from '../../runtime/control'
import type { Inspection, NodeStats, Stats } from '../../types'
import { requireFromNest } from '../nest-dependency'
import { isShuttingDown } from '../shared-state'
import { getRedlockToken } from '../tokens'

if (HealthIndicatorService === undefined) {
  throw new Error('quorlock/nestjs/terminus needs @nestjs/terminus 11 or later')
}

/** The options of {@link RedlockHealthIndicator.isHealthy}. */
export interface RedlockHealthOptions {
  /**
   * The name of the instance to check, as registered with `RedlockModule`.
   *
   * @default 'default'
   */
  name?: string | undefined

  /**
   * An instance to check that does not come from `RedlockModule`. If you pass one, `name` is ignored.
   *
   * @default undefined
   */
  redlock?: Pick<Redlock<boolean>, 'inspectLock' | 'stats'> | undefined
}

type NodeHealth = 'up' | 'down' | 'quarantined' | 'refusing'

/** Terminus 12 adds the method `degraded`, which the typings of version 11 lack. */
type IndicatorSession = ReturnType<HealthIndicatorService['check']> & {
  degraded?: (details: Record<string, unknown>) => HealthIndicatorResult
}

/** The documented ACL allows this key, which users cannot pass to a public method. */
const PROBE_KEY = ':quorlock:health'
const PUBLIC_PROBE_KEY = 'quorlock-health'

const NO_TERMINUS_MESSAGE =
  'RedlockHealthIndicator needs TerminusModule among the imports of its module. If it is there, quorlock may have loaded ' +
  'a second copy of @nestjs/terminus. Check with `npm ls @nestjs/terminus`'

/**
 * A health indicator that counts the nodes that respond and grant locks. Add it to the `providers` of a module that
 * imports `TerminusModule`.
 *
 * @example
 * In the decorator of that module:
 * ```ts
 * imports: [TerminusModule],
 * providers: [RedlockHealthIndicator],
 * ```
 */
export class RedlockHealthIndicator {
  readonly #indicatorService: HealthIndicatorService
  readonly #moduleRef: ModuleRef
  readonly #container: ModulesContainer

  /** Nest injects the arguments. */
  constructor(...injected: unknown[])
  constructor(indicatorService?: HealthIndicatorService, moduleRef?: ModuleRef, container?: ModulesContainer) {
    if (indicatorService === undefined) throw new Error(NO_TERMINUS_MESSAGE)

    this.#indicatorService = indicatorService
    this.#moduleRef = requireFromNest(moduleRef)
    this.#container = requireFromNest(container)
  }

  /**
   * Checks how many nodes can vote. On each node, the check acquires a test lock that expires after a millisecond,
   * and reads a key. It waits for at most `nodeTimeout`, and for at most 250 ms once a quorum has replied. A node that
   * has not replied by then is shown as `down`. The status is:
   *
   * - `up` if all nodes are up
   * - `degraded` if some are not, but locks are granted, which still gives the HTTP status 200. Terminus 11 has no such
   *   status, so there the status is `up`, with `degraded: true` in the details
   * - `down` if there is no quorum or the application is shutting down, which gives the HTTP status 503
   *
   * The details contain `voting` (the number of nodes that can vote), `quorum`, and `nodes`, an array with the state
   * of each node: `up`, `down`, `quarantined` or `refusing`. With `sharded: true`, the nodes are the shards, and the
   * status is `degraded` as long as at least one of them grants locks.
   *
   * @param key The name of this check in the result. The default is `'redlock'`.
   * @throws {Error} from Nest, if the application has no instance with the given `name`
   *
   * @example
   * In a controller into which you have injected `HealthCheckService` and this indicator:
   * ```ts
   * check() {
   *   return this.health.check([() => this.indicator.isHealthy('redlock')])
   * }
   * ```
   */
  isHealthy<Key extends string = 'redlock'>(
    key?: Key,
    options?: RedlockHealthOptions,
  ): Promise<HealthIndicatorResult<Key>>
  async isHealthy(key = 'redlock', { name, redlock }: RedlockHealthOptions = {}): Promise<HealthIndicatorResult> {
    const indicator: IndicatorSession = this.#indicatorService.check(key)
    const instance = redlock ?? this.#moduleRef.get<Redlock<boolean>>(getRedlockToken(name), { strict: false })

    // Running requests can still lock during a shutdown, but no new ones should be sent here.
    if (isShuttingDown(this.#container)) return indicator.down({ message: 'ERR_REDLOCK_CLOSED' })

    // The option `redlock` also accepts objects that have only the public methods.
    const nodeControl = getControl(instance)?.nodes

    let stats: Stats
    let states: NodeHealth[]
    try {
      // A node replies in order, so its state reflects the probe by the time that the inspection ends.
      nodeControl?.probeWrites()
      const inspections = await (nodeControl?.inspectEverywhere(PROBE_KEY) ?? instance.inspectLock(PUBLIC_PROBE_KEY))
      stats = instance.stats()
      states = getStates(inspections, stats)
    } catch (error) {
      // This usually means that the instance is closing.
      const { code, message } = error as NodeJS.ErrnoException
      return indicator.down({ message: code ?? message })
    }

    const voting = countVoters(states, stats)
    const details = { voting, quorum: stats.quorum, nodes: states }

    if (voting < details.quorum) return indicator.down(details)
    if (states.every((state) => state === 'up')) return indicator.up(details)
    if (typeof indicator.degraded === 'function') return indicator.degraded(details)
    return indicator.up({ ...details, degraded: true })
  }
}

// The package is compiled without `experimentalDecorators`, so Nest's decorators are applied as function calls.
Injectable()(RedlockHealthIndicator)
for (const [index, service] of [HealthIndicatorService, ModuleRef, ModulesContainer].entries()) {
  Inject(service)(RedlockHealthIndicator, undefined, index)
  Optional()(RedlockHealthIndicator, undefined, index)
}

/** Quarantined nodes vote if the instance has a quorum although too few nodes are up, as during a rolling restart. */
function countVoters(states: NodeHealth[], { nodes, quorum, hasQuorum }: Stats): number {
  const doQuarantinedVote = hasQuorum && nodes.filter(({ state }) => state === 'up').length < quorum
  return states.filter((state) => state === 'up' || (doQuarantinedVote && state === 'quarantined')).length
}

/** The result leaves out the nodes' names and error messages, because health endpoints are often public. */
function getStates(inspections: readonly Inspection[], { nodes }: Stats): NodeHealth[] {
  const states = new Map(nodes.map(({ name, state }) => [name, state]))
  return inspections.map((probe) => getNodeHealth(states.get(probe.node), probe))
}

/** A shard has no `state` if it has lost its slots since the probe. */
function getNodeHealth(state: NodeStats['state'] | undefined, probe: Inspection): NodeHealth {
  // A node that replies to a read may still refuse all locks.
  if (state === 'quarantined' || state === 'refusing') return state

  // If the ACL denies only the probed key, the node is still fine for the application's own keys.
  return probe.error === undefined || getFault(probe)?.symptom === 'keyDenied' ? 'up' : 'down'
}
