'use strict'

// How calls of `quorlock/postgres` wait: for a connection of the pool, inside Postgres, and when they are aborted.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { once } = require('node:events')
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
const { overrideTiming, uniqueKey, LockContendedError, QuorumUnavailableError } = require('../../helpers/quorlock')
const { freePort } = require('../../../testbed/ports')
const { blockEventLoop, sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const pg = usePostgres()

const TTL = 60_000
const PATIENTLY = { wait: 60_000 }
const TERMINATE_HOLDERS = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND granted"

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

test('waiters inside Postgres leave one connection free, and give theirs up to calls for free keys', async (t) => {
  const { provider, pool, rival, observer, waitForWaiters } = setUp(t, {}, { max: 4 })
  const keys = Array.from({ length: 8 }, uniqueKey)
  const held = await rival.acquire(keys, TTL)
  const calls = keys.map((key) => provider.withLock(key, TTL, () => {}, PATIENTLY))
  await waitForWaiters(3)
  await sleep(200)
  assert.ok((await countWaiters(observer)) <= 3)

  const locks = await Promise.all([1, 2, 3, 4].map(() => provider.tryAcquire(uniqueKey(), TTL)))
  assert.equal(countBusyConnections(pool), 4)

  await Promise.all([held, ...locks].map((lock) => lock.release()))
  await Promise.all(calls)
})

test('a call that has found no room to wait inside Postgres takes the next place, however long its backoff', async (t) => {
  const { provider, pool, rival, waitForWaiters } = setUp(t, {}, { max: 2 })
  const [first, second] = await Promise.all([1, 2].map(() => rival.acquire(uniqueKey(), TTL)))
  const calls = [provider.withLock(first.key, TTL, () => {}, PATIENTLY)]
  await waitForWaiters(1)
  calls.push(provider.withLock(second.key, TTL, () => {}, { wait: 600_000, retryDelay: 600_000 }))
  await once(pool, 'release')

  await first.release()
  await calls[0]
  await waitForWaiters(1)

  await second.release()
  await calls[1]
})

test('a waiter keeps its place in Postgres for longer than answerTimeout', async (t) => {
  const { provider, rival, observer, waitForWaiters } = setUp(t, { answerTimeout: 1000 })
  const held = await rival.acquire(uniqueKey(), TTL)
  const { outcome } = startCall(provider, held.key)
  await waitForWaiters(1)
  const getStart = async () =>
    (await observer.query('SELECT waitstart FROM pg_locks WHERE NOT granted')).rows[0]?.waitstart
  const start = await waitFor(getStart)

  await sleep(1500)
  assert.deepEqual(await getStart(), start)

  await held.release()
  await (await outcome).release()
})

test('the oldest waiter keeps its place in Postgres while the pool works off a backlog', async (t) => {
  const { provider, pool, rival, waitForWaiters } = setUp(t, {}, { max: 2 })
  const held = await rival.acquire(uniqueKey(), TTL)
  const { outcome } = startCall(provider, held.key)
  await waitForWaiters(1)
  await provider.withLock(uniqueKey(), TTL, () => {})

  // The last calls are no backlog any more, so only those before them are watched.
  const calls = Array.from({ length: 50 }, () => provider.withLock(uniqueKey(), TTL, () => sleep(10), PATIENTLY))
  const released = t.mock.fn()
  pool.on('release', released)
  await calls[30]
  assert.ok(released.mock.calls.every(({ arguments: [isBroken] }) => !isBroken))

  await Promise.all([held.release(), ...calls])
  await (await outcome).release()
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

for (const [ending, options, end] of [
  ['is aborted', {}, (call) => call.abort()],
  ['times out', { wait: 2000 }, (call) => call.outcome],
]) {
  test(`a call that was queued before the wait began inherits the place of one that ${ending}, whatever its TTL`, async (t) => {
    const { provider, pool, rival, waitForWaiters } = setUp(t, { maxTtl: 600_000 })
    let connection
    pool.once('acquire', (client) => (connection = client))
    const held = await rival.acquire(uniqueKey(), TTL, { shared: true })
    const earlier = [1, 2].map(() => startCall(provider, held.key, options))
    const heir = provider.acquire(held.key, 600_000, PATIENTLY)
    await waitForWaiters(1)
    const late = startCall(openProvider(t, pg.url).provider, held.key)
    await waitForWaiters(2)

    await Promise.all(earlier.map(end))
    await held.release()

    const lock = await withTimeout(20_000, heir)
    const text = "SELECT setting::int FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"
    assert.ok((await connection.query(text)).rows[0].setting > 600_000)
    assert.equal(await lock.release(), 'released')
    await (await late.outcome).release()
  })
}

test('a call that arrives during the wait of one that then times out queues anew in Postgres', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t)
  const held = await rival.acquire(uniqueKey(), TTL)
  const earlier = startCall(provider, held.key, { wait: 3000 })
  await waitForWaiters(1)

  const order = []
  const call = (locks, name) => locks.withLock(held.key, TTL, () => order.push(name), PATIENTLY)
  const calls = [call(provider, 'same process'), call(openProvider(t, pg.url).provider, 'other process')]
  await waitForWaiters(2)
  await earlier.outcome

  // The statement ends at the earlier call's deadline, and another one takes its place.
  const observer = openPool(t, pg.url)
  const text = `SELECT FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE NOT granted AND query_start > (SELECT min(xact_start) FROM pg_stat_activity) + interval '2.9 s'`
  await waitFor(async () => (await observer.query(text)).rowCount > 0)
  await Promise.all([held.release(), ...calls])
  assert.deepEqual(order, ['other process', 'same process'])
})

test('of a burst of readers for a busy key, no more ask Postgres than the pool has connections', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t, {}, { max: 4 })
  const held = await rival.acquire(uniqueKey(), TTL)
  const read = () => provider.withLock(held.key, TTL, (lock) => lock.attempts, { shared: true, ...PATIENTLY })
  const reads = Promise.all(Array.from({ length: 100 }, read))

  await waitForWaiters(3)
  await sleep(200)
  await held.release()

  const refusedCount = (await reads).filter((attempts) => attempts > 1).length
  assert.ok(refusedCount <= 4, `${refusedCount} readers were refused`)
})

