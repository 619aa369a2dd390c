'use strict'

// `quorlock/postgres` without a Redlock: what it promises, and what Postgres and the pool can do to it.
// Cases from other projects: IBM/mcp-context-forge#1670, prisma/orm#29719

const assert = require('node:assert/strict')
const { execFile, spawnSync } = require('node:child_process')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')
const { freePort } = require('../../../testbed/ports')
const {
  countAdvisoryLocks,
  openPool,
  openProvider,
  startPostgres,
  startPostgresProxy,
  usePostgres,
  Client,
  PostgresLockProvider,
} = require('./postgres')
const {
  uniqueKey,
  LockContendedError,
  LockLostError,
  QuorumUnavailableError,
  RedlockClosedError,
} = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { describeThrowIfLost } = require('../lifecycle/throw-if-lost')

const pg = usePostgres()

/** Opens two connections in advance, because connecting on a busy machine could use up a test's timeouts. */
const warmUp = (pool) => Promise.all([pool.query('SELECT 1'), pool.query('SELECT 1')])

/** Blocks all lock queries in Postgres. Resolves with a function that unblocks them. */
async function blockLockQueries(t) {
  const client = await openPool(t, pg.url).connect()
  await client.query('BEGIN; LOCK TABLE pg_catalog.pg_proc IN ACCESS EXCLUSIVE MODE')
  return async () => {
    await client.query('ROLLBACK')
    client.release()
  }
}

const isTimeout = (error) =>
  error instanceof QuorumUnavailableError && error.votes.length === 1 && error.votes[0].code === 'TIMEOUT'

test('the error for a contended Postgres lock says that another caller holds it, and counts the attempts', async (t) => {
  const [{ provider }, { provider: other, pool }] = [openProvider(t, pg.url), openProvider(t, pg.url)]
  const { key, permit } = await provider.acquire(uniqueKey(), 20_000)
  assert.equal(permit, 0)
  await warmUp(pool)
  const error = await other.acquire(key, 5000, { wait: 2000 }).catch((reason) => reason)
  assert.ok(error instanceof LockContendedError, String(error))
  assert.match(error.detail, /held by another session in Postgres after \d+ attempts$/)
  await waitFor(() => pool.idleCount === pool.totalCount)
})

test('a key maps to a fixed Postgres advisory lock number, so that all versions of the package exclude each other', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  const text = "SELECT (classid::bigint << 32) | objid::bigint AS number FROM pg_locks WHERE locktype = 'advisory'"
  const { rows } = await provider.withLock('lock:product:1', 5000, () => pool.query(text))
  assert.deepEqual(rows, [{ number: '-5360991645733539716' }])
})

test('Postgres locks in different namespaces are independent, even if namespace and key concatenate to the same string', async (t) => {
  const { provider } = openProvider(t, pg.url, { namespace: 'a' })
  const { provider: other } = openProvider(t, pg.url, { namespace: 'ab' })
  const lock = await provider.acquire('bc', 5000)
  assert.ok(await other.tryAcquire('bc', 5000))
  assert.ok(await other.tryAcquire('c', 5000))
  await lock.release()
})

test('multi-key Postgres locks take all keys or none, and do not deadlock when callers list the keys in different orders', async (t) => {
  const [one, other] = [openProvider(t, pg.url), openProvider(t, pg.url)]
  const [a, b, c] = [uniqueKey(), uniqueKey(), uniqueKey()]
  const held = await one.provider.acquire(b, 20_000)
  assert.equal(await other.provider.tryAcquire([a, b, c], 1000), null)
  assert.equal(await countAdvisoryLocks(one.pool), 1)
  await held.release()
  let inside = 0
  const work = ({ provider }, keys) =>
    provider.withLock(
      keys,
      5000,
      async () => {
        inside += 1
        assert.equal(inside, 1)
        await new Promise(setImmediate)
        inside -= 1
      },
      { wait: 120_000 },
    )
  const orders = [
    [a, b, c],
    [c, b, a],
    [b, c, a],
  ]
  await Promise.all(orders.flatMap((keys) => [one, other, one].map((where) => work(where, keys))))
  assert.equal(await countAdvisoryLocks(one.pool), 0)
})

