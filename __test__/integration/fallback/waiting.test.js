'use strict'

// Calls that are ended at the very moment at which the fallback grants their lock.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { openWithNodesDown } = require('./unreachable-nodes')
const { uniqueKey, RedlockClosedError } = require('../../helpers/quorlock')

describe('at the moment at which the fallback grants a lock', () => {
  test('a call that is aborted just as the fallback grants its lock either gets the lock or leaves it free', async (t) => {
    const redlock = await openWithNodesDown(t)
    for (let turns = 0; turns < 40; turns += 1) {
      const key = uniqueKey()
      const controller = new AbortController()
      const { signal } = controller
      // The end of the first call aborts the second one, which began some microtasks later.
      const first = redlock.acquire(uniqueKey(), 60_000, { signal }).finally(() => controller.abort())
      for (let turn = 0; turn < turns; turn += 1) await undefined
      const second = redlock.acquire(key, 60_000, { signal })
      const answers = await Promise.allSettled([first, second])
      await Promise.all(answers.map(({ value }) => value?.release()))
      const lock = await redlock.acquire(key, 60_000, { wait: 1000 })
      await lock.release()
      assert.equal(redlock.stats().held, 0, `after ${turns} turns`)
    }
  })

  test("acquire() rejects with RedlockClosedError if a listener of the 'degraded' event calls close()", async (t) => {
    const redlock = await openWithNodesDown(t)
    const closed = new Promise((resolve) => {
      redlock.once('degraded', () => resolve(redlock.close({ timeout: 0 })))
    })
    await assert.rejects(redlock.acquire(uniqueKey(), 60_000), RedlockClosedError)
    await closed
  })
})