test('the next call inherits the place in the queue for a connection of a call that is aborted', async (t) => {
  const { provider } = setUp(t, {}, { max: 1 })
  const held = await provider.acquire(uniqueKey(), TTL)
  const key = uniqueKey()
  const order = []
  const first = startCall(provider, key)
  const calls = [uniqueKey(), key].map((one) => provider.withLock(one, TTL, () => order.push(one), PATIENTLY))
  await sleep(50)

  first.abort()
  await Promise.all([held.release(), ...calls])

  assert.equal(order[0], key)
})

/** The id of the transaction that holds the only advisory lock. */
async function findHoldingTransaction(observer) {
  const { rows } = await observer.query(
    "SELECT virtualtransaction FROM pg_locks WHERE locktype = 'advisory' AND granted",
  )
  return rows[0]?.virtualtransaction
}

for (const [sliceMs, transactionCount] of [
  [600_000, 1],
  [0, 3],
]) {
  test(`with a time slice of ${sliceMs} ms, three queued calls use ${transactionCount} of three transactions`, async (t) => {
    overrideTiming(t, { handoverLimit: sliceMs })
    const { provider, observer } = setUp(t)
    const key = uniqueKey()

    const call = () => provider.withLock(key, TTL, () => findHoldingTransaction(observer), PATIENTLY)
    const transactions = await Promise.all([call(), call(), call()])

    assert.equal(new Set(transactions).size, transactionCount)
    assert.equal(await countAdvisoryLocks(observer), 0)
  })
}

for (const [loss, ttl, lose] of [
  ['its connection', TTL, (observer) => observer.query(TERMINATE_HOLDERS)],
  ['its lock to its TTL', 1000, () => {}],
]) {
  test(`a holder that loses ${loss} within a time slice hands nothing over`, async (t) => {
    overrideTiming(t, { handoverLimit: 600_000 })
    const { provider, observer } = setUp(t)
    const first = await provider.acquire(uniqueKey(), ttl)
    const lost = await findHoldingTransaction(observer)
    const next = provider.acquire(first.key, ttl, { ...PATIENTLY, renew: true })

    await lose(observer)
    await waitFor(() => !first.isHeld)
    assert.equal(await first.release(), 'expired')

    await (await next).extend()
    assert.ok(![lost, undefined].includes(await findHoldingTransaction(observer)))
  })
}

