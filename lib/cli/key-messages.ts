// The texts about a key that several commands print: who holds it, what else is stored there, and why a key that the
// operator expected to be locked may appear free.

import { type AdminNode, isInCluster } from '../admin/connection'
import type { KeyLocation } from '../admin/keyspace'
import type { Holder } from '../admin/scan'
import { mayBeLock, parseLockValue, REVOKED_ID } from '../storage/lock-value'
import { getPermitKey, isForeign, type KeyState, type MergedPermit } from './keys'
import { formatPrefix, readMemberships } from './membership'
import { CLUSTER_HINT } from './nodes'
import { formatDuration, formatNames, formatTable, pluralize } from './print'

/** The expiry that we suggest for a lock that has none. It equals the default of `maxTtl`. */
const SUGGESTED_EXPIRY_MS = 60_000

/** Stands for the holder of a value that quorlock has not written. */
export const NO_NAME = '(no name)'
export const NO_NAME_HINT = "A key whose holder has no name may be another library's lock, or other data."

interface HeldLock {
  heldBy?: string | undefined
  sharedBy?: unknown[] | undefined
}

/** For example `orders@pod-7f9c:17 and 2 others`. */
export function formatHolder({ heldBy, sharedBy = [] }: HeldLock): string {
  const name = heldBy ?? NO_NAME
  const otherCount = sharedBy.length - 1
  return otherCount > 0 ? `${name} and ${pluralize(otherCount, 'other')}` : name
}

/** What the tables show as the holder of a lock. */
export function formatHeldBy(lock: HeldLock & { value: string; inTransit: true | undefined }): string {
  if (lock.value === REVOKED_ID) return 'force-released'
  if (lock.inTransit) return 'in transit'
  if (lock.sharedBy !== undefined) return `shared by ${formatHolder(lock)}`
  return lock.heldBy ?? NO_NAME
}

/** The id for `unlock --id`. It is never shortened, because its first digits are a time, which locks can share. */
export function formatId({ id }: Pick<Holder, 'id'>): string {
  return id === undefined || id === REVOKED_ID ? '-' : id
}

/** A table of the holders of a shared lock. */
export function formatSharedHolders(holders: Holder[]): string {
  const rows = holders.map((holder) => [
    holder.heldBy ?? NO_NAME,
    formatDuration(holder.heldFor),
    holder.nodeCount,
    formatId(holder),
  ])
  return formatTable(['SHARED BY', 'FOR', 'NODES', 'ID'], rows)
}

/**
 * Describes a value that blocks a key, and gives the Redis command that removes it.
 *
 * The advice names the nodes on which to run the command, because on the others the key may hold a lock by now, and
 * deleting that would let a second holder in. For the same reason, a lock without expiry is given one and not deleted:
 * its holder may still be working.
 */
export function formatForeignValue(foreign: MergedPermit, key: string, states: KeyState[]): string {
  const { permit, type, value, remaining } = foreign
  const isLock = type === 'string' && mayBeLock(value)
  const isOurs = parseLockValue(value) !== null
  const copies = states.flatMap(({ node, permits }) =>
    permits
      .filter((stored) => stored.permit === permit && isForeign(stored))
      .map((stored) => ({ node, value: stored.value })),
  )

  let kind = `a ${type}`
  if (type === 'string') {
    kind = isOurs ? 'a lock' : 'a string'
    if (remaining === Infinity) kind += ' without expiry'
  }

  const status = isLock ? 'BLOCKED' : 'NOT A LOCK'
  const sameValueCount = copies.filter((copy) => copy.value === value).length
  const blocksQuorum = copies.length >= states.length / 2
  const effect = blocksQuorum ? 'Every call for this key fails.' : 'Calls for this key need the other nodes.'
  const lines = [`${status}: ${kind}, on ${sameValueCount} of ${states.length} nodes. ${effect}`]
  if (isOurs) lines.push(`value ${JSON.stringify(value)}`)
  else if (isLock) lines.push(NO_NAME_HINT)

  const where = copies.length === states.length ? 'each node' : copies.map(({ node }) => node).join(' and ')
  const quotedKey = JSON.stringify(getPermitKey(key, permit))
  if (isLock)
    lines.push(`To let it expire in a minute, run this on ${where}: PEXPIRE ${quotedKey} ${SUGGESTED_EXPIRY_MS}`)
  else lines.push(`If it is not needed, run this on ${where}: DEL ${quotedKey}`)

  return lines.join('\n')
}

/** For a command that found no lock under a key that looks like a pattern. */
export function formatPatternHint(commandName: 'inspect' | 'unlock'): string {
  return (
    `No lock has exactly this key, and ${commandName} takes one key, not a pattern. ` +
    `Find the keys with npx quorlock list, and ${commandName} each of them.`
  )
}

/** Without a hash tag, we only ask the server that the operator has named, which need not have the lock. */
export async function findClusterHint(nodes: AdminNode[]): Promise<string | undefined> {
  const untagged = nodes.filter(({ hasHashTag }) => !hasHashTag)
  const areInCluster = await Promise.all(untagged.map((node) => isInCluster(node).catch(() => false)))
  if (!areInCluster.includes(true)) return undefined

  return `This server is part of a Redis Cluster. To find the lock, ${CLUSTER_HINT}.`
}

/** If services use other key prefixes, the lock that the operator is looking for may be under one of those. */
export async function findOtherPrefixHint({ nodes, prefix }: KeyLocation): Promise<string | undefined> {
  const memberships = (await readMemberships(nodes)).filter(({ isInUse }) => isInUse)
  const others = new Set(memberships.map((membership) => formatPrefix(membership.prefix)))
  others.delete(formatPrefix(prefix))
  if (others.size === 0) return undefined

  return `The keyPrefix ${formatNames([...others].sort())} is also in use. To see its locks, pass --prefix.`
}
