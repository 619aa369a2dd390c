// Turns what the partitions of a `Router` report into reports about shards.
//
// Each partition has a single node, which is named after the server that has the partition at the moment. All
// partitions with the same name make up a shard, and a shard is as well as the worst of them. Nothing else is recorded
// about the cluster, so a server disappears from the reports when its last partition has left it.

import type { Inspection, NodeStats, Stats } from '../types'
import type { NodeAnnouncer, NodeListener, NodeStatus } from './node-reports'

const STATES_BY_SEVERITY: readonly NodeStats['state'][] = [
  'up',
  'connecting',
  'quarantined',
  'refusing',
  'down',
  'closed',
]

/** Adds up the statistics of the partitions. */
export function mergeStats(partitions: readonly Stats[]): Stats {
  const sum = (read: (stats: Stats) => number) => partitions.reduce((total, stats) => total + read(stats), 0)
  const nodes = partitions.flatMap((stats) => stats.nodes)

  const merged: Stats = {
    held: sum(({ held }) => held),
    waiting: sum(({ waiting }) => waiting),
    acquired: sum(({ acquired }) => acquired),
    contended: sum(({ contended }) => contended),
    timedOut: sum(({ timedOut }) => timedOut),
    aborted: sum(({ aborted }) => aborted),
    lost: sum(({ lost }) => lost),
    extended: sum(({ extended }) => extended),
    renewedLate: sum(({ renewedLate }) => renewedLate),
    released: sum(({ released }) => released),
    degraded: false,
    quorum: 1,
    hasQuorum: partitions.some(({ hasQuorum }) => hasQuorum),
    nodes: groupByShard(nodes, ({ name }) => name).map(mergeNodeStats),
    otherNodes: partitions.some(({ otherNodes }) => otherNodes),
  }

  const ages = partitions.flatMap(({ oldestHeldFor }) => oldestHeldFor ?? [])
  if (ages.length > 0) merged.oldestHeldFor = Math.max(...ages)
  return merged
}

function mergeNodeStats(partitions: NodeStats[]): NodeStats {
  const p50 = Math.max(...partitions.map(({ rtt }) => rtt.p50))
  const p99 = Math.max(...partitions.map(({ rtt }) => rtt.p99))
  return { ...findWorst(partitions), rtt: { p50, p99 } }
}

/** Keeps one inspection for each shard, which is a failed one if there is any. */
export function mergeInspections(inspections: readonly Inspection[]): Inspection[] {
  return groupByShard(inspections, ({ node }) => node).map(
    (partitions) => partitions.find(({ error }) => error !== undefined) ?? (partitions[0] as Inspection),
  )
}

/** Announces the changes and the warnings of each shard once, however many of its partitions report them. */
export class ShardEvents {
  readonly #announcer: NodeAnnouncer
  readonly #probeShard: (shard: string) => void

  /** The latest report of each partition. */
  readonly #statuses = new Map<NodeListener, NodeStatus>()
  /** The latest announcement for each shard. */
  #announced = new Map<string, NodeStatus>()
  readonly #warnings = new Set<string>()
  #isAnnouncementScheduled = false

  /** @param probeShard has all partitions of a shard check it, after one of them has found it down or has left it */
  constructor(announcer: NodeAnnouncer, probeShard: (shard: string) => void) {
    this.#announcer = announcer
    this.#probeShard = probeShard
  }

  /** Returns the listener for the client of one partition. */
  addPartition(): NodeListener {
    const partition: NodeListener = {
      onStatus: (status) => {
        this.#setStatus(partition, status)
        if (status.state === 'down') this.#probeShard(status.node)
      },

      onMove: (node) => {
        const status = this.#statuses.get(partition)
        if (status === undefined || status.node === node) return

        this.#setStatus(partition, { ...status, node })
        this.#probeShard(status.node)
      },

      onWarning: (node, warning) => {
        const id = `${warning.topic} ${node}`
        if (this.#warnings.has(id)) return

        this.#warnings.add(id)
        this.#announcer.onWarning(node, warning)
      },
    }
    return partition
  }

  /** A move and the state on the new server are two reports of one batch, so the announcement waits for its end. */
  #setStatus(partition: NodeListener, status: NodeStatus): void {
    this.#statuses.set(partition, status)
    if (this.#isAnnouncementScheduled) return

    this.#isAnnouncementScheduled = true
    Promise.resolve().then(() => this.#announceChanges())
  }

  #announceChanges(): void {
    this.#isAnnouncementScheduled = false

    const previous = this.#announced
    const shards = groupByShard([...this.#statuses.values()], ({ node }) => node).map(findWorst)
    this.#announced = new Map(shards.map((shard) => [shard.node, shard]))

    // The messages of failures are not compared, because they may name a partition's slot or keys.
    for (const shard of shards) {
      const before = previous.get(shard.node)
      if (before?.state !== shard.state || before.failure?.code !== shard.failure?.code) this.#announcer.onStatus(shard)
    }
  }
}

/** The groups are sorted by the shards' names, and none is empty. */
function groupByShard<T>(partitions: readonly T[], getShard: (partition: T) => string): T[][] {
  const shards = [...new Set(partitions.map(getShard))].sort()
  return shards.map((shard) => partitions.filter((partition) => getShard(partition) === shard))
}

function findWorst<T extends Pick<NodeStats, 'state'>>(partitions: readonly T[]): T {
  const getSeverity = ({ state }: T) => STATES_BY_SEVERITY.indexOf(state)
  return partitions.reduce((worst, partition) => (getSeverity(partition) > getSeverity(worst) ? partition : worst))
}
