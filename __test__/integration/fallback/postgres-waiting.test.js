'use strict'

// How calls of `quorlock/postgres` wait: for a connection of the pool, inside Postgres, and when they are aborted.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const {
  countAdvisoryLocks,
  countWaiters,
  makePool,
  openPool,
  openProvider,
  PostgresLockProvider,
  startPostgresProxy,
  usePostgres,
} = require('./postgres')
const { uniqueKey, LockContendedError } = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const pg = usePostgres()

const TTL = 60_000
const PATIENTLY = { wait: 60_000 }

const countBusyConnections = (pool) => pool.totalCount - pool.idleCount

/** Opens a provider, a rival with a pool of its own, and a pool from which to watch them. */
function setUp(t, options, poolOptions) {
  const observer = openPool(t, pg.url)
  return {
    ...openProvider(t, pg.url, options, poolOptions),
    rival: openProvider(t, pg.url).provider,
    observer,
    waitForWaiters: (count) => waitFor(async () => (await countWaiters(observer)) === count),
  }
}

/** Starts a call that only ends with its lock or with `abort()`. Its `outcome` is the lock or the error. */
function startCall(provider, key, options) {
  const controller = new AbortController()
  const outcome = provider.acquire(key, TTL, { ...PATIENTLY, signal: controller.signal, ...options }).catch((e) => e)
  return { outcome, abort: () => controller.abort() }
}

test("a call keeps its place in the queue for a connection beyond answerTimeout and the pool's own timeout", async (t) => {
  const { provider } = setUp(t, { answerTimeout: 1000 }, { max: 1, connectionTimeoutMillis: 1000 })
  const held = await provider.acquire(uniqueKey(), TTL, PATIENTLY)
  const order = []
  const call = (name) => provider.withLock(uniqueKey(), TTL, () => order.push(name), PATIENTLY)

  const first = call('first')
  await sleep(700)
  const second = call('second')
  await sleep(600)
  await held.release()

  await Promise.all([first, second])
  assert.deepEqual(order, ['first', 'second'])
})

test('a call that is queued for a connection does not wait out its wait if Postgres is silent', async (t) => {
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { provider } = openProvider(t, url, { answerTimeout: 100 }, { max: 1, connectionTimeoutMillis: 600_000 })
  proxy.toClient.hold()

  const calls = [1, 2].map(() => provider.acquire(uniqueKey(), TTL, { wait: 600_000, retryCount: 1 }))
  for (const { reason } of await withTimeout(20_000, Promise.allSettled(calls))) {
    assert.equal(reason.votes[0].code, 'TIMEOUT')
  }
})

test('calls that are aborted in the queue for a connection never take one', async (t) => {
  const { provider, pool } = setUp(t, {}, { max: 1 })
  const held = await provider.acquire(uniqueKey(), TTL)
  const connect = t.mock.method(pool, 'connect')

  const calls = Array.from({ length: 20 }, () => startCall(provider, uniqueKey()))
  await sleep(100)
  for (const call of calls) call.abort()
  await held.release()

  await provider.withLock(uniqueKey(), TTL, () => {})
  assert.equal(connect.mock.callCount(), 1)
})

for (const [waiter, getKey, options] of [
  ['a writer', (key) => key, {}],
  ['a reader', (key) => key, { shared: true }],
  ['a call for several keys', (key) => [uniqueKey(), key], {}],
]) {
  test(`${waiter} gets a Postgres lock before the holder's process can take it again`, async (t) => {
    const { provider, rival, observer, waitForWaiters } = setUp(t)
    const key = uniqueKey()
    const held = await rival.acquire(key, TTL)
    const { outcome } = startCall(provider, getKey(key), options)
    await waitForWaiters(1)
    assert.equal(await countAdvisoryLocks(observer), 1, 'the waiter holds no other key')

    await held.release()
    assert.equal(await rival.tryAcquire(key, TTL), null)
    assert.equal(await (await outcome).release(), 'released')
  })
}