test('100 calls that wait for one Postgres lock are served in order through a pool of two connections', async (t) => {
  const { provider, pool } = openProvider(t, pg.url, {}, { max: 2 })
  const key = uniqueKey()
  const order = []
  const calls = Array.from({ length: 100 }, (_, i) =>
    provider.withLock(key, 5000, () => order.push(i), { wait: 120_000 }),
  )
  await Promise.all(calls)
  assert.deepEqual(
    order,
    calls.map((_, i) => i),
  )
  assert.ok(pool.totalCount <= 2)
})

test('aborting a Postgres acquire() in mid-query leaves no lock and no open transaction behind', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  for (let i = 0; i < 20; i++) {
    const controller = new AbortController()
    const acquiring = provider.acquire(uniqueKey(), 20_000, { signal: controller.signal })
    setTimeout(() => controller.abort(new Error('enough')), i / 4)
    await acquiring.then(
      (lock) => lock.release(),
      (error) => assert.equal(error.message, 'enough'),
    )
  }
  await waitFor(async () => (await countAdvisoryLocks(pool)) === 0)
  await waitFor(() => pool.idleCount === pool.totalCount)
  const open = "SELECT count(*)::int AS n FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'"
  assert.equal((await pool.query(open)).rows[0].n, 0)
})

test('a Postgres lock call times out when the pool is exhausted, and a connection that arrives too late goes back to the pool', async (t) => {
  const { provider, pool } = openProvider(t, pg.url, { answerTimeout: 100 }, { max: 1 })
  const taken = await pool.connect()
  for (const call of [
    () => provider.acquire(uniqueKey(), 1000, { wait: 50 }),
    () => provider.tryAcquire(uniqueKey(), 1000),
    () => provider.withLock(uniqueKey(), 1000, assert.fail, { wait: 50 }),
  ]) {
    await assert.rejects(call(), (error) => {
      assert.equal(error.message, 'could not lock the key: all connections of the Postgres pool are in use')
      assert.match(error.detail, /the pool had no connection within \d+ ms/)
      assert.deepEqual(
        error.votes.map(({ node, vote, code }) => [node, vote, code]),
        [['postgres', 'faulted', 'TIMEOUT']],
      )
      return error instanceof QuorumUnavailableError
    })
  }
  const waiting = provider.acquire(uniqueKey(), 1000, { wait: 60_000, signal: AbortSignal.timeout(20) })
  await assert.rejects(waiting, { name: 'TimeoutError' })
  taken.release()
  await waitFor(() => pool.idleCount === 1 && pool.waitingCount === 0)
  await (await provider.acquire(uniqueKey(), 1000)).release()
})

for (const [fault, getPoolOptions] of Object.entries({
  'is down': async () => ({ connectionString: `postgres://127.0.0.1:${await freePort()}` }),
  'has no connection left in the pool': () => ({ max: 1 }),
})) {
  test(`while Postgres ${fault}, calls that only wait behind another call do not report a busy key`, async (t) => {
    const { provider, pool } = openProvider(t, pg.url, {}, await getPoolOptions())
    const connection = await pool.connect().catch(() => undefined)
    const connect = t.mock.method(pool, 'connect')
    const key = uniqueKey()
    const controller = new AbortController()
    const first = provider.acquire(key, 5000, { wait: 60_000, signal: controller.signal }).catch(() => {})

    try {
      await waitFor(() => connect.mock.callCount() > 0)
      const calls = Array.from({ length: 9 }, () => provider.tryAcquire(key, 5000, { wait: 1000 }))
      for (const { reason } of await Promise.allSettled(calls)) assert.equal(reason?.code, 'ERR_QUORUM_UNAVAILABLE')
    } finally {
      controller.abort()
      connection?.release()
    }
    await first
  })
}

