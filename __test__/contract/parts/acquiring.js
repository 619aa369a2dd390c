'use strict'

// How acquire() and tryAcquire() wait for a lock, and how the lock is then renewed and released.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const {
  connectAllNodes,
  connectRedlock,
  AS_OTHER_PROCESS,
  getLeftoverKeys,
  createRedlock,
  uniqueKey,
  LockContendedError,
} = require('../../helpers/quorlock')
const { blockEventLoop, sleep, measureCall, waitFor, withTimeout } = require('../../../testbed/wait')

const WAIT = { wait: 60_000 }
const SHARED = { ...WAIT, shared: true }

module.exports = (backend) => {
  test('the stack trace of an error from acquire() includes the calling function', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    await redlock.acquire(key, 60_000)
    async function placeOrder() {
      return await redlock.acquire(key, 20_000, { wait: 0 })
    }
    await assert.rejects(placeOrder(), (error) => error.stack.includes('placeOrder'))
  })

  test('acquire() treats a key that is listed several times as one key', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const key = uniqueKey()
    const lock = await redlock.acquire([key, key, key], 60_000)
    assert.equal(lock.isHeld, true)
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    assert.equal(await lock.release(), 'released')
  })

  test('tryAcquire() ignores the default wait of the instance, and waits only if the call sets wait or retryCount', async (t) => {
    const redlock = createRedlock(t, backend.nodes, WAIT)
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 60_000)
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

  test('tryAcquire() does not report a free key as taken if the event loop is blocked until the grant has expired', async (t) => {
    const redlock = await connectAllNodes(t, backend.nodes)
    const call = redlock.tryAcquire(uniqueKey(), 200).catch((error) => error)
    await new Promise(process.nextTick)
    blockEventLoop(220)

    // The call may also get its lock: before the block, or in a second round if the machine has made the block longer.
    const outcome = await call
    assert.notEqual(outcome, null)
    if (outcome instanceof Error) assert.equal(outcome.code, 'ERR_QUORUM_UNAVAILABLE')
  })

  test('acquire() renews a lock automatically when the call sets both renew and maxHold', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lock = await redlock.acquire(uniqueKey(), 6000, { renew: true, maxHold: 60_000 })
    await waitFor(() => redlock.stats().extended > 0)
    assert.equal(await lock.release(), 'released')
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
    const several = await redlock.acquire([`{${base}}:x`, `{${base}}:y`], 30_000)
    await waitFor(() => !short.isHeld)
    const other = await redlock.acquire(`${base}:short`, 30_000)
    const results = await Promise.all([...locks, short, several].map((lock) => lock.release()))
    assert.deepEqual(results.slice(-2), ['expired', 'released'])
    assert.deepEqual(new Set(results.slice(0, -2)), new Set(['released']))
    assert.equal(other.isHeld, true)
    for (const server of backend.servers) {
      await waitFor(async () => (await getLeftoverKeys(server, `${base}*`)).every((key) => key === other.key))
    }
    // A node on which the first lock expired a moment later has refused the second, so only a quorum need have that.
    const ids = await Promise.all(backend.servers.map((server) => server.getLockId(other.key)))
    if (ids.length > 0) assert.ok(ids.filter((id) => id === other.id).length > ids.length / 2, String(ids))
    assert.equal(await other.release(), 'released')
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
}
