'use strict'

// Pending work and timers must not keep objects alive that nobody needs any more.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { once } = require('node:events')
const { createServer } = require('node:net')
const { test } = require('node:test')
const { setFlagsFromString } = require('node:v8')
const { runInNewContext } = require('node:vm')
const { LockHandle } = require('../../dist/lock/handle')
const { attachLogger } = require('../../dist/nestjs/logger')
const { PARTS } = require('../../dist/runtime/symbols')
const { TestRedlock } = require('../../dist/testing')
const { createRedlock, uniqueKey, FallbackLock, Redlock } = require('../helpers/quorlock')
const { freePort } = require('../../testbed/ports')
const { sleep, waitFor } = require('../../testbed/wait')

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')

/** Gives up after about 5 s, which is before the log's throttle of 10 s ends. */
async function isCollected(reference) {
  for (let i = 0; i < 100; i += 1) {
    // A WeakRef keeps its target alive until the end of the turn in which it was read.
    await sleep(50)
    collectGarbage()
    if (reference.deref() === undefined) return true
  }
  return false
}

test('an unreferenced Redlock is garbage-collected even while its password function is pending', async (t) => {
  const server = createServer((socket) => socket.unref().on('error', () => {})).listen(0, '127.0.0.1')
  t.after(() => void server.close())
  await once(server, 'listening')

  const resolvers = []
  const password = () => new Promise((resolve) => resolvers.push(resolve))
  const createAndDrop = async () => {
    const redlock = new Redlock({ nodes: [{ host: '127.0.0.1', port: server.address().port, password }] })
    await redlock.connect({ timeout: 100 }).catch(() => {})
    await waitFor(() => resolvers.length > 0)
    return new WeakRef(redlock)
  }

  assert.ok(await isCollected(await createAndDrop()))
  for (const resolve of resolvers) resolve('too late')
})

test('an unreferenced FallbackLock is garbage-collected even during an outage', async () => {
  const url = `redis://127.0.0.1:${await freePort()}`
  const createAndDrop = async () => {
    const redlock = new Redlock({ nodes: url })
    await new FallbackLock(redlock, 'local').withLock(uniqueKey(), 5000, () => {})
    return new WeakRef(redlock[PARTS]().source)
  }

  assert.ok(await isCollected(await createAndDrop()))
})

test('an unreferenced Redlock is garbage-collected once its last lock, which was left to expire, has ended', async () => {
  const createAndDrop = async () => {
    const redlock = new Redlock({ nodes: 'memory' })
    const lock = await redlock.acquire(uniqueKey(), 200, { renew: true, wait: 60_000 })
    await sleep(0) // the instance is idle from here on
    LockHandle.getLease(lock).detach(new Promise(() => {}))
    return new WeakRef(redlock[PARTS]().source)
  }

  assert.ok(await isCollected(await createAndDrop()))
})

test('an unreferenced TestRedlock lives as long as its nodes, so that reset() still frees its lock', async () => {
  const createAndDrop = async () => {
    const redlock = new TestRedlock()
    await new TestRedlock({ with: redlock }).acquire('key', 60_000)
    for (let i = 0; i < 3; i += 1) await sleep(10).then(collectGarbage)

    await redlock.reset()
    assert.equal(await redlock.isLocked('key'), false)

    await redlock.acquire('key', 60_000)
    return new WeakRef(redlock[PARTS]().source)
  }

  assert.ok(await isCollected(await createAndDrop()))
})

test('the logger of RedlockModule does not keep a logged error from being garbage-collected', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const warnings = []
  attachLogger(redlock, { log() {}, warn: (line) => warnings.push(line) })

  const key = uniqueKey()
  await redlock.acquire(key, 60_000)
  const reference = await redlock.acquire(key, 5000, { wait: 0 }).catch((error) => new WeakRef(error))

  assert.ok(await isCollected(reference))
  assert.match(warnings.join('\n'), /^a call got no lock: /)
})

test('a batch function that is still in use keeps neither the items nor the results of earlier batches', async (t) => {
  const call = createRedlock(t, 'memory').batch(uniqueKey(), 60_000, (items) => items)
  const reference = await call({}).then((item) => new WeakRef(item))

  assert.ok(await isCollected(reference))
  assert.equal(await call('next'), 'next')
})

test('the async context of an unreferenced batch function is garbage-collected while its Redlock lives on', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const storage = new AsyncLocalStorage()
  const createAndDrop = async () => {
    const store = {}
    const call = storage.run(store, () => redlock.batch(uniqueKey(), 60_000, (items) => items))
    await call()
    return new WeakRef(store)
  }

  assert.ok(await isCollected(await createAndDrop()))
})
