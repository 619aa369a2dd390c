'use strict'

// Which failed calls the NestJS module logs, and when, in virtual time. nestjs/app/log.test.ts has the other lines.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { QuorumUnavailableError } = require('../..')
const { attachLogger } = require('../../dist/nestjs/logger')
const { PARTS } = require('../../dist/runtime/symbols')
const { useVirtualTime } = require('../helpers/virtual-time')
const { open } = require('./test-redlock/helpers')

/** Another instance holds the keys `a` and `b`. `takeLines()` sums up each new line, as in `3 calls: a`. */
async function setUp(t) {
  const time = useVirtualTime(t)
  await time.acquire(['a', 'b'], 60_000, { renew: true })

  const redlock = open(t, { with: time })
  const lines = []
  attachLogger(redlock, { log() {}, warn: (line) => lines.push(line) })

  const summarize = (line) => /^(.*) got no lock.*?"(\w+)"/.exec(line)?.slice(1).join(': ') ?? []
  const fail = async (...keys) => {
    for (const key of keys) await assert.rejects(redlock.acquire(key, 5000, { wait: 0 }))
  }
  return { redlock, fail, lines, takeLines: () => lines.splice(0).flatMap(summarize) }
}

test('a key whose calls keep failing gets one line every ten seconds, which counts all of them', async (t) => {
  const { redlock, fail, takeLines } = await setUp(t)
  await fail('a')
  assert.deepEqual(takeLines(), ['a call: a'])

  for (const count of [2, 4, 3]) {
    await fail(...Array(count).fill('a'))
    await redlock.advance(9999)
    assert.deepEqual(takeLines(), [])
    await redlock.advance(1)
    assert.deepEqual(takeLines(), [`${count} calls: a`])
  }
})

test('a summary names its period, so that it does not read as a new failure', async (t) => {
  const { redlock, fail, lines } = await setUp(t)
  await fail('a', 'a')
  await redlock.advance(6000)
  await fail('a')
  await redlock.advance(7000)
  await fail('a')
  await redlock.close()

  assert.deepEqual(
    lines.map((line) => line.split(': ')[0]),
    [
      'a call got no lock',
      '2 calls got no lock in the last 10 s (the latest 4 s ago)',
      'a call got no lock in the last 3 s (0 s ago)',
    ],
  )
})

test('after ten seconds without a failure, the next one is logged at once', async (t) => {
  const { redlock, fail, takeLines } = await setUp(t)
  await fail('a')
  await redlock.advance(10_000)
  await fail('a')
  assert.deepEqual(takeLines(), ['a call: a', 'a call: a'])
})

test('busy keys are throttled separately, but an outage is throttled for all keys together', async (t) => {
  const { redlock, fail, takeLines } = await setUp(t)
  await fail('a', 'b')
  assert.deepEqual(takeLines(), ['a call: a', 'a call: b'])

  await redlock.failNodes(3)
  await fail('c', 'd', 'e')
  await redlock.advance(10_000)
  assert.deepEqual(takeLines(), ['a call: c', '2 calls: e'])
})

// Nodes in memory have no ACL and are never too slow, so these tests report the failures themselves.
for (const [cause, codes, downCount, expected] of [
  ['nodes that are up, but too slow', ['TIMEOUT', 'TIMEOUT'], 0, ['a call: c']],
  ['an ACL that leaves no quorum', ['NOPERM', 'NOPERM'], 2, ['a call: c']],
  ['an ACL that denies only some keys', ['CONNECT', 'NOPERM'], 1, ['a call: c', 'a call: d']],
]) {
  test(`failures because of ${cause} are throttled ${expected.length === 1 ? 'together' : 'by key'}`, async (t) => {
    const { redlock, takeLines } = await setUp(t)
    await redlock.failNodes(downCount)

    const votes = codes.map((code, index) => ({ node: `node-${index}`, vote: 'faulted', code }))
    for (const key of ['c', 'd']) {
      redlock[PARTS]().emitter.reportFailure(new QuorumUnavailableError(`could not lock "${key}"`, { key, votes }))
    }
    assert.deepEqual(takeLines(), expected)
  })
}

test('a shutdown writes the counts that are not due yet, once, and each later failure at once', async (t) => {
  const { redlock, fail, takeLines } = await setUp(t)
  await fail('a', 'a', 'a')
  await redlock.close()
  await fail('a')
  assert.deepEqual(takeLines(), ['a call: a', '2 calls: a', 'a call: a'])

  await redlock.advance(10_000)
  assert.deepEqual(takeLines(), [])
})

test('a try-lock is logged if a shutdown drops it, but not if its key is busy', async (t) => {
  const { redlock, takeLines } = await setUp(t)
  const tryBoth = () => Promise.allSettled([redlock.tryAcquire('a', 5000), redlock.tryWithLock('b', 5000, () => {})])
  await tryBoth()
  assert.deepEqual(takeLines(), [])

  await redlock.close()
  await tryBoth()
  assert.deepEqual(takeLines().sort(), ['a call: a', 'a call: b'])
})

test('a try-lock is logged if it fails in an outage, but not if it is refused', async (t) => {
  const { redlock, takeLines } = await setUp(t)
  assert.equal(await redlock.tryAcquire('a', 5000, { wait: 0 }), null)
  assert.equal(await redlock.tryWithLock('b', 5000, assert.fail, { wait: 0 }), undefined)
  assert.deepEqual(takeLines(), [])

  await redlock.failNodes(3)
  await assert.rejects(redlock.tryAcquire('c', 5000), QuorumUnavailableError)
  await assert.rejects(redlock.tryWithLock('d', 5000, assert.fail, { wait: 0 }), QuorumUnavailableError)
  await redlock.advance(10_000)
  assert.deepEqual(takeLines(), ['a call: c', 'a call: d'])
})
