'use strict'

// A TestRedlock from beginning to end: its arguments, loseLock(), reset(), and what stays in the process that runs the tests.

const assert = require('node:assert/strict')
const path = require('node:path')
const { test } = require('node:test')
const { LockContendedError, LockLostError, Redlock, RedlockClosedError } = require('../../..')
const { TestRedlock } = require('../../../dist/testing')
const { Child } = require('../../../testbed/child')
const { procSkipReason } = require('../../helpers/proc')
const { withTimeout } = require('../../../testbed/wait')
const { open, outcome } = require('./helpers')

test('the TestRedlock constructor throws on invalid options', () => {
  for (const [options, code] of [
    [{ nodes: 0 }, 'ERR_OUT_OF_RANGE'],
    [{ nodes: 16 }, 'ERR_OUT_OF_RANGE'],
    [{ nodes: ['redis://localhost'] }, 'ERR_INVALID_ARG_TYPE'],
    [{ with: new Redlock({ nodes: 'memory' }) }, 'ERR_INVALID_ARG_TYPE'],
    [{ with: null }, 'ERR_INVALID_ARG_TYPE'],
    [{ with: new TestRedlock(), nodes: 3 }, 'ERR_INVALID_ARG_VALUE'],
    [{ node: 3 }, 'ERR_INVALID_ARG_VALUE'],
    [{ maxTtl: -1 }, 'ERR_OUT_OF_RANGE'],
    [null, 'ERR_INVALID_ARG_TYPE'],
  ]) {
    assert.throws(() => new TestRedlock(options), { code })
  }
})

test('TestRedlock methods return a rejected promise for invalid arguments instead of throwing', async (t) => {
  const redlock = open(t)
  for (const [name, argument, code] of [
    ['advance', -1, 'ERR_OUT_OF_RANGE'],
    ['advance', 0.5, 'ERR_OUT_OF_RANGE'],
    ['advance', '1', 'ERR_INVALID_ARG_TYPE'],
    ['advance', undefined, 'ERR_INVALID_ARG_TYPE'],
    ['failNodes', 4, 'ERR_OUT_OF_RANGE'],
    ['failNodes', -1, 'ERR_OUT_OF_RANGE'],
    ['restartNode', 3, 'ERR_OUT_OF_RANGE'],
    ['restartNode', undefined, 'ERR_INVALID_ARG_TYPE'],
    ['loseLock', ['a'], 'ERR_INVALID_ARG_TYPE'],
    ['loseLock', '', 'ERR_INVALID_ARG_VALUE'],
    ['close', { timeout: -1 }, 'ERR_OUT_OF_RANGE'],
  ]) {
    const call = redlock[name](argument)
    await assert.rejects(call, { code }, `${name}(${String(argument)})`)
  }
})

test('advance(), failNodes() and reset() can still be called on a closed TestRedlock', async (t) => {
  const redlock = open(t)
  await redlock.close()
  await redlock.advance(1000)
  await redlock.failNodes(1)
  await redlock.reset()
  assert.ok(redlock.stats().nodes.every(({ state }) => state === 'closed'))
})

test('TestRedlock.reset() ends all locks and waiting calls, including those of instances that share its nodes', async (t) => {
  const one = open(t)
  const other = open(t, { with: one })
  const lost = []
  other.on('lost', ({ reason }) => lost.push(reason))
  const locks = [await one.acquire('a', 1000, { renew: true }), await other.acquire('b', 1000)]
  const waiting = [outcome(one.acquire('b', 1000)), outcome(other.acquire('a', 1000))]
  await one.failNodes(2)
  await one.reset()
  for (const lock of locks) assert.equal(lock.isHeld, false)
  for (const { error } of waiting) assert.ok(error instanceof RedlockClosedError)
  assert.deepEqual(lost, ['closed'])
  for (const key of ['a', 'b']) {
    const lock = await one.tryAcquire(key, 1000)
    assert.ok(lock.isHeld)
    await lock.release()
  }
})

test('TestRedlock.loseLock() ends a multi-key lock of another instance, given any one of its keys without the prefix', async (t) => {
  const keyPrefix = 'app:'
  const one = open(t, { keyPrefix })
  const other = open(t, { keyPrefix, with: one })
  const lock = await one.acquire(['a', 'b'], 5000)
  const waiting = outcome(other.acquire('a', 1000))
  await other.loseLock('b')
  assert.equal(lock.signal.reason.reason, 'gone')
  assert.equal(waiting.state, 'resolved')
})

test('separate TestRedlock instances share neither locks, node failures nor time', async (t) => {
  const [one, other] = [open(t), open(t)]
  const locks = [await one.acquire('key', 1000), await other.acquire('key', 1000)]
  await one.failNodes(3)
  await one.advance(5000)
  assert.equal(locks[0].isHeld, false)
  assert.equal(locks[1].isHeld, true)
})

test('TestRedlock.loseLock() rejects, and lists the held keys, when nobody holds the given key', async (t) => {
  const redlock = open(t)
  await assert.rejects(redlock.loseLock('order'), /^Error: loseLock: nobody holds "order"; nothing is held$/)
  await redlock.acquire('ordr', 1000)
  await assert.rejects(redlock.loseLock('order'), /nobody holds "order"; held are "ordr"$/)
})

test('a lock call that fails during loseLock(), advance() or reset() causes no unhandled rejection if the test awaits it afterwards', async (t) => {
  const redlock = open(t)
  const unhandled = []
  const hear = (reason) => unhandled.push(reason)
  process.on('unhandledRejection', hear)
  t.after(() => process.off('unhandledRejection', hear))
  const lockedCall = redlock.withLock('a', 60_000, ({ signal }) => {
    return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
  })
  await redlock.loseLock('a')
  await assert.rejects(lockedCall, LockLostError)
  await redlock.acquire('b', 60_000)
  const waiting = redlock.acquire('b', 1000, { wait: 500 })
  await redlock.advance(20_000)
  await assert.rejects(waiting, LockContendedError)
  const left = redlock.acquire('b', 1000)
  await redlock.reset()
  await assert.rejects(left, { code: 'ERR_REDLOCK_CLOSED' })
  await new Promise(setImmediate)
  assert.deepEqual(unhandled, [])
})

test('a process exits even if a TestRedlock with held locks and waiting calls was never closed', async (t) => {
  const child = new Child(path.join(__dirname, 'fixtures', 'left-open.js'))
  t.after(() => child.stop())
  const { code, stdout, stderr } = await withTimeout(20_000, child.ended, 'the process')
  assert.equal(stderr, '')
  assert.equal(stdout, '2 wait\n')
  assert.equal(code, 0)
})

test('hundreds of TestRedlock instances leak no memory, threads or file descriptors', async (t) => {
  const child = new Child(path.join(__dirname, 'fixtures', 'many.js'), { execArgv: ['--expose-gc'] })
  t.after(() => child.stop())
  const { code, stdout, stderr } = await withTimeout(60_000, child.ended, 'the process')
  assert.equal(stderr, '')
  assert.equal(code, 0)
  const { first, last, alive } = JSON.parse(stdout)
  await t.test(
    'the numbers of file descriptors and threads do not grow with the TestRedlock instances',
    { skip: procSkipReason },
    () => {
      assert.equal(last.descriptors, first.descriptors)
      assert.equal(last.threads, first.threads)
    },
  )
  assert.deepEqual(last.resources, first.resources)
  assert.ok(last.heapUsed - first.heapUsed < 2 ** 20, `the heap grew by ${last.heapUsed - first.heapUsed} bytes`)
  assert.ok(alive <= 2, `${alive} instances are still in memory`)
})
