// The second step of `quorlock doctor`: decides from the collected facts whether each node can vote, and if not, why.
// What the restart guard makes of the servers is left to the engine, which runs in virtual time for that.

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
  const faults = examined.map((node) => findFault(node, examined))

  const config = { ...createConfig(rules.maxTtl, rules.quarantine > 0 && 'observed'), quorum: rules.quorum }
  const replacements = findReplacements(examined, rules, memberships)
  const servers = examined.map((node, i) => (faults[i] ? null : toServerFacts(node, memberships, replacements)))
  const forecast = loadNative().forecast(config, servers)

  const nodes = examined.map((node, i): DiagnosedNode => {
    const problem = faults[i] ?? describeQuarantine(node, forecast.quarantines[i] ?? 0, rules)
    return { ...node, ...(problem ?? { state: 'up' }) }
  })
  return { nodes, forecast }
}

/** Looks for a problem with the connection, the topology or the server's settings. */
function findFault(node: ExaminedNode, nodes: ExaminedNode[]): Unhealthy | undefined {
  const { error, failure, info = {}, lockError } = node
  if (error !== undefined) return { state: classifyFailure(failure), problem: error, cause: failure }

  const original = nodes.find((other) => info.run_id !== undefined && other.info?.run_id === info.run_id)
  if (original !== undefined && original !== node) {
    const relation = node.isInCluster ? 'in the same Redis Cluster' : 'the same server'
    return { state: 'duplicate', problem: `is ${relation} as ${original.name}, and votes once` }
  }

  // With a hash tag, any server of a cluster leads to the right primary.
  const isSharded = node.isInCluster || lockError?.symptom === 'sharded'
  if (isSharded && !node.hasHashTag) return { state: 'cluster', problem: `is part of a Redis Cluster: ${CLUSTER_HINT}` }

  if (info.role !== undefined && info.role !== 'master') {
    const primary = info.master_host === undefined ? '' : ` of ${info.master_host}:${info.master_port}`
    return { state: 'replica', problem: `is a replica${primary}, and only a primary can vote` }
  }

  if (lockError !== undefined && !isKeyPermissionError(lockError)) {
    return { state: 'refusing', problem: `refuses locks: ${formatFailure(lockError)}`, cause: lockError }
  }

  if (node.hasVersionBarrier) {
    const message = 'is used by a newer version of quorlock, which is incompatible with this one'
    return { state: 'refusing', problem: message, cause: { code: 'OUTDATED', message, origin: 'server' } }
  }

  return undefined
}

/** The seconds since the processes last reported that they distrust a server, by the server's id. */
type Replacements = Map<string, number>

/**
 * Finds the servers that the processes distrust although their uptime gives no reason for it. That happens when a host
 * name leads them to a different server, and only their reports show it.
 */
function findReplacements(nodes: ExaminedNode[], { quarantine }: Rules, memberships: Membership[]): Replacements {
  const wasOld = (id: string, secondsAgo: number) =>
    nodes.some(
      ({ info }) => info?.run_id?.startsWith(id) && (Number(info.uptime_in_seconds) - secondsAgo) * 1000 > quarantine,
    )
  const trustedIds = new Set(memberships.flatMap(({ serverIds, areTrusted }) => (areTrusted ? serverIds : [])))

  const replacements: Replacements = new Map()
  for (const { serverIds, ageSeconds } of memberships) {
    if (!serverIds.every((id) => wasOld(id, ageSeconds))) continue

    for (const id of serverIds.filter((id) => !trustedIds.has(id))) {
      replacements.set(id, Math.min(Math.max(0, ageSeconds), replacements.get(id) ?? Infinity))
    }
  }
  return replacements
}

function toServerFacts(node: ExaminedNode, memberships: Membership[], replacements: Replacements): ServerFacts {
  const runId = node.info?.run_id
  const uptimeSeconds = Number(node.info?.uptime_in_seconds)
  if (runId === undefined || Number.isNaN(uptimeSeconds)) return { memberships: [] }

  return {
    runId,
    // The processes count the age of a replacement from when they found it, which was before their report.
    uptimeSeconds: replacements.get(runId.slice(0, 8)) ?? uptimeSeconds,
    memberships: memberships.filter(({ nodeName }) => nodeName === node.name),
  }
}

function describeQuarantine(node: ExaminedNode, votesInMs: number, { quarantine }: Rules): Unhealthy | undefined {
  if (votesInMs === 0) return undefined
  if (node.warnings?.includes(STOPPED_CLOCK_MESSAGE)) return { state: 'quarantined', problem: STOPPED_CLOCK_MESSAGE }

  const uptimeMs = Number(node.info?.uptime_in_seconds) * 1000
  let event = 'is new to your services'
  if (uptimeMs < 0) event = 'reports a negative uptime'
  else if (uptimeMs < quarantine) event = `started ${formatDuration(uptimeMs)} ago`

  const deadline = `by ${formatTimeOfDay(votesInMs)} (in at most ${formatDuration(votesInMs)})`
  const problem = `${event} and may lack held locks. Its vote counts in full ${deadline}.`
  return { state: 'quarantined', problem, votesInMs }
}
