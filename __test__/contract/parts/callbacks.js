'use strict'

// What a withLock() callback can rely on, and what happens when it releases its lock, nests a call or hangs.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const {
  connectAllNodes,
  createRedlock,
  overrideTiming,
  uniqueKey,
  LockContendedError,
  LockLostError,
} = require('../../helpers/quorlock')
const { blockEventLoop, sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const WAIT = { wait: 60_000 }

module.exports = (backend) => {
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
      const again = await redlock.acquire(key, 5000, WAIT)
      await again.release()
      return 'done'
    })
    assert.equal(value, 'done')
  })

  for (const throwIfLost of [false, true]) {
    test(`withLock() ${throwIfLost ? 'with throwIfLost rejects' : 'returns the result'} if the callback releases a lock that has already expired`, async (t) => {
      const redlock = createRedlock(t, backend.nodes)
      const callback = async (lock) => {
        blockEventLoop(1100) // the package learns of the loss only after the release
        assert.equal(await lock.release(), 'expired')
        return 'mine'
      }
      const done = redlock.withLock(uniqueKey(), 1000, callback, { renew: false, throwIfLost })
      if (!throwIfLost) assert.equal(await done, 'mine')
      else await assert.rejects(done, (error) => error instanceof LockLostError && error.result === 'mine')
    })
  }

  test('a nested withLock() for the same key times out with an error that names this process as the holder', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const [a, b] = [uniqueKey('{nested}'), uniqueKey('{nested}')]
    await redlock.withLock([a, b], 5000, async (lock) => {
      const again = redlock.withLock(a, 5000, assert.fail, { wait: 100 })
      await assert.rejects(again, (error) => {
        assert.ok(error instanceof LockContendedError, String(error))
        assert.match(error.detail, /: held by (\S+ \(this process\)|this process) /)
        return true
      })
      assert.equal(await redlock.tryAcquire([uniqueKey('{nested}'), b], 20_000), null)
      assert.equal(lock.isHeld, true)
    })
  })

  test('if `deferRelease` throws, tryWithLock() rejects with that error and does not run the callback', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const failure = new LockContendedError('no transaction') // no reason to skip
    const deferRelease = () => {
      throw failure
    }
    const call = redlock.tryWithLock(uniqueKey(), 5000, assert.fail, { maxHold: Infinity, deferRelease })
    await assert.rejects(call, (error) => error === failure)
    assert.equal(redlock.stats().held, 0)
  })

  test("a lock that is handed over within a process expires after the new holder's short TTL, not the previous holder's 60 s", async (t) => {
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
    await waitFor(() => finish)
    const next = await withTimeout(20_000, redlock.acquire(key, 5000, WAIT), 'the next holder')
    assert.equal(next.isHeld, true)
    finish('done')
    assert.equal(await hanging, 'done')
  })
}
