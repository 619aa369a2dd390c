'use strict'

// Operators move slots and replace primaries while several processes lock with `sharded: true` and fencing. No lock is lost, no
// key has two holders, and no token is smaller than an earlier one. QUORLOCK_SLOT_MOVES sets how many slots move. A planned
// failover follows every fourth move.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { getPartition, getPartitionPrefix, PARTITION_TAGS } = require('../../../dist/storage/partitions')
const { connectRedlock } = require('../../helpers/quorlock')
const { moveSlot, startSharded } = require('../../helpers/topologies')
const { waitForSync } = require('../../../testbed/redis-cluster')
const { sleep, waitFor } = require('../../../testbed/wait')
const { TTL, getLongestGap, startLoad } = require('./continuous-load')

const SLOT_MOVES = Number(process.env.QUORLOCK_SLOT_MOVES ?? 4)
const MOVES_PER_FAILOVER = 4
/** With these, a slot moves in several steps, between which its keys are on two servers. */
const FENCES_PER_PARTITION = 500
/** The load runs for this long between two changes. */
const PAUSE_MS = 700
const LONG_DEADLINE = { deadline: 120_000, every: 50 }

/** One key for each partition, all beginning with `name`. */
function getKeysOfAllPartitions(name) {
  const keys = new Map()
  for (let i = 0; keys.size < PARTITION_TAGS.length; i++) keys.set(getPartition(`${name}-${i}`), `${name}-${i}`)
  return [...keys.values()]
}

async function leaveFences(t, options) {
  const redlock = await connectRedlock(t, options.nodes, options)
  for (let i = 0; i < FENCES_PER_PARTITION; i++) {
    await Promise.all(getKeysOfAllPartitions(`fence-${i}`).map((key) => redlock.withLock(key, TTL, () => {})))
  }
  await redlock.close()
}

/** The port of the primary that has this slot, as far as `server` knows. */
async function getOwnerPort(server, slot) {
  const ranges = await server.command('CLUSTER', 'SLOTS')
  const [, , [, port]] = ranges.find(([first, last]) => first <= slot && slot <= last)
  return port
}

/** Waits until the servers agree on the primary of each slot, as `redis-cli --cluster` demands before a change. */
async function waitForAgreement(servers) {
  const readSlots = async (server) => {
    const ranges = await server.command('CLUSTER', 'SLOTS')
    return ranges.map(([first, last, [, port]]) => `${first}-${last} ${port}`).sort()
  }
  await waitFor(async () => new Set((await Promise.all(servers.map(readSlots))).map(String)).size === 1, LONG_DEADLINE)
}

/** Moves the slot of a partition to the next shard, and resolves with that shard. */
async function movePartition(shards, tag) {
  const key = getPartitionPrefix('', tag)
  const { primary: anyServer } = shards[0]
  const port = await getOwnerPort(anyServer, await anyServer.command('CLUSTER', 'KEYSLOT', key))
  const index = shards.findIndex(({ primary }) => primary.port === port)
  const target = shards[(index + 1) % shards.length]
  await moveSlot(shards[index].primary, target.primary, key)
  return target
}

async function failOver(shard) {
  const { primary, replica } = shard
  const isPromoted = async () => (await replica.command('ROLE'))[0] === 'master'
  const promote = async () => {
    await replica.command('CLUSTER', 'FAILOVER')
    return waitFor(isPromoted, { deadline: 10_000, every: 50 })
  }
  await waitForSync(replica)
  // On a busy machine, Redis may give up on a failover, which it does after five seconds.
  await waitFor(async () => (await isPromoted()) || promote(), LONG_DEADLINE)
  Object.assign(shard, { primary: replica, replica: primary })
}

test('no sharded lock is lost or held twice, and no token decreases, while slots move and shards fail over', async (t) => {
  const { servers } = await startSharded(t)
  const shards = [0, 1, 2].map((i) => ({ primary: servers[i], replica: servers[i + 3] }))
  const options = { nodes: servers[0].url, sharded: true, fencing: true }
  await leaveFences(t, options)
  const contended = getKeysOfAllPartitions('contended')
  const load = await startLoad(t, options, (name) => [
    ...contended.map((key) => ({ key, maxMs: 40 })),
    ...getKeysOfAllPartitions(`held-${name}`).map((key) => ({ key })),
  ])

  let failovers = 0
  for (let move = 1; move <= SLOT_MOVES; move++) {
    await sleep(PAUSE_MS)
    // Steps of five visit all shards early, and all partitions in the end.
    const target = await movePartition(shards, PARTITION_TAGS[(5 * move) % PARTITION_TAGS.length])
    await waitForAgreement(servers)
    if (move % MOVES_PER_FAILOVER !== 0) continue

    await sleep(PAUSE_MS)
    await failOver(target)
    await waitForAgreement(servers)
    failovers += 1
  }
  // A lock that can no longer be renewed is lost within its TTL.
  await sleep(TTL)

  const { holds, faults, losses } = await load.end()
  const gapMs = Math.round(getLongestGap(holds))
  t.diagnostic(
    `${SLOT_MOVES} moves, ${failovers} failovers, ${holds.length} holds; a key had no holder for at most ${gapMs} ms`,
  )
  assert.deepEqual(faults, [])
  assert.deepEqual(losses, [])

  const longHolds = holds.filter(({ from, to }) => to - from > TTL * 1000)
  const renewed = new Set(longHolds.map(({ key }) => getPartition(key)))
  assert.equal(renewed.size, PARTITION_TAGS.length, 'each partition had a lock that outlived its TTL')
  assert.ok(
    holds.every(({ token }) => token !== undefined),
    'the checker had a token for each hold',
  )
})
