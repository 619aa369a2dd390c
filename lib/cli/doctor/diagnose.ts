// The second step of `quorlock doctor`: gives each node its state. The client's own code has judged each server with a
// test lock. Duplicates and quarantines only show when the servers are compared with each other.

import type { NodeFailure } from '../../../src/binding/binding'
import { formatFault } from '../../errors/faults'
import { parseOptions } from '../../options/settings'
import { MAX_TTL_MS } from '../../options/table'
import { loadNative } from '../../runtime/load-native'
import type { Membership } from '../membership'
import { CLUSTER_HINT } from '../nodes'
import { formatDuration, formatTimeOfDay } from '../print'
import { classifyFailure, type ErrorState, type ExaminedNode, getUptimeMs } from './examine'

/** The settings by which the services grant locks. Durations are in milliseconds. `--json` prints these names. */
export interface Rules {
  quorum: number
  maxTtl: number
  /** For how long after its start a restarted server is quarantined. */
  quarantine: number
}

interface Healthy {
  state: 'up'
  problem?: never
  votesInMs?: never
}

interface Unhealthy {
  state: ErrorState | 'duplicate' | 'cluster' | 'replica' | 'quarantined'
  /** What is wrong. The report prints this after the node's name. */
  problem: string
  /** For a quarantined node, the longest time until its vote counts in full. */
  votesInMs?: number
}

export type DiagnosedNode = ExaminedNode & (Healthy | Unhealthy)

/** Takes the rules from the memberships that the processes report, and from the defaults where those say nothing. */
export function inferRules(nodeCount: number, memberships: Membership[]): Rules {
  const quorums = memberships
    .filter((membership) => membership.nodeCount === nodeCount)
    .map(({ quorum }) => quorum)
    .filter((quorum) => quorum > nodeCount / 2 && quorum <= nodeCount)
  const quorum = quorums.length > 0 ? Math.min(...quorums) : Math.floor(nodeCount / 2) + 1

  const maxTtls = memberships.filter(usesQuarantine).map(({ maxTtl }) => maxTtl)
  const reportedMaxTtl = maxTtls.length > 0 ? Math.max(...maxTtls) : undefined
  // A quarantine is a little longer with `fencing`, so assuming it gives an upper bound for all services.
  const { native } = parseOptions({ nodes: 'memory', maxTtl: reportedMaxTtl, restartGuard: 'observed', fencing: true })

  const hasQuarantine = nodeCount >= 3 && (maxTtls.length > 0 || memberships.length === 0)
  const quarantine = hasQuarantine ? loadNative().quarantine(native) : 0
  return { quorum, maxTtl: native.maxTtl, quarantine }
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

export function countNodes(nodes: DiagnosedNode[], wanted: DiagnosedNode['state']): number {
  return nodes.filter(({ state }) => state === wanted).length
}

/** A lock needs a quorum of healthy nodes, or one node more than that if quarantined ones have to vote, too. */
export function hasEnoughVoters(nodes: DiagnosedNode[], { quorum }: Rules): boolean {
  const upCount = countNodes(nodes, 'up')
  return upCount >= quorum || upCount + countNodes(nodes, 'quarantined') > quorum
}

export function diagnoseNodes(nodes: ExaminedNode[], rules: Rules, memberships: Membership[]): DiagnosedNode[] {
  const problems = nodes.map((node) => describeError(node) ?? describeDuplicate(node, nodes))
  const usable = nodes.filter((_, i) => problems[i] === undefined)
  const evidence = { usable, isComplete: usable.length === nodes.length, rules, memberships }

  return nodes.map((node, i) => ({
    ...node,
    ...(problems[i] ?? describeQuarantine(node, evidence) ?? { state: 'up' }),
  }))
}

/** Describes the error that keeps a client from locking on the node, if there is one. */
function describeError(node: ExaminedNode): Unhealthy | undefined {
  const { error, failure, lockError } = node
  if (error !== undefined) return { state: classifyFailure(failure), problem: error }
  if (lockError?.code === 'NOT_MASTER') return { state: 'replica', problem: lockError.message }

  // The client's message names its options, whereas this command takes flags.
  if (lockError?.symptom === 'sharded')
    return { state: 'cluster', problem: `is part of a Redis Cluster: ${CLUSTER_HINT}` }

  if (lockError !== undefined && !isKeyPermissionError(lockError)) {
    return { state: 'refusing', problem: `refuses locks: ${formatFault(lockError)}` }
  }

  if (node.hasVersionBarrier) {
    return { state: 'refusing', problem: 'is used by a newer version of quorlock, which is incompatible with this one' }
  }

  return undefined
}

/** Of several nodes that lead to the same server, only the first one votes. */
function describeDuplicate(node: ExaminedNode, nodes: ExaminedNode[]): Unhealthy | undefined {
  const runId = node.info?.run_id
  const first = nodes.findIndex(({ info }) => info?.run_id === runId)
  if (runId === undefined || nodes[first] === node) return undefined

  const problem = node.isInCluster
    ? `is the same Redis Cluster as node ${first + 1}, and a cluster counts as one node: list only one of its URLs`
    : `is the same server as node ${first + 1}`
  return { state: 'duplicate', problem }
}

/** What is known about all nodes together. */
interface Evidence {
  /** The nodes that have no error, and are no duplicates. */
  usable: ExaminedNode[]
  /** Whether all nodes are usable. */
  isComplete: boolean
  rules: Rules
  memberships: Membership[]
}

/** The end of the quarantine is an upper bound, which follows from the server's uptime alone. */
function describeQuarantine(node: ExaminedNode, evidence: Evidence): Unhealthy | undefined {
  // A server whose clock has been set back reports a negative uptime, and may have started just now.
  const uptimeMs = getUptimeMs(node)
  const votesInMs = evidence.rules.quarantine - Math.max(uptimeMs, 0)
  const isYoung = votesInMs > 0
  if (!isYoung || (uptimeMs >= 0 && seemsNew(node, evidence))) return undefined

  const event = uptimeMs < 0 ? 'reports a negative uptime' : `started ${formatDuration(uptimeMs)} ago`
  const deadline = `by ${formatTimeOfDay(votesInMs)} (in at most ${formatDuration(votesInMs)})`
  const problem = `${event} and may lack held locks. Its quarantine ends ${deadline}.`
  return { state: 'quarantined', problem, votesInMs }
}

/** Tells a server that has just been set up, and is therefore not quarantined, from one that may have restarted. */
function seemsNew(node: ExaminedNode, { usable, isComplete, rules, memberships }: Evidence): boolean {
  const guarded = memberships.filter(usesQuarantine)
  const listsServer = ({ serverIds }: Membership) => serverIds.some((id) => node.info?.run_id?.startsWith(id))
  const trusting = guarded.filter((membership) => membership.areTrusted && listsServer(membership))

  // Processes have locked without this server, and none with the same key prefix trusts it since.
  const isTrustedUnder = (prefix: string) => trusting.some((membership) => membership.prefix === prefix)
  if (guarded.some((membership) => !listsServer(membership) && !isTrustedUnder(membership.prefix))) return false
  if (trusting.length > 0 || isComplete) return true

  // Such a membership may be on a node that is missing, unless no process is known and this is a cold start.
  const { COLD_START_WINDOW_MS } = loadNative()
  const peers = usable.filter((other) => Math.abs(getUptimeMs(other) - getUptimeMs(node)) <= COLD_START_WINDOW_MS)
  return guarded.length === 0 && peers.length >= rules.quorum
}
