'use strict'

// What a FallbackLock does with the locks that 'local' has granted.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { describe, test } = require('node:test')
const { openWithNodesDown } = require('./unreachable-nodes')
const { uniqueKey, LockLostError } = require('../../helpers/quorlock')
const { waitFor, withTimeout } = require('../../../testbed/wait')

describe("locks of the 'local' fallback", () => {
  test("stats() counts the held locks and waiting calls of the 'local' fallback", async (t) => {
    const redlock = await openWithNodesDown(t)
    const counts = () => [redlock.stats().held, redlock.stats().waiting]
    assert.deepEqual(counts(), [0, 0])
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    const waiting = redlock.withLock(key, 5000, () => counts(), { wait: 60_000 })
    const other = await redlock.acquire([uniqueKey(), uniqueKey()], 20_000)
    await waitFor(() => redlock.stats().waiting === 1)
    assert.deepEqual(counts(), [2, 1])
    await lock.release()
    assert.deepEqual(await withTimeout(30_000, waiting), [2, 0])
    await other.release()
    assert.deepEqual(counts(), [0, 0])
  })

  test("close() revokes locks of the 'local' fallback after its timeout, so a call with throwIfLost rejects", async (t) => {
    const redlock = await openWithNodesDown(t)
    const lock = await redlock.acquire(uniqueKey(), 20_000)
    const entered = Promise.withResolvers()
    const late = async ({ signal }) => {
      entered.resolve()
      await once(signal, 'abort')
      return signal.reason.reason
    }
    const lockedCall = redlock.withLock(uniqueKey(), 20_000, late, { throwIfLost: true })
    const refused = assert.rejects(lockedCall, (error) => {
      return error instanceof LockLostError && error.reason === 'closed' && error.result === 'closed'
    })
    await entered.promise
    await withTimeout(30_000, redlock.close({ timeout: 20 }))
    await withTimeout(30_000, refused)
    assert.equal(lock.signal.reason.reason, 'closed')
    assert.deepEqual([lock.isHeld, redlock.stats().held], [false, 0])
  })
})
