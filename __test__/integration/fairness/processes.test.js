'use strict'

// Some of the processes that wait for a lock die, freeze or shut down. The others must still get the lock, one at a time.
// Cases from other projects: redisson/redisson#1104, redisson/redisson#2099, redisson/redisson#3170, redisson/redisson#4595,
// redisson/redisson#6150, redisson/redisson#3004

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../../testbed/cluster')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { WaiterQueue, TTL, assertLeftoversExpire } = require('./helpers')

describe('processes wait in the queue', () => {
  const cluster = useCluster(3)

  async function setUp(t) {
    const key = uniqueKey()
    const redlock = await connectRedlock(t, cluster.urls)
    return { key, redlock, holder: await redlock.acquire(key, TTL), queue: new WaiterQueue(t, cluster.urls, key) }
  }

  for (const [what, count, dead] of [
    ['the first of four waiting processes is killed', 4, [0]],
    ['the second of four waiting processes is killed', 4, [1]],
    ['the first four of six waiting processes are killed', 6, [0, 1, 2, 3]],
  ]) {
    test(`when ${what}, the other processes still get the lock`, async (t) => {
      const { holder, queue } = await setUp(t)
      const waiters = await queue.start(count)
      await Promise.all(dead.map((i) => waiters[i].stop()))
      await queue.assertAllServed(
        waiters.filter((_, i) => !dead.includes(i)),
        holder,
      )
      await assertLeftoversExpire(cluster)
    })
  }

  test('when all waiting processes are killed, the processes that replace them get the lock', async (t) => {
    const { holder, queue } = await setUp(t)
    const old = await queue.start(4)
    await Promise.all(old.map((waiter) => waiter.stop()))
    const waiters = await queue.start(4)
    await queue.assertAllServed(waiters, holder)
    await assertLeftoversExpire(cluster)
  })

  for (const [what, count, frozenCount] of [
    ['the first of four waiting processes is frozen', 4, 1],
    ['the first four of six waiting processes are frozen', 6, 4],
  ]) {
    test(`when ${what}, the running waiters get the lock first, and each frozen waiter gets it after it resumes`, async (t) => {
      const { holder, queue } = await setUp(t)
      const waiters = await queue.start(count)
      const frozen = waiters.splice(0, frozenCount)
      for (const waiter of frozen) waiter.kill('SIGSTOP')
      await queue.assertAllServed(waiters, holder)
      for (const waiter of frozen) waiter.kill('SIGCONT')
      await queue.assertAllServed(frozen)
      await assertLeftoversExpire(cluster)
    })
  }

  for (const [what, signal, code] of [
    ['receive SIGTERM', 'SIGTERM', 0],
    ['are killed', 'SIGKILL', null],
  ]) {
    test(`a waiting process gets the lock after 200 waiters ahead of it ${what} at once`, async (t) => {
      const { holder, queue } = await setUp(t)
      const old = await queue.start(2, { instances: 100 })
      const waiters = await queue.start(1)
      for (const waiter of old) waiter.kill(signal)
      await queue.assertAllServed(waiters, holder)
      for (const { ended } of old) assert.equal((await ended).code, code)
      await assertLeftoversExpire(cluster)
    })
  }
})
