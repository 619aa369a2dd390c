'use strict'

// Operators replace the primary again and again while several processes lock continuously. No lock is lost, no key has two holders,
// and no key stays blocked because the next primary has missed its release. QUORLOCK_FAILOVERS sets how many there are of each kind.
// Cases from other projects: redis/redis#6062

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { checkHistory, readHistory } = require('../../helpers/history-checker')
const { Child } = require('../../../testbed/child')
const { createHistoryDir } = require('../../helpers/history-recorder')
const { GROUP, findSlotOwner, startSentinels, startSharded } = require('../../helpers/topologies')
const { sleep, waitFor } = require('../../../testbed/wait')

const FAILOVERS = Number(process.env.QUORLOCK_FAILOVERS ?? 1)
const PROCESSES = 3
/** A key whose release was missed would be blocked for most of its ttl of 10 s. A failover itself blocks keys for about 2 s. */
const STALE_MS = 6000
const LONG_DEADLINE = { deadline: 120_000, every: 50 }

/** The longest time in ms for which a key had no holder, although it always had waiters. */
function longestGap(holds) {
  const freeSince = new Map()
  let longest = 0
  for (const { key, from, to } of holds) {
    longest = Math.max(longest, from - (freeSince.get(key) ?? from))
    freeSince.set(key, to)
  }
  return longest / 1000
}

/** Lets processes lock with these options while `failOver` runs several times. */
async function lockThroughFailovers(t, options, failOver) {
  const folder = createHistoryDir(t)
  const script = path.join(__dirname, 'fixtures', 'lock-continuously.js')
  const children = Array.from(
    { length: PROCESSES },
    (_, name) => new Child(script, { args: [JSON.stringify({ name, folder, options })] }),
  )
  t.after(() => Promise.all(children.map((child) => child.stop())))
  await Promise.all(children.map((child) => child.message(undefined, 120_000)))

  for (let i = 0; i < FAILOVERS; i++) {
    // The load runs for a while before and after the failover, so that locks are acquired, renewed and released across it.
    await sleep(1500)
    await failOver()
    await sleep(2500)
  }

  for (const child of children) child.send('stop')
  const ends = await Promise.all(children.map((child) => child.message(undefined, 120_000)))
  const { holds, faults } = checkHistory(readHistory(folder))
  const gap = longestGap(holds)
  t.diagnostic(`${FAILOVERS} failovers, ${holds.length} holds; a key had no holder for at most ${Math.round(gap)} ms`)
  assert.deepEqual(faults, [])
  assert.deepEqual(
    ends.flatMap(({ losses }) => losses),
    [],
  )
  assert.ok(gap < STALE_MS, `a key was blocked for ${gap} ms`)
}

const isPrimary = async (server) => (await server.command('ROLE'))[0] === 'master'
const isInSync = async (server) => (await server.command('INFO', 'replication')).includes('master_link_status:up')

describe('planned failovers', { concurrency: true }, () => {
  test('no lock is lost, held twice or left blocked when SENTINEL FAILOVER runs under load', async (t) => {
    const { primary, replica, sentinels, hosts } = await startSentinels(t)
    // Under load, Sentinel must not give up on a promotion, which these tests otherwise let it do after a second.
    for (const sentinel of sentinels) await sentinel.command('SENTINEL', 'SET', GROUP, 'failover-timeout', 10_000)
    const pair = [primary, replica]

    await lockThroughFailovers(t, { nodes: { sentinels: hosts, group: GROUP } }, async () => {
      const [, next] = pair
      await waitFor(() => isInSync(next), LONG_DEADLINE)
      await waitFor(() => sentinels[0].command('SENTINEL', 'FAILOVER', GROUP), LONG_DEADLINE)
      await waitFor(() => isPrimary(next), LONG_DEADLINE)
      pair.reverse()
    })
  })

  // With TAKEOVER, the replica does not wait until it has all that the primary has done.
  for (const mode of [[], ['TAKEOVER']]) {
    test(`no lock is lost, held twice or left blocked when ${['CLUSTER FAILOVER', ...mode].join(' ')} runs under load`, async (t) => {
      const { servers } = await startSharded(t)
      const keyPrefix = '{locks}:'
      const owner = await findSlotOwner(servers, keyPrefix)
      const pair = [owner, servers[servers.indexOf(owner) + 3]]

      // A replica stands for election again only after four times the node timeout.
      if (FAILOVERS > 1)
        for (const server of servers) await server.command('CONFIG', 'SET', 'cluster-node-timeout', 3000)

      await lockThroughFailovers(t, { nodes: servers[0].url, keyPrefix }, async () => {
        const [, next] = pair
        if (FAILOVERS > 1) await sleep(3000)
        await waitFor(() => isInSync(next), LONG_DEADLINE)
        await next.command('CLUSTER', 'FAILOVER', ...mode)
        await waitFor(() => isPrimary(next), LONG_DEADLINE)
        pair.reverse()
      })
    })
  }
})
