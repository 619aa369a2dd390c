'use strict'

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const path = require('node:path')
const { useCluster, startProxies, getUrls } = require('../../../testbed/cluster')
const { Child } = require('../../../testbed/child')
const { peers, createUniversalAdapters, loadPeer } = require('../../../testbed/peers')
const { assertDefect, connectIoredis } = require('../../helpers/peers')
const { connectRedlock, uniqueKey, LockLostError } = require('../../helpers/quorlock')
const { measureCall, waitFor, withTimeout } = require('../../../testbed/wait')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const cluster = useCluster(3)

// Loading a library blocks the event loop, which would use up the locks of the tests that are already running.
for (const { name } of Object.values(peers)) loadPeer(name)
loadPeer('ioredis')

const faults = {
  'refuse connections': (nodes) => Promise.all(nodes.map((node) => node.refuse())),
  hang: async (nodes) => {
    for (const node of nodes) node.halfOpen()
  },
}

// The signal must abort before another client can get the lock, even if no node answers.
describe('the signal of a lost lock', SIDE_BY_SIDE, () => {
  const TTL = 1000

  /** Resolves when `isOver()`, or 2 s after the end of the lock. */
  const waitPastExpiry = (end, isOver) =>
    waitFor(() => isOver() || performance.now() > end + 2000, { deadline: 20_000 })

  /** How many ms after the end of the lock the signal of a peer aborts. Infinity after more than 2 s. */
  async function measureAbortDelay(t, using, fault, triesLeft = 10) {
    const nodes = await startProxies(t, cluster)
    const clients = await connectIoredis(t, getUrls(nodes), { enableOfflineQueue: false })
    return new Promise((resolve, reject) => {
      const calledAt = performance.now()
      using(clients, async (signal) => {
        // The peers run the callback even if a stall has used up the lock, which leaves no renewal for the fault to hit.
        const hasStalled = performance.now() - calledAt > TTL / 2
        if (hasStalled && triesLeft > 0) return resolve(measureAbortDelay(t, using, fault, triesLeft - 1))

        const end = performance.now() + TTL
        signal.addEventListener('abort', () => resolve(performance.now() - end), { once: true })
        await fault(nodes)
        await waitPastExpiry(end, () => signal.aborted)
        resolve(Number.POSITIVE_INFINITY)
      }).catch(reject)
    })
  }

  const describeDelay = (late) =>
    Number.isFinite(late)
      ? `aborted ${Math.round(late)} ms after the end of the lock`
      : 'not aborted 2,000 ms after that end'

  for (const peer of [peers.redlock5, peers.sesamecare]) {
    const using = (clients, fn) => {
      const redlock = new peer.Redlock(clients)
      return redlock.using([uniqueKey()], TTL, { automaticExtensionThreshold: 500 }, async (signal) => {
        await fn(signal)
        // Otherwise its release of the lost lock would try again for seconds.
        redlock.settings = { ...redlock.settings, retryCount: 0 }
      })
    }

    test(`${peer.name} aborts its signal only after the lock has expired when the Redis servers refuse connections`, async (t) => {
      const late = await measureAbortDelay(t, using, faults['refuse connections'])
      assertDefect(t, peer, { fails: late > 300, seen: describeDelay(late) })
    })

    test(`${peer.name} does not abort the signal of an expired lock when the Redis servers hang`, async (t) => {
      const late = await measureAbortDelay(t, using, faults.hang)
      assertDefect(t, peer, { fails: late === Number.POSITIVE_INFINITY, seen: describeDelay(late) })
    })
  }

  for (const [name, fault] of Object.entries(faults)) {
    test(`redlock-universal aborts its signal only after the lock has expired when the Redis servers ${name}`, async (t) => {
      const using = (clients, fn) => {
        const { createRedlock } = peers.universal.api
        return createRedlock({ adapters: createUniversalAdapters(clients), key: uniqueKey(), ttl: TTL }).using(fn)
      }
      const late = await measureAbortDelay(t, using, fault)
      assertDefect(t, peers.universal, { fails: late > 300, seen: describeDelay(late) })
    })

    test(`redis-semaphore still reports an expired lock as acquired when the Redis servers ${name}`, async (t) => {
      const nodes = await startProxies(t, cluster)
      const { RedlockMutex } = peers.semaphore.api
      let isLost = false
      const mutex = new RedlockMutex(await connectIoredis(t, getUrls(nodes)), uniqueKey(), {
        lockTimeout: TTL,
        onLockLost: () => {
          isLost = true
        },
      })
      await mutex.acquire()
      const end = performance.now() + TTL
      await fault(nodes)
      await waitPastExpiry(end, () => isLost)
      const { isAcquired } = mutex
      mutex.stopRefresh()
      const seen = `2,000 ms after the end of the lock: isAcquired is ${isAcquired}, onLockLost ${isLost ? 'ran' : 'did not run'}`
      assertDefect(t, peers.semaphore, { fails: isAcquired && !isLost, seen })
    })
  }

  for (const [name, fault] of Object.entries(faults)) {
    test(`quorlock aborts the lock's signal when the lock expires because the Redis servers ${name}`, async (t) => {
      const nodes = await startProxies(t, cluster)
      const redlock = await connectRedlock(t, getUrls(nodes), { wait: 30_000 })
      const lost = []
      redlock.on('lost', (event) => lost.push(event))
      const key = uniqueKey()
      await redlock.withLock(key, TTL, async (lock) => {
        const { signal } = lock
        const fired = new Promise((resolve) => signal.addEventListener('abort', () => resolve(performance.now())))
        await fault(nodes)
        const faultAt = performance.now()
        const at = await withTimeout(TTL * 10, fired, 'the abort')
        // There may have been a renewal just before the fault.
        assert.ok(at - faultAt < TTL + 1000, `aborted ${at - faultAt} ms after the fault, with a ttl of ${TTL} ms`)
        assert.ok(signal.reason instanceof LockLostError, String(signal.reason))
        assert.equal(lock.isHeld, false)
        assert.equal(lock.remaining, 0)
      })
      assert.deepEqual(
        lost.map((event) => event.key),
        [key],
      )
    })
  }
})

