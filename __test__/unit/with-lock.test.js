'use strict'

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const { EventEmitter, once } = require('node:events')
const { join } = require('node:path')
const { PassThrough, Readable, Writable } = require('node:stream')
const { test } = require('node:test')
const { of } = require('rxjs')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { blockEventLoop } = require('../../testbed/wait')

/** Calls withLock(). Other work runs after the grant, but before the function. */
function runWithLockAfter(t, work, options) {
  const redlock = createRedlock(t, 'memory')
  redlock.withLock(uniqueKey(), 60_000, work) // memory answers both calls at once, this one first
  return redlock.withLock(uniqueKey(), 2000, ({ isHeld }) => isHeld, { renew: false, ...options })
}

test('if the lock expires before the callback starts, withLock() acquires it again as long as `wait` allows', async (t) => {
  assert.equal(await runWithLockAfter(t, () => blockEventLoop(2100), { wait: 60_000 }), true)
  const late = runWithLockAfter(t, () => blockEventLoop(2100), { wait: 0 })
  await assert.rejects(late, { code: 'ERR_QUORUM_UNAVAILABLE', message: /lost before the callback could start/ })
})

test('if the lock expires before its batch starts, each caller waits again as long as its `wait` and `signal` allow', async (t) => {
  const redlock = createRedlock(t, 'memory')
  redlock.on('lost', () => {}) // instead of a warning
  const controller = new AbortController()
  const batches = []

  // Subscribers hear of the grant just before the batch is formed, so this microtask runs before its function.
  const stallOnce = () => {
    unsubscribe('quorlock:acquire', stallOnce)
    queueMicrotask(() => {
      blockEventLoop(2100)
      controller.abort('mine')
    })
  }
  subscribe('quorlock:acquire', stallOnce)

  const record = (items, { isHeld }) => {
    batches.push({ items, isHeld })
    return items
  }
  const call = redlock.batch(uniqueKey(), 2000, record, { renew: false, wait: 60_000 })

  await Promise.all([
    call('patient'),
    call('tireless', { wait: Number.POSITIVE_INFINITY }),
    assert.rejects(call('hasty', { wait: 2000 }), /lost before the callback could start/),
    assert.rejects(call('gone', { signal: controller.signal }), (error) => error === 'mine'),
  ])
  assert.deepEqual(batches, [{ items: ['patient', 'tireless'], isHeld: true }])
})

test('withLock() does not run the callback if the signal aborts just after the lock is granted', async (t) => {
  const controller = new AbortController()
  const aborted = runWithLockAfter(t, () => controller.abort('mine'), { signal: controller.signal })
  await assert.rejects(aborted, (error) => error === 'mine')
})

test('withLock() rejects a callback that returns a generator or an Observable, whose work would not begin under the lock', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const lazyResults = [
    (async function* () {})(),
    (function* () {})(),
    { next() {}, return() {}, throw() {}, [Symbol.asyncIterator]() {} }, // an async generator, compiled for ES2017
    of('a row'),
  ]

  for (const result of lazyResults) {
    const call = redlock.withLock(uniqueKey(), 5000, () => result)
    await assert.rejects(call, { code: 'ERR_INVALID_ARG_VALUE', message: /^the result of fn must not be lazy/ })
  }
  assert.equal(redlock.stats().held, 0)
})

test('withLock() returns plain data and streams unchanged, and a stream can still be read', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const source = Readable.from(['a row'])
  const streams = [source, new Writable(), new ReadableStream(), new ReadableStream().values(), new Response('a row')]

  for (const result of [null, undefined, 'rows', [1], new Map(), [].values(), ...streams]) {
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => result), result)
  }
  assert.deepEqual(await source.toArray(), ['a row'])
})

test('withLock() reads no property of a result, except for the `then` that every `await` reads', async (t) => {
  const read = new Set()
  const get = (target, name) => {
    read.add(name)
    return target[name]
  }

  await createRedlock(t, 'memory').withLock(uniqueKey(), 5000, () => new Proxy(new PassThrough(), { get }))
  assert.deepEqual([...read], ['then'])
})

test('withLock() returns a page of results untouched, even though the page is async-iterable', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const fail = () => assert.fail('it was called')
  const page = { data: ['a row'], [Symbol.asyncIterator]: fail, destroy: fail }
  for (const result of [page, { ...page, next: 'https://example.com/rows?page=2' }, { ...page, next: fail }])
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => result), result)
})

test('a thenable that an event listener returns, such as a lazy query, is not run', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const then = t.mock.fn()
  redlock.once('nodeUp', () => ({ then }))
  await Promise.all([once(redlock, 'nodeUp'), redlock.connect()])
  assert.equal(then.mock.callCount(), 0)
})

