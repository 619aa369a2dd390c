'use strict'

// The end of an outage, on real servers and with Postgres as the fallback. The rules about time are tested in virtual time,
// in __test__/unit/test-redlock/fallback-return.test.js.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { lockByHand, startCluster } = require('../../faults/fault')
const { connectAllNodes, overrideTiming, uniqueKey, waitForWaiters } = require('../../helpers/quorlock')
const { countWaiters, openProvider, startPostgresProxy, usePostgres } = require('./postgres')

const pg = usePostgres()

const PATIENTLY = { wait: 600_000 }
const isDegraded = ({ degraded }) => degraded

/** Starts three servers, and instances that each have connections and queues of their own, as if in other processes. */
async function setUp(t, fallbackUrls) {
  const cluster = await startCluster(t)
  const open = async (url) => {
    const { provider, pool } = openProvider(t, url)
    const options = { fallback: provider, nodeTimeout: 1000, clientName: uniqueKey('instance') }
    return Object.assign(await connectAllNodes(t, cluster.urls, options), { pool })
  }
  return { cluster, instances: await Promise.all(fallbackUrls.map(open)) }
}

const forEachServer = (method) => (cluster) => Promise.all(cluster.servers.map((server) => server[method]()))
const setMaxMemory = (bytes) => (cluster) => cluster.all('CONFIG', 'SET', 'maxmemory', bytes)

for (const [fault, begin, end] of [
  ['are killed', forEachServer('kill'), forEachServer('launch')],
  ['freeze', forEachServer('pause'), forEachServer('resume')],
  ['are full', setMaxMemory('1'), setMaxMemory('0')],
]) {
  test(`an invoice that waits for a nested semaphore is charged once if the servers ${fault} and return`, async (t) => {
    const { cluster, instances } = await setUp(t, [pg.url, pg.url])
    const [first, second] = instances
    const key = uniqueKey('invoice')
    await begin(cluster)
    await Promise.all(instances.map((redlock) => redlock.withLock(uniqueKey(), 20_000, () => {}, PATIENTLY)))

    const events = []
    const rivalHasMoved = Promise.withResolvers()
    const charge = async (lock) => {
      events.push(`begin in ${lock.degraded ? 'Postgres' : 'Redis'}`)
      await first.withLock('gateway', 20_000, () => rivalHasMoved.promise, { ...PATIENTLY, limit: 2 })
      events.push('end')
    }
    const calls = [first.withLock(key, 20_000, charge, PATIENTLY)]
    await waitFor(() => events.length === 1)
    calls.push(second.withLock(key, 20_000, charge, PATIENTLY))
    await waitFor(async () => (await countWaiters(second.pool)) === 1)
    assert.equal(first.stats().held, 1)

    await end(cluster)
    await Promise.race([waitForWaiters(cluster.servers), waitFor(() => events.length > 1)])
    rivalHasMoved.resolve()
    await Promise.all(calls)
    assert.deepEqual(events, ['begin in Postgres', 'end', 'begin in Redis', 'end'])
  })
}

test('a call that finds out that full servers have recovered still asks the fallback', async (t) => {
  overrideTiming(t, { returnAfter: 600_000 })
  const { cluster, instances } = await setUp(t, [pg.url])
  const [redlock] = instances
  const key = `lock:${uniqueKey()}`
  await openProvider(t, pg.url).provider.acquire(key, 60_000)

  // With the write probe denied, only a call can find that out.
  await cluster.all('ACL', 'SETUSER', 'default', 'resetkeys', '~lock:*')
  await setMaxMemory('1')(cluster)
  await redlock.withLock('lock:first', 20_000, () => {}, PATIENTLY)
  await setMaxMemory('0')(cluster)

  assert.equal(await redlock.tryAcquire(key, 20_000), null)
})

for (const [fault, breakProxy] of [
  ['down', (proxy) => proxy.stop()],
  ['frozen', (proxy) => proxy.toClient.hold()],
]) {
  test(`calls do not wait for a fallback that is ${fault} once the nodes are back`, async (t) => {
    const { cluster, redlock, proxy } = await beginOutage(t)
    await breakProxy(proxy)
    const waiter = redlock.withLock(uniqueKey(), 20_000, isDegraded, PATIENTLY)
    await forEachServer('launch')(cluster)

    assert.equal(await withTimeout(15_000, waiter, 'the waiter'), false)
    assert.equal(await redlock.tryWithLock(uniqueKey(), 20_000, isDegraded), false)
    proxy.reset()
  })
}

