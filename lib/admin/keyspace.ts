// Says where the keys of one key prefix are stored, for `listLocks()` and the command line.
//
// Usually, all keys are in one *place*: on all nodes, behind the key prefix. With `sharded`, each shard of the cluster
// is a place, which has a single node and the prefixes of its partitions (storage/partitions.ts).

import type { NodeConfig } from '../../src/binding/binding'
import { invalidArgPrivate } from '../errors/arguments'
import { formatAddress } from '../options/hosts'
import { getPartition, getPartitionPrefix, getSlot, PARTITION_TAGS } from '../storage/partitions'
import { type AdminNode, disconnect, isErrorReply, isInCluster, parseInfoFields, send } from './connection'

export interface Keyspace {
  readonly keyPrefix: string
  readonly sharded: boolean
  readonly places: readonly Place[]
}

/** Nodes that vote on the same keys. A key can be read or changed if a majority of them replies. */
export interface Place {
  readonly nodes: AdminNode[]
  /** Each Redis key in this place consists of one of these and the user's key. */
  readonly prefixes: string[]
}

export interface KeyLocation {
  readonly nodes: AdminNode[]
  /** What precedes the user's key in `redisKey`. */
  readonly prefix: string
  readonly redisKey: string
}

/** One entry of the reply to `CLUSTER SLOTS`. A server that does not know its own host name leaves it empty. */
type SlotRange = [first: number, last: number, primary: [host: string | null, port: number, id: string]]

interface Shard {
  /** The id of its primary. Undefined for the partitions whose primary is unknown. */
  id: string | undefined
  name: string
  tags: [string, ...string[]]
}

export function locateKey({ keyPrefix, sharded, places }: Keyspace, key: string): KeyLocation {
  const prefix = sharded ? getPartitionPrefix(keyPrefix, PARTITION_TAGS[getPartition(key)] as string) : keyPrefix
  const { nodes } = places.find(({ prefixes }) => prefixes.includes(prefix)) as Place // each prefix has a place
  return { nodes, prefix, redisKey: prefix + key }
}

/**
 * Connects to the nodes or, with `sharded`, to each shard of the only node that has a partition. A server that cannot
 * be reached is part of the result too, with its `error`.
 */
export async function openKeyspace(
  { keyPrefix, sharded }: Omit<Keyspace, 'places'>,
  nodeConfigs: readonly NodeConfig[],
  connect: (config: NodeConfig, index: number) => Promise<AdminNode>,
): Promise<Keyspace> {
  const places = sharded
    ? await connectShards(nodeConfigs[0] as NodeConfig, keyPrefix, (config) => connect(config, 0))
    : [{ nodes: await Promise.all(nodeConfigs.map(connect)), prefixes: [keyPrefix] }]
  return { keyPrefix, sharded, places }
}

async function connectShards(
  config: NodeConfig,
  keyPrefix: string,
  connect: (config: NodeConfig) => Promise<AdminNode>,
): Promise<Place[]> {
  const toPrefixes = (tags: readonly string[]) => tags.map((tag) => getPartitionPrefix(keyPrefix, tag))
  // With a hash tag, the addon finds the primary of its slot, exactly as it does for locks.
  const connectToOwner = (hashTag: string) => connect({ ...config, hashTag })

  // Any server can describe the cluster. If the one that we reach first is down, the addon may know of others.
  const seed = await connect(config)
  const servers = seed.admin === undefined ? await Promise.all(PARTITION_TAGS.map(connectToOwner)) : [seed]
  const server = servers.find(({ admin }) => admin !== undefined) ?? seed

  try {
    const shards = await readShards(server, config.host ?? server.name)
    return await Promise.all(
      shards.map(async ({ id, name, tags }) => {
        const node: AdminNode = { ...(await connectToOwner(tags[0])), name }
        if (node.error !== undefined && id !== undefined) await explainFailedShard(node, id, server)
        return { nodes: [node], prefixes: toPrefixes(tags) }
      }),
    )
  } finally {
    disconnect(servers)
  }
}

/** Groups the partitions by their primary. Where that is unknown, the attempt to connect will tell why. */
async function readShards(server: AdminNode, defaultHost: string): Promise<Shard[]> {
  const [slots, infoReply] = await send(server, ['CLUSTER', 'SLOTS'], ['INFO', 'server']).catch(() => [])
  const info = parseInfoFields(infoReply)
  if (isErrorReply(slots) && info.redis_version !== undefined && !(await isInCluster(server))) {
    throw invalidArgPrivate('nodes', 'be a Redis Cluster if the locks are sharded', server.name)
  }

  const ranges = Array.isArray(slots) ? (slots as SlotRange[]) : []
  const shards: Shard[] = []
  for (const tag of PARTITION_TAGS) {
    const slot = getSlot(tag)
    const [host, port, id] = ranges.find(([first, last]) => first <= slot && slot <= last)?.[2] ?? []
    const name = port === undefined ? server.name : formatAddress({ host: host || defaultHost, port })

    const shard = shards.find((other) => other.id === id)
    if (shard === undefined) shards.push({ id, name, tags: [tag] })
    else shard.tags.push(tag)
  }
  return shards
}

/**
 * By default, a cluster that has lost one shard refuses the keys of all, so every shard has the same error. Only
 * `CLUSTER NODES` tells which one is missing.
 */
async function explainFailedShard(node: AdminNode, id: string, server: AdminNode): Promise<void> {
  const [reply] = await send(server, ['CLUSTER', 'NODES']).catch(() => [])
  const lines = typeof reply === 'string' ? reply.split('\n') : []
  const flags = lines.find((line) => line.startsWith(`${id} `))?.split(' ')[2]
  if (!flags?.split(',').includes('fail')) return

  node.failure = { code: 'CONNECT', message: 'the cluster has marked this primary as failed' }
  node.error = `${node.failure.code} ${node.failure.message}`
}
