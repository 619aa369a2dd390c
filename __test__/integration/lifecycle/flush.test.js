'use strict'

// Calls are sent at the end of the event loop's turn. A callback that blocks in the same turn must not make them fail.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { describe, test } = require('node:test')
const { startProxies, useCluster } = require('../../../testbed/cluster')
const { blockEventLoop, waitFor } = require('../../../testbed/wait')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { PATIENT } = require('../../helpers/timeouts')

/** Whether another process gets the lock. Until that is known, the event loop of this one is blocked. */
function isGrantedElsewhere(nodes, key, wait) {
  const script = `
    const redlock = new (require(${JSON.stringify(require.resolve('../../..'))}).Redlock)(${JSON.stringify({ nodes, ...PATIENT })})
    redlock.connect({ timeout: 60_000 })
      .then(() => redlock.tryAcquire(${JSON.stringify(key)}, 20_000, { wait: ${wait} }))
      .then((lock) => console.log(lock !== null))`
  return JSON.parse(execFileSync(process.execPath, ['--eval', script], { encoding: 'utf8' }))
}

describe('calls that are sent at the end of the turn', () => {
  const cluster = useCluster(1)

  test('the releases of separate callbacks in one turn share a command', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const locks = await Promise.all(Array.from({ length: 20 }, () => redlock.acquire(uniqueKey(), 60_000)))
    await cluster.all('CONFIG', 'RESETSTAT')

    const releaseInOwnCallback = (lock) => new Promise((resolve) => setImmediate(() => resolve(lock.release())))
    await Promise.all(locks.map(releaseInOwnCallback))

    const [stats] = await cluster.all('INFO', 'commandstats')
    const deletions = Number(stats.match(/^cmdstat_del:calls=(\d+)/m)[1])
    assert.ok(deletions <= locks.length / 2, `${deletions} deletions`)
  })

  test('another process can take the key as soon as withLock() has resolved', async (t) => {
    // The proxy runs on this event loop, so a release that it has not passed on by then stays where it is.
    const [proxy] = await startProxies(t, cluster)
    const redlock = await connectAllNodes(t, proxy.url)
    const key = uniqueKey()

    await redlock.withLock(key, 60_000, () => {})
    assert.equal(isGrantedElsewhere(cluster.urls, key, 0), true)
  })

  test('a callback that blocks in the turn of a release does not keep another process waiting', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const lock = await redlock.acquire(uniqueKey(), 60_000, { renew: true })

    const released = lock.release()
    assert.equal(isGrantedElsewhere(cluster.urls, lock.key, 10_000), true)
    assert.equal(await released, 'released')
  })

  test('a callback that blocks in the turn of a call, for longer than its round and nodeTimeout, fails neither it nor a node', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, { nodeTimeout: 1000 })
    const nodesDown = []
    redlock.on('nodeDown', (event) => nodesDown.push(event))

    const acquiring = redlock.acquire(uniqueKey(), 30_000, { wait: 0 })
    blockEventLoop(1200)
    const released = (await acquiring).release()
    blockEventLoop(1200)

    assert.equal(await released, 'released')
    assert.deepEqual(nodesDown, [])
  })

  test('a callback that blocks until a lock would have expired ends neither a lock that was extended, nor one that was released', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const lost = []
    redlock.on('lost', (event) => lost.push(event))
    const [kept, ended] = await Promise.all([0, 1].map(() => redlock.acquire(uniqueKey(), 3000)))

    const extended = kept.extend(60_000)
    const released = ended.release()
    blockEventLoop(3100)

    assert.deepEqual([(await extended).isHeld, await released, lost], [true, 'released', []])
  })

  test('stats() counts a call that has not been sent yet', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const lock = await redlock.acquire(uniqueKey(), 60_000)

    const waiting = redlock.acquire(lock.key, 60_000)
    assert.equal(redlock.stats().waiting, 1)
    await lock.release()
    await (await waiting).release()
    await waitFor(() => redlock.stats().held === 0)
  })
})
