// The third step of `quorlock doctor`: lists the risks that do not keep a node from voting. Those are the client's own
// warnings, and what no single client can see, such as processes that disagree about the nodes.

import { formatFault } from '../../errors/faults'
import { parseOptions } from '../../options/settings'
import { formatPrefix, type Membership } from '../membership'
import { formatDuration, formatNames, pluralize } from '../print'
import { getProcessLabel } from '../processes'
import { type DiagnosedNode, isKeyPermissionError, usesQuarantine } from './diagnose'

/** For this long after a server has restarted, a process that was cut off from it may still report its old id. */
const STALE_REPORT_SECONDS = 60

/** From here on, a node is too slow for a lock with a TTL of one second. */
const SLOW_ROUND_TRIP_MS = 250

/** A warning or a note. `--json` prints these names. */
export interface Finding {
  /** The name of a node, an option or a database. */
  about: string
  text: string
}

export function findNodeWarnings(nodes: DiagnosedNode[]): Finding[] {
  return nodes.flatMap((node) => {
    const messages = [
      ...(node.clientWarnings ?? []).flatMap(({ isEviction, message }) => (isEviction ? [] : message)),
      ...(node.warnings ?? []),
      ...checkRoundTrip(node),
      ...checkPermissions(node),
    ]
    return messages.map((text) => ({ about: node.name, text }))
  })
}

/** Eviction is only a note, because some managed services do not let their users change the policy. */
export function findEvictionNotes(nodes: DiagnosedNode[]): Finding[] {
  return nodes.flatMap(({ name, clientWarnings = [] }) =>
    clientWarnings.flatMap(({ isEviction, message }) => (isEviction ? { about: name, text: message } : [])),
  )
}

/** The test lock has a long TTL and a generous timeout, so it succeeds on a node that is too slow for other locks. */
function checkRoundTrip({ state, rttMs = 0 }: DiagnosedNode): string[] {
  if (state !== 'up' || rttMs < SLOW_ROUND_TRIP_MS) return []

  const { nodeTimeout } = parseOptions({ nodes: 'memory' }).native
  return [
    `takes ${formatDuration(rttMs)} to reply. Its vote only counts within a quarter of the lock's TTL, and by default ` +
      `within ${nodeTimeout} ms (nodeTimeout).`,
  ]
}

function checkPermissions({
  state,
  lockError,
  deniedCommands = [],
  notifyError,
  fencingError,
}: DiagnosedNode): string[] {
  const messages: string[] = []

  if (lockError !== undefined && isKeyPermissionError(lockError)) {
    messages.push(`may refuse locks. This user could not acquire a test lock: ${formatFault(lockError)}`)
  }

  for (const { name, consequence, failure } of deniedCommands) {
    messages.push(`denies a command with these credentials, so ${consequence}. Allow ${name}: ${formatFault(failure)}`)
  }

  if (state === 'up' && notifyError !== undefined && lockError === undefined) {
    messages.push(`does not notify waiters with these credentials, so they poll: ${formatFault(notifyError)}`)
  }

  if (state === 'up' && fencingError !== undefined) {
    messages.push(
      'refuses fenced locks with these credentials. Their scripts call MGET and TIME, and shared locks need TIME too: ' +
        formatFault(fencingError),
    )
  }

  return messages
}

/** Warns about processes that lock the same keys on different nodes, or with a different `maxTtl`. */
export function findMembershipWarnings(memberships: Membership[], nodes: DiagnosedNode[]): Finding[] {
  const warnings: Finding[] = []

  for (const prefix of listPrefixes(memberships)) {
    const withPrefix = memberships.filter((membership) => membership.prefix === prefix)

    const conflict = describeConflict(withPrefix, nodes)
    if (conflict !== undefined) {
      warnings.push({
        about: 'nodes',
        text:
          `in the last 11 minutes, processes used ${conflict}.${describePartlyConnected(nodes)} ` +
          'See quorlock/docs/operations/maintenance.md#changing-the-nodes',
      })
    }

    const maxTtls = unique(withPrefix.filter(usesQuarantine).map(({ maxTtl }) => maxTtl))
    if (maxTtls.length > 1) {
      warnings.push({
        about: 'maxTtl',
        text: `in the last 11 minutes, processes used different values: ${maxTtls.join(', ')}. Use the same one everywhere.`,
      })
    }
  }

  return warnings
}

