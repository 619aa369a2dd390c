'use strict'

// Cases that the random histories do not cover: the caller's context, a blocked event loop, calls that end at the same moment, and what
// the nodes report.

const { test } = require('node:test')
const events = require('node:events')
const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const {
  connectAllNodes,
  connectRedlock,
  AS_OTHER_PROCESS,
  getLeftoverKeys,
  createRedlock,
  overrideTiming,
  uniqueKey,
  LockContendedError,
  LockLostError,
  Redlock,
  RedlockClosedError,
} = require('../quorlock')
const { blockEventLoop, sleep, measureCall, waitFor, withTimeout } = require('../../../../testbed/wait')

const WAIT = { wait: 60_000 }
const SHARED = { ...WAIT, shared: true }

module.exports = (backend) => {
  test('the stack trace of an error from acquire() includes the calling function', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    await redlock.acquire(key, 5000)
    async function placeOrder() {
      return await redlock.acquire(key, 20_000, { wait: 0 })
    }
    await assert.rejects(placeOrder(), (error) => error.stack.includes('placeOrder'))
  })

  test('acquire() treats a key that is listed several times as one key', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire([key, key, key], 5000)
    assert.equal(lock.isHeld, true)
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    assert.equal(await lock.release(), 'released')
  })

  test('a withLock() callback and its caller keep their AsyncLocalStorage context', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const storage = new AsyncLocalStorage()
    const key = uniqueKey()
    const seen = await Promise.all(
      [1, 2, 3].map((request) =>
        storage.run({ request }, async () => {
          const inside = await redlock.withLock(
            key,
            5000,
            async () => {
              const first = storage.getStore()
              await sleep(5)
              return [first, storage.getStore()]
            },
            { wait: 20_000 },
          )
          const lock = await redlock.acquire(`${key}:${request}`, 5000)
          return [...inside, storage.getStore(), await lock.release().then(() => storage.getStore())]
        }),
      ),
    )
    for (const [i, stores] of seen.entries()) assert.deepEqual(stores, Array(4).fill({ request: i + 1 }))
  })

  test('a withLock() callback can release its lock early and then acquire the same key again', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const value = await redlock.withLock(key, 5000, async (lock) => {
      assert.equal(await lock.release(), 'released')
      const again = await redlock.acquire(key, 5000, { wait: 5000 })
      await again.release()
      return 'done'
    })
    assert.equal(value, 'done')
  })

  for (const throwIfLost of [false, true]) {
    test(`withLock() ${throwIfLost ? 'with throwIfLost rejects' : 'returns the result'} if the callback releases a lock that has already expired`, async (t) => {
      const redlock = createRedlock(t, backend.nodes)
      const callback = async (lock) => {
        blockEventLoop(600) // the package learns of the loss only after the release
        assert.equal(await lock.release(), 'expired')
        return 'mine'
      }
      const done = redlock.withLock(uniqueKey(), 400, callback, { renew: false, throwIfLost })
      if (!throwIfLost) assert.equal(await done, 'mine')
      else await assert.rejects(done, (error) => error instanceof LockLostError && error.result === 'mine')
    })
  }

  test('a nested withLock() for the same key times out with an error that says locks are not reentrant', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const [a, b] = [uniqueKey(), uniqueKey()]
    await redlock.withLock([a, b], 5000, async (lock) => {
      const again = redlock.withLock(a, 5000, assert.fail, { wait: 100 })
      await assert.rejects(again, (error) => {
        assert.ok(error instanceof LockContendedError, String(error))
        assert.match(error.message, /: held by (\S+ \(this process\)|this process) .*\. Locks are not reentrant/)
        return true
      })
      assert.equal(await redlock.tryAcquire([uniqueKey(), b], 20_000), null)
      assert.equal(lock.isHeld, true)
    })
  })

  test('tryAcquire() ignores the default wait of the instance, and waits only if the call sets wait or retryCount', async (t) => {
    const redlock = createRedlock(t, backend.nodes, WAIT)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    const timeRefusal = async (options) => {
      const { value, error, ms } = await measureCall(() => redlock.tryAcquire(key, 20_000, options))
      assert.equal(value, null, String(error))
      return ms
    }
    for (const options of [undefined, {}, { retryDelay: 20 }, { wait: 0 }])
      assert.ok((await timeRefusal(options)) < 15_000)
    assert.ok((await timeRefusal({ wait: 300 })) >= 295)
    assert.ok((await timeRefusal({ retryCount: 1, retryDelay: 300 })) >= 295)
    const waiting = redlock.tryAcquire(key, 20_000, WAIT)
    await waitFor(() => redlock.stats().waiting === 1)
    await lock.release()
    assert.equal((await waiting).isHeld, true)
  })

  test('a lock acquired with renew and its own maxHold is renewed automatically', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lock = await redlock.acquire(uniqueKey(), 2000, { renew: true, maxHold: 60_000 })
    await waitFor(() => redlock.stats().extended > 0)
    assert.equal(await lock.release(), 'released')
  })

  test('isLocked() reports whether another instance holds a key, for exclusive locks, semaphores and shared locks', async (t) => {
    const [redlock, other] = await Promise.all([
      createRedlock(t, backend.nodes, { fencing: false }),
      connectAllNodes(t, backend.nodes, AS_OTHER_PROCESS),
    ])
    for (const options of [{}, { limit: 3 }, { shared: true }]) {
      const key = uniqueKey()
      assert.equal(await other.isLocked(key), false)
      const first = await redlock.acquire(key, 60_000, options)
      const last = Object.keys(options).length === 0 ? first : await redlock.acquire(key, 60_000, options)
      if (last !== first) await first.release()
      assert.equal(await other.isLocked(key), last.permit === 0, 'without a limit, it checks one permit')
      assert.equal(await other.isLocked(key, { limit: options.limit }), true, JSON.stringify(options))
      await last.release()
      await waitFor(async () => !(await other.isLocked(key, { limit: options.limit })))
    }
  })

  test("events.once() from node:events resolves with the 'lost' event of a Redlock", async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lost = events.once(redlock, 'lost')
    const { key } = await redlock.acquire(uniqueKey(), 1000)
    await waitFor(() => redlock.stats().lost > 0)
    assert.equal((await lost)[0].key, key)
  })

  test("a once() listener receives only the first 'lost' event, and an on() listener receives all until off()", async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const heard = []
    const listener = ({ key }) => heard.push(key)
    redlock.on('lost', listener).once('lost', () => heard.push('once'))
    const acquireAndLetExpire = async (key) => {
      const lock = await redlock.acquire(key, 100)
      await waitFor(() => lock.signal.aborted)
    }
    await acquireAndLetExpire('first')
    await acquireAndLetExpire('second')
    redlock.off('lost', listener)
    await acquireAndLetExpire('third')
    assert.deepEqual(heard, ['first', 'once', 'second'])
  })

  test('acquire() with retryCount gives up only after the sum of its retry delays has passed', async (t) => {
    const key = uniqueKey()
    const other = await connectRedlock(t, backend.nodes)
    await createRedlock(t, backend.nodes, AS_OTHER_PROCESS).acquire(key, 60_000)
    for (const [retryCount, sum] of Object.entries([0, 200, 600])) {
      const { error, ms } = await measureCall(() =>
        other.acquire(key, 20_000, { retryDelay: 200, retryCount: Number(retryCount) }),
      )
      assert.ok(error instanceof LockContendedError)
      assert.ok(ms >= sum - 2 && ms < 30_000, `${ms} ms for ${retryCount} delays`)
    }
  })

  test("when 72 locks are released at once, only the one that had expired reports 'expired'", async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    await redlock.connect()
    const base = uniqueKey('mixed')
    const short = await redlock.acquire(`${base}:short`, 2000)
    const locks = await Promise.all(Array.from({ length: 70 }, (_, i) => redlock.acquire(`${base}:${i}`, 30_000)))
    const several = await redlock.acquire([`${base}:x`, `${base}:y`], 30_000)
    await waitFor(() => !short.isHeld)
    const other = await redlock.acquire(`${base}:short`, 30_000)
    const results = await Promise.all([...locks, short, several].map((lock) => lock.release()))
    assert.deepEqual(results.slice(-2), ['expired', 'released'])
    assert.deepEqual(new Set(results.slice(0, -2)), new Set(['released']))
    assert.equal(other.isHeld, true)
    for (const server of backend.servers) {
      await waitFor(async () => (await getLeftoverKeys(server, `${base}*`)).join() === `${base}:short`)
    }
    assert.equal(await other.release(), 'released')
  })

  test('stats() lists every node with a unique name, its state and its round-trip times', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    await redlock.connect()
    const lock = await redlock.acquire(uniqueKey(), 5000)
    await lock.release()
    await waitFor(() => redlock.stats().nodes.every((node) => node.state === 'up'))
    const { nodes } = redlock.stats()
    assert.equal(nodes.length, backend.count)
    assert.equal(new Set(nodes.map((node) => node.name)).size, backend.count)
    for (const node of nodes) {
      assert.equal(node.error, undefined)
      assert.ok(node.rtt.p50 >= 0 && node.rtt.p99 >= node.rtt.p50, JSON.stringify(node))
    }
  })

  test('inspectLock() reports the id and remaining time of a held lock on each node, without releasing the lock', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes)
    const other = await connectAllNodes(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
    for (const instance of [redlock, other]) {
      // A quorum of the nodes is enough for the grant. The others store the key later.
      await waitFor(async () => (await instance.inspectLock(key)).every((node) => node.held))
      for (const node of await instance.inspectLock(key)) {
        assert.equal(node.id, lock.id)
        assert.ok(node.remaining > 40_000 && node.remaining <= 60_050, String(node.remaining))
      }
    }
    assert.equal(await lock.release(), 'released')
  })

  test('a writer never overlaps with readers, and is not starved by 12 readers that keep taking shared locks', async (t) => {
    const instances = await Promise.all(
      [{}, AS_OTHER_PROCESS].map((more) => connectAllNodes(t, backend.nodes, { fencing: false, ...more })),
    )
    const key = uniqueKey()
    let [sharing, most, alone, isOver] = [0, 0, false, false]
    const share = async () => {
      assert.equal(alone, false, 'overlaps an exclusive callback')
      sharing += 1
      most = Math.max(most, sharing)
      await sleep(5)
      sharing -= 1
    }
    const exclude = async () => {
      assert.deepEqual([sharing, alone], [0, false])
      alone = true
      await sleep(2)
      alone = false
    }
    const readers = Array.from({ length: 12 }, async (_, i) => {
      while (!isOver) await instances[i % 2].withLock(key, 20_000, share, SHARED)
    })
    await waitFor(() => most > 1)
    for (let i = 0; i < 10; i += 1) await instances[i % 2].withLock(key, 20_000, exclude, { wait: 20_000 })
    isOver = true
    await withTimeout(60_000, Promise.all(readers), 'the last reader')
  })

  test('Redlock.fromEnv() connects to the nodes that the environment variables name', async (t) => {
    const urls = [backend.nodes].flat()
    const environments = [{ QUORLOCK_NODES: urls.join(',') }]
    if (backend.hasServers) {
      const numbered = backend.servers.flatMap(({ port }, i) => [
        [`REDIS_NODE${i + 1}_HOST`, '127.0.0.1'],
        [`REDIS_NODE${i + 1}_PORT`, String(port)],
      ])
      environments.push(Object.fromEntries(numbered))
    }
    for (const env of environments) {
      const redlock = Redlock.fromEnv(env, { nodeTimeout: 5000, keyPrefix: backend.keyPrefix })
      t.after(() => redlock.close({ timeout: 0 }))
      const key = uniqueKey()
      await redlock.acquire(key, 5000)
      assert.equal(await createRedlock(t, backend.nodes).tryAcquire(key, 20_000), null)
    }
  })

  test('if `deferRelease` throws, tryWithLock() rejects with that error and does not run the callback', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const failure = new LockContendedError('no transaction') // no reason to skip
    const deferRelease = () => {
      throw failure
    }
    const call = redlock.tryWithLock(uniqueKey(), 5000, assert.fail, { deferRelease })
    await assert.rejects(call, (error) => error === failure)
    assert.equal(redlock.stats().held, 0)
  })

  test('withLock() and acquire() reject invalid combinations of limit, shared, holdForTtl and fencing', async (t) => {
    const redlock = createRedlock(t, backend.nodes, { fencing: false })
    const fenced = createRedlock(t, backend.nodes, { fencing: true })
    for (const [instance, options, message, key = 'k'] of [
      [redlock, { limit: 2 }, /limit/, ['a', 'b']],
      [redlock, { limit: 129 }, /^limit must be/],
      [redlock, { shared: 'yes' }, /^shared must be true or false; got a string$/],
      [redlock, { shared: true, limit: 2 }, /^limit must be absent with shared: true, since any number/],
      [redlock, { shared: true, holdForTtl: true }, /^holdForTtl must be false with shared: true, since others/],
      [fenced, { shared: true }, /^shared must be false with fencing: calls that share have no order/],
    ]) {
      await assert.rejects(instance.withLock(key, 5000, assert.fail, options), { message })
      if (!options.holdForTtl) await assert.rejects(instance.acquire(key, 5000, options), { message })
    }
  })

  test('the next waiter gets the lock if the first waiter is aborted just as the lock is released', async (t) => {
    const redlock = await connectRedlock(t, backend.nodes)
    const key = uniqueKey()
    let holder = await redlock.acquire(key, 20_000)
    for (let i = 0; i < 200; i++) {
      const controller = new AbortController()
      const aborted = measureCall(() => redlock.acquire(key, 20_000, { ...WAIT, signal: controller.signal }))
      const staying = redlock.acquire(key, 20_000, WAIT)
      if (i % 3) await new Promise((resolve) => setImmediate(resolve))
      const abort = () => controller.abort(new Error('enough'))
      if (i % 2) abort()
      const released = holder.release()
      if (i % 4 === 2) await Promise.resolve()
      if (i % 2 === 0) abort()
      const { value, error } = await aborted
      assert.ok(value || error.message === 'enough', String(error))
      await value?.release()
      holder = await withTimeout(20_000, staying, `the other call, in round ${i}`)
      assert.equal(await released, 'released')
    }
    assert.equal(redlock.stats().waiting, 0)
  })

  test('stats() counts acquired, contended, timed-out, aborted, extended and released locks', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    assert.equal(await lock.extend(20_000), lock)
    const controller = new AbortController()
    const { signal } = controller
    const waiting = Array.from({ length: 2 }, () => redlock.withLock(key, 20_000, () => {}, WAIT))
    const aborted = measureCall(() => redlock.acquire(key, 20_000, { ...WAIT, signal }))
    await waitFor(() => redlock.stats().waiting === 3)
    assert.equal(redlock.heldLocks().find(({ id }) => id === lock.id).waiting, 3)
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    controller.abort()
    await aborted
    await lock.release()
    await Promise.all(waiting)
    const { held, acquired, contended, timedOut, extended, released, quorum, ...stats } = redlock.stats()
    assert.deepEqual([held, stats.waiting, stats.aborted, stats.lost, timedOut], [0, 0, 1, 0, 1])
    assert.deepEqual([acquired, contended, extended, released], [3, 4, 1, 3])
    assert.equal(quorum, Math.floor(backend.count / 2) + 1)
  })

  test('an instance that is shutting down rejects new and waiting calls, but renews held locks until their work ends', async (t) => {
    const [redlock, other] = [createRedlock(t, backend.nodes), createRedlock(t, backend.nodes)]
    const [held, taken] = [uniqueKey(), uniqueKey()]
    await other.acquire(taken, 20_000)
    let finish
    const running = redlock.withLock(held, 2000, () => new Promise((resolve) => (finish = resolve)))
    const waiting = measureCall(() => redlock.acquire(taken, 5000, WAIT))
    await waitFor(() => finish && redlock.stats().waiting === 1)
    const assertRejectsCalls = async () => {
      for (const call of [
        () => redlock.acquire(taken, 5000),
        () => redlock.tryAcquire(taken, 5000),
        () => redlock.withLock(taken, 5000, assert.fail),
        () => redlock.createLock(taken).tryAcquire(),
        () => redlock.connect(),
        () => redlock.inspectLock(taken),
      ]) {
        await assert.rejects(call, { name: 'RedlockClosedError', code: 'ERR_REDLOCK_CLOSED' })
      }
    }
    redlock[Symbol.for('quorlock.drain')]()
    assert.ok((await waiting).error instanceof RedlockClosedError)
    await assertRejectsCalls()
    const { extended } = redlock.stats()
    const closing = redlock.close({ timeout: 60_000 })
    await waitFor(() => redlock.stats().extended > extended + 1, { what: 'renewals during close()' })
    assert.equal(await other.tryAcquire(held, 20_000), null)
    finish('done')
    assert.equal(await running, 'done')
    await closing
    await assertRejectsCalls()
    assert.ok(redlock.stats().nodes.every((node) => node.state === 'closed'))
    assert.deepEqual(redlock.heldLocks(), [])
  })

  test('close() does not wait for a withLock() callback that has already released its lock', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    let finish
    const running = redlock.withLock(uniqueKey(), 60_000, async (lock) => {
      await lock.release()
      await new Promise((resolve) => (finish = resolve))
    })
    await waitFor(() => finish)
    await withTimeout(20_000, redlock.close({ timeout: 60_000 }), 'close()')
    finish()
    await running
  })

  test('the lock of a hanging callback expires after its own short TTL, not the 60 s TTL of the previous holder', async (t) => {
    overrideTiming(t, { handoverLimit: 600_000 })
    const redlock = await connectAllNodes(t, backend.nodes)
    const key = uniqueKey()
    const before = await redlock.acquire(key, 60_000)
    let finish
    const hang = () =>
      new Promise((resolve) => {
        finish = resolve
      })
    const hanging = redlock.withLock(key, 1000, hang, { ...WAIT, renew: false })
    await waitFor(() => redlock.stats().waiting === 1)
    await before.release()
    const next = await withTimeout(20_000, redlock.acquire(key, 5000, WAIT), 'the next holder')
    assert.equal(next.isHeld, true)
    finish('done')
    assert.equal(await hanging, 'done')
  })
}
