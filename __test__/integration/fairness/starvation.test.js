'use strict'

// Processes always want the same keys, or give up in the middle of the queue. Nobody starves, and more processes do not
// mean more commands for each lock.
// Cases from other projects: hashicorp/consul#7523, minio/minio#2629, ionelmc/python-redis-lock#71, apache/curator#600,
// mike-marcacci/node-redlock#37

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { NO_POLL, lockByHand } = require('../../faults/fault')
const { checkHistory, readHistory } = require('../../helpers/history-checker')
const { useCluster } = require('../../../testbed/cluster')
const { peers } = require('../../../testbed/peers')
const { connectIoredis } = require('../../helpers/peers')
const { uniqueKey } = require('../../helpers/quorlock')
const { Recorder, createHistoryDir } = require('../../helpers/history-recorder')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const {
  SOON,
  TTL,
  createExclusiveCallback,
  countCommands,
  enqueueWaiters,
  assertLeftoversExpire,
  repeatCallsUntil,
  connectInstances,
  waitUntilQueued,
  sum,
} = require('./helpers')

const LONG_WAIT = Object.freeze({ wait: 3 * SOON })
const cluster = useCluster(3)

test('sixteen waiting processes get the lock in roughly the order in which they asked for it', async (t) => {
  const [holding, ...redlocks] = await connectInstances(t, cluster.urls, 17)
  const key = uniqueKey()
  const holder = await holding.acquire(key, TTL)
  const served = []
  const calls = []
  for (const [i, redlock] of redlocks.entries()) {
    calls.push(redlock.withLock(key, TTL, () => served.push(i), LONG_WAIT))
    await waitUntilQueued(redlock)
  }
  await holder.release()
  await withTimeout(SOON, Promise.all(calls), 'all calls')
  const pairs = served.flatMap((i, at) => served.slice(at + 1).map((j) => i < j))
  const overtaken = pairs.filter((inOrder) => !inOrder).length
  t.diagnostic(`${overtaken} of ${pairs.length} pairs were served in the wrong order: ${served}`)
  // By chance, this would be half of them.
  assert.ok(overtaken <= pairs.length / 4, `the order was ${served}`)
})

test('nine waiting calls of one process get the lock in order, and a later call of another process does not have to wait for all nine', async (t) => {
  const [holding, busy, quiet] = await connectInstances(t, cluster.urls, 3)
  const key = uniqueKey()
  const holder = await holding.acquire(key, TTL)
  const served = []
  const call = (redlock, name) => redlock.withLock(key, TTL, () => served.push(name) && sleep(60), LONG_WAIT)

  const calls = Array.from({ length: 9 }, (_, i) => call(busy, i))
  await waitUntilQueued(busy)
  calls.push(call(quiet, 'late'))
  await waitUntilQueued(quiet)
  await holder.release()
  await withTimeout(SOON, Promise.all(calls), 'all calls')

  assert.notEqual(served.at(-1), 'late')
  assert.deepEqual(
    served.filter((name) => name !== 'late'),
    [0, 1, 2, 3, 4, 5, 6, 7, 8],
  )
})

test('eight waiting processes all get the lock after the lock of a crashed holder has expired', async (t) => {
  const redlocks = await connectInstances(t, cluster.urls, 8)
  const key = uniqueKey()
  await lockByHand(cluster.servers, key, 1000)
  const waitUntilServed = await enqueueWaiters(redlocks, key)
  await waitUntilServed()
  await assertLeftoversExpire(cluster)
})

test('listLocks() returns only the held lock, and not the eight processes that wait for it', async (t) => {
  const [holding, ...redlocks] = await connectInstances(t, cluster.urls, 9)
  const key = uniqueKey()
  const holder = await holding.acquire(key, TTL)
  const waitUntilServed = await enqueueWaiters(redlocks, key)
  const locks = await holding.listLocks(`${key}*`)
  assert.deepEqual(
    locks.map(({ id }) => id),
    [holder.id],
  )
  await holder.release()
  await waitUntilServed()
})

test('the remaining waiters get the lock after waiters in the middle of the queue are aborted or time out', async (t) => {
  const [holding, ...redlocks] = await connectInstances(t, cluster.urls, 10)
  const key = uniqueKey()
  const holder = await holding.acquire(key, TTL)
  const cancelled = new AbortController()
  const calls = []
  for (const [i, redlock] of redlocks.entries()) {
    const how = [{ signal: cancelled.signal }, { wait: 1000 }, {}][i % 3]
    calls.push(redlock.withLock(key, TTL, () => 'done', { ...LONG_WAIT, ...how }).catch((error) => error.code ?? error))
    await waitUntilQueued(redlock)
  }
  cancelled.abort('cancelled')
  const getOutcomes = (kind) => withTimeout(SOON, Promise.all(calls.filter((_, i) => i % 3 === kind)), 'the calls')
  assert.deepEqual(await getOutcomes(0), Array(3).fill('cancelled'))
  assert.deepEqual(await getOutcomes(1), Array(3).fill('ERR_LOCK_CONTENDED'))
  await holder.release()
  assert.deepEqual(await getOutcomes(2), Array(3).fill('done'))
  await assertLeftoversExpire(cluster)
})

