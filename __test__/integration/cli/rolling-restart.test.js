'use strict'

// What errors, `stats()` and `quorlock doctor` tell an operator after two of three servers have restarted.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { Cluster } = require('../../../testbed/cluster')
const { connectAllNodes, enableRestartGuard } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')
const { quorlock, runForJson } = require('./command')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

enableRestartGuard()

/** The shortest TTL with which a round may take a whole second. */
const SHORT_TTL = 4000

const countNodes = (redlock, wanted) => redlock.stats().nodes.filter(({ state }) => state === wanted).length
const getAcquireError = (redlock, key, ttl) =>
  redlock.acquire(key, ttl, { wait: 0 }).then(assert.fail, (error) => error)

async function restartTwoServers(t, options) {
  const cluster = await Cluster.start(3)
  t.after(() => cluster.stop())
  const redlock = await connectAllNodes(t, cluster.urls, options)

  // Servers that start within ten seconds of each other would grant all locks.
  await cluster.servers[0].waitForUptime(13)
  // A short quarantine ends by itself, so polling could miss it.
  const quarantined = new Set()
  redlock.on('nodeDown', ({ node, state }) => state === 'quarantined' && quarantined.add(node))
  await Promise.all(cluster.servers.slice(1).map((server) => server.restart()))
  await waitFor(() => quarantined.size === 2, { what: 'both restarted nodes have been quarantined' })
  return { redlock, urls: cluster.urls, servers: cluster.servers }
}

/** Like restartTwoServers(), but also waits until the restarted servers vote on short locks. */
async function restartAndWaitForShortLocks(t) {
  const setup = await restartTwoServers(t, { maxTtl: 600_000 })
  await setup.redlock.withLock('first', SHORT_TTL, () => {}, { wait: 60_000 })
  return setup
}

describe('after two of three servers have restarted', SIDE_BY_SIDE, () => {
  test('after two of three servers restart, the error of acquire() says when to retry and which setting shortens the wait', async (t) => {
    const { redlock, servers } = await restartAndWaitForShortLocks(t)
    const tooLong = await getAcquireError(redlock, 'a', 300_000)
    assert.match(tooLong.detail, /a lock with a shorter ttl is granted sooner\. Try again in \d+ ms \(/)
    assert.ok(tooLong.retryAfter > 200_000 && tooLong.retryAfter < 310_000, tooLong.detail)

    await servers[2].kill()
    await waitFor(() => countNodes(redlock, 'down') === 1)
    const noSpare = await getAcquireError(redlock, 'a', SHORT_TTL)
    assert.match(noSpare.detail, /A smaller maxTtl shortens the quarantine\. Try again in \d+ ms \(.* has restarted /)

    await servers[1].kill()
    await waitFor(() => countNodes(redlock, 'down') === 2)
    assert.doesNotMatch((await getAcquireError(redlock, 'a', SHORT_TTL)).detail, /ttl|Try again/i)
  })

  test('after two of three servers restart, the error of acquire() explains that a majority of nodes is not enough for now', async (t) => {
    const { redlock, servers } = await restartAndWaitForShortLocks(t)
    await servers[0].command('SET', 'a', 'left behind', 'PX', 60_000)
    assert.match(
      (await getAcquireError(redlock, 'a', SHORT_TTL)).detail,
      /on 1 of 3 nodes .* a lock needs more than a quorum/,
    )

    await servers[0].command('CONFIG', 'SET', 'maxmemory', 1)
    assert.match(
      (await getAcquireError(redlock, 'b', SHORT_TTL)).detail,
      /2 of 3 can vote, .* a lock needs more than a quorum/,
    )
  })

  test('after two of three servers restart, stats().hasQuorum is true only while all three nodes grant locks', async (t) => {
    const { redlock, servers } = await restartAndWaitForShortLocks(t)
    assert.deepEqual([redlock.stats().hasQuorum, countNodes(redlock, 'up')], [true, 1])

    await servers[1].command('CONFIG', 'SET', 'maxmemory', 1)
    await getAcquireError(redlock, 'a', SHORT_TTL)
    assert.equal(redlock.stats().hasQuorum, false)
  })

  test('after two of three servers restart, doctor reports their quarantine, without changing the :quorlock:nodes hash', async (t) => {
    const { redlock, urls, servers } = await restartAndWaitForShortLocks(t)
    await redlock.close()
    const readRecords = () => Promise.all(servers.map((server) => server.command('HGETALL', ':quorlock:nodes')))
    const records = await readRecords()

    const { code, stdout } = await quorlock(urls, 'doctor')
    assert.equal(code, 1, stdout)
    assert.match(stdout, /^Locks may have to wait for a quarantine: 1 of 3 nodes can vote in full/)
    assert.match(stdout, / started [\d.]+ m?s ago and may lack held locks\./)
    assert.deepEqual(await readRecords(), records)
  })

  test('after two of three servers restart, a lock with the longest TTL is granted once the quarantine that doctor reports has ended', async (t) => {
    const { redlock, urls } = await restartTwoServers(t, { maxTtl: 5000 })
    const { nodes } = await runForJson(urls, 'doctor')

    // On a slow machine, the quarantine may already be over.
    await sleep(Math.max(...nodes.map(({ votesIn = 0 }) => votesIn)))
    await redlock.withLock('a', 5000, () => {}, { wait: 0 })
  })
})
