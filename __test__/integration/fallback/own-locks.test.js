'use strict'

// Providers whose locks are objects of the user's own making, of which a FallbackLock knows only the public interface.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { test } = require('node:test')
const { setImmediate } = require('node:timers/promises')
const { openWithNodesDown } = require('./unreachable-nodes')
const { LockLostError, QuorumUnavailableError } = require('../../helpers/quorlock')

const withOnly = (withLock) => ({ acquire: assert.fail, withLock })

test("a FallbackLock emits lost when the signal of a provider's lock aborts with a LockLostError", async (t) => {
  const controller = new AbortController()
  const fallback = withOnly(async (key, _ttl, fn) => fn({ key, id: 'mine', signal: controller.signal }))
  const redlock = await openWithNodesDown(t, { fallback })
  const events = []
  redlock.on('lost', (event) => events.push(event))

  await redlock.withLock('report', 5000, () => controller.abort(new LockLostError('lost', { reason: 'gone' })))

  assert.deepEqual(events, [{ key: 'report', id: 'mine', reason: 'gone' }])
})

test("a callback runs in the async context of the provider's withLock, which sees its error", async (t) => {
  const transaction = new AsyncLocalStorage()
  const rollBack = (error) => `rolled back ${error.message}`
  const fallback = withOnly((_key, _ttl, fn) => transaction.run('transaction 1', fn, {}).catch(rollBack))
  const redlock = await openWithNodesDown(t, { fallback })

  const result = await redlock.withLock('report', 5000, () => Promise.reject(new Error(transaction.getStore())))

  assert.equal(result, 'rolled back transaction 1')
})

test("a call rejects if the provider's withLock resolves without calling the callback", async (t) => {
  const redlock = await openWithNodesDown(t, { fallback: withOnly(async () => {}) })

  await assert.rejects(redlock.withLock('report', 5000, assert.fail), (error) => {
    return error instanceof QuorumUnavailableError && /without calling fn$/.test(error.message)
  })
})

test("acquire releases a provider's lock that cannot be marked as degraded", async (t) => {
  const release = t.mock.fn(async () => 'released')
  const fallback = { acquire: async () => Object.freeze({ release }), withLock: assert.fail }
  const redlock = await openWithNodesDown(t, { fallback })

  await assert.rejects(redlock.acquire('report', 5000), /degraded/)

  assert.equal(release.mock.callCount(), 1)
})

test("a provider's withLock that retries its callback ends if the call has been aborted", async (t) => {
  const controller = new AbortController()
  let hasEnded = false
  const fallback = withOnly(async (_key, _ttl, fn) => {
    controller.abort()
    try {
      return await fn({}).catch(() => fn({}))
    } finally {
      hasEnded = true
    }
  })
  const redlock = await openWithNodesDown(t, { fallback })

  const call = redlock.withLock('report', 5000, assert.fail, { signal: controller.signal })
  await assert.rejects(call, { name: 'AbortError' })
  await setImmediate()

  assert.equal(hasEnded, true)
})

test("transfer() of a provider's lock rejects with a clear error, although the provider does not implement it", async (t) => {
  const redlock = await openWithNodesDown(t, { fallback: withOnly(async (key, _ttl, fn) => fn({ key })) })

  const call = redlock.withLock('report', 5000, (lock) => lock.transfer(60_000))

  await assert.rejects(call, { code: 'ERR_INVALID_STATE', message: /"report": it was granted by the fallback/ })
})
