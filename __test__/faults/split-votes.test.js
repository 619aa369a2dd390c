'use strict'

// Three processes try a free key at the same moment, and each is closest to a different server. Each process therefore
// wins one vote and loses two. Although nobody has won the lock, one of them must still do the work.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { setTimeout: sleep } = require('node:timers/promises')
const { lockByHand, startCluster } = require('./fault')
const {
  connectAllNodes,
  uniqueKey,
  FallbackLock,
  LockContendedError,
  QuorumUnavailableError,
} = require('../helpers/quorlock')
const { TcpProxy } = require('../../testbed/proxy')
const { blockEventLoop, waitFor, withTimeout } = require('../../testbed/wait')

const TICKS = 100
const TTL = 60_000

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
    const { promise: areSkipped, resolve: othersSkipped } = Promise.withResolvers()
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

/** Each of these resolves with something falsy, or rejects with a `LockContendedError`, if it is refused. */
const IMPATIENT_CALLS = {
  'tryAcquire()': (redlock, key) => redlock.tryAcquire(key, TTL),
  'tryAcquire() for several keys': (redlock, key) => redlock.tryAcquire([key, `${key}:2`], TTL),
  'tryAcquire() with a short wait': (redlock, key) => redlock.tryAcquire(key, TTL, { wait: 1 }),
  'createLock().tryAcquire()': (redlock, key) => redlock.createLock(key, { ttl: TTL }).tryAcquire(),
  'acquire() with wait: 0': (redlock, key) => redlock.acquire(key, TTL, { wait: 0 }),
  'acquire() with a short wait': (redlock, key) => redlock.acquire(key, TTL, { wait: 1 }),
  'acquire() with a wait of a few round trips': (redlock, key) => redlock.acquire(key, TTL, { wait: 50 }),
  'withLock() with wait: 0': (redlock, key) => redlock.withLock(key, TTL, () => true, { wait: 0, holdForTtl: true }),
  'batch() with wait: 0': (redlock, key) => redlock.batch(key, TTL, () => [true], { wait: 0, holdForTtl: true })(),
}

/** On a very busy machine, a call may run out of overtime. It then says that it does not know, which is no refusal. */
async function getOutcome(call) {
  try {
    return (await call) ? 'won' : 'refused'
  } catch (error) {
    if (error instanceof LockContendedError) return 'refused'
    if (error instanceof QuorumUnavailableError) return 'unknown'
    throw error
  }
}

test('simultaneous calls that cannot wait are refused only if one of them gets the lock', async (t) => {
  const all = await connectInstances(t, await startCluster(t), 4)

  for (const [name, call] of Object.entries(IMPATIENT_CALLS)) {
    await t.test(name, async () => {
      const ticks = []
      while (ticks.length < 10) {
        const key = uniqueKey()
        const outcomes = await Promise.all(all.map((redlock) => getOutcome(call(redlock, key))))
        ticks.push(outcomes.sort().join())
      }

      const isWrong = (tick) => tick.includes('won,won') || (tick.includes('refused') && !tick.includes('won'))
      assert.deepEqual(ticks.filter(isWrong), [])
      assert.ok(ticks.includes('refused,refused,won'), ticks.join('; '))
    })
  }
})

/** Leaves the key with two dead holders on one server each, so that every vote is split until they expire. */
async function splitVotes({ servers }, key) {
  await Promise.all(['a', 'b'].map((digit, i) => servers[i].command('SET', key, digit.repeat(32), 'PX', TTL)))
  return key
}

test('while the votes stay split', { concurrency: true }, async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls)
  const isUndecided = { code: 'ERR_QUORUM_UNAVAILABLE', message: /the votes were split/ }

  const rejectsAsUndecided = (name, options) =>
    t.test(`tryAcquire() for ${name} rejects instead of resolving with null`, async () => {
      const key = await splitVotes(cluster, uniqueKey())
      await lockByHand(cluster.servers, `${key}:quorlock:permit:1`)
      await assert.rejects(redlock.tryAcquire(key, TTL, { wait: 0, ...options }), isUndecided)
    })

  await Promise.all([
    rejectsAsUndecided('a mutex', {}),
    rejectsAsUndecided('a shared lock', { shared: true }),
    rejectsAsUndecided('the last permit', { limit: 2 }),

    t.test('retryCount: 0 makes one attempt', async () => {
      const key = await splitVotes(cluster, uniqueKey())
      await assert.rejects(redlock.acquire(key, TTL, { retryCount: 0 }), { code: 'ERR_LOCK_CONTENDED', attempts: 1 })
      assert.equal(await redlock.tryAcquire(key, TTL, { retryCount: 0 }), null)
    }),

    t.test('a wait that ends without a holder in sight does not report one', async () => {
      const key = await splitVotes(cluster, uniqueKey())
      await assert.rejects(redlock.acquire(key, TTL, { wait: 500 }), isUndecided)
    }),

    t.test('a try-lock in a fallback does not skip its work either', async (t) => {
      const down = await startCluster(t, 1)
      const primary = await connectAllNodes(t, down.urls, { wait: 0 })
      const falling = new FallbackLock(primary, await connectAllNodes(t, cluster.urls))
      await down.servers[0].stop()

      const key = await splitVotes(cluster, uniqueKey())
      await assert.rejects(falling.tryWithLock(key, TTL, assert.fail), QuorumUnavailableError)
    }),
  ])
})

