// The third step of `quorlock doctor`: finds risks that do not keep a node from voting, such as an eviction policy or
// processes that disagree about the nodes.

import type { InfoFields } from '../../admin/connection'
import { formatPrefix, type Membership } from '../membership'
import { formatDuration, formatNames, pluralize } from '../print'
import { getProcessLabel } from '../processes'
import { type DiagnosedNode, isKeyPermissionError, type Rules, usesQuarantine } from './diagnose'
import { formatFailure } from './examine'

/** We warn about a server whose clock differs from ours by more than this. */
const MAX_CLOCK_OFFSET_MS = 5000

/** We warn about a server that slow commands have blocked for longer than this during the last minute. */
const MAX_BLOCKED_MS = 3000

/** We warn about a server that evicts keys once it uses this share of its `maxmemory`. */
const MAX_MEMORY_SHARE = 0.8

/** We warn about a slot with more keys than this, because locks are not renewed while it moves to another shard. */
const MAX_KEYS_IN_SLOT = 20_000

/** Older servers lack some of the commands that locks need. */
const MIN_REDIS_VERSION = 6.2

/** For this long after a server has restarted, a process that was cut off from it may still report its old id. */
const STALE_REPORT_SECONDS = 60

/** A warning or a note. `--json` prints these names. */
export interface Finding {
  /** The name of a node, an option or a database. */
  about: string
  text: string
}

export function findNodeWarnings(nodes: DiagnosedNode[], { nodeTimeout }: Rules): Finding[] {
  return nodes.flatMap((node) => {
    const messages = [
      ...(node.warnings ?? []),
      ...checkTiming(node, nodeTimeout),
      ...checkConfiguration(node),
      ...checkPermissions(node),
    ]
    return messages.map((text) => ({ about: node.name, text }))
  })
}

function checkTiming(node: DiagnosedNode, nodeTimeoutMs: number): string[] {
  const { state, rttMs, clockOffsetMs, slowCommands = [] } = node
  const messages: string[] = []

  const blocking = slowCommands.filter(({ durationMs }) => durationMs >= nodeTimeoutMs)
  const blockedMs = blocking.reduce((sum, { durationMs }) => sum + durationMs, 0)
  const [longest] = blocking
  if (longest !== undefined && blockedMs > MAX_BLOCKED_MS) {
    messages.push(
      `was blocked for ${formatDuration(blockedMs)} of the last minute, longest by ${longest.name}. ` +
        'SLOWLOG GET shows who sent it.',
    )
  }

  if (state === 'up' && rttMs !== undefined && rttMs >= nodeTimeoutMs) {
    messages.push(
      `takes ${formatDuration(rttMs)} to reply. By default, services wait for ${nodeTimeoutMs} ms (nodeTimeout).`,
    )
  }

  if (clockOffsetMs !== undefined && Math.abs(clockOffsetMs) > MAX_CLOCK_OFFSET_MS) {
    messages.push(
      `its clock is ${formatDuration(Math.abs(clockOffsetMs))} ${clockOffsetMs > 0 ? 'ahead' : 'behind'}. ` +
        'If a clock jumps forward, locks expire too early, so let NTP slew it.',
    )
  }

  return messages
}

function checkConfiguration({ info = {}, hasSentinels }: DiagnosedNode): string[] {
  const messages: string[] = []

  if (evictsWhenFull(info) && isShortOfMemory(info)) {
    messages.push(
      `may evict locks (${describeEviction(info)}). ` +
        'If it is a cache, give locks another server. Otherwise raise maxmemory, then CONFIG SET maxmemory-policy ' +
        'noeviction. Raise it first, because a full server refuses locks under that policy.',
    )
  }

  if (info.redis_version !== undefined && Number.parseFloat(info.redis_version) < MIN_REDIS_VERSION) {
    messages.push(`is Redis ${info.redis_version}. Locks need ${MIN_REDIS_VERSION} or later.`)
  }

  if (hasSentinels && info.connected_slaves === '0') {
    messages.push('has no replica that could take over. Bring one back.')
  }

  const saveStatus = info.aof_enabled === '1' ? info.aof_last_write_status : info.rdb_last_bgsave_status
  if (saveStatus === 'err') {
    messages.push('cannot save its data, and would lose it in a restart. Its log says why.')
  }

  return messages
}

