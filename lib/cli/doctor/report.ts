// The last step of `quorlock doctor`: formats the result for the terminal, or for `--json`.

import type { InfoFields } from '../../admin/connection'
import { formatDefinitions, formatDuration, formatTable, pluralize, type TableRow } from '../print'
import { getProcessLabel } from '../processes'
import { type DiagnosedNode, type Diagnosis, isUnreachable, type Rules, type UnhealthyNode } from './diagnose'
import { formatAdvice, hasWrongCredentials, lacksPermission } from './hints'
import type { Finding } from './warnings'

export interface Report extends Diagnosis {
  /** Whether `nodes` are the shards of one cluster, each of which decides alone about its keys. */
  sharded: boolean
  rules: Rules
  warnings: Finding[]
  notes: Finding[]
}

const TABLE_HEADER = ['NODE', 'STATE', 'RTT', 'CLOCK', 'UP', 'VERSION', 'POLICY', 'PROCESSES']

export function formatReport(report: Report): string {
  const { sharded, nodes, forecast, warnings, notes } = report
  const nodesPerKey = sharded ? 1 : nodes.length
  const unhealthy = nodes.filter((node) => node.state !== 'up')

  // Monitoring systems show only the first line, so it has both the verdict and the number of warnings.
  const warningCount = warnings.length > 0 ? ` ${pluralize(warnings.length, 'warning')}.` : ''
  const lines = [
    `${formatVerdict(report, unhealthy)}${warningCount}`,
    ...formatDefinitions(unhealthy.map(({ name, problem }) => [name, problem])),
    ...formatOutlook(report),
    ...formatAdvice(unhealthy, nodesPerKey, getWaitMs(report)),
    formatTable(TABLE_HEADER, nodes.map(toTableRow)),
    ...formatFindings('Warnings:', warnings),
    ...formatFindings('Notes:', notes),
  ]
  if (forecast.longestTtl > 0) lines.push(formatFaultTolerance(nodesPerKey, countVoters(report) - forecast.votesNeeded))

  return lines.join('\n')
}

/** Whether quarantined nodes vote too, because too few others do. A lock then needs more than a quorum. */
function doQuarantinedNodesVote({ rules, nodes, forecast }: Report): boolean {
  return forecast.longestTtl > 0 && nodes.filter(({ state }) => state === 'up').length < rules.quorum
}

function countVoters(report: Report): number {
  const votingStates = doQuarantinedNodesVote(report) ? ['up', 'quarantined'] : ['up']
  return report.nodes.filter(({ state }) => votingStates.includes(state)).length
}

function formatVerdict(report: Report, unhealthy: UnhealthyNode[]): string {
  const { rules, nodes, forecast } = report
  const { quorum, maxTtl } = rules
  const { longestTtl, votesNeeded } = forecast

  if (doQuarantinedNodesVote(report)) {
    const locks = longestTtl < maxTtl ? `Locks with a ttl of up to ${formatDuration(longestTtl)}` : 'Locks'
    const voters = votesNeeded === nodes.length ? `all ${nodes.length}` : `${votesNeeded} of ${nodes.length}`
    return `${locks} are granted, as long as ${voters} nodes answer.`
  }

  if (unhealthy.length > 0 && report.sharded) {
    if (longestTtl === 0) return `NO LOCKS${formatCaveat(nodes, unhealthy)}: no shard can grant them.`
    return `Locks are granted by ${countVoters(report)} of ${nodes.length} shards. The other keys cannot be locked.`
  }

  if (unhealthy.length > 0) {
    const voters = `${countVoters(report)} of ${nodes.length} nodes`
    if (longestTtl > 0) return `Locks are granted by ${voters}, and the quorum is ${quorum}.`
    return `NO LOCKS${formatCaveat(nodes, unhealthy)}: ${voters} can vote, and the quorum is ${quorum}.`
  }

  if (nodes.filter(({ lockError }) => lockError === undefined).length < quorum) {
    return (
      'The nodes can vote, but this user could not acquire a test lock. ' +
      'Does it have the permissions and the --prefix of your services?'
    )
  }

  const isUnused = nodes.every(({ processes }) => processes?.size === 0)
  return isUnused ? 'Locks are granted. No service is connected.' : 'Locks are granted.'
}

