'use strict'

// Every method rejects invalid input before it sends anything. The unit tests cover each option and the error messages.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { TcpProxy } = require('../../../testbed/proxy')
const { connectAllNodes, createRedlock, uniqueKey, Redlock } = require('../../helpers/quorlock')

module.exports = (backend) => {
  const isInputError = (error) => {
    assert.ok(error instanceof TypeError || error instanceof RangeError, String(error))
    assert.match(error.code, /^ERR_(INVALID_ARG_TYPE|INVALID_ARG_VALUE|OUT_OF_RANGE)$/)
    assert.match(error.message, / must .+/)
    assert.match(error.detail ?? error.message, / must .+; got .+/) // a key is only shown in the detail
    return true
  }

  const key = 'never sent'
  const wrongKeys = ['', 7, undefined, null, {}, 'ü'.repeat(257), 'a\ud800b', 'a:quorlock:token']
  const wrongLists = [[], [key, ''], Array.from({ length: 65 }, (_, i) => `${key} ${i}`)]
  const wrongTtls = ['5000', 10.5, 9, -5, 60_001, Number.NaN]
  const wrongOptions = [null, 5, { unknown: 1 }, { wait: -1 }, { retryDelay: 0 }, { renew: 'yes' }, { signal: {} }]
  const wrongTimeouts = [-1, '5', Number.NaN]
  const fn = () => assert.fail('called')

  /** For each method, lists of arguments in which exactly one is invalid. */
  const wrongCalls = {
    acquire: [
      ...[...wrongKeys, ...wrongLists].map((wrong) => [wrong, 5000]),
      ...[...wrongTtls, undefined].map((ttl) => [key, ttl]),
      ...wrongOptions.map((options) => [key, 5000, options]),
    ],
    withLock: [
      ...[...wrongKeys, ...wrongLists].map((wrong) => [wrong, 5000, fn]),
      ...[...wrongTtls, undefined].map((ttl) => [key, ttl, fn]),
      ...wrongOptions.map((options) => [key, 5000, fn, options]),
      [key, 5000],
      [key, 5000, 'not a function'],
      [key, 5000, async function* () {}],
    ],
    inspectLock: [...wrongKeys, [key]].map((wrong) => [wrong]),
    connect: [5, { timeouts: 5 }, { signal: {} }, ...wrongTimeouts.map((timeout) => ({ timeout }))].map((options) => [
      options,
    ]),
    close: [5, { wait: 5 }, ...wrongTimeouts.map((timeout) => ({ timeout }))].map((options) => [options]),
  }
  wrongCalls.tryWithLock = wrongCalls.withLock
  wrongCalls.tryAcquire = wrongCalls.acquire
  wrongCalls.isLocked = [...wrongKeys.map((wrong) => [wrong]), [key, { limit: 0 }], [key, { shared: true }]]
  /** These methods throw synchronously, whereas the others return a rejected promise. */
  const wrongAtOnce = {
    createLock: [...wrongKeys.map((wrong) => [wrong]), [key, null], [key, { wait: 5 }], [key, { ttl: 5 }]],
    on: [['lose', fn], ['lost'], ['lost', 'not a function']],
  }

  test('every method rejects invalid arguments before it sends anything to the nodes', async (t) => {
    const proxy = backend.hasServers && (await TcpProxy.start(backend.servers[0].port))
    if (proxy) t.after(() => proxy.stop())
    const redlock = await connectAllNodes(t, proxy ? proxy.url : backend.nodes)
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    const { received } = proxy
    for (const [method, calls] of Object.entries(wrongCalls)) {
      for (const given of calls) {
        await assert.rejects(redlock[method](...given), isInputError, `${method}(${JSON.stringify(given)})`)
      }
    }
    for (const [method, calls] of Object.entries(wrongAtOnce)) {
      for (const given of calls) assert.throws(() => redlock[method](...given), isInputError)
    }
    for (const ttl of wrongTtls) await assert.rejects(lock.extend(ttl), isInputError)
    for (const given of [[-1], ['5'], [5, { ttl: 5 }], [5, { signal: {} }]]) {
      await assert.rejects(redlock.createLock(key, { ttl: 5000 }).tryAcquire(...given), isInputError)
    }
    assert.equal(proxy.received, received)
    // A call that was sent by mistake would lock the key before this one.
    assert.equal((await redlock.acquire(key, 5000, { wait: 0 })).attempts, 1)
    assert.equal(redlock.stats().acquired, 2)
    assert.equal(redlock.stats().contended, 0)
  })

  test('unusual but valid arguments, such as a 512-byte key or a key with an emoji, are accepted', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    for (const key of ['ü'.repeat(256), 'a😀b', 'quorlock']) {
      const lock = await redlock.acquire([key, uniqueKey()], 60_000)
      assert.equal(await lock.release(), 'released')
    }
    assert.equal(await redlock.withLock(uniqueKey(), 10_000, () => 1, { renew: false, wait: 60_000 }), 1)
  })

  test('the error for a TTL above maxTtl explains that a renewed TTL need not cover the work', async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lock = await redlock.acquire(uniqueKey(), 5000)
    const tooLong = 600_000
    const message =
      /60000 \(maxTtl\), in milliseconds; got 600000\. The ttl need not cover all of the work if the lock is renewed or extended in time\. If you do need a longer ttl, raise maxTtl in all processes$/
    await assert.rejects(redlock.acquire(key, tooLong), { message })
    await assert.rejects(redlock.withLock(key, tooLong, fn), { message })
    await assert.rejects(redlock.withLock(key, tooLong, fn, { holdForTtl: true }), {
      message: /600000\. To hold .* raise maxTtl/,
    })
    await assert.rejects(lock.extend(tooLong), { message })
    assert.throws(() => redlock.createLock(key, { ttl: tooLong }), { message })
    assert.throws(() => createRedlock(t, backend.nodes, { defaultTtl: tooLong }), { message })
  })

  test('the Redlock constructor and fromEnv() throw on missing, unknown or out-of-range options', () => {
    assert.throws(() => Redlock.fromEnv({ QUORLOCK_NODES: 'memory' }, { unknown: 1 }), isInputError)
    for (const options of [undefined, {}, { nodes: [] }]) {
      assert.throws(() => new Redlock(options), isInputError)
    }
    for (const options of [{ unknown: 1 }, { quorum: backend.count + 1 }, { maxTtl: 5 }]) {
      assert.throws(() => new Redlock({ nodes: backend.nodes, ...options }), isInputError)
    }
  })
}
