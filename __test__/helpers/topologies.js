'use strict'

// Starts Sentinel and Redis Cluster deployments. They begin with long failure detection timeouts, because a busy
// machine could otherwise trigger a spurious failover. After `speedUpFailureDetection()`, they detect a dead primary
// in half a second.

const { freePort } = require('../../testbed/ports')
const { RedisServer, isBeforeRedis7 } = require('../../testbed/redis-server')
const { waitFor } = require('../../testbed/wait')

const GROUP = 'mymaster'
const FAILURE_DETECTION_MS = 500
const SLOTS = 16_384
/** Without this option, a replica's initial sync is delayed by five seconds. */
const NO_SYNC_DELAY = ['--repl-diskless-sync-delay', 0]

async function start(t, options) {
  const server = await RedisServer.start(options)
  t.after(() => server.stop())
  return server
}

const getAddress = ({ port }) => ({ host: '127.0.0.1', port })

/** Resolves once the replica has synchronized with its primary. */
const waitForSync = (replica) =>
  waitFor(async () => (await replica.command('INFO', 'replication')).includes('master_link_status:up'), {
    deadline: 60_000,
  })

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
  const args = ['--cluster-enabled', 'yes', '--cluster-replica-validity-factor', 0]
  const startOne = async () => {
    // Redis 6 always takes its own port plus 10,000, which may be in use.
    const bus = isBeforeRedis7() ? [] : ['--cluster-port', await freePort()]
    const server = await start(t, { ...options, args: [...NO_SYNC_DELAY, ...args, ...bus, ...(options.args ?? [])] })
    return Object.assign(server, { bus: bus.slice(1) })
  }
  const servers = await Promise.all(Array.from({ length: 6 }, startOne))
  const [first, ...others] = servers
  const primaries = servers.slice(0, 3)
  for (const [i, server] of servers.entries()) await server.command('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)
  for (const [i, server] of primaries.entries()) {
    const slots = Array.from({ length: SLOTS }, (_, slot) => slot).filter(
      (slot) => Math.floor((slot * 3) / SLOTS) === i,
    )
    await server.command('CLUSTER', 'ADDSLOTS', ...slots)
  }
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
  for (const [i, server] of servers.slice(3).entries()) {
    const id = await primaries[i].command('CLUSTER', 'MYID')
    await waitFor(() => server.command('CLUSTER', 'REPLICATE', id), { deadline: 60_000, every: 50 })
    await waitForSync(server)
  }
  // Wait until every server knows all replicas, because a primary does not vote for a replica that it mistakes for
  // another primary.
  const isReady = async (server) =>
    (await server.command('CLUSTER', 'INFO')).includes('cluster_state:ok') &&
    (await server.command('CLUSTER', 'NODES')).match(/slave/g)?.length === 3
  for (const server of servers) await waitFor(() => isReady(server), { deadline: 60_000, every: 20 })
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
  const bus = isBeforeRedis7() ? [] : ['--cluster-port', await freePort()]
  const server = await start(t, { ...options, args: ['--cluster-enabled', 'yes', ...bus, ...(options.args ?? [])] })
  await server.command('CLUSTER', 'ADDSLOTS', ...Array(SLOTS).keys())
  await waitFor(async () => (await server.command('CLUSTER', 'INFO')).includes('cluster_state:ok'), {
    deadline: 60_000,
    every: 50,
  })
  return server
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
