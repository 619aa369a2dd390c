'use strict'

// Three processes call tryWithLock() at the same moment, and each is closest to a different server. Each process
// therefore wins one vote and loses two. Although nobody has won the lock, one of them must still do the work.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { startCluster } = require('./fault')
const { connectAllNodes, uniqueKey } = require('../helpers/quorlock')
const { TcpProxy } = require('../../testbed/proxy')
const { withTimeout } = require('../../testbed/wait')

const TICKS = 100

async function startSlowProxy(t, server, ms) {
  const proxy = await TcpProxy.start(server.port)
  t.after(() => proxy.stop())
  proxy.toServer.delay(ms)
  return proxy.url
}

/**
 * Connects three instances that behave like separate processes. Each reaches one server directly, and the others with a
 * delay of `ms`.
 */
async function connectInstances(t, { servers, urls }, ms) {
  return Promise.all(
    [0, 1, 2].map(async (own) => {
      const nodes = await Promise.all(servers.map((server, i) => (i === own ? urls[i] : startSlowProxy(t, server, ms))))
      return connectAllNodes(t, nodes, { maxHold: 600_000 + own })
    }),
  )
}

test('exactly one of three simultaneous tryWithLock() calls runs its job, even when the servers split their votes', async (t) => {
  const all = await connectInstances(t, await startCluster(t), 4)
  for (let tick = 0; tick < TICKS; tick += 1) {
    const key = uniqueKey()
    let runs = 0
    let skipped = 0
    let othersSkipped
    const areSkipped = new Promise((resolve) => {
      othersSkipped = resolve
    })
    const job = async () => {
      runs += 1
      await areSkipped
      return 'done'
    }
    const call = async (redlock) => {
      const answer = await redlock.tryWithLock(key, 20_000, job)
      if (answer === undefined) skipped += 1
      if (skipped === 2) othersSkipped()
    }
    await withTimeout(60_000, Promise.all(all.map(call)), 'the job is over')
    assert.equal(runs, 1, `tick ${tick}`)
  }
})

test('tryWithLock() skips its job for a held lock even when one server is down and another is slow', async (t) => {
  const cluster = await startCluster(t)
  const [, holding, redlock] = await connectInstances(t, cluster, 50)
  await cluster.servers[0].stop()
  const key = uniqueKey()
  await holding.withLock(key, 20_000, async () => {
    const skipped = redlock.tryWithLock(key, 20_000, assert.fail)
    assert.equal(await withTimeout(60_000, skipped, 'the call is skipped'), undefined)
  })
})
