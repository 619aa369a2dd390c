'use strict'

// A tight loop of calls does not starve the event loop, and a call completes even if its instance is unreferenced.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { setFlagsFromString } = require('node:v8')
const { runInNewContext } = require('node:vm')
const { createRedlock, uniqueKey, Redlock } = require('../helpers/quorlock')
const { waitFor, withTimeout } = require('../../testbed/wait')

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')
const turn = () => new Promise(setImmediate)

test('a tight loop of 1,000 in-memory acquisitions and releases does not starve the event loop', async (t) => {
  const redlock = createRedlock(t, 'memory')
  let turns = 0
  let isOver = false
  const watching = (async () => {
    for (; !isOver; turns += 1) await turn()
  })()
  for (let i = 0; i < 1000; i += 1) {
    const lock = await redlock.acquire(uniqueKey(), 5000)
    await lock.release()
  }
  isOver = true
  await watching
  assert.ok(turns > 30, `${turns} turns`)
})

test('a Redlock that nothing references is not garbage-collected while a call is waiting, but is once that call has finished', async (t) => {
  const key = uniqueKey()
  const holder = await createRedlock(t, 'memory').acquire(key, 60_000)
  const forget = async () => {
    const redlock = new Redlock({ nodes: 'memory' })
    redlock.on('nodeDown', () => {})
    await turn() // it is idle now
    const released = redlock.acquire(key, 60_000, { wait: 60_000 }).then((lock) => lock.release())
    return { released, ref: new WeakRef(redlock) }
  }
  const { released, ref } = await forget()
  for (let i = 0; i < 5; i += 1) {
    await turn()
    collectGarbage()
  }
  await holder.release()
  assert.equal(await withTimeout(20_000, released, 'the waiting call'), 'released')
  const isCollected = () => {
    collectGarbage()
    return ref.deref() === undefined
  }
  await waitFor(isCollected)
})

test('a call that directly follows a completion is sent without waiting for the event loop to turn', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const lock = await redlock.acquire(uniqueKey(), 5000)

  const first = await Promise.race([turn().then(() => 'turn'), lock.release()])
  assert.equal(first, 'released')
})