// Node.js reports a rejection of withLock() that nobody handles. It does not report one of extend(): the signal tells of
// the loss, and the process need not end.
const script = `
  const { subscribe } = require('node:diagnostics_channel')
  const { FallbackLock, Redlock } = require('.')
  const seen = []
  process.on('unhandledRejection', (error) => seen.push(error.message.replace(/ .*/, '')))
  const [{ fallback }, isWatched] = JSON.parse(process.argv[1])
  if (isWatched) subscribe('quorlock:acquire', () => {})
  const first = new Redlock({ nodes: 'memory' })
  const redlock = fallback ? new FallbackLock(first, fallback) : first
  const { sleep, waitFor } = require('./testbed/wait')
  ;(async () => {
    redlock.withLock('a', 1000, async () => { throw new Error('section') })
    await waitFor(() => seen.length > 0)
    const lock = await redlock.acquire('b', 1000)
    await lock.release()
    lock.extend()
    await sleep(20) // leaves time for a second report, which must not come
    await redlock.close()
    console.log(seen.length, seen[0])
  })()
`

for (const options of [{}, { fallback: 'local' }]) {
  for (const isWatched of [false, true]) {
    test(`an ignored rejection of ${options.fallback ? 'FallbackLock' : 'Redlock'}.withLock() reaches 'unhandledRejection', ${isWatched ? 'with' : 'without'} a diagnostics subscriber`, () => {
      const words = ['-e', script, JSON.stringify([options, isWatched])]
      const { stdout, stderr } = spawnSync(process.execPath, words, { cwd: join(__dirname, '../..'), encoding: 'utf8' })
      assert.equal(stdout.trim(), '1 section', stderr)
    })
  }
}

test('work that a callback has abandoned does not get past signal.throwIfAborted()', async (t) => {
  const slowStep = new EventEmitter()
  let abandoned
  await createRedlock(t, 'memory').withLock(uniqueKey(), 60_000, ({ signal }) => {
    abandoned = once(slowStep, 'done').then(() => signal.throwIfAborted())
    return Promise.race([abandoned, 'too slow'])
  })

  slowStep.emit('done')
  await assert.rejects(abandoned, { name: 'AbortError' })
})

test('a listener of the signal that releases the lock does not cut holdForTtl short', async (t) => {
  const [redlock, key] = [createRedlock(t, 'memory'), uniqueKey()]
  const listen = (lock) => lock.signal.addEventListener('abort', () => lock.release())

  await redlock.withLock(key, 60_000, listen, { holdForTtl: true })
  assert.equal(await redlock.isLocked(key), true)
})

test('with deferRelease and throwIfLost, a callback that releases its own lock has not lost it', async (t) => {
  const options = { maxHold: Infinity, deferRelease: () => {}, throwIfLost: true }
  const call = createRedlock(t, 'memory').withLock(uniqueKey(), 60_000, (lock) => lock.release(), options)
  assert.equal(await call, 'released')
})

test('the reason with which a release aborts the signal names the key, and leaves the stack traces of other errors alone', async (t) => {
  const { stackTraceLimit } = Error
  const key = uniqueKey()
  const { reason } = await createRedlock(t, 'memory').withLock(key, 60_000, ({ signal }) => signal)

  assert.ok(reason instanceof Error && reason.detail.includes(key), reason)
  assert.equal(Error.stackTraceLimit, stackTraceLimit)
})

test('the errors for no keys and for too many say what to do, and sorted calls for 64 keys each do not deadlock', async (t) => {
  const redlock = createRedlock(t, 'memory', { wait: 60_000 })
  const prefix = uniqueKey()
  const listKeys = (length, step) => Array.from({ length }, (_, index) => `${prefix}:${index * step}`)
  await assert.rejects(redlock.withLock([], 5000, assert.fail), /RangeError.*add a key that every call has/)
  await assert.rejects(
    redlock.withLock(listKeys(65, 1), 5000, assert.fail),
    /RangeError.*remove duplicates, sort them, and nest/,
  )

  const lockAll = (keys) =>
    keys.length === 0 || redlock.withLock(keys.slice(0, 64), 60_000, () => lockAll(keys.slice(64)))
  const carts = [listKeys(200, 1), listKeys(70, 3), listKeys(130, 2).slice(20), listKeys(200, 1).slice(50)]
  assert.deepEqual(await Promise.all(carts.map((keys) => lockAll(keys.sort()))), [true, true, true, true])
})
