'use strict'

// A node that refuses writes or has restarted recovers without any call, and is not flooded with requests meanwhile.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { waitUntilFree, waitUntilOnAllNodes, startCluster, stateOf } = require('./fault')
const { connectAllNodes, uniqueKey } = require('../helpers/quorlock')
const { sleep, waitFor } = require('../../testbed/wait')

const TTL = 60_000

const waitForState = (redlock, node, state) =>
  waitFor(() => stateOf(redlock, node) === state, { what: `node ${node} is ${state}` })

for (const fencing of [false, true]) {
  test(`the client notices by itself that a node is no longer out of memory, and its probe keys expire, ${fencing ? 'with' : 'without'} fencing tokens`, async (t) => {
    const cluster = await startCluster(t, 1)
    const [server] = cluster.servers
    const redlock = await connectAllNodes(t, cluster.urls, { fencing })

    // Nothing but a probe may reveal the recovery, so the membership records cannot be written.
    await server.command('ACL', 'SETUSER', 'default', '-hset', '-hsetnx')
    await server.command('CONFIG', 'SET', 'maxmemory', 1)
    await assert.rejects(redlock.acquire(uniqueKey(), TTL, { wait: 0 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
    await waitForState(redlock, 0, 'refusing')

    await server.command('CONFIG', 'SET', 'maxmemory', 0)
    await waitForState(redlock, 0, 'up')
    await waitFor(async () => (await server.command('KEYS', '*probe*')).length === 0, { what: 'the probe has expired' })
  })
}

test('a node that is out of memory is not flooded with retries, and receives all held locks once it has room', async (t) => {
  const cluster = await startCluster(t)
  const full = cluster.servers[2]
  const redlock = await connectAllNodes(t, cluster.urls, { fencing: false })
  const keys = Array.from({ length: 100 }, () => uniqueKey())

  await full.command('CONFIG', 'SET', 'maxmemory', 1)
  await Promise.all(keys.map((key) => redlock.acquire(key, TTL)))

  // Each lock gets an early repair and then a rare one. If it kept retrying, it would send twenty in this second.
  await sleep(1000)
  const scripts = await full.countCalls('evalsha')
  assert.ok(scripts < 5 * keys.length, `${scripts} scripts`)

  await full.command('CONFIG', 'SET', 'maxmemory', 0)
  for (const key of keys) await waitUntilOnAllNodes(cluster, key)
})

test('the client resends its recent releases to a restarted server only if that server has loaded a snapshot', async (t) => {
  const cluster = await startCluster(t, 1)
  const [server] = cluster.servers
  const redlock = await connectAllNodes(t, cluster.urls, { fencing: false })
  const reportsLoadedKeys = (await server.command('INFO', 'persistence')).includes('rdb_last_load_keys_loaded')

  await redlock.withLock(uniqueKey(), TTL, () => {})
  await server.restart()
  // Repeated releases would precede a read that succeeds, and a read needs no script.
  const key = uniqueKey()
  await waitFor(async () => (await redlock.inspectLock(key))[0].error === undefined, { what: 'the node is back' })
  if (reportsLoadedKeys) assert.equal(await server.countCalls('evalsha'), 0)

  const lock = await redlock.acquire(key, TTL, { wait: 30_000 })
  await server.command('SAVE')
  await lock.release()
  await server.restart()
  await waitUntilFree(cluster, key)
})
