// Implements `isLocked()`, which reads from the nodes whether any process holds a key. It uses the engine's own
// connections, since it needs nothing more than `inspect`.

import type { RedisSource } from '../engine-client/redis-source'
import { getFault } from '../errors/faults'
import { type FailedNode, formatKeys, noMajorityError } from '../errors/messages'
import { loadNative } from '../runtime/load-native'
import type { Inspection } from '../types'

/**
 * Whether any of the first `limit` permits of the key is held. A lock counts if it may exist on a majority of the
 * nodes, so what a refused call has left behind on fewer nodes does not.
 */
export async function isLocked(
  redis: RedisSource,
  names: readonly string[],
  key: string,
  limit: number,
): Promise<boolean> {
  const permitKeys = Array.from({ length: limit }, (_, permit) =>
    permit === 0 ? key : key + loadNative().PERMIT_INFIX + permit,
  )
  const byPermit: Inspection[][] = await Promise.all(permitKeys.map((permitKey) => redis.inspect(permitKey)))

  const failedNodes: FailedNode[] = []
  let freeNodes = 0
  for (const index of names.keys()) {
    const inspections = byPermit.flatMap((byNode) => byNode[index] ?? [])
    const [failure] = inspections.flatMap(toFailedNode)

    if (failure !== undefined) failedNodes.push(failure)
    else if (inspections.length === limit && inspections.every(isFree)) freeNodes += 1
  }

  if (failedNodes.length >= names.length / 2) {
    const operation = {
      message: 'check whether the key is locked',
      detail: `check whether ${formatKeys(key)} is locked`,
    }
    throw noMajorityError(failedNodes, names.length, operation)
  }
  return freeNodes <= names.length / 2
}

/** A node that reports other data under the key has replied, so it has no fault. */
function toFailedNode(inspection: Inspection): FailedNode[] {
  const fault = getFault(inspection)
  return fault === undefined ? [] : [{ name: inspection.node, fault }]
}

function isFree({ isHeld, error }: Inspection): boolean {
  return !isHeld && error === undefined
}
