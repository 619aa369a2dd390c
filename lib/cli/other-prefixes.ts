// For an operator who may have left out `--prefix` or the database, or passed a wrong one: looks for the lock of a key
// under the other key prefixes that services use, and checks that services lock where the operator is looking.

import { type AdminNode, parseInfoFields, send } from '../admin/connection'
import type { KeyLocation } from '../admin/keyspace'
import { isForeign, readKey } from './keys'
import { formatPrefix, readMemberships } from './membership'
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

  const findLock = async (other: string) => {
    const permits = (await readKey(nodes, other + name)).flatMap((state) => state.permits)
    return permits.every(isForeign) ? [] : formatPrefix(other)
  }
  const holding = (await Promise.all([...prefixes].sort().map(findLock))).flat()
  if (holding.length === 0) return undefined

  return `Nothing was changed, because the key is only held under the keyPrefix ${formatNames(holding)}. Pass the one that you mean as --prefix.`
}

/**
 * For a key that is free. Returns a hint if that proves nothing, because no service is known to lock in this place. The
 * search for other prefixes cannot settle that: it may be cut short or denied, and it only sees one database.
 *
 * An operator who has named the prefix is trusted, unless the database may be the wrong one.
 */
export async function findUnusedPlaceHint(
  { nodes, prefix }: KeyLocation,
  isPrefixGiven: boolean,
): Promise<string | undefined> {
  if ((await readMemberships(nodes, [prefix])).length > 0) return undefined

  const problem = (place: string) =>
    `Cannot tell whether the key is free, because no service ${place} has used this database lately.`
  if (!isPrefixGiven) {
    const databaseHint = 'Put their database into the URL, as in redis://host:6379/2.'
    return `${problem('without a keyPrefix')} Pass the keyPrefix of your services as --prefix, or '' if they have none. ${databaseHint}`
  }

  const doubts = await Promise.all(nodes.map(mayBeWrongDatabase))
  const advice =
    'If --prefix is right and your services use database 0, it is free. Otherwise, correct that or the URL.'
  return doubts.includes(true) ? `${problem('with this keyPrefix')} ${advice}` : undefined
}

/** Whether the operator may have left the database out, since it is the default and the server may have keys in another. */
async function mayBeWrongDatabase(node: AdminNode): Promise<boolean> {
  if ((node.db ?? 0) !== 0) return false

  const [info] = await send(node, ['INFO', 'keyspace']).catch(() => [])
  return typeof info !== 'string' || Object.keys(parseInfoFields(info)).some((name) => /^db[1-9]/.test(name))
}
