'use strict'

// Only two holders are allowed at once, on three nodes. A semaphore that counts holders on each node lets three in, since
// each of them finds two nodes with room for it.
// Cases from other projects: swarthy/redis-semaphore#155

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const { peers } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')

const cluster = useCluster(3)

/**
 * Lets three clients ask at once, and resolves with how many have got in. The requests of each client reach another node
 * last, so each node gets its first two requests from other clients. `connect` resolves with a function that asks.
 */
async function countHolders(t, connect, hasBeenAsked) {
  const proxies = await Promise.all([0, 1, 2].map(() => startProxies(t, cluster)))
  const asks = await Promise.all(proxies.map((nodes) => connect(getUrls(nodes))))
  const delayed = proxies.map((nodes, last) => nodes[last].toServer)

  for (const requests of delayed) requests.hold()
  let hasEnded = false
  const asking = Promise.all(asks.map((ask) => ask())).finally(() => (hasEnded = true))
  await waitFor(() => hasEnded || hasBeenAsked())
  for (const requests of delayed) requests.pass()
  return (await asking).filter(Boolean).length
}

test('redis-semaphore admits three holders to a semaphore with a limit of two', async (t) => {
  const { RedlockSemaphore } = peers.semaphore.api
  const key = uniqueKey()
  const options = { lockTimeout: 20_000, acquireAttemptsLimit: 1, refreshInterval: 0 }
  async function connect(urls) {
    const semaphore = new RedlockSemaphore(await connectIoredis(t, urls), key, 2, options)
    return () => semaphore.tryAcquire()
  }
  const hasBeenAsked = async () => (await cluster.all('ZCARD', `semaphore:${key}`)).every((count) => count === 2)

  const holders = await countHolders(t, connect, hasBeenAsked)
  assertDefect(t, peers.semaphore, { fails: holders === 3, seen: `${holders} of 3 calls got one of two places` })
})

test('quorlock admits exactly two of the same three callers', async (t) => {
  const key = uniqueKey()
  async function connect(urls) {
    const redlock = await connectAllNodes(t, urls)
    // A single attempt may end in a split vote, which admits nobody.
    return () => redlock.tryAcquire(key, 60_000, { limit: 2, wait: 5000 })
  }
  const hasBeenAsked = async () => (await cluster.all('KEYS', `${key}*`)).every((keys) => keys.length > 0)

  const holders = await countHolders(t, connect, hasBeenAsked)
  assert.equal(holders, 2)
})
