'use strict'

// Providers that users write. Each call gets the provider's lock, or an error that says what happened.

const assert = require('node:assert/strict')
const net = require('node:net')
const { describe, test } = require('node:test')
const { openWithNodesDown } = require('./unreachable-nodes')
const { freePort } = require('../../../testbed/ports')
const {
  uniqueKey,
  LockContendedError,
  LockLostError,
  QuorumUnavailableError,
  RedlockClosedError,
} = require('../../helpers/quorlock')
const { waitFor, withTimeout } = require('../../../testbed/wait')

/** A provider whose locks come from `grant`. */
const createProvider = (grant) => ({
  acquire: async (...args) => grant(...args),
  withLock: async (key, ttl, fn, options) => fn(await grant(key, ttl, options)),
})

/** Runs `check` for each lock method of a FallbackLock whose provider calls `grant`. */
async function checkEachMethod(t, grant, check) {
  const redlock = await openWithNodesDown(t, { fallback: createProvider(grant) })
  await check(() => redlock.acquire(uniqueKey(), 1000), 'acquire')
  await check(() => redlock.tryAcquire(uniqueKey(), 1000), 'tryAcquire')
  await check(() => redlock.withLock(uniqueKey(), 1000, assert.fail), 'withLock')
}

test('a custom fallback receives the time left to wait, and the caller gets its lock with degraded: true', async (t) => {
  const requests = []
  const lock = { release: async () => 'released' }
  const grant = (key, ttl, { wait, renew, throwIfLost, ...more }) => {
    requests.push([key, ttl, wait <= 400, renew, throwIfLost, 'shared' in more]) // a provider may refuse an option that it does not know
    return lock
  }
  const redlock = await openWithNodesDown(t, { fallback: createProvider(grant), fencing: true, wait: 400 })
  assert.equal(await redlock.acquire('a', 1000), lock)
  assert.equal(await redlock.withLock('b', 2000, (held) => held, { throwIfLost: true }), lock)
  assert.deepEqual([lock.degraded, lock.fencingToken], [true, -1])
  assert.deepEqual(requests, [
    ['a', 1000, true, false, undefined, false],
    ['b', 2000, true, true, true, false],
  ])
})

describe('a custom fallback that fails', () => {
  const rejects = {
    'an Error': [new Error('out of order'), /has failed: out of order$/],
    'a string': ['gone', /has failed: gone$/],
    undefined: [undefined, /has failed: undefined$/],
    'a value that cannot be converted to a string': [
      Object.create(null),
      /has failed: a value that cannot be converted to a string$/,
    ],
    'an AggregateError without a message': [
      Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }),
      /has failed: ECONNREFUSED$/,
    ],
    'an error that contains a password': [new Error('no route to https://me:secret@locks'), /has failed: Error$/],
    'an error with a very long message': [new Error('x'.repeat(5000)), /x{200}…$/],
    'its own quorum error': [
      new QuorumUnavailableError('could not lock'),
      /too few nodes are available, and the fallback has failed: could not lock$/,
    ],
  }
  for (const [what, [value, message]] of Object.entries(rejects)) {
    test(`a call rejects with a readable QuorumUnavailableError if a custom fallback throws ${what}`, async (t) => {
      const fail = () => {
        throw value
      }
      await checkEachMethod(t, fail, async (call, name) => {
        await assert.rejects(call, (error) => {
          assert.ok(error instanceof QuorumUnavailableError, `${name}: ${error}`)
          assert.match(error.message, message)
          assert.equal(error.cause, value)
          assert.deepEqual([error.votes.length, error.votes[0].vote], [3, 'faulted'])
          return true
        })
      })
    })
  }

  test('a call rejects with a QuorumUnavailableError that names ECONNREFUSED if a custom fallback cannot connect', async (t) => {
    const port = await freePort()
    const connect = () =>
      new Promise((_, reject) => {
        net.connect({ port, host: 'localhost' }).on('error', reject)
      })
    await checkEachMethod(t, connect, async (call) => {
      await assert.rejects(call, (error) => {
        assert.match(error.message, /has failed: .*ECONNREFUSED/)
        return error instanceof QuorumUnavailableError && error.cause.code === 'ECONNREFUSED'
      })
    })
  })
})

describe('errors that pass through a FallbackLock', () => {
  const others = {
    'a LockLostError': new LockLostError('lost', { reason: 'gone' }),
    'a RedlockClosedError': new RedlockClosedError('closed'),
  }
  for (const [what, mine] of Object.entries(others)) {
    test(`${what} from a custom fallback reaches the caller unchanged`, async (t) => {
      const fail = () => {
        throw mine
      }
      await checkEachMethod(t, fail, (call) => assert.rejects(call, (error) => error === mine))
    })
  }

  test('a LockContendedError from a custom fallback reaches the caller unchanged, and makes tryAcquire() return null', async (t) => {
    const mine = new LockContendedError('held')
    const redlock = await openWithNodesDown(t, { fallback: createProvider(() => Promise.reject(mine)) })
    await assert.rejects(redlock.acquire(uniqueKey(), 1000), (error) => error === mine)
    await assert.rejects(redlock.withLock(uniqueKey(), 1000, assert.fail), (error) => error === mine)
    assert.equal(await redlock.tryAcquire(uniqueKey(), 1000), null)
  })

  test('an error from a callback that runs under a fallback lock reaches the caller unchanged, without a retry', async (t) => {
    const refused = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })
    for (const mine of [refused, new QuorumUnavailableError('of another Redlock')]) {
      for (const fallback of ['local', createProvider(() => ({}))]) {
        const redlock = await openWithNodesDown(t, { fallback })
        const fail = t.mock.fn(() => Promise.reject(mine))
        await assert.rejects(redlock.withLock(uniqueKey(), 1000, fail), (error) => error === mine)
        assert.equal(fail.mock.callCount(), 1)
      }
    }
  })
})

test('an abort rejects the call even if a custom fallback ignores the signal, and a lock that it grants later is released', async (t) => {
  const seen = { grant: undefined, released: 0 }
  const lock = {
    release: async () => {
      seen.released += 1
    },
  }
  const wait = () => new Promise((resolve) => (seen.grant = () => resolve(lock)))
  let work
  const ignoringSignal = createProvider(wait)
  const withLock = (...args) => {
    work = ignoringSignal.withLock(...args)
    return work
  }
  const redlock = await openWithNodesDown(t, { fallback: { ...ignoringSignal, withLock } })
  const mine = new Error('enough')
  const isMine = (error) => error === mine
  for (const call of [
    (options) => redlock.acquire(uniqueKey(), 1000, options),
    (options) => redlock.withLock(uniqueKey(), 1000, assert.fail, options),
  ]) {
    seen.grant = undefined
    const controller = new AbortController()
    const waiting = call({ signal: controller.signal })
    await waitFor(() => seen.grant)
    controller.abort(mine)
    await assert.rejects(waiting, isMine)
    seen.grant()
  }
  await waitFor(() => seen.released === 1)
  await assert.rejects(withTimeout(20_000, work), isMine) // so that the provider ends its lock
})