test('after a handover, only the new holder hears that the connection has broken', async (t) => {
  overrideTiming(t, { handoverLimit: 600_000 })
  const { provider, observer } = setUp(t)
  const losses = []
  provider.on('lost', ({ id }) => losses.push(id))
  const first = await provider.acquire(uniqueKey(), TTL)
  const [next] = await Promise.all([provider.acquire(first.key, TTL, PATIENTLY), first.release()])

  await observer.query(TERMINATE_HOLDERS)
  await waitFor(() => losses.length > 0)
  assert.deepEqual([losses, await first.release()], [[next.id], 'released'])
})

test("the statements of each call run in that call's async context", async (t) => {
  overrideTiming(t, { handoverLimit: 0 })
  const { provider, pool } = setUp(t)
  const request = new AsyncLocalStorage()
  const contexts = []
  pool.on('connect', (client) => {
    const query = client.query.bind(client)
    client.query = (sql) => contexts.push(request.getStore()) && query(sql)
  })
  const key = uniqueKey()

  await Promise.all([1, 2, 3].map((id) => request.run(id, () => provider.withLock(key, TTL, () => {}, PATIENTLY))))

  assert.deepEqual(contexts, [1, 1, 2, 2, 3, 3])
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

test('a stream of aborted waiters leaves no more sessions in Postgres than the pool has connections', async (t) => {
  const { provider, rival, observer } = setUp(t, {}, { max: 2, application_name: 'aborted' })
  const { key } = await rival.acquire(uniqueKey(), TTL)

  for (let i = 0; i < 20; i += 1) {
    await assert.rejects(provider.acquire(key, TTL, { ...PATIENTLY, signal: AbortSignal.timeout(25) }))
    const { rowCount } = await observer.query("SELECT FROM pg_stat_activity WHERE application_name = 'aborted'")
    assert.ok(rowCount <= 2, `${rowCount} sessions`)
  }
})

test('a call for two Postgres keys lets a caller finish that nests them in either order', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t)
  const keys = [uniqueKey(), uniqueKey()]

  for (const [outer, inner] of [keys, keys.toReversed()]) {
    const [outerLock, innerLock] = await Promise.all([outer, inner].map((key) => rival.acquire(key, TTL)))
    const both = provider.withLock(keys, TTL, () => {}, PATIENTLY)
    await waitForWaiters(1)
    await innerLock.release()
    await sleep(20)

    await rival.withLock(inner, TTL, () => {}, { wait: 5000 }) // before the statement would end by itself
    await Promise.all([outerLock.release(), both])
  }
})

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

test('a call keeps backing off in an outage after a try-lock has hurried it', async (t) => {
  const { provider, pool } = openProvider(t, `postgres://127.0.0.1:${await freePort()}`)
  const connect = t.mock.method(pool, 'connect')
  const key = uniqueKey()
  startCall(provider, key, { retryDelay: 600_000 })
  await sleep(100)

  await assert.rejects(provider.tryAcquire(key, TTL), QuorumUnavailableError)
  await sleep(200)

  assert.ok(connect.mock.callCount() <= 3, `${connect.mock.callCount()} connections`)
})

test('a call does not inherit the backoff of one that is aborted', async (t) => {
  const { provider, pool } = setUp(t)
  const connect = t.mock.method(pool, 'connect', (done) => done(new Error('not yet')), { times: 1 })
  const key = uniqueKey()
  const first = startCall(provider, key, { wait: 600_000, retryDelay: 600_000 })
  const next = provider.withLock(key, TTL, () => {}, { wait: 600_000 })
  await waitFor(() => connect.mock.callCount() === 1)
  await sleep(10)

  first.abort()
  await withTimeout(20_000, next)
})

