'use strict'

// Starts a Redis Cluster. For independent servers, which know nothing of each other, see cluster.js.

const { Cluster } = require('./cluster')
const { freePort } = require('./ports')
const { RedisServer, isBeforeRedis7 } = require('./redis-server')
const { waitFor } = require('./wait')

const SLOTS = 16_384
/** Without this option, a replica's initial sync is delayed by five seconds. */
const NO_SYNC_DELAY = ['--repl-diskless-sync-delay', 0]

/** Resolves once the replica has synchronized with its primary. */
const waitForSync = (replica) =>
  waitFor(async () => (await replica.command('INFO', 'replication')).includes('master_link_status:up'), {
    deadline: 60_000,
  })

/**
 * Starts `shards` primaries with equal ranges of slots, and a replica for each if `hasReplicas` is set. In `servers`, the
 * primaries come first, and their replicas follow in the same order.
 *
 * @param {object} [options] of the servers
 * @returns {Promise<Cluster>}
 */
async function startRedisCluster({ shards, hasReplicas = false }, options = {}) {
  const servers = await Promise.all(
    Array.from({ length: hasReplicas ? 2 * shards : shards }, () => startMember(options)),
  )
  const primaries = servers.slice(0, shards)
  const replicas = servers.slice(shards)

  for (const [i, server] of servers.entries()) await server.command('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)
  for (const [i, server] of primaries.entries()) {
    const slots = [...Array(SLOTS).keys()].filter((slot) => Math.floor((slot * shards) / SLOTS) === i)
    await server.command('CLUSTER', 'ADDSLOTS', ...slots)
  }
  await introduce(servers)

  for (const [i, server] of replicas.entries()) {
    const id = await primaries[i].command('CLUSTER', 'MYID')
    await waitFor(() => server.command('CLUSTER', 'REPLICATE', id), { deadline: 60_000, every: 50 })
    await waitForSync(server)
  }

  for (const server of servers) await waitFor(() => isReady(server, replicas.length), { deadline: 60_000, every: 20 })
  return new Cluster(servers)
}

/**
 * Whether a server knows the whole cluster. Its state does not tell, because without `cluster-require-full-coverage`, that
 * is `ok` before the server knows who has each slot. It must also know all replicas, because a primary does not vote for
 * a replica that it mistakes for another primary.
 */
async function isReady(server, replicaCount) {
  const info = await server.command('CLUSTER', 'INFO')
  const knownReplicas = (await server.command('CLUSTER', 'NODES')).match(/slave/g) ?? []

  return (
    info.includes('cluster_state:ok') &&
    info.includes(`cluster_slots_assigned:${SLOTS}`) &&
    knownReplicas.length === replicaCount
  )
}

async function startMember(options) {
  // Redis 6 always takes its own port plus 10,000, which may be in use.
  const bus = isBeforeRedis7() ? [] : ['--cluster-port', await freePort()]
  const args = [...NO_SYNC_DELAY, '--cluster-enabled', 'yes', '--cluster-replica-validity-factor', 0, ...bus]
  const server = await RedisServer.start({ ...options, args: [...args, ...(options.args ?? [])] })
  return Object.assign(server, { bus: bus.slice(1) })
}

/** Resolves once all servers know each other. */
async function introduce(servers) {
  const [first, ...others] = servers
  const knowsAll = async (server) => {
    const nodes = await server.command('CLUSTER', 'NODES')
    return nodes.trim().split('\n').length === servers.length && !nodes.includes('handshake')
  }
  const meet = async () => {
    for (const server of others) await server.command('CLUSTER', 'MEET', '127.0.0.1', first.port, ...first.bus)
    for (const server of servers) await waitFor(() => knowsAll(server), { deadline: 5000 })
    return true
  }
  // On a busy machine, a server may give up before the other one answers.
  await waitFor(meet, { deadline: 120_000, what: 'all servers know each other' })
}

module.exports = { NO_SYNC_DELAY, startRedisCluster, waitForSync }
