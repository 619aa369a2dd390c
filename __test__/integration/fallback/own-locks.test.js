'use strict'

// Providers whose locks are objects of the user's own making, of which a FallbackLock knows only the public interface.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { test } = require('node:test')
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
