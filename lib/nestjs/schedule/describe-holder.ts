// Tells an operator which run keeps a job from starting, with all that `quorlock unlock` needs.

import { quote } from '../../errors/describe'
import { computeHeldFor, REVOKED_ID } from '../../storage/lock-value'
import type { ProvidedRedlock } from '../discovery'

/**
 * For example `"lock:job:report", held by orders@pod-7f9c:17 for about 312 s with id 019b…`. That is only the key if the nodes
 * cannot tell, as when the run has just ended or has its lock from a fallback.
 */
export async function describeHeldLock(redlock: ProvidedRedlock, key: string): Promise<string> {
  const inspections = (await redlock.inspectLock?.(key).catch(() => [])) ?? []

  // A minority of the nodes may have the key of another call.
  const copiesByHolder = Map.groupBy(
    inspections.filter(({ id }) => id !== undefined),
    ({ id }) => id,
  )
  const [[holder] = []] = [...copiesByHolder.values()].sort((a, b) => b.length - a.length)
  if (holder === undefined) return quote(key)

  const { id, heldBy, inTransit } = holder
  if (inTransit) return `${quote(key)}, which is in transit with id ${id}`
  if (id === REVOKED_ID) return `${quote(key)}, which was force-released, but has not expired yet`

  // An inspection does not tell the servers' time, and an estimate is enough to see that a run hangs.
  const heldForMs = computeHeldFor(id, heldBy, Date.now())
  const age = heldForMs === undefined ? '' : ` for about ${Math.round(heldForMs / 1000)} s`
  return `${quote(key)}, held by ${heldBy ?? 'this process'}${age} with id ${id}`
}