test('a key that this process holds is busy, even if the latest attempt for it has failed', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  const key = uniqueKey()
  const reader = await provider.acquire(key, 60_000, { shared: true })

  t.mock.method(pool, 'connect', (done) => done(new Error('the pool is exhausted')), { times: 1 })
  const secondReader = provider.acquire(key, 5000, { shared: true, wait: 0 })
  const writer = provider.acquire(key, 5000, { wait: 60_000 })
  await assert.rejects(secondReader, { code: 'ERR_QUORUM_UNAVAILABLE' })

  const outcome = await provider.tryAcquire(key, 5000).catch((error) => error)
  await reader.release()
  await (await writer).release()
  assert.equal(outcome, null)
})

test('a call that Postgres does not answer in time is refused, and leaves no lock behind', async (t) => {
  const { provider, pool } = openProvider(t, pg.url, { answerTimeout: 200 })
  await warmUp(pool)
  const unblock = await blockLockQueries(t)
  const silent = withTimeout(60_000, provider.acquire(uniqueKey(), 1000, { wait: 0 }))
  await assert.rejects(silent, (error) => {
    assert.match(error.detail, /Postgres is unavailable after 1 attempt.*no answer within 200 ms/)
    return isTimeout(error)
  })
  await unblock()
  const admin = openPool(t, pg.url)
  await waitFor(async () => (await countAdvisoryLocks(admin)) === 0)
})

test('PostgresLockProvider.close() rejects waiting calls and aborts the signals of holders, but leaves the pool open', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  const key = uniqueKey()
  const lock = await provider.acquire(key, 60_000)
  const waiting = assert.rejects(provider.acquire(key, 1000, { wait: 60_000 }), RedlockClosedError)
  const closing = provider.close({ timeout: 20 })
  await withTimeout(20_000, waiting)
  await withTimeout(20_000, closing)
  assert.equal(lock.signal.reason.reason, 'closed')
  await assert.rejects(provider.tryAcquire(key, 1000), RedlockClosedError)
  assert.equal(await lock.release(), 'expired')
  await waitFor(async () => (await countAdvisoryLocks(pool)) === 0)
  assert.equal((await pool.query('SELECT 1 AS one')).rows[0].one, 1)
})

test('after the timeout of close(), a Postgres lock keeps rivals out until its function has ended', async (t) => {
  const [{ provider, pool }, { provider: rival }] = [openProvider(t, pg.url), openProvider(t, pg.url)]
  const key = uniqueKey()

  const outcome = await provider.withLock(key, 60_000, async (lock) => {
    await provider.close({ timeout: 0 })
    assert.deepEqual([lock.isHeld, lock.signal.reason.reason], [false, 'closed'])
    await pool.query('SELECT pg_sleep(0.2)')
    return rival.tryAcquire(key, 5000)
  })

  assert.equal(outcome, null)
  assert.notEqual(await rival.tryAcquire(key, 5000), null)
})

test('after the timeout of close(), a Postgres lock keeps rivals out until its deferred release', async (t) => {
  const [{ provider, pool }, { provider: rival }] = [openProvider(t, pg.url), openProvider(t, pg.url)]
  const key = uniqueKey()
  let release
  await provider.withLock(key, 60_000, () => {}, { maxHold: 600_000, deferRelease: (given) => (release = given) })

  await provider.close({ timeout: 0 })
  await pool.query('SELECT pg_sleep(0.2)')
  assert.equal(await rival.tryAcquire(key, 5000), null)

  release()
  await rival.withLock(key, 5000, () => {}, { wait: 30_000 })
})

for (const renew of [true, false]) {
  test(`after close(), a Postgres lock that is never released ends within its TTL (renew: ${renew})`, async (t) => {
    const [{ provider }, { provider: rival }] = [openProvider(t, pg.url), openProvider(t, pg.url)]
    const key = uniqueKey()
    await provider.acquire(key, 1500, { renew })

    await provider.close({ timeout: 0 })
    await rival.withLock(key, 5000, () => {}, { wait: 30_000 })
  })
}

test('of two simultaneous Postgres try-locks for the same keys, one wins', async (t) => {
  const providers = [openProvider(t, pg.url).provider, openProvider(t, pg.url).provider]

  for (let tick = 0; tick < 300; tick += 1) {
    const keys = Array.from({ length: 64 }, uniqueKey)
    const orders = [keys, keys.toReversed()]
    const locks = await Promise.all(providers.map((provider, i) => provider.tryAcquire(orders[i], 60_000)))

    const winners = locks.filter((lock) => lock !== null)
    assert.equal(winners.length, 1, `at tick ${tick}`)
    await winners[0].release()
  }
})

