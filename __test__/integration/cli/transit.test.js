'use strict'

// What the command line does with a key that is in transit.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { quorlock, runForJson } = require('./command')

describe('a key in transit', () => {
  const cluster = useCluster(3)

  async function transfer(t) {
    const redlock = await connectAllNodes(t, cluster.urls)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    await waitFor(async () => (await cluster.countHolding(key)) === 3)
    return { redlock, key, ticket: await lock.transfer(3_600_000) }
  }

  test('inspect and list show that a key is in transit', async (t) => {
    const { key } = await transfer(t)

    assert.match(
      (await quorlock(cluster.urls, 'inspect', key)).stdout,
      /^IN TRANSIT to whoever has its ticket; .* left$/m,
    )
    assert.match((await quorlock(cluster.urls, 'list', key)).stdout, / in transit .* 3 of 3 +\w{32}$/m)
    assert.equal((await runForJson(cluster.urls, 'inspect', key)).permits[0].inTransit, true)
    assert.equal((await runForJson(cluster.urls, 'list', key)).locks[0].inTransit, true)
  })

  test('unlock deletes a ticket once it is confirmed, and a waiter gets the key without waiting for the expiry', async (t) => {
    const { redlock, key, ticket } = await transfer(t)
    const waiter = redlock.withLock(key, 20_000, () => 'granted', {
      wait: 3_600_000,
      signal: AbortSignal.timeout(30_000),
    })
    assert.equal((await quorlock(cluster.urls, 'unlock', key)).code, 1)

    const { code, stdout } = await quorlock(cluster.urls, 'unlock', key, '--yes')

    assert.equal(code, 0)
    assert.match(stdout, /^Deleted the ticket on 3 of 3 nodes\. The key is free\.$/m)
    assert.equal(await waiter, 'granted')
    await assert.rejects(redlock.acquire(key, 20_000, { ticket }), { reason: 'ticket' })
  })

  test('unlock deletes a ticket that is left on one node, and spares the locks on the others', async (t) => {
    const { key } = await transfer(t)
    await Promise.all(
      cluster.servers.slice(1).map((server) => server.command('SET', key, 'a'.repeat(32), 'PX', 60_000)),
    )
    await cluster.servers[2].command('DEL', key)

    const { code, changed } = await runForJson(cluster.urls, 'unlock', key, '--yes')

    assert.deepEqual([code, changed], [0, 1])
    assert.deepEqual(await cluster.all('GET', key), [null, 'a'.repeat(32), null])
  })
})
