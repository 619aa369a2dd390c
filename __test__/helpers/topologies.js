'use strict'

// Starts Sentinel and Redis Cluster deployments. They begin with long failure detection timeouts, because a busy
// machine could otherwise trigger a spurious failover. After `speedUpFailureDetection()`, they detect a dead primary
// in half a second.

const { NO_SYNC_DELAY, startRedisCluster, waitForSync } = require('../../testbed/redis-cluster')
const { RedisServer } = require('../../testbed/redis-server')
const { waitFor } = require('../../testbed/wait')

const GROUP = 'mymaster'
const FAILURE_DETECTION_MS = 500

async function start(t, options) {
  const server = await RedisServer.start(options)
  t.after(() => server.stop())
  return server
}

const getAddress = ({ port }) => ({ host: '127.0.0.1', port })

/**
 * @param {object} [options] of the two servers
 * @param {{ config?: string }} [sentinelOptions] server options of the Sentinels, where `config` adds lines
 * @param {object} [replicaOptions] options that only the replica has
 */
async function startSentinels(t, options = {}, { config = '', ...sentinelOptions } = {}, replicaOptions = {}) {
  const settings = { ...options, args: [...NO_SYNC_DELAY, ...(options.args ?? [])] }
  const primary = await start(t, settings)
  const replica = await start(t, { ...settings, ...replicaOptions, replicaOf: primary.port })
  await waitForSync(replica)
  const lines = [
    `sentinel monitor ${GROUP} 127.0.0.1 ${primary.port} 2`,
    `sentinel failover-timeout ${GROUP} 1000`,
    config,
  ]
  const sentinel = { ...sentinelOptions, config: lines.join('\n'), args: ['--sentinel'] }
  const sentinels = await Promise.all([1, 2, 3].map(() => start(t, sentinel)))
  const knowsAll = async (server) => {
    const fields = await server.command('SENTINEL', 'MASTER', GROUP)
    const count = (name) => Number(fields[fields.indexOf(name) + 1])
    return count('num-slaves') === 1 && count('num-other-sentinels') === 2
  }
  for (const server of sentinels) await waitFor(() => knowsAll(server), { deadline: 60_000, every: 50 })
  const set = ['SENTINEL', 'SET', GROUP, 'down-after-milliseconds', FAILURE_DETECTION_MS]
  const speedUpFailureDetection = () => Promise.all(sentinels.map((server) => server.command(...set)))
  return { primary, replica, sentinels, speedUpFailureDetection, hosts: sentinels.map(getAddress) }
}

/**
 * Three primaries with a third of the slots each, and a replica for each.
 *
 * @param {object} [options] of the servers
 */
async function startSharded(t, options = {}) {
  const cluster = await startRedisCluster({ shards: 3, hasReplicas: true }, options)
  t.after(() => cluster.stop())
  const { servers } = cluster
  const set = ['CONFIG', 'SET', 'cluster-node-timeout', FAILURE_DETECTION_MS]
  const speedUpFailureDetection = () => Promise.all(servers.map((server) => server.command(...set)))
  return { servers, speedUpFailureDetection, hosts: servers.map(getAddress) }
}

/**
 * A cluster with a single server, which has all slots.
 *
 * @param {object} [options] of the server
 */
async function startOneShard(t, options = {}) {
  const cluster = await startRedisCluster({ shards: 1 }, options)
  t.after(() => cluster.stop())
  return cluster.servers[0]
}

/** Finds the cluster node that owns the hash slot of `key`. */
async function findSlotOwner(servers, key) {
  for (const server of servers) {
    const reply = await server.command('EXISTS', key).catch(() => undefined)
    if (reply !== undefined) return server
  }
  throw new Error(`no server has ${key}`)
}

/** Gives the slot of `key` to another primary, with its keys, as `redis-cli --cluster reshard` does. */
async function moveSlot(from, to, key) {
  const slot = await from.command('CLUSTER', 'KEYSLOT', key)
  const [source, target] = await Promise.all([from, to].map((server) => server.command('CLUSTER', 'MYID')))
  await to.command('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source)
  await from.command('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target)
  for (;;) {
    const keys = await from.command('CLUSTER', 'GETKEYSINSLOT', slot, 100)
    if (keys.length === 0) break
    await from.command('MIGRATE', '127.0.0.1', to.port, '', 0, 5000, 'KEYS', ...keys)
  }
  await to.command('CLUSTER', 'SETSLOT', slot, 'NODE', target)
  await from.command('CLUSTER', 'SETSLOT', slot, 'NODE', target)
}

module.exports = { GROUP, getAddress, startSentinels, startSharded, startOneShard, findSlotOwner, moveSlot }
