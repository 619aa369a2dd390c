'use strict'

// A lock's signal works like any other AbortSignal, and shows a loss even before the event loop has delivered it.

const assert = require('node:assert/strict')
const { EventEmitter, once } = require('node:events')
const http = require('node:http')
const { Readable, Writable } = require('node:stream')
const { pipeline } = require('node:stream/promises')
const { test } = require('node:test')
const { inspect } = require('node:util')
const { LockLostError } = require('../..')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { captureWarnings } = require('../helpers/warnings')
const { blockEventLoop, sleep, waitFor } = require('../../testbed/wait')

for (const [what, read] of Object.entries({
  'lock.signal.aborted': (lock) => lock.signal.aborted,
  'AbortSignal.any([lock.signal])': (lock) => AbortSignal.any([lock.signal]).aborted,
  'lock.signal.reason': (lock) => lock.signal.reason instanceof LockLostError,
  'lock.isHeld': (lock) => !lock.isHeld,
  'signal.throwIfAborted()': (_lock, signal) => {
    assert.throws(() => signal.throwIfAborted(), LockLostError)
    return signal.aborted
  },
})) {
  test(`${what} shows that a lock has expired immediately after the event loop was blocked`, async (t) => {
    const redlock = createRedlock(t, 'memory')
    const reports = []
    redlock.on('lost', ({ reason }) => reports.push(reason))
    const lock = await redlock.acquire(uniqueKey(), 1000)
    const { signal } = lock
    const both = AbortSignal.any([signal, new AbortController().signal])
    signal.addEventListener('abort', () => reports.push('signal'))
    signal.throwIfAborted()
    blockEventLoop(1100)
    AbortSignal.any([both]) // which fails if a signal aborts while it reads it
    assert.equal(read(lock, signal), true)
    await waitFor(() => reports.length > 1)
    assert.deepEqual(reports, ['signal', 'expired'])
    assert.deepEqual([both.aborted, both.reason], [true, signal.reason])
  })
}

test('lock.signal aborts fetch(), timers, events.once() and stream pipelines like any other AbortSignal', async (t) => {
  const server = http.createServer(() => {}).listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const { signal } = await createRedlock(t, 'memory').acquire(uniqueKey(), 300)
  const url = `http://127.0.0.1:${server.address().port}`
  const operations = [
    fetch(url, { signal }),
    sleep(60_000, null, { signal }),
    once(new EventEmitter(), 'never', { signal }),
    pipeline(new Readable({ read() {} }), new Writable(), { signal }),
  ]
  for (const { reason } of await Promise.allSettled(operations)) {
    assert.ok(reason === signal.reason || reason.cause === signal.reason, reason)
  }
  await assert.rejects(fetch(url, { signal }), (error) => error === signal.reason)
})

test('a caller who finds an object from createLock() in use is told to create its own, and causes one warning', async (t) => {
  const warned = captureWarnings(t, 'REENTRANT')
  const shared = createRedlock(t, 'memory').createLock(uniqueKey(), { ttl: 60_000 })
  const advice = /Give each caller its own/

  const first = shared.tryAcquire(60_000)
  await assert.rejects(shared.tryAcquire(), { detail: advice })
  await first
  await assert.rejects(shared.tryAcquire(), { detail: advice })

  await new Promise(setImmediate)
  assert.equal(warned.length, 1)
  assert.match(warned[0], advice)
})

test('reading the fencingToken of a lock that has none throws an error that names the option', async (t) => {
  const redlock = createRedlock(t, 'memory', { fencing: false })
  const reusable = redlock.createLock(uniqueKey(), { ttl: 5000 })
  const namesOption = { name: 'TypeError', code: 'ERR_INVALID_STATE', message: /fencing: true/ }

  assert.throws(() => reusable.fencingToken, namesOption)
  await reusable.tryAcquire(60_000)
  for (const lock of [await redlock.acquire(uniqueKey(), 60_000), reusable]) {
    assert.throws(() => lock.fencingToken, namesOption)

    assert.doesNotMatch(inspect(lock) + JSON.stringify(lock), /fencing/)
    assert.deepEqual({ ...lock }, structuredClone(lock))
  }
})
