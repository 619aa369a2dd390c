'use strict'

// Operators replace the primary again and again while several processes lock continuously. No lock is lost, no key has two holders,
// and no key stays blocked because the next primary has missed its release. QUORLOCK_FAILOVERS sets how many there are of each kind.
// Cases from other projects: redis/redis#6062

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { GROUP, findSlotOwner, startSentinels, startSharded } = require('../../helpers/topologies')
const { isBeforeRedis7 } = require('../../../testbed/redis-server')
const { sleep, waitFor } = require('../../../testbed/wait')
const { getLongestGap, startLoad, TTL } = require('./continuous-load')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const FAILOVERS = Number(process.env.QUORLOCK_FAILOVERS ?? 1)
/** A key whose release was missed would be blocked for most of its ttl of 10 s. A failover itself blocks keys for about 2 s. */
const STALE_MS = 6000
const LONG_DEADLINE = { deadline: 120_000, every: 50 }

/**
 * Lets processes lock with these options while `failOver` runs several times.
 *
 * @param {boolean} [dropsWrites] whether the next primary may lack the last writes, and so have a stale key
 */
async function lockThroughFailovers(t, options, failOver, dropsWrites = false) {
  const load = await startLoad(t, options, (name) => [
    // All processes want these keys, so a stale one would belong to any of them.
    ...[5, 50, 500].map((ms) => ({ key: `contended-${ms}`, maxMs: 2 * ms })),
    // These are released and acquired again at any moment of a failover, and the longer ones are renewed during it.
    ...[100, 1000, 6000].map((ms) => ({ key: `own-${name}-${ms}`, maxMs: ms })),
  ])

  for (let i = 0; i < FAILOVERS; i++) {
    // The load runs for a while before and after the failover, so that locks are acquired, renewed and released across it.
    await sleep(1500)
    await failOver()
    await sleep(2500)
  }

  const { holds, faults, losses } = await load.end()
  const gap = getLongestGap(holds)
  t.diagnostic(`${FAILOVERS} failovers, ${holds.length} holds; a key had no holder for at most ${Math.round(gap)} ms`)
  assert.deepEqual(faults, [])
  if (dropsWrites) assert.ok(losses.length >= holds.filter(({ lost }) => lost).length, 'every loss is reported')
  else assert.deepEqual(losses, [])
  assert.ok(gap < STALE_MS + (dropsWrites ? TTL : 0), `a key was blocked for ${gap} ms`)
}

const isPrimary = async (server) => (await server.command('ROLE'))[0] === 'master'
const isInSync = async (server) => (await server.command('INFO', 'replication')).includes('master_link_status:up')

/** Whether a Sentinel has seen `server` act as a replica. It asks only every ten seconds. */
async function hasSeenAsReplica(sentinel, server) {
  const [fields] = await sentinel.command('SENTINEL', 'REPLICAS', GROUP)
  const read = (name) => fields[fields.indexOf(name) + 1]
  return Number(read('port')) === server.port && read('role-reported') === 'slave'
}

describe('planned failovers', SIDE_BY_SIDE, () => {
  test('no lock is lost, held twice or left blocked when SENTINEL FAILOVER runs under load', async (t) => {
    const { primary, replica, sentinels, hosts } = await startSentinels(t)
    // Under load, Sentinel must not give up on a promotion, which these tests otherwise let it do after a second.
    for (const sentinel of sentinels) await sentinel.command('SENTINEL', 'SET', GROUP, 'failover-timeout', 10_000)
    const pair = [primary, replica]

    await lockThroughFailovers(t, { nodes: { sentinels: hosts, group: GROUP } }, async () => {
      const [, next] = pair
      await waitFor(() => isInSync(next), LONG_DEADLINE)
      // A Sentinel that has missed the last demotion believes that `next` has been a primary all along, so it would
      // demote `next` again right after the promotion.
      for (const sentinel of sentinels) await waitFor(() => hasSeenAsReplica(sentinel, next), LONG_DEADLINE)

      await waitFor(() => sentinels[0].command('SENTINEL', 'FAILOVER', GROUP), LONG_DEADLINE)
      await waitFor(() => isPrimary(next), LONG_DEADLINE)
      pair.reverse()
    })
  })

  // With TAKEOVER, the replica does not wait until it has all that the primary has done. A stale key can then cost a
  // holder its lock, as the guarantees admit.
  for (const [mode, promise] of [
    [[], 'no lock is lost, held twice or left blocked'],
    [['TAKEOVER'], 'no lock is held twice, lost unreported or blocked beyond its TTL'],
  ]) {
    test(`${promise} when ${['CLUSTER FAILOVER', ...mode].join(' ')} runs under load`, async (t) => {
      const { servers } = await startSharded(t)
      const keyPrefix = '{locks}:'
      const owner = await findSlotOwner(servers, keyPrefix)
      const pair = [owner, servers[servers.indexOf(owner) + 3]]

      // A replica stands for election again only after four times the node timeout.
      if (FAILOVERS > 1)
        for (const server of servers) await server.command('CONFIG', 'SET', 'cluster-node-timeout', 3000)

      // Redis 6 leaves a write that arrives during the failover unanswered for 10 s, so the client's timeout ends the gap.
      const timeouts = isBeforeRedis7() ? { nodeTimeout: 1000 } : {}

      const failOver = async () => {
        const [, next] = pair
        if (FAILOVERS > 1) await sleep(3000)
        await waitFor(() => isInSync(next), LONG_DEADLINE)
        await next.command('CLUSTER', 'FAILOVER', ...mode)
        await waitFor(() => isPrimary(next), LONG_DEADLINE)
        pair.reverse()
      }
      await lockThroughFailovers(t, { nodes: servers[0].url, keyPrefix, ...timeouts }, failOver, mode.length > 0)
    })
  }
})