test('a Postgres try-lock that a reader refuses takes no lock that could refuse another call', async (t) => {
  const { provider: readers, pool: observer } = openProvider(t, pg.url)
  const { provider, pool } = openProvider(t, pg.url)
  const key = uniqueKey()
  await readers.acquire(key, 60_000, SHARED)

  const counts = []
  pool.on('connect', (client) => {
    const query = client.query.bind(client)
    client.query = async (sql) => {
      const reply = await query(sql)
      const { rows } = await observer.query("SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = $1", [
        client.processID,
      ])
      counts.push(rows.length)
      return reply
    }
  })

  assert.equal(await provider.tryAcquire(key, 60_000), null)
  assert.deepEqual(counts, [0, 0], 'after the attempt, and after the end of its transaction')
})

test('when Postgres is killed, locks are lost and waiting calls are refused', async (t) => {
  const server = await startPostgres()
  t.after(() => server.stop())
  const { provider } = openProvider(t, server.url)
  const lock = await provider.acquire(uniqueKey(), 60_000)
  const key = uniqueKey()
  let isInside = false
  const lockedCall = provider.withLock(key, 60_000, async ({ signal }) => {
    isInside = true
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    throw signal.reason
  })
  const holderRejected = assert.rejects(
    lockedCall,
    (error) => error instanceof LockLostError && error.reason === 'gone',
  )
  await waitFor(() => isInside)
  const waiterRejected = assert.rejects(provider.acquire(lock.key, 1000, { wait: 2000 }), QuorumUnavailableError)
  await server.stop()
  await withTimeout(60_000, Promise.all([holderRejected, waiterRejected]))
  assert.equal(lock.isHeld, false)
  assert.equal(await lock.release(), 'expired')
  await assert.rejects(provider.tryAcquire(uniqueKey(), 1000), QuorumUnavailableError)
})

test('PostgresLockProvider.tryAcquire() ignores the default wait, and waits only if the call sets one', async (t) => {
  const { provider } = openProvider(t, pg.url, { wait: 60_000 })
  const lock = await provider.acquire(uniqueKey(), 20_000)
  const refused = await withTimeout(30_000, provider.tryAcquire(lock.key, 20_000), 'the call without a wait')
  assert.equal(refused, null)
  const waiting = provider.tryAcquire(lock.key, 20_000, { wait: 60_000 })
  await lock.release()
  assert.equal((await waiting)?.isHeld, true)
})

test('PostgresLockProvider refuses a nested call for a held key, and rejects invalid arguments', async (t) => {
  const { provider } = openProvider(t, pg.url)
  const key = uniqueKey()
  await provider.withLock(key, 5000, async () => {
    await assert.rejects(provider.acquire(key, 1000, { wait: 100 }), LockContendedError)
    assert.equal(await provider.tryAcquire([uniqueKey(), key], 1000), null)
  })
  await assert.rejects(provider.acquire('', 1000), TypeError)
  await assert.rejects(provider.acquire(key, 1), RangeError)
  await assert.rejects(provider.withLock(key, 1000), TypeError)
  const rows = async function* () {}
  await assert.rejects(
    provider.withLock(key, 1000, () => rows()),
    TypeError,
  )
  await assert.rejects(provider.acquire(key, 1000, { fallback: 'local' }), TypeError)
  assert.throws(() => provider.createLock([]), RangeError)
})

test('a renewed Postgres lock outlives its TTL and ends after maxHold, which does not include the time spent waiting', async (t) => {
  const { provider } = openProvider(t, pg.url, { maxHold: 4500 })
  const { provider: other } = openProvider(t, pg.url)
  const key = uniqueKey()
  const held = await other.acquire(key, 60_000)
  const waiting = provider.acquire(key, 3000, { renew: true, wait: 60_000 })
  await sleep(4600) // longer than maxHold
  const since = performance.now()
  await held.release()
  const { signal } = await waiting
  await waitFor(() => signal.aborted, { deadline: 60_000 })
  const ms = performance.now() - since
  assert.equal(signal.reason.reason, 'maxHold')
  assert.ok(ms > 4000, `the lock ended after ${ms} ms`)
})

