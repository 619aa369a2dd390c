'use strict'

// Only two holders are allowed at once, on three nodes. A semaphore that counts holders on each node lets three in, since
// each of them finds two nodes with room for it.
// Cases from other projects: swarthy/redis-semaphore#155

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const { peers } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')

const cluster = useCluster(3)

test('redis-semaphore admits three holders to a semaphore with a limit of two', async (t) => {
  const { RedlockSemaphore } = peers.semaphore.api
  const key = uniqueKey()
  // The requests of each client reach another node last. So each node gets the first two of them from other clients.
  const delayed = []
  const calls = [0, 1, 2].map(async (last) => {
    const nodes = await startProxies(t, cluster)
    const clients = await connectIoredis(t, getUrls(nodes))
    nodes[last].toServer.hold()
    delayed.push(nodes[last].toServer)
    return new RedlockSemaphore(clients, key, 2, { lockTimeout: 20_000, acquireAttemptsLimit: 1, refreshInterval: 0 })
  })
  const semaphores = await Promise.all(calls)
  const acquiring = Promise.all(semaphores.map((semaphore) => semaphore.tryAcquire()))
  await waitFor(async () => (await cluster.all('ZCARD', `semaphore:${key}`)).every((count) => count === 2))
  for (const requests of delayed) requests.pass()
  const holders = await acquiring
  assertDefect(t, peers.semaphore, {
    fails: holders.every(Boolean),
    seen: `${holders.filter(Boolean).length} of 3 calls got one of two places`,
  })
})

test('quorlock admits only two of three callers to a semaphore with a limit of two', async (t) => {
  const key = uniqueKey()
  const instances = await Promise.all([0, 1, 2].map(() => connectRedlock(t, cluster.urls)))
  const locks = []
  for (const redlock of instances) locks.push(await redlock.tryAcquire(key, 20_000, { limit: 2 }))
  assert.deepEqual(
    locks.map((lock) => lock !== null),
    [true, true, false],
  )
})
