// Reads the memberships that processes report to the nodes. For each key prefix, a membership says how many nodes a
// process uses, with which quorum and `maxTtl`. `crates/redis/src/codec/membership.rs` describes the stored format.

import type { MembershipField } from '../../src/binding/binding'
import { type AdminNode, parseInfoFields, send } from '../admin/connection'
import { loadNative } from '../runtime/load-native'
import { parsePartitionPrefix } from '../storage/partitions'

/** How long a membership counts as in use after its last report. This is long because idle processes report rarely. */
const IN_USE_SECONDS = 660

/** Limits the search for memberships on a server that has many other keys. */
const SCAN_TIMEOUT_MS = 300

/** A membership, as one node stores it. */
export interface Membership extends MembershipField {
  prefix: string
  /** The time since a process last reported this membership. */
  ageSeconds: number
  isInUse: boolean
}

type HashField = [name: string, value: string]

export interface MembershipNode extends AdminNode {
  /** Whether a newer version has set its version barrier on this node. `readMemberships` fills this in. */
  hasVersionBarrier?: boolean
  /** Whether the search for all prefixes was neither denied nor cut short. `readMemberships` fills this in too. */
  isSearchComplete?: boolean
}

/** Quotes the key prefix that the processes were given, which is the same for all partitions of a sharded cluster. */
export function formatPrefix(prefix: string): string {
  const keyPrefix = parsePartitionPrefix(prefix)
  return keyPrefix === undefined ? JSON.stringify(prefix) : `${JSON.stringify(keyPrefix)} (with --sharded)`
}

/**
 * Reads the memberships under which locks may still be held, for some key prefixes or else for all. Nodes that fail
 * are left out.
 */
export async function readMemberships(nodes: MembershipNode[], prefixes?: string[]): Promise<Membership[]> {
  const perNode = await Promise.all(nodes.map((node) => readFromNode(node, prefixes).catch(() => [])))
  return perNode.flat()
}

async function readFromNode(node: MembershipNode, onlyPrefixes: string[] | undefined): Promise<Membership[]> {
  const prefixes = onlyPrefixes ?? (await findPrefixes(node))
  if (prefixes.length === 0) return []

  const barrierTtls = await send(
    node,
    ...prefixes.map((prefix) => ['PTTL', `${prefix}${loadNative().VERSION_BARRIER_SUFFIX}`]),
  )
  node.hasVersionBarrier = barrierTtls.some((ttl) => typeof ttl === 'number' && (ttl > 0 || ttl === -1))

  const [info, ...hashes] = await send(
    node,
    ['INFO', 'server'],
    ...prefixes.map((prefix) => ['HGETALL', `${prefix}${loadNative().MEMBERSHIP_SUFFIX}`]),
  )
  const { run_id: runId, uptime_in_seconds: uptime } = parseInfoFields(info)
  if (runId === undefined) return []

  const server = { runId, uptimeSeconds: Number(uptime) }
  return prefixes.flatMap((prefix, i) => {
    const hash = hashes[i]
    if (!Array.isArray(hash)) return []

    const fields = hash as HashField[]
    return parseMemberships(fields, server).map((membership) => ({ prefix, ...membership }))
  })
}

/** The values of the fields are points in time, in seconds of the server's uptime. */
function parseMemberships(
  fields: HashField[],
  server: { runId: string; uptimeSeconds: number },
): Omit<Membership, 'prefix'>[] {
  return fields.flatMap(([name, reportedAt]) => {
    const field = loadNative().parseMembershipField(name)
    if (field === null || !server.runId.startsWith(field.storedBy)) return []

    const ageSeconds = server.uptimeSeconds - Number(reportedAt)
    if (Number.isNaN(ageSeconds) || ageSeconds > IN_USE_SECONDS + field.maxTtl / 1000) return []

    return { ...field, ageSeconds, isInUse: ageSeconds <= IN_USE_SECONDS }
  })
}

/** Scans the node for the key prefixes that have memberships. */
async function findPrefixes(node: MembershipNode): Promise<string[]> {
  const keys: string[] = []
  const deadline = performance.now() + SCAN_TIMEOUT_MS
  let cursor = '0'

  do {
    const [reply] = await send(node, ['SCAN', cursor, 'MATCH', `*${loadNative().MEMBERSHIP_SUFFIX}`, 'COUNT', 10_000])
    // The user of a service may lack the permission to scan, but can read its own key. Try the default, empty prefix.
    if (!Array.isArray(reply)) return ['']

    const [nextCursor, page] = reply as [string, string[]]
    cursor = nextCursor
    keys.push(...page)
  } while (cursor !== '0' && performance.now() < deadline)

  node.isSearchComplete = cursor === '0'
  return keys.map((key) => key.slice(0, -loadNative().MEMBERSHIP_SUFFIX.length))
}
