// For an operator who may have left out `--prefix` or the database, or passed a wrong one: looks for the lock of a key
// under the other key prefixes that services use, and checks that services lock where the operator is looking.

import { type AdminNode, parseInfoFields, send } from '../admin/connection'
import { type KeyLocation, type Keyspace, locateKey } from '../admin/keyspace'
import { isForeign, readKey } from './keys'
import { formatPrefix, type MembershipNode, readMemberships } from './membership'
import { findMistypedKeyHint } from './mistyped-key'
import { formatNames } from './print'

/**
 * For a key that is free. Returns a hint if it is held under another prefix.
 *
 * @param isPrefixGiven whether the operator has passed `--prefix`. If services use that one, the locks under others are
 *   not meant, since they may belong to another tenant or stage.
 */
export async function findHeldElsewhereHint(
  { nodes, prefix }: KeyLocation,
  name: string,
  isPrefixGiven: boolean,
): Promise<string | undefined> {
  if (isPrefixGiven && (await readMemberships(nodes, [prefix])).length > 0) return undefined

  const prefixes = new Set((await readMemberships(nodes)).map((membership) => membership.prefix))

  const findLock = async (other: string) => ((await hasLock(nodes, other + name)) ? formatPrefix(other) : [])
  const holding = (await Promise.all([...prefixes].sort().map(findLock))).flat()
  if (holding.length === 0) return undefined

  return `Nothing was changed, because the key is only held under the keyPrefix ${formatNames(holding)}. Pass the one that you mean as --prefix.`
}

/** For a key that was not found. Returns a hint unless there is proof that we have looked where the services lock. */
export async function findUnusedPlaceHint(
  keyspace: Keyspace,
  name: string,
  isPrefixGiven: boolean,
): Promise<string | undefined> {
  const { nodes, prefix } = locateKey(keyspace, name)
  if ((await readMemberships(nodes, [prefix])).length > 0) return undefined

  const isDatabaseRight = !(await Promise.all(nodes.map(mayBeWrongDatabase))).includes(true)
  if (isDatabaseRight && (isPrefixGiven || (await isFreeUnderAllPrefixes(keyspace, nodes, name)))) return undefined

  const place = isPrefixGiven ? 'with this keyPrefix' : 'without a keyPrefix'
  const advice = isPrefixGiven
    ? 'If --prefix is right and your services use database 0, it is free. Otherwise, correct --prefix, or put the database into the URL.'
    : "Pass the keyPrefix of your services as --prefix, or '' if they have none. Put their database into the URL, as in " +
      'redis://host:6379/2.'
  return `Cannot tell whether the key is free, because no service ${place} has used this database lately. ${advice}`
}

/**
 * Whether services use this database, all of their prefixes are known, and the key is free under each of them, even
 * without the slips that it may have. An earlier search may have been cut short, so this relies on none.
 */
async function isFreeUnderAllPrefixes(keyspace: Keyspace, nodes: MembershipNode[], name: string): Promise<boolean> {
  if (keyspace.sharded) return false

  const prefixes = new Set((await readMemberships(nodes)).map(({ prefix }) => prefix))
  if (prefixes.size === 0 || !nodes.every(({ isSearchComplete }) => isSearchComplete)) return false

  const places = [{ nodes, prefixes: [...prefixes] }]
  const isFree = async (keyPrefix: string) =>
    !(await hasLock(nodes, keyPrefix + name)) &&
    (await findMistypedKeyHint({ keyPrefix, sharded: false, places }, name)) === undefined
  return (await Promise.all([...prefixes].map(isFree))).every(Boolean)
}

async function hasLock(nodes: AdminNode[], redisKey: string): Promise<boolean> {
  return !(await readKey(nodes, redisKey)).flatMap((state) => state.permits).every(isForeign)
}

/** Whether the operator may have left the database out, since it is the default and the server may have keys in another. */
async function mayBeWrongDatabase(node: AdminNode): Promise<boolean> {
  if ((node.db ?? 0) !== 0) return false

  const [info] = await send(node, ['INFO', 'keyspace']).catch(() => [])
  return typeof info !== 'string' || Object.keys(parseInfoFields(info)).some((name) => /^db[1-9]/.test(name))
}