class OutOfStock extends Error {}

// The result or error of the user's function must pass, even if the lock is lost and its release fails.
describe('the result of the function', SIDE_BY_SIDE, () => {
  for (const peer of [peers.redlock5, peers.sesamecare]) {
    test(`${peer.name} replaces the callback's error with its own when the lock was lost`, async (t) => {
      const key = uniqueKey()
      const redlock = new peer.Redlock(await connectIoredis(t, cluster.urls))
      const mine = new OutOfStock('no item left')
      const { error, ms } = await measureCall(() =>
        redlock.using([key], 5000, async () => {
          await cluster.all('DEL', key)
          throw mine
        }),
      )
      assertDefect(t, peer, { fails: error !== mine, seen: `after ${Math.round(ms)} ms: ${error.message}` })
    })

    test(`${peer.name} rejects instead of returning the callback's result when the lock was lost`, async (t) => {
      const key = uniqueKey()
      const redlock = new peer.Redlock(await connectIoredis(t, cluster.urls))
      const { value, error } = await measureCall(() =>
        redlock.using([key], 5000, async () => {
          await cluster.all('DEL', key)
          return 'order 7'
        }),
      )
      assertDefect(t, peer, { fails: value !== 'order 7', seen: `instead of the result: ${error?.message}` })
    })
  }

  test("quorlock rejects with the callback's own error even when the lock was lost", async (t) => {
    const key = uniqueKey()
    const redlock = await connectRedlock(t, cluster.urls)
    for (const mine of [new OutOfStock('no item left'), 'a string', undefined]) {
      const outcome = await redlock
        .withLock(key, 5000, async () => {
          await cluster.all('DEL', key)
          throw mine
        })
        .then(
          () => assert.fail('it threw'),
          (error) => ({ error }),
        )
      assert.equal(outcome.error, mine)
    }
  })

  test("quorlock returns the callback's result even when the lock was lost", async (t) => {
    const key = uniqueKey()
    const redlock = await connectRedlock(t, cluster.urls)
    const order = { id: 7 }
    const outcome = await redlock.withLock(key, 5000, async () => {
      await cluster.all('DEL', key)
      return order
    })
    assert.equal(outcome, order)
  })
})

// The release of an expired lock is no error. One round is enough.
describe('the release of an expired lock', SIDE_BY_SIDE, () => {
  const waitUntilExpired = (key) => waitFor(async () => (await cluster.countHolding(key)) === 0)

  for (const peer of [peers.redlock5, peers.sesamecare]) {
    test(`${peer.name} retries for over a second and then rejects when it releases an expired lock`, async (t) => {
      const key = uniqueKey()
      const redlock = new peer.Redlock(await connectIoredis(t, cluster.urls))
      const lock = await redlock.acquire([key], 100)
      await waitUntilExpired(key)
      const { error, ms } = await measureCall(() => lock.release())
      assertDefect(t, peer, {
        fails: error?.name === 'ExecutionError' && ms > 1000,
        seen: `after ${Math.round(ms)} ms: ${error?.message ?? 'released'}`,
      })
    })
  }

  test("quorlock resolves promptly with 'expired' when it releases an expired lock", async (t) => {
    const key = uniqueKey()
    const redlock = await connectRedlock(t, cluster.urls, { retryCount: 50 })
    const lock = await redlock.acquire(key, 1000, { wait: 30_000 })
    await waitUntilExpired(key)
    const { value, ms } = await measureCall(() => lock.release())
    assert.equal(value, 'expired')
    assert.ok(ms < 1000, `took ${ms} ms`)
    assert.equal(await lock.release(), 'expired')
  })
})

// A lost lock must not end the process.
describe('the process after a loss', SIDE_BY_SIDE, () => {
  /** Runs a fixture until it holds the lock, deletes its key, and waits for the end of the process. */
  async function runAndLoseLock(t, script) {
    const child = new Child(path.join(__dirname, 'fixtures', script), { args: [cluster.urls[0], uniqueKey()] })
    t.after(() => child.stop())
    const { redisKey } = await child.message((message) => message.redisKey)
    await cluster.servers[0].command('DEL', redisKey)
    return child.ended
  }

  test('redis-semaphore crashes the process when a lock is lost', async (t) => {
    const { code, stderr } = await runAndLoseLock(t, 'semaphore-holder.cjs')
    const reason = stderr.match(/Lost mutex for key[^\n]*/)?.[0]
    assertDefect(t, peers.semaphore, {
      fails: code !== 0 && reason !== undefined,
      seen: `exit code ${code}, ${reason}`,
    })
  })

  test('quorlock keeps the process running when a lock is lost', async (t) => {
    const { code, stdout, stderr } = await runAndLoseLock(t, 'quorlock-holder.cjs')
    assert.deepEqual({ code, stdout }, { code: 0, stdout: 'lost\n' })
    assert.match(stderr, /^.*\[QUORLOCK_LOST\].*\n.*--trace-warnings.*\n$/)
  })
})