test('the other waiters get the lock if the first in the queue is aborted just as the lock is released', async (t) => {
  const [holding, ...redlocks] = await connectInstances(t, cluster.urls, 4)
  for (let round = 0; round < 40; round++) {
    const key = uniqueKey()
    const holder = await holding.acquire(key, TTL)
    const cancelled = new AbortController()
    const calls = redlocks.map((redlock, i) => {
      const call = redlock.withLock(key, TTL, () => {}, { ...NO_POLL, signal: i === 0 ? cancelled.signal : undefined })
      return call.catch((error) => assert.equal(error, 'cancelled'))
    })
    await Promise.all(redlocks.map(waitUntilQueued))
    const released = holder.release()
    for (let turns = round; turns > 0; turns--) await new Promise(setImmediate)
    cancelled.abort('cancelled')
    await released
    await withTimeout(SOON, Promise.all(calls), `the calls of round ${round}`)
  }
  await assertLeftoversExpire(cluster)
})

/** Other lock clients. Each creates a function that tries once to lock a key, and resolves with a release function or undefined. */
const otherClients = {
  'redlock 5 beta': async (t) => {
    // With its own retries, the keys left by its failed attempts could block every client, including itself, forever.
    const redlock = new peers.redlock5.Redlock(await connectIoredis(t, cluster.urls), { retryCount: 0 })
    return async (key) => {
      const lock = await redlock.acquire([key], TTL).catch(() => undefined)
      return lock && (() => lock.release())
    }
  },
  'a client with SET NX PX': () => async (key) => {
    const value = uniqueKey('value')
    const script = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"
    const release = () => cluster.all('EVAL', script, 1, key, value)
    const answers = await cluster.all('SET', key, value, 'NX', 'PX', TTL)
    if (answers.filter((answer) => answer === 'OK').length > 1) return release
    await release()
    return undefined
  },
}

const TRIES = 2000

async function poll(take, key, callback) {
  for (let i = 0; i < TRIES; i++) {
    const release = await take(key)
    if (release) {
      await callback()
      return release()
    }
    await sleep(20 + 20 * Math.random())
  }
  throw new Error(`it did not have ${key} once in ${TRIES} tries`)
}

for (const [name, open] of Object.entries(otherClients)) {
  test(`nobody starves when four quorlock processes and ${name} keep competing for one key`, async (t) => {
    const redlocks = await connectInstances(t, cluster.urls, 4)
    const take = await open(t)
    const key = uniqueKey()
    const callback = createExclusiveCallback(5)
    const calls = redlocks.map((redlock) => () => redlock.withLock(key, TTL, callback, LONG_WAIT))
    await repeatCallsUntil(t, [...calls, () => poll(take, key, callback)], (done) => done.every((count) => count >= 5))
    await assertLeftoversExpire(cluster)
  })
}

test('no call starves when four processes mix exclusive, shared, semaphore and multi-key locks on the same keys', async (t) => {
  const folder = createHistoryDir(t)
  const [a, b, c] = ['a', 'b', 'c'].map(uniqueKey)
  const kinds = [
    [a],
    [b],
    [[a, b]],
    [[b, c]],
    [a, { shared: true }],
    [b, { shared: true }],
    [[a, b], { shared: true }],
    [c, { limit: 2 }],
  ]
  const calls = (await connectInstances(t, cluster.urls, 4)).flatMap((redlock, i) => {
    const recorder = new Recorder(folder, `process ${i}`)
    const callback = (how) => (lock) => recorder.section(lock, () => sleep(2), how)
    return kinds.map(
      ([key, how]) =>
        () =>
          redlock.withLock(key, TTL, callback(how), { ...LONG_WAIT, ...how }),
    )
  })
  await repeatCallsUntil(t, calls, (done) => done.every((count) => count >= 5))
  assert.deepEqual(checkHistory(readHistory(folder)).faults, [])
  await assertLeftoversExpire(cluster)
})

/**
 * Commands per acquisition. 20 to 35 are enough. If each release wakes all these processes, an acquisition costs over
 * 90.
 */
const MAX_COMMANDS = 60
const COUNT = 32
const ACQUISITIONS = 10

for (const [what, how] of [
  ['exclusive lock', {}],
  ['semaphore', { limit: 5 }],
  ['shared lock', { shared: true }],
]) {
  test(`${COUNT} processes that compete for one ${what} each get a fair share, at few Redis commands per acquisition`, async (t) => {
    const redlocks = await connectInstances(t, cluster.urls, COUNT)
    const key = uniqueKey()
    const callback = what === 'exclusive lock' ? createExclusiveCallback(5) : () => sleep(5)
    const calls = redlocks.map((redlock) => () => redlock.withLock(key, TTL, callback, { ...LONG_WAIT, ...how }))
    // Handshakes would count as commands, too.
    await waitFor(() => redlocks.every((redlock) => redlock.stats().nodes.every(({ state }) => state === 'up')))
    const before = await countCommands(cluster)
    const done = await repeatCallsUntil(t, calls, (counts) => sum(counts) >= ACQUISITIONS * COUNT)
    const cost = ((await countCommands(cluster)) - before) / sum(done)
    t.diagnostic(`${cost.toFixed(1)} commands per acquisition`)
    assert.ok(Math.min(...done) >= ACQUISITIONS / 2, `acquisitions per process: ${done}`)
    assert.ok(cost <= MAX_COMMANDS, `${cost} commands per acquisition`)
    await assertLeftoversExpire(cluster)
  })
}
