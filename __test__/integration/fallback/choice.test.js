'use strict'

// When a call uses the fallback, when it must not, and which instances exclude each other through the fallback.

const path = require('node:path')
const assert = require('node:assert/strict')
const { once } = require('node:events')
const { describe, test } = require('node:test')
const { Worker } = require('node:worker_threads')
const { openWithNodesDown, fallsBack, getUnreachableUrls } = require('./unreachable-nodes')
const { openPool, usePostgres, PostgresLockProvider } = require('./postgres')
const { isOutage } = require('../../../dist/errors/classes')
const { addDocumentedUser } = require('../../contract/settings')
const { startCluster } = require('../../faults/fault')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const {
  connectAllNodes,
  createRedlock,
  uniqueKey,
  FallbackLock,
  QuorumUnavailableError,
  Redlock,
  RedlockClosedError,
} = require('../../helpers/quorlock')
const { captureWarnings } = require('../../helpers/warnings')
const { waitFor, withTimeout } = require('../../../testbed/wait')

/** A fallback that fails the test if it is used. */
function createForbidden(t) {
  const connect = t.mock.fn((done) => done(new Error('it was asked')))
  t.after(() => assert.equal(connect.mock.callCount(), 0, 'the fallback was asked'))
  return new PostgresLockProvider({ pool: { connect, totalCount: 0 } })
}

const local = { fallback: 'local' }

test('a FallbackLock does not use its fallback while it is still connecting to the nodes for the first time', async (t) => {
  const between = await startProxies(t, await startCluster(t))
  for (const proxy of between) proxy.toClient.hold()
  const redlock = createRedlock(t, getUrls(between), { connectTimeout: 60_000, fallback: createForbidden(t) })
  await assert.rejects(redlock.acquire(uniqueKey(), 5000, { wait: 100 }), QuorumUnavailableError)
  const trying = redlock.tryAcquire(uniqueKey(), 20_000)
  for (const proxy of between) proxy.toClient.pass()
  assert.equal((await trying).degraded, false)
})

describe('with unreachable nodes', () => {
  test('when the nodes are unreachable, calls on a FallbackLock get a fallback lock, but direct calls on its Redlock reject', async (t) => {
    const redlock = createRedlock(t, await getUnreachableUrls())
    const falling = new FallbackLock(redlock, 'local')
    const key = uniqueKey()
    await assert.rejects(redlock.acquire(key, 1000, { wait: 0 }), QuorumUnavailableError)
    await assert.rejects(redlock.withLock(key, 1000, assert.fail, { wait: 50 }), QuorumUnavailableError)
    assert.equal(redlock.stats().degraded, false)
    assert.equal((await falling.acquire(uniqueKey(), 1000)).degraded, true)
    assert.equal((await falling.tryAcquire(uniqueKey(), 1000)).degraded, true)
    assert.equal(await fallsBack(falling), true)
    await assert.rejects(redlock.acquire(uniqueKey(), 1000, { wait: 0 }), QuorumUnavailableError)
  })

  test('during an outage, a semaphore is refused with a Postgres fallback', async (t) => {
    const redlock = createRedlock(t, await getUnreachableUrls(), { fallback: createForbidden(t) })
    await assert.rejects(redlock.acquire(uniqueKey(), 5000, { limit: 2, wait: 0 }), QuorumUnavailableError)
  })

  test('a FallbackLock rejects without using its fallback if it is closed, the signal is aborted or an argument is invalid', async (t) => {
    const redlock = await openWithNodesDown(t, { fallback: createForbidden(t) })
    const key = uniqueKey()
    const reason = new Error('enough')
    await assert.rejects(redlock.acquire(key, 1000, { signal: AbortSignal.abort(reason) }), (error) => error === reason)
    await assert.rejects(redlock.acquire('', 1000), TypeError)
    await assert.rejects(redlock.withLock(key, 1, assert.fail), RangeError)
    await redlock.close()
    await assert.rejects(redlock.acquire(key, 1000), RedlockClosedError)
    await assert.rejects(redlock.withLock(key, 1000, assert.fail), RedlockClosedError)
  })

  test('the FallbackLock constructor rejects an invalid fallback without printing its value', (t) => {
    const redlock = createRedlock(t, 'memory')
    for (const [fallback, got] of [
      ['redis://:secret@a', 'a string'],
      [null, 'null'],
      [{ acquire() {}, withLock() {} }, 'an object'],
      [Object.create(Redlock.prototype), 'an instance of Redlock'],
      [createRedlock(t, 'memory', local), 'an instance of FallbackLock'],
    ]) {
      const message = `the fallback must be 'local', another Redlock or a PostgresLockProvider; got ${got}`
      assert.throws(() => new FallbackLock(redlock, fallback), { name: 'TypeError', message })
    }
  })
})

test('a command that the ACL denies to one kind of lock causes no fallback, because the nodes still grant other kinds', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls, { fallback: createForbidden(t), wait: 0 })
  await cluster.all('ACL', 'SETUSER', 'default', '-time')

  await assert.rejects(redlock.acquire(uniqueKey(), 20_000, { shared: true, wait: 1000 }), /NOPERM/)
  assert.equal(redlock.stats().hasQuorum, true)
})