for (const [holders, options] of [
  ['writers', [{}, {}]],
  ['a reader and a writer', [{ shared: true }, {}]],
]) {
  test(`a call for two Postgres keys is not starved by ${holders} who take turns on them`, async (t) => {
    const { provider, rival, observer } = setUp(t)
    const keys = [uniqueKey(), uniqueKey()]
    const locks = await Promise.all(keys.map((key, i) => rival.acquire(key, TTL, options[i])))
    let isGranted = false
    const call = provider.withLock(keys, TTL, () => (isGranted = true), PATIENTLY)

    // Each holder comes back as soon as the call waits again.
    const waitForCall = () => waitFor(async () => isGranted || (await countWaiters(observer)) === 1)
    for (let turn = 0; turn < 20 && !isGranted; turn += 1) {
      for (const [i, key] of keys.entries()) {
        await waitForCall()
        await locks[i]?.release()
        await waitForCall()
        locks[i] = await rival.tryAcquire(key, TTL, options[i])
      }
    }

    assert.equal(isGranted, true)
    await call
  })
}

test('waiters inside Postgres use half of the pool at most, and give it up to calls for free keys', async (t) => {
  const { provider, pool, rival, observer, waitForWaiters } = setUp(t, {}, { max: 4 })
  const keys = Array.from({ length: 8 }, uniqueKey)
  const held = await rival.acquire(keys, TTL)
  const calls = keys.map((key) => provider.withLock(key, TTL, () => {}, PATIENTLY))
  await waitForWaiters(2)
  await sleep(200)
  assert.ok((await countWaiters(observer)) <= 2)

  const locks = await Promise.all([1, 2, 3, 4].map(() => provider.tryAcquire(uniqueKey(), TTL)))
  assert.equal(countBusyConnections(pool), 4)

  await Promise.all([held, ...locks].map((lock) => lock.release()))
  await Promise.all(calls)
})

test('a waiter inside Postgres is evicted for a call that needs its connection, and still gets its lock', async (t) => {
  const { provider, pool, rival, waitForWaiters } = setUp(t, {}, { max: 1 })
  const held = await rival.acquire(uniqueKey(), TTL)
  const { outcome } = startCall(provider, held.key)
  let closedCount = 0
  pool.on('release', (isBroken) => (closedCount += Number(Boolean(isBroken))))

  await waitForWaiters(1)
  await provider.withLock(uniqueKey(), TTL, () => {})
  assert.equal(closedCount, 1)

  await held.release()
  assert.equal(await (await outcome).release(), 'released')
})

test("a waiter inside Postgres is evicted for the application's own query", async (t) => {
  // The pool gives up on the query before the statement would end by itself.
  const { provider, pool, rival, waitForWaiters } = setUp(t, {}, { max: 2, connectionTimeoutMillis: 5000 })
  const held = await rival.acquire(uniqueKey(), TTL)
  const { outcome } = startCall(provider, held.key)
  await waitForWaiters(1)

  await provider.withLock(uniqueKey(), TTL, () => pool.query('SELECT 1'))

  await held.release()
  assert.equal(await (await outcome).release(), 'released')
})

test('pool.end() does not wait for a waiter inside Postgres', async (t) => {
  const { rival, waitForWaiters } = setUp(t)
  const pool = makePool(pg.url)
  const provider = new PostgresLockProvider({ pool, answerTimeout: 20_000 })
  t.after(() => provider.close({ timeout: 0 }))
  const { key } = await rival.acquire(uniqueKey(), TTL)
  startCall(provider, key)
  await waitForWaiters(1)

  await withTimeout(8000, pool.end()) // before the statement would end by itself
})

