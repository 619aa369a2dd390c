'use strict'

// The event loop is blocked, or its process is stopped. The I/O thread renews locks and reads answers meanwhile, for
// up to a minute. The first statement after the pause can already tell whether a lock is still held.
// Cases from other projects: taskforcesh/bullmq#3056

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { needsSignals } = require('../../helpers/platform')
const { connectAllNodes, connectRedlock, createRedlock, overrideTiming, uniqueKey } = require('../../helpers/quorlock')
const { blockEventLoop, sleep, waitFor, withTimeout } = require('../../../testbed/wait')

/** Waits for the end of the turn, at which pending calls are sent. */
const waitUntilSent = () => new Promise(setImmediate)

describe('locks while the event loop is blocked', () => {
  const cluster = useCluster(3)

  /** One instance over memory, and one over Redis. */
  const connectBothBackends = (t) => Promise.all(['memory', cluster.urls].map((nodes) => connectRedlock(t, nodes)))

  test('when the event loop is blocked for twice the TTL, locks with renew: true stay held and locks without it expire', async (t) => {
    const redlocks = await connectBothBackends(t)
    const take = (options) => Promise.all(redlocks.map((redlock) => redlock.acquire(uniqueKey(), 1500, options)))
    const [renewed, plain] = [await take({ renew: true }), await take()]
    blockEventLoop(3000)
    for (const [i, lock] of renewed.entries()) {
      assert.deepEqual([lock.isHeld, plain[i].isHeld, plain[i].remaining], [true, false, 0])
      assert.ok(lock.remaining > 0 && lock.remaining <= 1500, String(lock.remaining))
      assert.equal(await lock.release(), 'released')
      assert.equal(await plain[i].release(), 'expired')
    }
  })

  test("auto-renewed locks are lost as 'stalled' when the event loop is blocked for longer than the internal stallLimit", async (t) => {
    overrideTiming(t, { stallLimit: 500 })
    const redlocks = await connectBothBackends(t)
    const reasons = []
    for (const redlock of redlocks) redlock.on('lost', ({ reason }) => reasons.push(reason))
    const locks = await Promise.all(redlocks.map((redlock) => redlock.acquire(uniqueKey(), 1500, { renew: true })))
    blockEventLoop(3000)
    for (const lock of locks) {
      const { isHeld, remaining } = lock
      assert.deepEqual([isHeld, remaining, lock.signal.aborted], [false, 0, true])
    }
    await waitFor(() => reasons.length === 2)
    assert.deepEqual(reasons, ['stalled', 'stalled'])
    for (const lock of locks) assert.equal(await lock.release(), 'expired')
  })

  test('auto-renewed locks survive many short blocks of the event loop, even if these add up to more than the internal stallLimit', async (t) => {
    overrideTiming(t, { stallLimit: 1000 })
    const redlocks = await connectBothBackends(t)
    const locks = await Promise.all(redlocks.map((redlock) => redlock.acquire(uniqueKey(), 1500, { renew: true })))
    const end = performance.now() + 3000
    while (performance.now() < end) {
      blockEventLoop(100)
      await sleep(1)
    }
    for (const lock of locks) assert.equal(lock.isHeld, true)
    for (const lock of locks) assert.equal(await lock.release(), 'released')
  })

  test(
    'acquire() tries again if its lock expires before a blocked event loop can deliver it',
    needsSignals,
    async (t) => {
      const redlock = await connectRedlock(t, cluster.urls)
      // Stopped until the block begins: a quick answer would arrive before it.
      for (const server of cluster.servers) server.pause()
      const acquiring = redlock.acquire(uniqueKey(), 1000, { wait: 20_000 })
      await Promise.resolve()
      for (const server of cluster.servers) server.resume()
      blockEventLoop(2500)
      const lock = await acquiring
      assert.ok(lock.attempts > 1, 'the first round came too late')
      assert.equal(lock.isHeld, true)
      assert.ok(lock.remaining > 0)
    },
  )

  test(
    'a suspended process loses its lock to another one, and sees the loss as soon as it resumes',
    needsSignals,
    async (t) => {
      const key = uniqueKey()
      const script = path.join(__dirname, 'fixtures', 'process.js')
      const child = new Child(script, { args: ['stopped', cluster.urls.join(), key] })
      t.after(() => child.stop())
      await child.message((message) => message === 'ready')
      const redlock = createRedlock(t, cluster.urls)
      assert.equal(await redlock.tryAcquire(`${key}:0`, 20_000), null)
      child.kill('SIGSTOP')
      // The child recognises a pause by a gap of more than 2.5 s.
      const [lock] = await Promise.all([redlock.acquire(`${key}:0`, 60_000, { wait: 60_000 }), sleep(3500)])
      child.kill('SIGCONT')
      const { isHeld, remaining, aborted, lost, release } = await child.message((message) => message.lost)
      assert.deepEqual({ isHeld, remaining, aborted }, { isHeld: false, remaining: 0, aborted: true })
      assert.match(release, /^(expired|unknown)$/) // unknown if the nodes are slow to answer
      assert.equal(lost.length, 1)
      assert.equal(lock.isHeld, true)
      assert.equal(await lock.release(), 'released')
      await withTimeout(10_000, child.ended, 'the process')
    },
  )
})

describe('answers while the event loop is blocked', () => {
  const cluster = useCluster(3)

  test('acquire() and release() do not time out when the event loop is blocked for longer than nodeTimeout', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, { nodeTimeout: 1000 })
    for (let i = 0; i < 2; i += 1) {
      const acquiring = redlock.acquire(uniqueKey(), 30_000, { wait: 0 })
      await waitUntilSent()
      blockEventLoop(1200)
      const lock = await acquiring
      const released = lock.release()
      await waitUntilSent()
      blockEventLoop(1200)
      assert.equal(await released, 'released')
    }
  })

  test(
    'all calls succeed when a paused node resumes, even if their requests overflowed the socket buffer',
    needsSignals,
    async (t) => {
      const [server] = cluster.servers
      const settings = { nodeTimeout: 60_000, connectTimeout: 60_000, maxTtl: 600_000 }
      const redlock = await connectAllNodes(t, server.url, settings)
      server.pause()
      t.after(() => server.resume())
      // 20 MB in all.
      const name = 'x'.repeat(480)
      const acquiring = []
      for (let i = 0; i < 40; i += 1) {
        for (let j = 0; j < 1000; j += 1)
          acquiring.push(redlock.acquire(`${name}:${i}:${j}`, 600_000, { wait: 60_000 }))
        await new Promise((resolve) => setImmediate(resolve))
      }
      server.resume()
      const locks = await Promise.all(acquiring)
      const results = await Promise.all(locks.map((lock) => lock.release()))
      assert.ok(results.every((result) => result === 'released'))
      await waitFor(async () => (await server.command('KEYS', `${name}*`)).length === 0)
    },
  )
})