test('a loop of try-locks for a key that the process holds lets the event loop turn', async (t) => {
  const { provider } = setUp(t)
  const held = await provider.acquire(uniqueKey(), TTL)
  let hasTurned = false
  setImmediate(() => (hasTurned = true))

  for (let i = 0; i < 10; i += 1) await provider.tryAcquire(held.key, TTL)

  assert.equal(hasTurned, true)
})

test('a call that polls gets a connection from a waiter once a holder has taken the spare one', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t, {}, { max: 3 })
  const [first, second, third] = await Promise.all([1, 2, 3].map(() => rival.acquire(uniqueKey(), TTL)))
  for (const { key } of [first, second]) startCall(provider, key)
  await waitForWaiters(2)
  const polling = startCall(provider, third.key)
  await provider.acquire(uniqueKey(), TTL)

  await third.release()

  assert.equal((await withTimeout(8000, polling.outcome)).isHeld, true) // before a statement would end by itself
})

test('the turn of a call for several keys ends although it is evicted again and again', async (t) => {
  const { provider, rival, waitForWaiters } = setUp(t, {}, { max: 1 })
  const [pen, book] = [uniqueKey(), uniqueKey()]
  await rival.acquire(book, TTL)
  const heldPen = await provider.acquire(pen, TTL)
  startCall(provider, [pen, book])
  await heldPen.release()
  await waitForWaiters(1)

  let isOver = false
  const evict = async () => {
    while (!isOver) await provider.withLock(uniqueKey(), TTL, () => {}, PATIENTLY)
  }
  await Promise.all([evict(), provider.withLock(pen, TTL, () => {}, { wait: 20_000 }).finally(() => (isOver = true))])
})

test('readers that find no connection end soon after their wait, however many are ahead', async (t) => {
  const { provider } = setUp(t, { answerTimeout: 1000 }, { max: 2 })
  const key = uniqueKey()

  const calls = Array.from({ length: 100 }, () => provider.tryWithLock(key, TTL, () => sleep(200), { shared: true }))

  assert.ok((await Promise.allSettled(calls)).at(-1).reason instanceof QuorumUnavailableError)
})

test('a Postgres that has fallen silent is not reported as a full pool', async (t) => {
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { provider, pool } = openProvider(t, url, { answerTimeout: 200 }, { max: 2 })
  await Promise.all([pool.query('SELECT 1'), pool.query('SELECT 1')])
  proxy.toClient.hold()

  const calls = Array.from({ length: 10 }, () => provider.tryAcquire(uniqueKey(), TTL))

  for (const { reason } of await Promise.allSettled(calls)) assert.match(reason.message, /Postgres is unavailable/)
  proxy.toClient.pass()
})

test("a pool that queries occupy is reported as full, also after the pool's own timeout", async (t) => {
  const { provider, pool } = setUp(t, {}, { max: 1 })
  const client = await pool.connect()
  pool.options.connectionTimeoutMillis = 50

  const outcome = await provider.tryAcquire(uniqueKey(), TTL).catch((error) => error)
  client.release()
  assert.match(outcome.message, /all connections of the Postgres pool are in use/)
})

test("the listeners of a lock whose connection breaks run in its holder's async context", async (t) => {
  const { provider, observer } = setUp(t)
  const request = new AsyncLocalStorage()
  await request.run('opener', () => provider.withLock(uniqueKey(), TTL, () => {}))
  await request.run('holder', () => provider.acquire(uniqueKey(), TTL))

  const heardAs = new Promise((resolve) => provider.once('lost', () => resolve(request.getStore())))
  await observer.query(TERMINATE_HOLDERS)
  assert.equal(await heardAs, 'holder')
})

test('a wait that is over before its timer is set causes no warning', async (t) => {
  const { provider } = setUp(t)
  const emitWarning = t.mock.method(process, 'emitWarning', () => {})
  const held = await provider.acquire(uniqueKey(), TTL)
  const { signal } = new AbortController()
  signal.addEventListener = () => blockEventLoop(10)

  await assert.rejects(provider.acquire(held.key, TTL, { wait: 5, signal }), LockContendedError)
  assert.equal(emitWarning.mock.callCount(), 0)
})