test('a key that the ACL denies causes no fallback, neither for its own calls, nor for a job, nor for other keys', async (t) => {
  const nodes = await addDocumentedUser(await startCluster(t))
  const redlock = await connectAllNodes(t, nodes, { fallback: createForbidden(t), wait: 0 })
  const isDenied = (error) => error instanceof QuorumUnavailableError && /NOPERM/.test(error.message)

  const calls = Array.from({ length: 10 }, () => [
    assert.rejects(redlock.acquire('report', 20_000), isDenied),
    redlock.withLock(uniqueKey('lock'), 20_000, () => {}, { wait: 60_000 }),
  ])
  await Promise.all(calls.flat())
  assert.equal(redlock.stats().degraded, false)

  // A job runs under the fallback's lock only if its claim fails with an outage.
  const claim = redlock[Symbol.for('quorlock.control')].claim('tick', 20_000, 20_000)
  await assert.rejects(claim, (error) => isDenied(error) && !isOutage(error))

  const warnings = captureWarnings(t, 'LEADER')
  redlock.runAsLeader('leader', 20_000, assert.fail)
  await waitFor(() => warnings.length > 0)
})

describe('with nodes that accept connections and never answer', () => {
  const cluster = useCluster(3)
  const pause = (t, servers) => {
    t.after(() => {
      for (const server of servers) server.resume()
    })
    for (const server of servers) server.pause()
  }

  test('the first call of a FallbackLock falls back after connectTimeout if the nodes never answer', async (t) => {
    pause(t, cluster.servers)
    const redlock = createRedlock(t, cluster.urls, { ...local, connectTimeout: 300, wait: 600_000 })
    const since = performance.now()
    assert.equal(await withTimeout(30_000, fallsBack(redlock)), true)
    assert.ok(performance.now() - since >= 250)
    assert.equal(await fallsBack(redlock), true)
  })

  test('a FallbackLock falls back without waiting for connectTimeout when connected nodes stop answering', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, {
      ...local,
      nodeTimeout: 1000,
      connectTimeout: 600_000,
      wait: 600_000,
    })
    pause(t, cluster.servers)
    assert.equal(await withTimeout(30_000, fallsBack(redlock)), true)
  })
})

test("a lock of the 'local' fallback excludes all instances and threads in the process that have the same nodes and prefix", async (t) => {
  const nodes = await getUnreachableUrls()
  const key = uniqueKey()
  const file = path.join(__dirname, 'fixtures', 'thread.js')
  const threads = [1, 2].map(() => new Worker(file, { workerData: { nodes, key } }))
  t.after(() => Promise.all(threads.map((thread) => thread.terminate())))
  const tryIn = async (thread) => {
    const answer = once(thread, 'message')
    thread.postMessage('try')
    return (await answer)[0]
  }
  const one = createRedlock(t, nodes, local)
  const other = createRedlock(t, [...nodes].reverse(), { ...local, maxTtl: 60_000 })
  const prefixed = createRedlock(t, nodes, { ...local, keyPrefix: 'other:' })

  const lock = await one.acquire(key, 60_000)
  assert.equal(lock.degraded, true)
  assert.equal(await other.tryAcquire(key, 1000), null)
  for (const thread of threads) assert.equal(await tryIn(thread), 'taken')
  assert.equal((await prefixed.tryAcquire(key, 60_000)).degraded, true)
  await lock.release()
  for (const thread of threads) assert.deepEqual(await tryIn(thread), { degraded: true })
  assert.ok(await other.tryAcquire(key, 1000))
})

describe('applications with different prefixes share a fallback', () => {
  const pg = usePostgres()
  const fallbacks = {
    Postgres: (t, namespace = 'quorlock') =>
      new PostgresLockProvider({ pool: openPool(t, pg.url), answerTimeout: 20_000, namespace }),
    'a Redlock': (t, keyPrefix) => createRedlock(t, 'memory:shared fallback', { keyPrefix }),
    'a sharded Redlock': (t, keyPrefix) => createRedlock(t, 'memory:shared fallback', { keyPrefix, sharded: true }),
  }

  for (const [where, openFallback] of Object.entries(fallbacks)) {
    const open = (t, keyPrefix, ownPrefix) => openWithNodesDown(t, { fallback: openFallback(t, ownPrefix), keyPrefix })

    test(`in ${where}, a lock excludes only the same prefix, and keeps the key that its caller gave`, async (t) => {
      const [shop, secondShop, blog] = await Promise.all(['shop:', 'shop:', 'blog:'].map((prefix) => open(t, prefix)))
      const key = `{${uniqueKey()}}`.padEnd(512, 'x')
      const keys = [key, key.slice(0, 50)]

      assert.equal((await shop.acquire(key, 20_000)).key, key)
      assert.equal((await blog.tryAcquire(key, 20_000))?.degraded, true)

      const error = await secondShop.acquire(keys, 20_000, { wait: 0 }).catch((reason) => reason)
      assert.deepEqual([error.code, error.key], ['ERR_LOCK_CONTENDED', keys])
      assert.doesNotMatch(error.detail + JSON.stringify(error.votes), /shop:/)
    })

    test(`${where} does not apply the same prefix twice`, async (t) => {
      const key = uniqueKey()
      await (await open(t, 'shop:', 'shop:')).acquire(key, 20_000)
      assert.equal(await openFallback(t, 'shop:').tryAcquire(key, 20_000), null)
    })
  }
})