test('tryAcquire() needs one attempt for a held key with one server down, and for an outage', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = uniqueKey()
  await lockByHand(cluster.servers, key)

  await cluster.servers[0].stop()
  assert.equal(await redlock.tryAcquire(key, TTL), null)
  await assert.rejects(redlock.acquire(key, TTL, { wait: 0 }), { code: 'ERR_LOCK_CONTENDED', attempts: 1 })

  await cluster.servers[1].stop()
  await waitFor(() => !redlock.stats().hasQuorum)
  await assert.rejects(redlock.tryAcquire(key, TTL), { code: 'ERR_QUORUM_UNAVAILABLE', attempts: 1 })
})

test('tryAcquire() resolves with null if the server that is down had the other copy of a lock', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = uniqueKey()
  await lockByHand(cluster.servers.slice(0, 2), key)

  await cluster.servers[0].stop()
  assert.equal(await redlock.tryAcquire(key, TTL), null)

  // These also get in each other's way, on the server where the key is free.
  const results = await Promise.all(Array.from({ length: 20 }, () => redlock.tryAcquire(key, TTL)))
  assert.deepEqual(results, Array(20).fill(null))
})

test('tryAcquire() tries again if its grant has expired while the event loop was blocked', async (t) => {
  const redlock = await connectAllNodes(t, 'memory:expired-grant')
  const trying = redlock.tryAcquire(uniqueKey(), 100)
  blockEventLoop(200)
  assert.notEqual(await trying, null)
})

test('a stream of try-locks does not multiply its attempts while the votes stay split', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls)
  const key = await splitVotes(cluster, uniqueKey())
  const countAttempts = async () => {
    const stats = await cluster.servers[0].command('INFO', 'commandstats')
    return Number(/cmdstat_pttl:calls=(\d+)/.exec(stats)?.[1] ?? 0)
  }

  const calls = []
  while (calls.length < 200) {
    calls.push(getOutcome(redlock.tryAcquire(key, TTL, { wait: 0 })))
    await sleep(2)
  }
  assert.deepEqual(new Set(await Promise.all(calls)), new Set(['unknown']))

  const attempts = await countAttempts()
  assert.ok(attempts > 0 && attempts < 2 * calls.length, `${attempts} attempts`)
  const { contended, timedOut } = redlock.stats()
  assert.deepEqual({ contended, timedOut }, { contended: calls.length, timedOut: calls.length })
})

test('calls that are aborted beside a try-lock in overtime do not end it', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls)
  const busy = await redlock.acquire(uniqueKey(), TTL)
  const keys = Array.from({ length: 50 }, () => uniqueKey())
  await Promise.all(keys.map((key) => lockByHand(cluster.servers.slice(0, 2), key)))
  await cluster.servers[0].stop()
  await waitFor(() => redlock.stats().nodes[0].state === 'down')

  const tries = keys.map((key) => redlock.tryAcquire(key, TTL))
  for (let round = 0; round < 5; round += 1) {
    const client = new AbortController()
    const waiters = keys.map(() => redlock.acquire(busy.key, TTL, { signal: client.signal }))
    await new Promise(setImmediate)
    blockEventLoop(15)
    client.abort()
    await Promise.allSettled(waiters)
  }

  assert.deepEqual(await Promise.all(tries), Array(keys.length).fill(null))
})

test('a waiter reports a busy key although an ACL keeps the nodes from naming its holder', async (t) => {
  const cluster = await startCluster(t)
  const key = uniqueKey()
  await lockByHand(cluster.servers, key)
  await Promise.all(cluster.servers.map((server) => server.command('ACL', 'SETUSER', 'default', '-getrange')))

  const redlock = await connectAllNodes(t, cluster.urls)
  await assert.rejects(redlock.acquire(key, TTL, { wait: 100 }), LockContendedError)
})