test('a wait inside Postgres that ends with the wait or the retryCount of its call keeps the connection', async (t) => {
  const { provider, pool, rival } = setUp(t)
  const { key } = await rival.acquire(uniqueKey(), TTL)
  const { key: sharedKey } = await rival.acquire(uniqueKey(), TTL, { shared: true })
  await pool.query('SELECT 1')
  const connected = t.mock.fn()
  pool.on('connect', connected)

  await assert.rejects(provider.acquire(sharedKey, TTL, { wait: 100 }), LockContendedError)
  await assert.rejects(provider.acquire(key, TTL, { wait: 100 }), LockContendedError)
  await assert.rejects(
    withTimeout(20_000, provider.acquire(key, TTL, { wait: 600_000, retryCount: 2 })),
    LockContendedError,
  )
  assert.equal(connected.mock.callCount(), 0)
})

test('the next call inherits the place in Postgres of a call that is aborted', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t)
  const held = await rival.acquire(uniqueKey(), TTL, { shared: true })
  const [first, second, third] = [1, 2, 3].map(() => startCall(provider, held.key))
  await waitForWaiters(1)
  const { provider: latecomer } = openProvider(t, pg.url)
  const late = startCall(latecomer, held.key)
  await waitForWaiters(2)

  first.abort()
  second.abort()
  await held.release()

  const lock = await withTimeout(20_000, third.outcome)
  assert.equal(await lock.release(), 'released')
  await (await late.outcome).release()
})

for (const [ending, end] of Object.entries({
  'is aborted too': ({ next }) => next.abort(),
  'is rejected by close()': ({ provider }) => provider.close({ timeout: 0 }),
})) {
  test(`an aborted call leaves nothing in Postgres if the next call ${ending}`, async (t) => {
    const { provider, pool, rival, waitForWaiters } = setUp(t)
    const { key } = await rival.acquire(uniqueKey(), TTL, { shared: true })
    const [first, next] = [1, 2].map(() => startCall(provider, key))
    await waitForWaiters(1)

    first.abort()
    await end({ provider, next })
    await waitFor(() => countBusyConnections(pool) === 0, { deadline: 8000 }) // before the statement would end by itself
    await waitForWaiters(0)
  })
}

test('a reader does not wait behind the attempt of an aborted writer', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t)
  const { key } = await rival.acquire(uniqueKey(), TTL, { shared: true })
  const [writer, reader] = [{}, { shared: true }].map((options) => startCall(provider, key, options))
  await waitForWaiters(1)

  writer.abort()
  const lock = await withTimeout(8000, reader.outcome) // before the statement would end by itself
  assert.equal(await lock.release(), 'released')
})

for (const shared of [false, true]) {
  test(`a stream of aborted waiters closes few connections (holders with shared: ${shared})`, async (t) => {
    const { provider, pool, rival } = setUp(t, {}, { max: 2 })
    const { key } = await rival.acquire(uniqueKey(), TTL, { shared })
    let closedCount = 0
    pool.on('release', (isBroken) => (closedCount += Number(Boolean(isBroken))))

    const startedAt = performance.now()
    for (let i = 0; i < 20; i += 1) {
      await assert.rejects(provider.acquire(key, TTL, { ...PATIENTLY, signal: AbortSignal.timeout(25) }))
    }

    const seconds = Math.ceil((performance.now() - startedAt) / 1000)
    assert.ok(closedCount <= 2 * (seconds + 1), `${closedCount} in ${seconds} s`)
  })
}

test('a writer with no retries left gets a Postgres lock from a reader that releases just after the refusal', async (t) => {
  const { provider, pool, rival } = setUp(t)
  const held = await rival.acquire(uniqueKey(), TTL, { shared: true })
  pool.on('connect', (client) => {
    const query = client.query.bind(client)
    t.mock.method(client, 'query', (sql) => query(sql).finally(() => held.release()))
  })

  const lock = await provider.acquire(held.key, TTL, { ...PATIENTLY, retryCount: 0 })
  assert.equal(await lock.release(), 'released')
})