async function waitForLoss({ signal }) {
  await waitFor(() => signal.aborted, { deadline: 60_000 })
  return signal.reason.reason
}

test("a call's maxHold ends a renewed Postgres lock and returns its connection, whichever method has taken it", async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  const options = { renew: true, maxHold: 4000 }
  const unlimited = await provider.acquire(uniqueKey(), 60_000, { renew: true })

  const reasons = await Promise.all([
    provider.acquire(uniqueKey(), 4000, options).then(waitForLoss),
    provider.tryAcquire(uniqueKey(), 4000, options).then(waitForLoss),
    provider.withLock(uniqueKey(), 4000, waitForLoss, options),
    provider.tryWithLock(uniqueKey(), 4000, waitForLoss, options),
    provider.withLock(uniqueKey(), 4000, (lock) => lock, { ...options, deferRelease: () => {} }).then(waitForLoss),
  ])

  assert.deepEqual(reasons, Array(5).fill('maxHold'))
  await waitFor(() => pool.totalCount - pool.idleCount === 1)
  assert.equal(await unlimited.release(), 'released')
})

test("a call's maxHold takes precedence over that of its PostgresLockProvider", async (t) => {
  const { provider } = openProvider(t, pg.url, { maxHold: 4000 })
  const unlimited = await provider.acquire(uniqueKey(), 4000, { renew: true, maxHold: Infinity })

  assert.equal(await provider.withLock(uniqueKey(), 5000, waitForLoss), 'maxHold')
  assert.equal(await unlimited.release(), 'released')
})

/** Ends every connection that has an advisory lock, and waits until they have ended. */
const END_HOLDERS = `
  const { Client } = require('./postgres')
  const client = new Client(process.argv[1])
  const text = "SELECT pg_terminate_backend(pid, 60000) FROM pg_locks WHERE locktype = 'advisory'"
  client.connect().then(() => client.query(text)).then(() => client.end())`

const skip = process.platform === 'win32' && 'Node.js has no descriptors of sockets there'
test('a Postgres lock reports its loss right after the event loop unblocks, if its connection was closed in the meantime', {
  skip,
}, async (t) => {
  const { provider } = openProvider(t, pg.url)
  const lock = await provider.acquire(uniqueKey(), 60_000)
  const { signal } = lock
  assert.deepEqual([lock.isHeld, signal.aborted], [true, false])
  const { status, stderr } = spawnSync(process.execPath, ['-e', END_HOLDERS, pg.url], { cwd: __dirname })
  assert.equal(status, 0, String(stderr))
  assert.equal(lock.isHeld, false)
  assert.throws(() => signal.throwIfAborted(), { reason: 'gone' })
  await assert.rejects(lock.extend(), { code: 'ERR_LOCK_LOST', reason: 'gone' })
  assert.equal(await lock.release(), 'expired')
})

test('extending a Postgres lock does not time out if the reply arrived while the event loop was blocked', async (t) => {
  const answerTimeout = 1000
  const { provider } = openProvider(t, pg.url, { answerTimeout })
  const lock = await provider.acquire(uniqueKey(), 60_000)
  const extension = lock.extend()
  await new Promise(process.nextTick) // the statement is sent
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, answerTimeout + 100)
  await extension
  assert.equal(await lock.release(), 'released')
})

test('a Postgres lock never runs two queries at once on its connection, even with concurrent extend() and release()', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  let atWork = 0
  let most = 0
  pool.on('connect', (client) => {
    const query = client.query.bind(client)
    client.query = (...args) => {
      atWork += 1
      most = Math.max(most, atWork)
      return query(...args).finally(() => {
        atWork -= 1
      })
    }
  })
  const lock = await provider.acquire(uniqueKey(), 20_000)
  const extensions = Array.from({ length: 5 }, () => lock.extend(20_000))
  const released = lock.release()
  await Promise.allSettled(extensions)
  assert.equal(await released, 'released')
  assert.equal(most, 1)
})