/** Says what the processes used, if their memberships differ from each other or from the nodes of this command. */
function describeConflict(memberships: Membership[], nodes: DiagnosedNode[]): string | undefined {
  const variants = unique(
    memberships.map(({ nodeCount, quorum }) => `${pluralize(nodeCount, 'node')} with quorum ${quorum}`),
  )
  if (variants.length > 1 || memberships.some(({ nodeCount }) => nodeCount < nodes.length)) {
    return `${variants.join(' and ')}, and this command has ${pluralize(nodes.length, 'node')}`
  }

  if (memberships.some((membership) => hasUnknownVoter(membership, nodes))) return 'a server that is not in this list'
  return undefined
}

/** Whether a membership with the right number of nodes lists a server that cannot be one of `nodes`. */
function hasUnknownVoter({ nodeCount, serverIds, ageSeconds }: Membership, nodes: DiagnosedNode[]): boolean {
  if (nodeCount !== nodes.length) return false
  const identified = nodes.flatMap(({ info }) => (info?.run_id === undefined ? [] : [info]))

  // A server that has started since the report may have replaced the one that the report lists.
  const minUptimeSeconds = Math.min(...identified.map((info) => Number(info.uptime_in_seconds)))
  const isReportCurrent = ageSeconds + STALE_REPORT_SECONDS <= minUptimeSeconds

  // Each node whose run_id we do not know can account for one unmatched voter.
  const unmatched = serverIds.filter((id) => !identified.some((info) => info.run_id?.startsWith(id)))
  return isReportCurrent && unmatched.length > nodes.length - identified.length
}

/** Names the processes that are connected to only some of the nodes, as far as the nodes reveal their clients. */
function describePartlyConnected(nodes: DiagnosedNode[]): string {
  const namesPerNode = nodes.flatMap(({ processes, db }) => {
    if (processes === undefined) return []
    return [[...processes].filter(([, databases]) => db !== undefined && databases.has(db)).map(([name]) => name)]
  })

  const partlyConnected = unique(namesPerNode.flat()).filter((name) =>
    namesPerNode.some((names) => !names.includes(name)),
  )
  if (partlyConnected.length === 0) return ''
  return ` Not connected to all of these: ${formatNames(partlyConnected.map(getProcessLabel))}.`
}

/**
 * Notes the other databases and key prefixes that are in use on the same servers. These are not warnings, because they
 * are only a problem if their locks are meant to exclude ours.
 */
export function findOtherUsers(memberships: Membership[], nodes: DiagnosedNode[]): Finding[] {
  const labelsByDatabase = new Map<number, Set<string>>()
  for (const node of nodes) {
    for (const [name, databases] of node.processes ?? []) {
      for (const db of databases) {
        if (db === node.db) continue

        const labels = labelsByDatabase.get(db) ?? new Set()
        labels.add(getProcessLabel(name))
        labelsByDatabase.set(db, labels)
      }
    }
  }

  const notes = [...labelsByDatabase].map(([db, labels]) => ({
    about: `db ${db}`,
    text: `is used by ${formatNames([...labels])}. Locks there and here do not exclude each other.`,
  }))

  const prefixes = unique(listPrefixes(memberships).map(formatPrefix))
  if (prefixes.length > 1) {
    notes.push({
      about: 'keyPrefix',
      text:
        `${prefixes.join(', ')} are in use. Locks with different prefixes do not exclude each other. ` +
        'To check one, pass --prefix.',
    })
  }

  return notes
}

function listPrefixes(memberships: Membership[]): string[] {
  return unique(memberships.map(({ prefix }) => prefix)).sort()
}

function unique<T>(items: T[]): T[] {
  return [...new Set(items)]
}
