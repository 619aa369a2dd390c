'use strict'

// Whatever fails while a lock is in transit, its ticket never leads to two holders.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { setUp, startCluster, stateOf, waitUntilFree, waitUntilOnAllNodes, SHORT_NODE_TIMEOUT } = require('./fault')
const { connectAllNodes, enableRestartGuard, FallbackLock, uniqueKey } = require('../helpers/quorlock')
const { GROUP, startSentinels } = require('../helpers/topologies')
const { Child } = require('../../testbed/child')
const { waitFor } = require('../../testbed/wait')
const { PATIENT } = require('../helpers/timeouts')

enableRestartGuard()

const TTL = 20_000
const EXPIRES_IN = 3_600_000
const LONG_WAIT = { wait: 120_000 }
const TICKET_LOST = { name: 'LockLostError', reason: 'ticket' }

/** Instances with different timeouts have separate connections. */
const connectSeveral = (t, count, nodes, options) =>
  Promise.all(
    Array.from({ length: count }, (_, i) =>
      connectAllNodes(t, nodes, { nodeTimeout: PATIENT.nodeTimeout + i, ...options }),
    ),
  )

function startCourier(t, nodes) {
  const options = { nodes, restartGuard: false, ...PATIENT }
  const child = new Child(path.join(__dirname, 'fixtures', 'courier.js'), { args: [JSON.stringify(options)] })
  t.after(() => child.stop())

  const run = (...words) => {
    child.send(words)
    return child.message()
  }
  return { child, run }
}

async function transferOnAllNodes(redlock, cluster, key, ttl = TTL) {
  const lock = await redlock.acquire(key, ttl, { ...LONG_WAIT, renew: true })
  await waitUntilOnAllNodes(cluster, key)
  const ticket = await lock.transfer(EXPIRES_IN)
  const isInTransit = async () => (await cluster.all('GET', key)).every((value) => value?.endsWith(' ticket'))
  await waitFor(isInTransit, { what: 'every node has the ticket' })
  return ticket
}

/** Delivers a ticket to all receivers at once, and resolves with the locks that they get. */
async function deliver(receivers, key, ttl, ticket) {
  const results = await Promise.allSettled(receivers.map((each) => each.acquire(key, ttl, { ...LONG_WAIT, ticket })))
  for (const { reason } of results) if (reason !== undefined) assert.equal(reason.reason, 'ticket', reason)
  return results.flatMap(({ value }) => value ?? [])
}