const SHARED = { shared: true, wait: 60_000 }
const BLOCKED_SESSIONS = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"

test('a writer gets a Postgres lock exclusively, and is not starved by a steady stream of readers', async (t) => {
  const readers = Array.from({ length: 8 }, () => openProvider(t, pg.url).provider)
  const { provider } = openProvider(t, pg.url)
  const key = uniqueKey()
  let [sharing, most, isOver] = [0, 0, false]
  const loops = readers.map(async (reader) => {
    const share = async () => {
      sharing += 1
      most = Math.max(most, sharing)
      await sleep(20)
      sharing -= 1
    }
    while (!isOver) await reader.withLock(key, 20_000, share, SHARED)
  })
  await waitFor(() => most > 1)
  for (let i = 0; i < 10; i += 1) {
    const alone = async () => {
      assert.equal(sharing, 0)
      await new Promise(setImmediate)
      assert.equal(sharing, 0)
    }
    await provider.withLock(key, 20_000, alone, { wait: 20_000 })
  }
  isOver = true
  await withTimeout(60_000, Promise.all(loops))
})

test('a writer for several Postgres keys is not starved by readers who take turns on each of them', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  const { provider: readers } = openProvider(t, pg.url)
  const keys = [uniqueKey(), uniqueKey(), uniqueKey()]
  const locks = await Promise.all(keys.map((key) => readers.acquire(key, 60_000, SHARED)))
  let isWritten = false
  const writing = provider.withLock(keys, 20_000, () => (isWritten = true), { wait: 60_000 })

  // Each reader comes back at once, unless the writer has its key or is waiting for it.
  for (let turn = 0; turn < 50 && !isWritten; turn += 1) {
    for (const [i, key] of keys.entries()) {
      await waitFor(async () => isWritten || (await pool.query(BLOCKED_SESSIONS)).rowCount === 1)
      await locks[i]?.release()
      locks[i] = await readers.tryAcquire(key, 60_000, { shared: true })
    }
  }

  assert.equal(isWritten, true)
  await writing
})

/** Resolves to the process ids of the sessions that are waiting for an advisory lock, once there are `count` of them. */
async function waitForWriters(pool, count) {
  let rows
  await waitFor(async () => {
    rows = (await pool.query(BLOCKED_SESSIONS)).rows
    return rows.length === count
  })
  return rows.map(({ pid }) => pid)
}

for (const how of ['times out', 'is aborted', 'is aborted in a pipeline']) {
  test(`new readers can share a Postgres lock again after the waiting writer ${how}`, async (t) => {
    const { provider, pool: ownPool } = openProvider(t, pg.url)
    const { provider: other, pool } = openProvider(t, pg.url, {}, { pipeline: how.includes('pipeline') })
    await Promise.all([ownPool, pool].map(warmUp))
    const key = uniqueKey()
    const lock = await provider.acquire(key, 60_000, SHARED)
    const controller = new AbortController()
    const isShort = how === 'times out'
    const waiting = other.acquire(key, 5000, { wait: isShort ? 3000 : 600_000, signal: controller.signal })
    const failed = waiting.catch((error) => error)
    await waitForWriters(pool, 1)
    assert.equal(await provider.tryAcquire(key, 5000, { shared: true }), null)
    if (!isShort) controller.abort(new Error('enough'))
    const error = await withTimeout(30_000, failed)
    if (isShort) assert.ok(error instanceof LockContendedError, String(error))
    else assert.equal(error.message, 'enough')
    const next = await withTimeout(8000, provider.acquire(key, 5000, SHARED)) // before the statement would end by itself
    await Promise.all([lock.release(), next.release()])
  })
}

const SHORT_TIMEOUTS = {
  "the pool's statement_timeout": [{}, { statement_timeout: 1000 }],
  "the pool's query_timeout": [{}, { query_timeout: 1000 }],
  'the overflow of the largest answerTimeout': [{ answerTimeout: 2 ** 31 - 1 }],
}

