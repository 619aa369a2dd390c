// Looks for the lock of a key under the other key prefixes that services use, for an operator who may have left out
// `--prefix`, or passed a wrong one.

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