/** Says when the quarantines stop getting in the way of locks, and what would shorten them. */
function formatOutlook(report: Report): string[] {
  if (getWaitMs(report) === undefined) return []

  const { shortTtlWait = 0, maxTtlWait } = report.forecast
  const lines: string[] = []
  if (maxTtlWait !== undefined) {
    const sooner = shortTtlWait < maxTtlWait ? ', and shorter ones sooner' : ''
    lines.push(`Locks with any ttl are granted in at most ${formatDuration(maxTtlWait)}${sooner}.`)
  }
  lines.push(`A smaller maxTtl shortens a quarantine. Yours is taken to be ${formatDuration(report.rules.maxTtl)}.`)
  return lines
}

/** The time until all locks are granted or, if they are already, until the last quarantine ends, if waiting helps. */
function getWaitMs({ nodes, forecast }: Report): number | undefined {
  const quarantinesMs = nodes.flatMap(({ votesInMs }) => votesInMs ?? [])
  if (quarantinesMs.length === 0) return undefined

  return forecast.maxTtlWait ?? (forecast.longestTtl > 0 ? Math.max(...quarantinesMs) : undefined)
}

/** Qualifies the verdict "NO LOCKS" if the problem may affect only this command, and not the services. */
function formatCaveat(nodes: DiagnosedNode[], unhealthy: UnhealthyNode[]): string {
  const hasCredentialsProblem = unhealthy.some((node) => hasWrongCredentials(node) || lacksPermission(node))
  if (hasCredentialsProblem) return ' with these credentials'

  // If no node can be reached, it may be this machine that is cut off.
  if (nodes.every(isUnreachable)) return ' from here'

  // The services may have different credentials, certificates or versions, or may have connected before the problem began.
  const mayBeLocal = unhealthy.some(
    ({ state, cause }) =>
      state !== 'down' &&
      (cause?.code === 'TLS' ||
        cause?.code === 'CONNECT' ||
        cause?.code === 'OUTDATED' ||
        cause?.symptom === 'protectedMode'),
  )
  return mayBeLocal ? ' from here' : ''
}

function toTableRow({ name, state, rttMs, clockOffsetMs, info, processes }: DiagnosedNode): TableRow {
  const stateLabel = state === 'up' ? state : state.toUpperCase()
  if (info === undefined) return [name, stateLabel, '-', '-', '-', '-', '-', '-']

  return [
    name,
    stateLabel,
    formatDuration(rttMs),
    formatClockOffset(clockOffsetMs),
    formatDuration(getUptimeMs(info)),
    getVersion(info) ?? '-',
    info.maxmemory_policy ?? '-',
    processes?.size ?? '-',
  ]
}

function formatClockOffset(offsetMs: number | undefined): string {
  if (offsetMs === undefined) return '-'
  return `${offsetMs >= 0 ? '+' : '-'}${formatDuration(Math.abs(offsetMs))}`
}

function formatFindings(heading: string, findings: Finding[]): string[] {
  if (findings.length === 0) return []
  return [heading, ...formatDefinitions(findings.map(({ about, text }) => [about, text]))]
}

/** Says which failures the locks would survive. `spareCount` is the number of voters beyond those that a lock needs. */
function formatFaultTolerance(nodeCount: number, spareCount: number): string {
  if (nodeCount < 3) {
    return (
      'Locks survive a restart or failover that takes less time than their ttl. No new locks are granted meanwhile. ' +
      'See quorlock/docs/operations/connecting.md#a-single-server'
    )
  }
  if (spareCount === 0) return 'Locks do not survive the loss of one more server.'
  if (spareCount === 1) return 'Locks survive the loss of one server, but not of two.'
  return `Locks survive the loss of ${spareCount} servers, but not of ${spareCount + 1}.`
}

/** The output of `--json`. Users' scripts depend on these property names. Durations are in milliseconds. */
export function toJson({ rules, nodes, warnings, notes }: Report): object {
  return { ...rules, nodes: nodes.map(toNodeJson), warnings, notes }
}

function toNodeJson({ name, state, problem, votesInMs, rttMs, clockOffsetMs, info, processes }: DiagnosedNode): object {
  return {
    name,
    state,
    problem,
    votesIn: votesInMs,
    ping: rttMs,
    clock: clockOffsetMs,
    uptime: info && getUptimeMs(info),
    version: info && getVersion(info),
    policy: info?.maxmemory_policy,
    processes: processes && [...processes.keys()].map(getProcessLabel),
  }
}

/** NaN if the server does not report its uptime. */
function getUptimeMs(info: InfoFields): number {
  return Number(info.uptime_in_seconds) * 1000
}

function getVersion(info: InfoFields): string | undefined {
  return info.valkey_version ?? info.redis_version
}