/**
 * Notes the servers that would evict locks, but have enough memory for now. These are not warnings, because some managed
 * services do not let their users change the policy.
 */
export function findEvictionNotes(nodes: DiagnosedNode[]): Finding[] {
  return nodes.flatMap(({ name, info = {} }) => {
    if (!evictsWhenFull(info) || isShortOfMemory(info)) return []

    const advice = 'Set maxmemory-policy noeviction if you can, and otherwise monitor its memory.'
    return { about: name, text: `may evict locks if it fills up (${describeEviction(info)}). ${advice}` }
  })
}

function evictsWhenFull({ maxmemory_policy: policy, maxmemory }: InfoFields): boolean {
  return policy !== undefined && policy !== 'noeviction' && maxmemory !== '0'
}

/** If a server hides how full it is, the only evidence is that it has evicted keys before. */
function isShortOfMemory(info: InfoFields): boolean {
  const share = getMemoryShare(info)
  return share === undefined ? Number(info.evicted_keys) > 0 : share >= MAX_MEMORY_SHARE
}

function getMemoryShare({ used_memory: used, maxmemory }: InfoFields): number | undefined {
  return used === undefined || maxmemory === undefined ? undefined : Number(used) / Number(maxmemory)
}

function describeEviction(info: InfoFields): string {
  const facts = [info.maxmemory_policy]

  const share = getMemoryShare(info)
  if (share !== undefined) facts.push(`${Math.floor(share * 100)} % of maxmemory in use`)
  if (info.evicted_keys !== undefined) facts.push(`${pluralize(Number(info.evicted_keys), 'key')} evicted`)

  return facts.join(', ')
}

function checkPermissions(node: DiagnosedNode): string[] {
  const { state, info, isInfoMissing, lockError, notifyError, fencingError } = node
  const messages: string[] = []

  // A server that is busy with a script rejects INFO too, whatever the user's permissions are.
  const isBusy = lockError?.symptom === 'busy'
  if (info !== undefined && info.run_id === undefined && !isBusy && !isInfoMissing) {
    messages.push(
      'hides its run_id (INFO) from this user. If it also hides it from your services, they cannot detect its ' +
        'restarts, and one restart without its data can give a lock two holders.',
    )
  }

  if (lockError !== undefined && isKeyPermissionError(lockError)) {
    messages.push(`may refuse locks. This user could not acquire a test lock: ${formatFailure(lockError)}`)
  }

  if (state === 'up' && notifyError !== undefined && lockError === undefined) {
    messages.push(`does not notify waiters with these credentials, so they poll: ${formatFailure(notifyError)}`)
  }

  if (state === 'up' && fencingError !== undefined) {
    messages.push(
      'refuses fenced locks with these credentials. Their scripts call MGET and TIME, and shared locks need TIME too: ' +
        formatFailure(fencingError),
    )
  }

  return messages
}

/** Warns about the fullest slot of the locks. One warning is enough, since all partitions fill at about the same rate. */
export function findSlotWarnings(nodes: DiagnosedNode[]): Finding[] {
  const slots = nodes.flatMap(({ name, slotSizes = [] }) => slotSizes.map((size) => ({ name, ...size })))
  const [fullest, ...others] = slots
    .filter(({ keyCount }) => keyCount > MAX_KEYS_IN_SLOT)
    .sort((a, b) => b.keyCount - a.keyCount)
  if (fullest === undefined) return []

  const more =
    others.length > 0 ? `, and over ${MAX_KEYS_IN_SLOT} are in ${pluralize(others.length, 'other slot')}` : ''
  const text =
    `has ${fullest.keyCount} keys in slot ${fullest.slot}, which stores locks${more}. Fences count too. ` +
    'Locks are lost if a reshard takes too long to move their slot, so use a large batch ' +
    '(--cluster-pipeline 1000) or a longer ttl, or leave the slot where it is. ' +
    'See quorlock/docs/operations/connecting.md#moving-a-slot'
  return [{ about: fullest.name, text }]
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
