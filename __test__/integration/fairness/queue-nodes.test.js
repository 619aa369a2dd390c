'use strict'

// One process always has further callers for a key, and another makes single calls, which must all get their turn. That
// must hold even if the two choose different nodes for the key's queue, or if the second loses every race.

const { describe, test } = require('node:test')
const { startCluster } = require('../../faults/fault')
const { freePort } = require('../../../testbed/ports')
const { TcpProxy } = require('../../../testbed/proxy')
const { uniqueKey } = require('../../helpers/quorlock')
const { sleep } = require('../../../testbed/wait')
const { SOON, TTL, createExclusiveCallback, repeatCallsUntil, connectInstances } = require('./helpers')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

/** Lets both processes ask for one key, until the one with single calls has had it five times. */
async function expectTurns(t, busyNodes, singleNodes, { key = uniqueKey(), otherKeys = [] } = {}) {
  const [busy] = await connectInstances(t, busyNodes, 1)
  const [, single] = await connectInstances(t, singleNodes, 2)
  const callback = createExclusiveCallback(20)

  const busyCall = () => busy.withLock([key, ...otherKeys], TTL, callback, { wait: 3 * SOON })
  const singleCall = async () => {
    // The pause lets the busy process forget that anybody else wants the key.
    await sleep(130)
    await single.withLock(key, TTL, callback, { wait: SOON })
  }
  await repeatCallsUntil(t, [singleCall, ...Array(4).fill(busyCall)], ([singleCount]) => singleCount >= 5)
}

const rotate = ([first, ...rest]) => [...rest, first]

/** Resolves with URLs of the servers through which a round trip takes `ms` longer. */
const startDistantNodes = (t, { servers }, ms) =>
  Promise.all(
    servers.map(async ({ port }) => {
      const proxy = await TcpProxy.start(port)
      t.after(() => proxy.stop())
      proxy.toClient.delay(ms)
      return proxy.url
    }),
  )

describe('a busy process does not starve another', SIDE_BY_SIDE, () => {
  test('a busy process does not starve another one that lists the nodes in a different order', async (t) => {
    const { urls } = await startCluster(t)
    await expectTurns(t, urls, rotate(urls))
  })

  test('a busy process does not starve one that lists the nodes in a different order, even if an ACL forbids INFO', async (t) => {
    const cluster = await startCluster(t)
    await cluster.all('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', '-info')
    const nodes = cluster.urls.map((url) => ({ url, username: 'app', password: 'secret' }))
    await expectTurns(t, nodes, rotate(nodes))
  })

  test('a busy process does not starve another one that has a slow connection to the nodes', async (t) => {
    const cluster = await startCluster(t)
    await expectTurns(t, cluster.urls, await startDistantNodes(t, cluster, 60))
  })

  test('a process that keeps locking two keys together does not starve another one that wants only one of them', async (t) => {
    const cluster = await startCluster(t)
    await expectTurns(t, cluster.urls, await startDistantNodes(t, cluster, 4), { otherKeys: [uniqueKey()] })
  })

  test('a busy process does not starve another one, whichever node is out of memory', async (t) => {
    const { servers, urls } = await startCluster(t)
    const key = uniqueKey()
    for (const server of servers) {
      await server.command('CONFIG', 'SET', 'maxmemory', 1)
      await expectTurns(t, urls, urls, { key })
      await server.command('CONFIG', 'SET', 'maxmemory', 0)
    }
  })

  const withoutNode = async (urls, node) => urls.with(node, `redis://127.0.0.1:${await freePort()}`)

  for (const [situation, getNodeLists] of Object.entries({
    'the waiting process cannot reach a node': async (urls, node) => [urls, await withoutNode(urls, node)],
    'the busy process cannot reach a node': async (urls, node) => [await withoutNode(urls, node), urls],
    'each of them is cut off from a different node': (urls, node) =>
      Promise.all([withoutNode(urls, node), withoutNode(urls, (node + 1) % 3)]),
  })) {
    test(`a busy process does not starve a waiting one if ${situation}`, async (t) => {
      const { urls } = await startCluster(t)
      await Promise.all([0, 1, 2].map(async (node) => expectTurns(t, ...(await getNodeLists(urls, node)))))
    })
  }
})
