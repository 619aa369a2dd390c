// A process that was frozen carries on as if it still held its lock. The warehouse refuses its requests, and the
// column `fence` keeps it from changing an order that a later holder has taken over.

import type { FencedLock } from 'quorlock'
import { Refusal } from 'shared-nest/refusals/refusal'
import { type EntityManager, In, LessThanOrEqual } from 'typeorm'
import { Order } from './order.entity.js'

export type Held = Pick<FencedLock, 'signal' | 'fencingToken'>

export const staleToken = () => new Refusal(503, 'STALE_TOKEN', 'Please try again in a moment.', 1)

/**
 * Stores the lock's token in the `new` orders with these ids. Call it before you ask the warehouse about them, and save
 * the answer only where `fence` still is that token. Resolves with false if a later holder has taken over one of the
 * orders, or if one is no longer `new`.
 */
export async function claim(manager: EntityManager, ids: string[], { fencingToken }: Held): Promise<boolean> {
  const unclaimed = { id: In(ids), status: 'new' as const, fence: LessThanOrEqual(fencingToken) }
  const { affected } = await manager.update(Order, unclaimed, { fence: fencingToken, claimedAt: () => 'now()' })
  return affected === ids.length
}
