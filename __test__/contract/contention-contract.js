'use strict'

// When a key counts as busy, and whose turn it is, wherever the locks come from. provider-contract.js runs these tests.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { isFenced, LockContendedError, QuorumUnavailableError, uniqueKey } = require('../helpers/quorlock')
const { sleep, waitFor } = require('../../testbed/wait')

const TTL = 60_000
const PATIENTLY = { wait: 120_000 }
const withReaders = { skip: isFenced && 'shared locks have no fencing tokens' }

/** Returns keys that one call can lock together, also on a cluster. */
function createKeys(count) {
  const group = uniqueKey()
  return Array.from({ length: count }, (_, index) => `{${group}}:${index}`)
}

/** Repeats `call` until the returned function is called, which resolves when the last call is over. */
function repeat(call) {
  let isOver = false
  const loop = (async () => {
    while (!isOver) await call()
  })()
  loop.catch(() => {})

  return () => {
    isOver = true
    return loop
  }
}

/** The parameters are those of `describeProviderContract`. */
function describeContention({ open, openInOutage }) {
  /** Opens instances that compete as separate processes do, as far as the store allows. */
  const openAll = (t, count) =>
    Promise.all(Array.from({ length: count }, async (_, index) => (await open(t, { maxHold: 600_000 + index })).locks))

  describe('a key is only busy if somebody has it', () => {
    test('of simultaneous try-locks for a free key, exactly one gets it', async (t) => {
      const instances = await openAll(t, 2)
      const [key] = createKeys(1)

      const locks = await Promise.all(Array.from({ length: 10 }, (_, i) => instances[i % 2].tryAcquire(key, TTL)))

      assert.equal(locks.filter((lock) => lock !== null).length, 1)
    })

    test('all simultaneous try-locks reject in an outage', { skip: !openInOutage && 'it has none' }, async (t) => {
      const locks = await openInOutage(t)
      const [key, other] = createKeys(2)

      const calls = Array.from({ length: 10 }, (_, i) => locks.tryAcquire(i % 3 === 0 ? [key, other] : key, TTL))

      for (const { reason } of await Promise.allSettled(calls)) assert.ok(reason instanceof QuorumUnavailableError)
    })

    // A store may take the keys in any order, so each gets its turn as the held one.
    for (const index of [0, 1]) {
      test(`a try-lock gets a free key right behind a try-lock for it and held key ${index}`, async (t) => {
        const [locks, rival] = await openAll(t, 2)
        const keys = createKeys(2)
        await rival.acquire(keys[index], TTL)

        const [both, free] = await Promise.all([locks.tryAcquire(keys, TTL), locks.tryAcquire(keys[1 - index], TTL)])

        assert.deepEqual([both, free?.isHeld], [null, true])
      })

      test(`a free key can be locked while a call waits for it and held key ${index}`, async (t) => {
        const [locks, rival] = await openAll(t, 2)
        const keys = createKeys(2)
        const held = await rival.acquire(keys[index], TTL, { renew: true })
        const waiting = locks.withLock(keys, TTL, () => 'both', PATIENTLY)

        for (const instance of [locks, rival]) {
          await instance.withLock(keys[1 - index], TTL, () => {}, { wait: 30_000 })
          await waitFor(() => instance.tryWithLock(keys[1 - index], TTL, () => true))
        }

        await held.release()
        assert.equal(await waiting, 'both')
      })
    }

    test('a try-lock gets a key that was released after an earlier call had given up', async (t) => {
      const [locks, rival] = await openAll(t, 2)
      const [key] = createKeys(1)
      const held = await rival.acquire(key, TTL)
      await assert.rejects(locks.acquire(key, TTL, { wait: 50 }), LockContendedError)

      await held.release()

      assert.notEqual(await locks.tryAcquire(key, TTL), null)
    })

    test("a reader's try-lock succeeds right behind a writer's that readers refuse", withReaders, async (t) => {
      const [locks, rival] = await openAll(t, 2)
      const [key] = createKeys(1)
      await rival.acquire(key, TTL, { shared: true })

      const calls = [locks.tryAcquire(key, TTL), locks.tryAcquire(key, TTL, { shared: true })]
      const [writer, reader] = await Promise.all(calls)

      assert.deepEqual([writer, reader?.isHeld], [null, true])
    })
  })

  describe('waiters take turns', () => {
    test('the calls of one instance get a key in order', async (t) => {
      const [locks] = await openAll(t, 1)
      const [key] = createKeys(1)
      const numbers = Array.from({ length: 20 }, (_, index) => index)
      const served = []

      await Promise.all(numbers.map((number) => locks.withLock(key, TTL, () => served.push(number), PATIENTLY)))

      assert.deepEqual(served, numbers)
    })

    test('three instances take turns on a key, although each waits for more than a second', async (t) => {
      const [blocker, ...instances] = await openAll(t, 4)
      const [key] = createKeys(1)
      // With their connections open, all are in the queue long before the blocker is done. In Redis, a first holder
      // that never had to queue could get a second turn before it has heard of the waiters.
      await Promise.all(instances.map((locks) => locks.withLock(uniqueKey(), TTL, () => {}, PATIENTLY)))
      const held = await blocker.acquire(key, TTL, PATIENTLY)
      const served = []

      const work = (index) => served.push(index) <= 4 && sleep(900)
      const loop = async (locks, index) => {
        while (served.length < 6) await locks.withLock(key, TTL, () => work(index), PATIENTLY)
      }
      await Promise.all([...instances.map(loop), sleep(900).then(() => held.release())])

      assert.deepEqual(served.slice(0, 3).toSorted(), [0, 1, 2])
      assert.deepEqual(served.slice(3, 6), served.slice(0, 3))
    })

    test('a call for several keys is served although other instances keep each of them busy', async (t) => {
      const [locks, ...rivals] = await openAll(t, 3)
      const keys = createKeys(5)
      const busyKeys = new Set()
      const keepBusy = (rival, key) =>
        repeat(() => rival.withLock(key, TTL, () => busyKeys.add(key) && sleep(50 + 50 * Math.random()), PATIENTLY))
      const stops = rivals.flatMap((rival) => keys.map((key) => keepBusy(rival, key)))
      await waitFor(() => busyKeys.size === keys.length)

      await locks.withLock(keys, TTL, () => {}, PATIENTLY).finally(() => Promise.all(stops.map((stop) => stop())))
    })

    test('a burst of readers is served although writers keep their key busy', withReaders, async (t) => {
      const [locks, ...writers] = await openAll(t, 3)
      const [key] = createKeys(1)
      let writeCount = 0
      const write = () => ++writeCount && sleep(20)
      const stops = writers.map((writer) => repeat(() => writer.withLock(key, TTL, write, PATIENTLY)))
      await waitFor(() => writeCount > 2)

      const reads = Array.from({ length: 100 }, () =>
        locks.withLock(key, TTL, () => {}, { shared: true, ...PATIENTLY }),
      )
      await Promise.all(reads).finally(() => Promise.all(stops.map((stop) => stop())))
    })

    test('a writer is served although readers never leave its key', withReaders, async (t) => {
      const [locks, ...readers] = await openAll(t, 3)
      const [key] = createKeys(1)
      let readCount = 0
      const read = () => ++readCount && sleep(20 + 20 * Math.random())
      const keepReading = (reader) => repeat(() => reader.withLock(key, TTL, read, { shared: true, ...PATIENTLY }))
      const stops = [...readers, ...readers, ...readers].map(keepReading)
      await waitFor(() => readCount > stops.length)

      await locks.withLock(key, TTL, () => {}, PATIENTLY).finally(() => Promise.all(stops.map((stop) => stop())))
    })
  })
}

module.exports = { describeContention }
