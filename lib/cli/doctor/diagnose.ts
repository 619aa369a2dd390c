// The second step of `quorlock doctor`: gives each node its state. The client's own code has judged each server with a
// test lock, and the engine, in virtual time, judges them together.

import type { ClientConfig, ForecastDetail, NodeFailure, ServerFacts } from '../../../src/binding/binding'
import { MAX_TTL_MS, parseOptions } from '../../options/options'
import { loadNative } from '../../runtime/load-native'
import type { Membership } from '../membership'
import { CLUSTER_HINT } from '../nodes'
import { formatDuration, formatTimeOfDay } from '../print'
import { classifyFailure, type ErrorState, type ExaminedNode, formatFailure, STOPPED_CLOCK_MESSAGE } from './examine'

/** The settings by which the services grant locks. Durations are in milliseconds. `--json` prints these names. */
export interface Rules {
  quorum: number
  maxTtl: number
  nodeTimeout: number
  /** For how long after its start a restarted server is quarantined. */
  quarantine: number
}

interface Healthy {
  state: 'up'
  problem?: never
  cause?: never
  votesInMs?: never
}

interface Unhealthy {
  state: ErrorState | 'duplicate' | 'cluster' | 'replica' | 'quarantined'
  /** What is wrong. The report prints this after the node's name. */
  problem: string
  /** The error behind the problem, if there is one. The advice depends on this, and not on the text of `problem`. */
  cause?: NodeFailure | undefined
  /** If waiting solves the problem, the longest time until the node's vote counts in full. */
  votesInMs?: number
}

export type DiagnosedNode = ExaminedNode & (Healthy | Unhealthy)
export type UnhealthyNode = ExaminedNode & Unhealthy

export interface Diagnosis {
  nodes: DiagnosedNode[]
  /** Which locks these nodes grant, now and later. */
  forecast: ForecastDetail
}

/** Takes the rules from the memberships that the processes report, and from the defaults where those say nothing. */
export function inferRules(nodeCount: number, memberships: Membership[]): Rules {
  const quorums = memberships
    .filter((membership) => membership.nodeCount === nodeCount)
    .map(({ quorum }) => quorum)
    .filter((quorum) => quorum > nodeCount / 2 && quorum <= nodeCount)
  const quorum = quorums.length > 0 ? Math.min(...quorums) : Math.floor(nodeCount / 2) + 1

  const maxTtls = memberships.filter(usesQuarantine).map(({ maxTtl }) => maxTtl)
  const reportedMaxTtl = maxTtls.length > 0 ? Math.max(...maxTtls) : undefined
  const native = createConfig(reportedMaxTtl, 'observed')

  const hasQuarantine = nodeCount >= 3 && (maxTtls.length > 0 || memberships.length === 0)
  const quarantine = hasQuarantine ? loadNative().quarantine(native) : 0
  return { quorum, maxTtl: native.maxTtl, nodeTimeout: native.nodeTimeout, quarantine }
}

/** A quarantine is a little longer with `fencing`, so assuming it gives an upper bound for all services. */
function createConfig(maxTtl: number | undefined, restartGuard: 'observed' | false): ClientConfig {
  return parseOptions({ nodes: 'memory', maxTtl, restartGuard, fencing: true }).native
}

/**
 * Whether the processes with this membership ignore the votes of restarted servers. Those that use quorlock-redlock do
 * not, since its locks may last a day.
 */
export function usesQuarantine({ maxTtl }: Membership): boolean {
  return maxTtl < MAX_TTL_MS
}

/** Whether the error is about the key that doctor tried, so that the user may still be allowed to lock other keys. */
export function isKeyPermissionError({ symptom }: NodeFailure): boolean {
  // Servers check the permission for the command first, so this error means that the command itself is allowed.
  return symptom === 'keyDenied'
}

export function isUnreachable({ state }: DiagnosedNode): boolean {
  return state === 'down' || state === 'silent'
}

export function diagnoseNodes(examined: ExaminedNode[], rules: Rules, memberships: Membership[]): Diagnosis {
  const faults = examined.map(describeError)

  const config = { ...createConfig(rules.maxTtl, rules.quarantine > 0 && 'observed'), quorum: rules.quorum }
  const servers = examined.map((node, i) => (faults[i] ? null : toServerFacts(node, memberships)))
  const forecast = loadNative().forecast(config, servers)

  const nodes = examined.map((node, i): DiagnosedNode => {
    const duplicate = forecast.duplicates[i]
    if (duplicate) return { ...node, state: 'duplicate', problem: `is ${duplicate}` }

    const problem = faults[i] ?? describeQuarantine(node, forecast.quarantines[i] ?? 0)
    return { ...node, ...(problem ?? { state: 'up' }) }
  })
  return { nodes, forecast }
}

/** Describes the error that keeps a client from locking on the node, if there is one. */
function describeError(node: ExaminedNode): Unhealthy | undefined {
  const { error, failure, lockError } = node
  if (error !== undefined) return { state: classifyFailure(failure), problem: error, cause: failure }
  if (lockError?.code === 'NOT_MASTER') return { state: 'replica', problem: lockError.message }

  // The client's message names its options, whereas this command takes flags.
  if (lockError?.symptom === 'sharded')
    return { state: 'cluster', problem: `is part of a Redis Cluster: ${CLUSTER_HINT}` }

  if (lockError !== undefined && !isKeyPermissionError(lockError)) {
    return { state: 'refusing', problem: `refuses locks: ${formatFailure(lockError)}`, cause: lockError }
  }

  if (node.hasVersionBarrier) {
    const message = 'is used by a newer version of quorlock, which is incompatible with this one'
    return { state: 'refusing', problem: message, cause: { code: 'OUTDATED', message, origin: 'server' } }
  }

  return undefined
}

function toServerFacts({ name, info, isInCluster = false }: ExaminedNode, memberships: Membership[]): ServerFacts {
  const facts: ServerFacts = { isInCluster, memberships: memberships.filter(({ nodeName }) => nodeName === name) }
  if (info?.run_id === undefined) return facts

  const uptimeSeconds = Number(info.uptime_in_seconds)
  return { ...facts, runId: info.run_id, ...(!Number.isNaN(uptimeSeconds) && { uptimeSeconds }) }
}

function describeQuarantine(node: ExaminedNode, votesInMs: number): Unhealthy | undefined {
  if (votesInMs === 0) return undefined
  if (node.warnings?.includes(STOPPED_CLOCK_MESSAGE)) return { state: 'quarantined', problem: STOPPED_CLOCK_MESSAGE }

  const uptimeMs = Number(node.info?.uptime_in_seconds) * 1000
  const event = uptimeMs < 0 ? 'reports a negative uptime' : `started ${formatDuration(uptimeMs)} ago`

  const deadline = `by ${formatTimeOfDay(votesInMs)} (in at most ${formatDuration(votesInMs)})`
  const problem = `${event} and may lack held locks. Its vote counts in full ${deadline}.`
  return { state: 'quarantined', problem, votesInMs }
}