for (const [limit, options] of Object.entries(SHORT_TIMEOUTS)) {
  test(`a writer that waits for readers keeps its place in Postgres despite ${limit}`, async (t) => {
    const { provider: readers, pool } = openProvider(t, pg.url)
    const { provider: writers } = openProvider(t, pg.url, ...options)
    const key = uniqueKey()
    const reader = await readers.acquire(key, 60_000, SHARED)

    const writing = writers.withLock(key, 20_000, () => 'written', { wait: 60_000 })
    const session = await waitForWriters(pool, 1)
    await sleep(1500)
    assert.equal(await writers.tryAcquire(key, 5000), null)
    assert.deepEqual(await waitForWriters(pool, 1), session)

    await reader.release()
    assert.equal(await writing, 'written')
  })
}

test('a writer for two Postgres keys finds them busy at the end of its wait, even if one became free just before', async (t) => {
  const { provider: readers } = openProvider(t, pg.url)
  const { provider: writers, pool } = openProvider(t, pg.url, { answerTimeout: 3000 })
  await warmUp(pool)

  // These are in the order of their hashes, in which the writer waits for them.
  const keys = ['b', 'a']
  const [first] = await Promise.all(keys.map((key) => readers.acquire(key, 60_000, SHARED)))
  const refused = assert.rejects(writers.acquire(keys, 5000, { wait: 4000 }), LockContendedError)
  await Promise.all([refused, sleep(3600).then(() => first.release())])
})

// The provider sorts the keys before it asks Postgres. The test covers both orders.
for (const index of [0, 1]) {
  describe(`calls of one process for two keys, of which the ${index === 0 ? 'first' : 'second'} is held`, () => {
    const setUp = (t) => {
      const { provider, pool } = openProvider(t, pg.url)
      const keys = [uniqueKey(), uniqueKey()]
      return { provider, pool, keys, one: keys[index], other: keys[1 - index] }
    }

    test('a call that waits for two Postgres keys ends on its timeout, its signal or close(), without locking the free key', async (t) => {
      const { provider, pool, keys, one } = setUp(t)
      const held = provider.acquire(one, 60_000, { renew: true })
      const short = assert.rejects(withTimeout(30_000, provider.acquire(keys, 5000, { wait: 100 })), LockContendedError)
      const tried = provider.tryAcquire(keys, 5000)
      const reason = new Error('enough')
      const controller = new AbortController()
      const options = { wait: 600_000, signal: controller.signal }
      const given = assert.rejects(
        withTimeout(30_000, provider.acquire(keys, 5000, options)),
        (error) => error === reason,
      )
      const closed = assert.rejects(
        withTimeout(30_000, provider.withLock(keys, 5000, assert.fail, { wait: 600_000 })),
        RedlockClosedError,
      )
      assert.equal(await withTimeout(30_000, tried), null)
      await short
      controller.abort(reason)
      await given
      await held
      assert.equal(await countAdvisoryLocks(pool), 1)
      const closing = provider.close({ timeout: 600_000 })
      await closed
      await (await held).release()
      await withTimeout(30_000, closing)
    })

    test('a free Postgres key can be locked while another call waits for it together with a held key', async (t) => {
      const { provider, keys, one, other } = setUp(t)
      const lock = await provider.acquire(one, 60_000)
      const both = provider.acquire(keys, 60_000, { wait: 600_000 })
      for (const ask of [
        () => provider.tryAcquire(other, 60_000),
        () => provider.tryAcquire([uniqueKey(), other], 60_000),
      ]) {
        const mine = await withTimeout(30_000, ask())
        assert.equal(mine?.isHeld, true)
        assert.equal(await provider.tryAcquire(other, 60_000), null)
        assert.equal(await provider.tryAcquire(keys, 60_000), null)
        await mine.release()
      }
      const last = await provider.tryAcquire(other, 60_000)
      await lock.release() // not enough for both
      assert.equal(await provider.tryAcquire(other, 60_000), null)
      await last.release()
      const held = await withTimeout(30_000, both)
      for (const key of keys) assert.equal(await provider.tryAcquire(key, 60_000), null)
      await held.release()
      await (await provider.acquire(keys, 60_000)).release()
    })
  })
}

