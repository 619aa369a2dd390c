'use strict'

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { join } = require('node:path')
const { PassThrough, Readable, Stream, Writable } = require('node:stream')
const { finished } = require('node:stream/promises')
const { test } = require('node:test')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { blockEventLoop } = require('../../testbed/wait')
const { captureWarnings } = require('../helpers/warnings')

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

test('withLock() does not run the callback if the signal aborts just after the lock is granted', async (t) => {
  const controller = new AbortController()
  const aborted = runWithLockAfter(t, () => controller.abort('mine'), { signal: controller.signal })
  await assert.rejects(aborted, (error) => error === 'mine')
})

test('withLock() rejects a callback that returns an open stream or a generator, whose work would outlive the lock', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const returnFromLock = (result) => redlock.withLock(uniqueKey(), 5000, () => result)
  const message =
    /^the result of fn must not be a stream, whose work would go on without the lock; got .* add the option deferRelease: /
  const source = Readable.from(['a row'])
  const lazyResults = [
    source,
    Readable.from(['a row']).pipe(new PassThrough()),
    new PassThrough(),
    new Writable(),
    new ReadableStream(),
    new WritableStream(),
    (async function* () {})(),
    (function* () {})(),
    { next() {}, return() {}, throw() {}, [Symbol.asyncIterator]() {} }, // an async generator, compiled for ES2017
  ]
  for (const result of lazyResults)
    await assert.rejects(returnFromLock(result), { code: 'ERR_INVALID_ARG_VALUE', message })
  assert.ok(source.destroyed)
  assert.equal(redlock.stats().held, 0)
})

test('withLock() returns plain data and finished streams unchanged', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const read = Readable.from(['a row'])
  await read.toArray()
  const written = new PassThrough().resume().end()
  await finished(written)
  const answer = Object.assign(new Stream(), { text: 'a row' }) // as of superagent
  for (const result of [null, undefined, 'rows', [1], new Map(), new Response('a row'), read, written, answer])
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => result), result)
})

test('withLock() rejects a callback that returns the iterator of a web stream', async (t) => {
  const call = createRedlock(t, 'memory').withLock(uniqueKey(), 5000, () => new ReadableStream().values())
  await assert.rejects(call, /must not be a stream/)
})

test('withLock() does not mistake the result of its callback for a stream because of the names of its methods', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const called = []
  for (const names of [['getWriter'], ['getReader'], ['getStream'], ['pipe'], ['pipe', 'subscribe']]) {
    class Row {
      readable = true
    }
    for (const name of [...names, 'destroy']) Row.prototype[name] = () => called.push(name)
    const row = new Row()
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => row), row)
  }
  assert.deepEqual(called, [])
})

test("withLock() returns a user's own StreamableFile class, and another package's finished stream, untouched", async (t) => {
  const redlock = createRedlock(t, 'memory')
  class StreamableFile {
    getStream = () => assert.fail('it was called')
  }
  const ended = { pipe() {}, readable: false, destroyed: true, async *[Symbol.asyncIterator]() {} }
  for (const result of [new StreamableFile(), ended])
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => result), result)
})

test('withLock() returns a page of results untouched, even though the page is async-iterable', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const fail = () => assert.fail('it was called')
  const page = { data: ['a row'], [Symbol.asyncIterator]: fail, destroy: fail }
  for (const result of [page, { ...page, next: 'https://example.com/rows?page=2' }, { ...page, next: fail }])
    assert.equal(await redlock.withLock(uniqueKey(), 5000, () => result), result)
})

test("withLock() rejects another package's open stream as a result, without calling its destroy()", async (t) => {
  const open = { pipe() {}, readable: true, async *[Symbol.asyncIterator]() {}, destroy: () => assert.fail('called') }
  const call = createRedlock(t, 'memory').withLock(uniqueKey(), 5000, () => open)
  await assert.rejects(call, { code: 'ERR_INVALID_ARG_VALUE' })
})

test('a thenable that an event listener returns, such as a lazy query, is not run', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const then = t.mock.fn()
  await new Promise((resolve) => {
    redlock.once('nodeUp', () => ({ then })).once('nodeUp', resolve)
    redlock.connect()
  })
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

test('withLock() warns once about a returned Response that may still be streaming, but not about a complete one', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const warned = captureWarnings(t, 'STREAM')
  const countAfter = async (...responses) => {
    for (const response of responses) assert.equal(await redlock.withLock(uniqueKey(), 5000, () => response), response)
    await new Promise(setImmediate)
    return warned.length
  }

  assert.equal(await countAfter(Response.json({}), new Response('text'), new Response(null, { status: 204 })), 0)
  const streams = [new Response(new ReadableStream()), new Response(new ReadableStream())]
  assert.equal(await countAfter(...streams), 1)
  assert.equal(streams[0].body.locked, false, 'the body is untouched')
})
