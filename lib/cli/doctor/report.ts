// The last step of `quorlock doctor`: formats the result for the terminal, or for `--json`.

import type { InfoFields } from '../../admin/connection'
import { formatDefinitions, formatDuration, formatTable, pluralize, type TableRow } from '../print'
import { getProcessLabel } from '../processes'
import { countNodes, type DiagnosedNode, type Rules } from './diagnose'
import { getUptimeMs } from './examine'
import type { Finding } from './warnings'

export interface Report {
  /** Whether `nodes` are the shards of one cluster, each of which decides alone about its keys. */
  sharded: boolean
  rules: Rules
  nodes: DiagnosedNode[]
  /** Whether enough nodes can vote, at least for some locks. */
  grantsLocks: boolean
  warnings: Finding[]
  notes: Finding[]
}

const TABLE_HEADER = ['NODE', 'STATE', 'RTT', 'CLOCK', 'UP', 'VERSION', 'POLICY', 'PROCESSES']

const REMEDIES_LINE = 'For remedies, see quorlock/docs/reference/errors.md#vote-codes'

export function formatReport(report: Report): string {
  const { nodes, warnings, notes } = report
  const unhealthy = nodes.filter((node) => node.state !== 'up')

  // Monitoring systems show only the first line, so it has both the verdict and the number of warnings.
  const warningCount = warnings.length > 0 ? ` ${pluralize(warnings.length, 'warning')}.` : ''
  return [
    `${formatVerdict(report)}${warningCount}`,
    ...formatDefinitions(unhealthy.map(({ name, problem }) => [name, problem])),
    ...(unhealthy.length > 0 ? [REMEDIES_LINE] : []),
    formatTable(TABLE_HEADER, nodes.map(toTableRow)),
    ...formatFindings('Warnings:', warnings),
    ...formatFindings('Notes:', notes),
  ].join('\n')
}

function formatVerdict({ sharded, rules: { quorum }, nodes, grantsLocks }: Report): string {
  const upCount = countNodes(nodes, 'up')
  const voters = `${upCount} of ${nodes.length} ${sharded ? 'shards' : 'nodes'}`

  // "From here", because the services may have other credentials or another network, or may have connected earlier.
  if (!grantsLocks && sharded) return 'NO LOCKS from here: no shard can grant them.'
  if (!grantsLocks) return `NO LOCKS from here: ${voters} can vote, and the quorum is ${quorum}.`

  if (upCount < nodes.length) {
    if (sharded) return `Locks are granted by ${voters}. The other keys cannot be locked.`
    if (upCount >= quorum) return `Locks are granted by ${voters}, and the quorum is ${quorum}.`
    return `Locks may have to wait for a quarantine: ${voters} can vote in full, and the quorum is ${quorum}.`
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

function toTableRow(node: DiagnosedNode): TableRow {
  const { name, state, rttMs, clockOffsetMs, info, processes } = node
  const stateLabel = state === 'up' ? state : state.toUpperCase()
  if (info === undefined) return [name, stateLabel, '-', '-', '-', '-', '-', '-']

  return [
    name,
    stateLabel,
    formatDuration(rttMs),
    formatClockOffset(clockOffsetMs),
    formatDuration(getUptimeMs(node)),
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

/** The output of `--json`. Users' scripts depend on these property names. Durations are in milliseconds. */
export function toJson({ rules, nodes, warnings, notes }: Report): object {
  return { ...rules, nodes: nodes.map(toNodeJson), warnings, notes }
}

function toNodeJson(node: DiagnosedNode): object {
  const { name, state, problem, votesInMs, rttMs, clockOffsetMs, info, processes } = node
  return {
    name,
    state,
    problem,
    votesIn: votesInMs,
    ping: rttMs,
    clock: clockOffsetMs,
    uptime: info && getUptimeMs(node),
    version: info && getVersion(info),
    policy: info?.maxmemory_policy,
    processes: processes && [...processes.keys()].map(getProcessLabel),
  }
}

function getVersion(info: InfoFields): string | undefined {
  return info.valkey_version ?? info.redis_version
}