/** An instance that has switched to Postgres, and whose calls will stay there for as long as that works. */
async function beginOutage(t) {
  overrideTiming(t, { returnAfter: 600_000 })
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { cluster, instances } = await setUp(t, [url])
  const [redlock] = instances

  await forEachServer('kill')(cluster)
  await redlock.withLock(uniqueKey(), 20_000, () => {}, PATIENTLY)
  return { cluster, redlock, proxy }
}

/** The same instance, once its nodes have returned. */
async function beginReturn(t) {
  const { cluster, redlock, proxy } = await beginOutage(t)
  await forEachServer('launch')(cluster)
  await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'up'))
  return { cluster, redlock, proxy }
}

test('a stream of calls that are aborted early still shows that the fallback has frozen', async (t) => {
  const { redlock, proxy } = await beginReturn(t)
  proxy.toClient.hold()

  const call = () => redlock.withLock(uniqueKey(), 20_000, isDegraded, { signal: AbortSignal.timeout(400) })
  await waitFor(async () => (await call().catch(() => true)) === false, { deadline: 15_000 })
  proxy.reset()
})

test('a release that a frozen fallback does not answer does not keep its key busy', async (t) => {
  const { redlock, proxy } = await beginReturn(t)
  const lock = await redlock.acquire(uniqueKey(), 20_000, PATIENTLY)
  proxy.toClient.hold()
  lock.release()

  assert.equal(await withTimeout(15_000, redlock.withLock(lock.key, 20_000, isDegraded, PATIENTLY)), false)
  proxy.reset()
})

test('a call whose lock needs an extension from a frozen fallback moves to the nodes', async (t) => {
  const { cluster, redlock, proxy } = await beginReturn(t)
  const key = uniqueKey()
  await lockByHand(cluster.servers, key)
  const call = redlock.acquire(key, 8000, PATIENTLY)
  await waitForWaiters(cluster.servers)
  await sleep(2100)

  proxy.toClient.hold()
  await cluster.all('DEL', key)
  assert.equal((await withTimeout(15_000, call)).degraded, false)
  proxy.reset()
})

test('a key that the ACL denies is not granted by the fallback once the nodes are back', async (t) => {
  const { cluster, redlock } = await beginReturn(t)
  await cluster.all('ACL', 'SETUSER', 'default', 'resetkeys', '~lock:*', '~:quorlock:*')

  await assert.rejects(redlock.withLock('denied', 20_000, assert.fail, { wait: 5000 }), /NOPERM/)
})

for (const isDone of [true, false]) {
  const work = isDone ? 'is done' : 'is still going on'

  test(`with holdForTtl, the nodes keep the key for its TTL if the instance closes and the work ${work}`, async (t) => {
    const { cluster, redlock } = await beginReturn(t)
    const key = uniqueKey()
    const finished = Promise.withResolvers()
    const call = redlock.withLock(key, 60_000, ({ degraded }) => finished.promise.then(() => degraded), {
      ...PATIENTLY,
      holdForTtl: true,
    })
    const isKept = async () => (await cluster.all('PTTL', key)).filter((ms) => ms > 20_000).length >= 2
    await waitFor(isKept)

    if (isDone) await Promise.all([finished.resolve(), call])
    await redlock.close({ timeout: 0 })
    finished.resolve()
    assert.deepEqual([await call, await isKept()], [true, true])
  })
}

test('a holder that is still asking the nodes for its key does not keep the process alive', async (t) => {
  const cluster = await startCluster(t)
  await lockByHand(cluster.servers, 'busy')
  await setMaxMemory('1')(cluster)
  const child = new Child(require.resolve('./fixtures/forgetful.js'), { args: cluster.urls })
  t.after(() => child.stop())

  await child.message()
  await setMaxMemory('0')(cluster)
  await waitForWaiters(cluster.servers)
  child.send('done')

  assert.equal((await withTimeout(20_000, child.ended, 'the exit')).code, 0)
})
