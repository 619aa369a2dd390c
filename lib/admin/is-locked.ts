// isLocked(): whether any call holds a key, with one of the first `limit` permits.

import { formatKeys, noMajorityError } from '../errors/messages'
import { PERMIT_INFIX } from '../key-layout'

/**
 * A lock counts if it may be on a majority of the nodes. What a refused call has left on fewer nodes does not.
 *
 * @param {import('../engine/client').RedlockClient} client
 * @returns {Promise<boolean>}
 */
export async function isLocked(client, key, limit) {
  const { names } = client.settings
  const permits = Array.from({ length: limit }, (_, permit) => (permit === 0 ? key : `${key}${PERMIT_INFIX}${permit}`))
  const found = await Promise.all(permits.map((one) => client.inspect(one)))
  const faultOn = (node) => found.find((nodes) => isFault(nodes[node]))?.[node]
  const failed = names.flatMap((name, node) => (faultOn(node) ? [{ name, error: faultOn(node).error }] : []))
  if (failed.length >= names.length / 2) throw noMajorityError(failed, names.length, `ask who holds ${formatKeys(key)}`)
  const isFree = (node) => found.every((nodes) => !nodes[node].held && nodes[node].error === undefined)
  return names.filter((_, node) => isFree(node)).length <= names.length / 2
}

/** A node that has something else under the key has answered. */
const isFault = ({ error }) => error !== undefined && !error.startsWith('NOT_A_LOCK')