test('the signal of a Postgres lock aborts when the network drops all packets', async (t) => {
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { provider } = openProvider(t, url, { answerTimeout: 500 })
  const { signal } = await provider.acquire(uniqueKey(), 60_000)
  proxy.halfOpen()
  await waitFor(() => signal.aborted, { deadline: 60_000 })
  assert.equal(signal.reason.reason, 'gone')
})

test('acquire() rejects, and the process does not crash, if Postgres closes a connection just as the pool hands it out', async (t) => {
  const { proxy, url } = await startPostgresProxy(t, pg.url)
  const { provider } = openProvider(t, url)

  const ready = Buffer.from([0x5a, 0, 0, 0, 5, 0x49])
  const words = Buffer.from('SFATAL\0C57P01\0Mterminating connection due to administrator command\0\0')
  const ended = Buffer.concat([Buffer.from([0x45, 0, 0, 0, words.length + 4]), words])
  let cuts = 0
  proxy.toClient.corrupt((chunk) => {
    if (!chunk.subarray(-ready.length).equals(ready)) return chunk
    cuts += 1
    return Buffer.concat([chunk, ended]) // in one packet
  })
  await assert.rejects(provider.acquire(uniqueKey(), 5000, { wait: 500 }), QuorumUnavailableError)
  assert.ok(cuts > 0)
  proxy.toClient.pass()
  await (await provider.acquire(uniqueKey(), 5000)).release()
})

test('the mocked timers of node:test neither end nor stall a Postgres lock', async () => {
  const args = [require.resolve('./fixtures/mocked-timers'), pg.url]

  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 120_000 })

  assert.equal(stdout, 'ERR_LOCK_CONTENDED released\n')
})

test('the PostgresLockProvider constructor throws on invalid options', () => {
  const pool = { connect() {}, totalCount: 0 }
  const make = (options) => () => new PostgresLockProvider({ pool, ...options })
  assert.throws(make({ pool: undefined }), /pool must be a Pool of the package pg, .*npm install pg/)
  assert.throws(make({ pool: new Client() }), TypeError)
  assert.throws(make({ namespace: 'x'.repeat(513) }), TypeError)
  assert.throws(make({ namespace: 1 }), TypeError)
  assert.throws(make({ answerTimeout: 0 }), RangeError)
  assert.throws(make({ timeout: 10 }), /known names; got "timeout"\. Did you mean wait\?/)
  assert.throws(() => new PostgresLockProvider(), TypeError)
  assert.throws(() => new PostgresLockProvider(pool), /options must be an object with a pool/)
})

test('with `deferRelease`, a Postgres lock stays held after the callback until `release` is called', async (t) => {
  const { provider } = openProvider(t, pg.url)
  const key = uniqueKey()
  let release
  const deferRelease = (given) => {
    release = given
  }
  const lock = await provider.withLock(key, 20_000, (held) => held, { maxHold: 600_000, deferRelease })
  assert.equal(await provider.tryAcquire(key, 20_000), null)
  release()
  await (await provider.acquire(key, 20_000, { wait: 20_000 })).release()
  assert.equal(lock.isHeld, false)
})

describeThrowIfLost('PostgresLockProvider', pg)

test('Postgres locks on the same key exclude each other within a database, but not across databases', async (t) => {
  const { provider, pool } = openProvider(t, pg.url)
  await pool.query('CREATE DATABASE customer')
  const { provider: other } = openProvider(t, pg.url.replace('/postgres?', '/customer?'))
  const key = uniqueKey()
  const locks = [await provider.acquire(key, 60_000), await other.acquire(key, 60_000)]
  assert.equal(await provider.tryAcquire(key, 60_000), null)
  for (const lock of locks) assert.equal(await lock.release(), 'released')
})

test('a Postgres lock warns of a key that was built from an object', async (t) => {
  const emitWarning = t.mock.method(process, 'emitWarning', () => {})
  await openProvider(t, pg.url).provider.withLock(`lock:${{}}`, 60_000, () => {})

  await waitFor(() => emitWarning.mock.calls.some(({ arguments: [, { code }] }) => code === 'QUORLOCK_KEY'))
})
