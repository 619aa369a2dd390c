// Keeps a health check from waiting for a frozen node while the other nodes are enough.
//
// A node may take a second to reply, which is also how long Kubernetes waits for a probe by default. So one frozen node
// would fail the probe of a process that is locking without any trouble.

import { getFault, setFault } from '../errors/faults'
import { systemClock } from '../runtime/clock'
import type { Inspection, Stats } from '../types'

/** How long the remaining nodes get once a quorum has replied. */
const WAIT_AFTER_QUORUM_MS = 250

/** The inspection of one node, which has been sent. */
export interface PendingInspection {
  readonly node: string
  readonly result: Promise<Inspection>
}

/** Waits for all inspections, but only briefly once a quorum of nodes that are up has replied. The rest time out. */
export async function awaitInspections(pending: PendingInspection[], getStats: () => Stats): Promise<Inspection[]> {
  const inspections: (Inspection | undefined)[] = pending.map(() => undefined)
  let cancelTimer: (() => void) | undefined

  await new Promise<void>((resolve, reject) => {
    const collect = async ({ result }: PendingInspection, index: number) => {
      inspections[index] = await result
      if (cancelTimer === undefined && hasQuorumReplied(pending, inspections, getStats())) {
        cancelTimer = systemClock.after(WAIT_AFTER_QUORUM_MS, resolve)
      }
    }
    Promise.all(pending.map(collect)).then(() => resolve(), reject)
  }).finally(() => cancelTimer?.())

  return pending.map(({ node }, index) => inspections[index] ?? createTimedOutInspection(node))
}

/** A shard has an inspection for each of its partitions, and has only replied once all of them have. */
function hasQuorumReplied(
  pending: PendingInspection[],
  inspections: (Inspection | undefined)[],
  { nodes, quorum }: Stats,
): boolean {
  const isReply = (inspection?: Inspection) => inspection !== undefined && getFault(inspection)?.code !== 'TIMEOUT'
  const hasReplied = (name: string) => pending.every(({ node }, index) => node !== name || isReply(inspections[index]))

  return nodes.filter(({ name, state }) => state === 'up' && hasReplied(name)).length >= quorum
}

function createTimedOutInspection(node: string): Inspection {
  const inspection: Inspection = { node, isHeld: false, shared: false }
  setFault(inspection, { code: 'TIMEOUT', message: `no answer within ${WAIT_AFTER_QUORUM_MS} ms after a quorum` })
  return inspection
}
