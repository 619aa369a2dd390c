'use strict'

// The warning about a lock that has been renewed for five minutes without a `maxHold`.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { LockHandle } = require('../../../dist/lock/handle')
const { HeldLeases } = require('../../../dist/lock/held-leases')
const { parseRequest } = require('../../../dist/options/request')
const { parseOptions } = require('../../../dist/options/settings')
const { PARTS } = require('../../../dist/runtime/symbols')
const { captureWarnings } = require('../../helpers/warnings')
const { open, openWithFallback } = require('./helpers')

const MINUTE = 60_000
const TTL = 30_000

const hang = () => new Promise(() => {})

/** Returns a function that lets time pass, and resolves with the warnings of that time. */
function watch(t, redlock) {
  const warnings = captureWarnings(t, 'LONG_HOLD')
  return async (ms) => {
    await redlock.advance(ms)
    await new Promise(setImmediate)
    return warnings.splice(0)
  }
}

for (const [name, hold] of Object.entries({
  withLock: (redlock) => redlock.withLock('key', TTL, hang),
  tryWithLock: (redlock) => redlock.tryWithLock('key', TTL, hang),
  acquire: (redlock) => redlock.acquire('key', TTL, { renew: true }),
  tryAcquire: (redlock) => redlock.tryAcquire('key', TTL, { renew: true }),
  batch: (redlock) => redlock.batch('key', TTL, hang)(),
})) {
  test(`a lock of ${name} is reported once, when it is five minutes old`, async (t) => {
    const redlock = open(t)
    const advance = watch(t, redlock)
    // An earlier lock must not decide when this one is looked at.
    await redlock.withLock('earlier', TTL, () => {})
    await advance(MINUTE)
    hold(redlock).catch(() => {})

    assert.deepEqual(await advance(5 * MINUTE - 1), [])
    const [warning, ...others] = await advance(1)
    const [{ id }] = redlock.heldLocks()
    assert.match(warning, new RegExp(`"key" with id ${id} for 300 s\\b.*maxHold`))
    assert.deepEqual([...others, ...(await advance(10 * MINUTE))], [])
  })
}

test('the warning names the permit', async (t) => {
  const redlock = open(t)
  const advance = watch(t, redlock)
  const locks = await Promise.all([1, 2].map(() => redlock.acquire('key', TTL, { renew: true, limit: 2 })))
  await locks.find(({ permit }) => permit === 0).release()

  assert.match((await advance(5 * MINUTE)).join(), /"key" \(permit 1\) with id/)
})

test('there is no warning for a lock that has ended, is not renewed, leads, or has an explicit maxHold', async (t) => {
  const redlock = open(t, { maxTtl: 10 * MINUTE })
  const advance = watch(t, redlock)

  await redlock.withLock('released', TTL, () => {})
  await redlock.acquire('lost', TTL, { renew: true })
  await redlock.loseLock('lost')
  await (await redlock.acquire('transferred', TTL, { renew: true })).transfer(10 * MINUTE)
  await redlock.acquire('not renewed', 10 * MINUTE)
  await redlock.acquire('limited', TTL, { renew: true, maxHold: 10 * MINUTE })
  await redlock.acquire('unlimited', TTL, { renew: true, maxHold: Infinity })
  redlock.runAsLeader('leader', TTL, hang)

  assert.deepEqual(await advance(7 * MINUTE), [])
})

test("the instance's maxHold counts as explicit, even if it is Infinity", async (t) => {
  const redlock = open(t, { maxHold: Infinity })
  const advance = watch(t, redlock)
  await redlock.acquire('key', TTL, { renew: true })

  assert.deepEqual(await advance(7 * MINUTE), [])
})

test('many old locks cause one short warning a minute, which counts those that it does not name', async (t) => {
  const redlock = open(t)
  const advance = watch(t, redlock)
  for (let index = 0; index <= 120; index += 1) {
    await redlock.acquire(`key:${index}`, TTL, { renew: true })
    await advance(1000)
  }

  const warnings = await advance(10 * MINUTE)
  assert.equal(warnings.length, 3)
  assert.match(warnings[1], /: "key:1" with id \w+ for 359 s, .*"key:5" with id \w+ for 355 s and 55 more\./)
})

test('a lock of a fallback is reported too, without the advice to use the command line', async (t) => {
  const { nodes, redlock } = openWithFallback(t, 'local')
  const advance = watch(t, nodes)
  await nodes.failNodes(3)
  const granting = redlock.acquire('key', TTL, { renew: true })
  await advance(10_000)
  assert.equal((await granting).degraded, true)

  const warnings = await advance(5 * MINUTE)
  assert.equal(warnings.length, 1)
  assert.match(warnings[0], /"key" with id .* restart this process/)
})

test('for a lock on Redis, the warning has the options with which the command line finds it', async (t) => {
  const redlock = open(t)
  const advance = watch(t, redlock)
  const { settings, emitter } = redlock[PARTS]()
  const onRedis = parseOptions({ nodes: 'redis://localhost:1', keyPrefix: 'shop:', sharded: true })

  const lock = await redlock.acquire('key', TTL, { renew: true, maxHold: Infinity })
  const heldLeases = new HeldLeases({ ...onRedis, clock: settings.clock }, emitter)
  const lease = LockHandle.getLease(lock)
  lease.heldIn.delete(lease)
  heldLeases.add(lease, parseRequest(onRedis, 'withLock', 'key', TTL))

  assert.match((await advance(5 * MINUTE)).join(), /npx quorlock unlock <key> --id <id> --prefix "shop:" --sharded\./)
})

test('the event "lost" names the permit', async (t) => {
  const redlock = open(t)
  const locks = await Promise.all([1, 2].map(() => redlock.acquire('key', TTL, { limit: 2 })))
  const losses = []
  redlock.on('lost', ({ id, permit }) => losses.push([id, permit]))
  await redlock.advance(TTL)

  assert.deepEqual(losses.sort(), locks.map(({ id, permit }) => [id, permit]).sort())
})

test('the error of a full semaphore blames none of its holders, since it has only met one at random', async (t) => {
  const holder = open(t, { clientName: 'healthy' })
  const locks = await Promise.all([1, 2].map(() => holder.acquire('key', TTL, { limit: 2 })))

  const error = await open(t, { with: holder })
    .acquire('key', TTL, { limit: 2, wait: 0 })
    .catch((e) => e)
  assert.match(error.detail, /all 2 permits are held.*shows their holders/)
  assert.doesNotMatch(error.detail, new RegExp(['healthy', ...locks.map(({ id }) => id.slice(-6))].join('|')))
})