describe('a lock in transit', { concurrency: 3 }, () => {
  test('a loss that only the transfer discovers is reported like any other loss', async (t) => {
    const cluster = await startCluster(t)
    const redlock = await connectAllNodes(t, cluster.urls, { restartGuard: false })
    const reasons = []
    redlock.on('lost', ({ reason }) => reasons.push(reason))

    const send = async (lock) => {
      await waitUntilOnAllNodes(cluster, lock.key)
      await cluster.all('DEL', lock.key)
      await assert.rejects(lock.transfer(EXPIRES_IN), { name: 'LockLostError', reason: 'gone' })
      assert.equal(lock.signal.aborted, true)
    }
    for (const options of [
      {},
      { maxHold: Infinity, deferRelease: (release, result) => result.finally(release).catch(() => {}) },
    ]) {
      const call = redlock.withLock(uniqueKey(), 60_000, send, { ...options, throwIfLost: true })
      await assert.rejects(call, { name: 'LockLostError', reason: 'gone' })
    }

    assert.deepEqual(reasons, ['gone', 'gone'])
    assert.equal(redlock.stats().lost, 2)
  })

  test('a ticket survives a sender that exits or is killed', async (t) => {
    const cluster = await startCluster(t)
    const receivers = await connectSeveral(t, 2, cluster.urls, { restartGuard: false })

    for (const end of [(child) => child.send(['exit']), (child) => child.kill()]) {
      const key = uniqueKey()
      const { child, run } = startCourier(t, cluster.urls)
      const ticket = await run('send', key, TTL, EXPIRES_IN)
      end(child)
      await child.ended

      assert.equal(await receivers[0].tryAcquire(key, TTL), null)
      await receivers[1].withLock(key, TTL, () => {}, { ticket })
    }
  })

  test('the ticket of a killed receiver stays used, and the key is free after the ttl of its lock', async (t) => {
    const cluster = await startCluster(t)
    const [redlock] = await connectSeveral(t, 1, cluster.urls, { restartGuard: false })
    const key = uniqueKey()
    const ticket = await transferOnAllNodes(redlock, cluster, key)
    const { child, run } = startCourier(t, cluster.urls)
    assert.equal(await run('receive', key, 3000, ticket), 'holds')

    await child.stop()

    await assert.rejects(redlock.acquire(key, TTL, { ticket }), TICKET_LOST)
    await redlock.withLock(key, TTL, () => {}, LONG_WAIT)
  })

  test('a ticket survives the restart of one of three nodes, and is reported as lost after that of two', async (t) => {
    const cluster = await startCluster(t)
    const maxTtl = 3000
    const [sender, ...receivers] = await connectSeveral(t, 3, cluster.urls, { maxTtl })
    const keys = [uniqueKey(), uniqueKey()]
    const tickets = await Promise.all(keys.map((key) => transferOnAllNodes(sender, cluster, key, maxTtl)))

    await cluster.servers[0].restart()
    const lock = await receivers[0].acquire(keys[0], maxTtl, { ...LONG_WAIT, renew: true, ticket: tickets[0] })
    assert.deepEqual(await deliver(receivers, keys[0], maxTtl, tickets[0]), [])
    await lock.release()

    await cluster.servers[1].restart()
    assert.deepEqual(await deliver(receivers, keys[1], maxTtl, tickets[1]), [])
  })

  test('a call with a ticket does not fall back during an outage, and the ticket works afterwards', async (t) => {
    const { cluster, nodes, redlock } = await setUp(t)
    const key = uniqueKey()
    const ticket = await transferOnAllNodes(redlock, cluster, key)
    const withFallback = new FallbackLock(redlock, 'local')

    await Promise.all(nodes.slice(1).map(({ proxy }) => proxy.refuse()))
    for (const { proxy } of nodes.slice(1)) proxy.reset()
    await waitFor(() => stateOf(redlock, 1) === 'down' && stateOf(redlock, 2) === 'down')
    assert.equal(await withFallback.withLock(uniqueKey(), TTL, ({ degraded }) => degraded), true)
    const call = withFallback.withLock(key, TTL, assert.fail, { ticket, wait: 100 })
    await assert.rejects(call, { name: 'QuorumUnavailableError' })

    await Promise.all(nodes.slice(1).map(({ proxy }) => proxy.accept()))
    await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'up'))
    assert.equal(await withFallback.withLock(key, TTL, ({ degraded }) => degraded, { ticket }), false)
  })

  test('a transfer that too few nodes confirm rejects, and leaves the key free', async (t) => {
    const { cluster, nodes, redlock } = await setUp(t, { options: SHORT_NODE_TIMEOUT })
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    await waitUntilOnAllNodes(cluster, key)

    for (const { proxy } of nodes.slice(1)) proxy.toClient.hold()
    await assert.rejects(lock.transfer(EXPIRES_IN), {
      name: 'QuorumUnavailableError',
      message: /too few nodes confirmed/,
    })
    for (const { proxy } of nodes.slice(1)) proxy.toClient.pass()

    assert.equal(await lock.release(), 'unknown')
    await waitUntilFree(cluster, key)
  })

  test('the error of a transfer says why the nodes have refused the ticket', async (t) => {
    const { cluster, redlock } = await setUp(t)
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    await waitUntilOnAllNodes(cluster, lock.key)
    await cluster.all('CONFIG', 'SET', 'maxmemory', 1)

    const { detail, votes } = await lock.transfer(EXPIRES_IN).then(assert.fail, (error) => error)

    assert.match(detail, /too few nodes confirmed.*OOM/)
    assert.deepEqual(
      votes.map(({ code }) => code),
      ['OOM', 'OOM', 'OOM'],
    )
  })

  test('a ticket can still be redeemed after a call for it has timed out on stalled servers', async (t) => {
    const cluster = await startCluster(t)
    const redlock = await connectAllNodes(t, cluster.urls, { restartGuard: false })
    const key = uniqueKey()
    const ticket = await transferOnAllNodes(redlock, cluster, key)

    for (const server of cluster.servers) server.pause()
    await assert.rejects(redlock.acquire(key, TTL, { ticket, wait: 0 }), { name: 'QuorumUnavailableError' })
    for (const server of cluster.servers) server.resume()

    await redlock.withLock(key, TTL, () => {}, { ...LONG_WAIT, ticket })
    await waitUntilFree(cluster, key)
  })

  test('the transfer of a lock whose key is gone rejects with a LockLostError, and leaves no ticket', async (t) => {
    const { cluster, nodes, redlock } = await setUp(t)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    await waitUntilOnAllNodes(cluster, key)
    await Promise.all(nodes.slice(1).map(({ server }) => server.command('DEL', key)))

    await assert.rejects(lock.transfer(EXPIRES_IN), { name: 'LockLostError', reason: 'gone' })

    assert.equal(await lock.release(), 'expired')
    await waitUntilFree(cluster, key)
  })

  test('after a Sentinel failover, a ticket in transit has one winner, and one that was redeemed gives no second holder', async (t) => {
    const { primary, replica, hosts, speedUpFailureDetection } = await startSentinels(t)
    const [sender, ...receivers] = await connectSeveral(t, 3, [{ sentinels: hosts, group: GROUP }])
    const [waiting, held, finished] = await Promise.all(
      [uniqueKey(), uniqueKey(), uniqueKey()].map(async (key) => {
        const lock = await sender.acquire(key, TTL, LONG_WAIT)
        return { key, ticket: await lock.transfer(EXPIRES_IN) }
      }),
    )
    await primary.command('SET', 'last', 1)
    assert.equal(await primary.command('WAIT', 1, 60_000), 1)

    // The replica misses two redemptions, so it still has all three tickets when it is promoted.
    replica.pause()
    await primary.command('CLIENT', 'KILL', 'TYPE', 'replica')
    const lock = await receivers[0].acquire(held.key, 60_000, { ticket: held.ticket, renew: true })
    await receivers[0].withLock(finished.key, TTL, () => {}, { ticket: finished.ticket })
    await primary.kill()
    replica.resume()
    assert.match(await replica.command('GET', held.key), / ticket$/)
    await speedUpFailureDetection()
    await Promise.all([sender, ...receivers].map((each) => each.withLock(uniqueKey(), TTL, () => {}, LONG_WAIT)))

    assert.equal((await deliver(receivers, waiting.key, TTL, waiting.ticket)).length, 1)
    assert.deepEqual(await deliver(receivers, finished.key, TTL, finished.ticket), [])
    assert.deepEqual(await deliver(receivers, held.key, TTL, held.ticket), [])
    await lock.extend(60_000)
    assert.equal(await sender.tryAcquire(held.key, TTL), null)
  })
})
