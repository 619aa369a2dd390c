'use strict'

// `quorlock/postgres` behind PgBouncer.
// Cases from other projects: goauthentik/authentik#23876, enyineer/checkstack#233

const assert = require('node:assert/strict')
const fs = require('node:fs')
const { after, before, describe, test } = require('node:test')
const { countAdvisoryLocks, countWaiters, openPool, openProvider, usePostgres } = require('./postgres')
const { uniqueKey, QuorumUnavailableError } = require('../../helpers/quorlock')
const { Server } = require('../../../testbed/server.mjs')
const { sleep, waitFor } = require('../../../testbed/wait')

const pg = usePostgres()

const PORT = 6432 // a part of the socket's name, nothing more

/**
 * @param {string} url of the Postgres
 * @param {'session' | 'transaction' | 'statement'} poolMode
 * @param {number} connections to the Postgres, at most
 * @param {object} [timeouts] further settings of PgBouncer
 * @returns {Promise<{ url: string, stop(): Promise<void> }>}
 */
function startPgbouncer(url, poolMode, connections, timeouts) {
  const { username, pathname, searchParams } = new URL(url.replace('@/', '@localhost/'))
  const database = pathname.slice(1)
  const launch = async (server) => {
    const settings = {
      listen_addr: '',
      listen_port: PORT,
      unix_socket_dir: server.folder,
      auth_type: 'any', // everybody is the user named above
      pool_mode: poolMode,
      default_pool_size: connections,
      ...timeouts,
    }
    const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}`)
    const target = `${database} = host=${searchParams.get('host')} user=${username}`
    const file = server.path('pgbouncer.ini')
    fs.writeFileSync(file, ['[databases]', target, '[pgbouncer]', ...lines, ''].join('\n'))
    await server.serve('pgbouncer', [file], /process up/)
    return `postgres://${username}@/${database}?host=${encodeURIComponent(server.folder)}&port=${PORT}`
  }
  return Server.start('pgbouncer', launch)
}

function usePgbouncer(poolMode, connections) {
  const bouncer = { url: undefined }
  let started
  before(async () => {
    started = await startPgbouncer(pg.url, poolMode, connections)
    bouncer.url = started.url
  })
  after(() => started?.stop())
  return bouncer
}

/** Runs many callbacks on two providers, like two processes, and counts how many finished and how many overlapped. */
async function runContendingCalls(t, url) {
  const key = uniqueKey()
  const providers = [1, 2].map(() => openProvider(t, url).provider)
  let [inside, most, done] = [0, 0, 0]
  const callback = async () => {
    inside += 1
    most = Math.max(most, inside)
    await new Promise(setImmediate)
    inside -= 1
    done += 1
  }
  const calls = Array.from({ length: 40 }, (_, i) => providers[i % 2].withLock(key, 60_000, callback, { wait: 60_000 }))
  await Promise.all(calls)
  return { done, most, left: await countAdvisoryLocks(openPool(t, pg.url)) }
}

for (const mode of ['session', 'transaction']) {
  describe(`${mode} pooling`, () => {
    const bouncer = usePgbouncer(mode, 8)

    test(`Postgres locks exclude each other and are all released behind PgBouncer in ${mode} pooling mode`, async (t) => {
      assert.deepEqual(await runContendingCalls(t, bouncer.url), { done: 40, most: 1, left: 0 })
    })

    test(`a call for a busy key does not wait on a connection of PgBouncer in ${mode} pooling mode`, async (t) => {
      const { provider: holder, pool } = openProvider(t, pg.url)
      const held = await holder.acquire(uniqueKey(), 60_000)
      const waiting = openProvider(t, bouncer.url).provider.withLock(held.key, 60_000, () => {}, { wait: 60_000 })

      await sleep(300)
      assert.equal(await countWaiters(pool), 0)
      await held.release()
      await waiting
    })

    test(`a writer waits for readers on a connection of PgBouncer in ${mode} pooling mode`, async (t) => {
      const { provider: reader, pool } = openProvider(t, pg.url)
      const held = await reader.acquire(uniqueKey(), 60_000, { shared: true })
      const waiting = openProvider(t, bouncer.url).provider.withLock(held.key, 60_000, () => {}, { wait: 60_000 })

      await waitFor(async () => (await countWaiters(pool)) === 1)
      await held.release()
      await waiting
    })

    test(`a call for several keys is not starved by its own process behind PgBouncer in ${mode} pooling mode`, async (t) => {
      const { provider } = openProvider(t, bouncer.url)
      const keys = [uniqueKey(), uniqueKey(), uniqueKey()]
      let isOver = false
      const keepBusy = async (key) => {
        while (!isOver) await provider.withLock(key, 60_000, () => sleep(20 + 20 * Math.random()), { wait: 60_000 })
      }
      const loops = [...keys, ...keys].map(keepBusy)

      await provider.withLock(keys, 60_000, () => {}, { wait: 30_000 }).finally(() => (isOver = true))
      await Promise.all(loops)
    })
  })
}

describe('transaction pooling with one connection', () => {
  const bouncer = usePgbouncer('transaction', 1)

  test('a query waits until a Postgres lock is released if the lock occupies the only connection of PgBouncer', async (t) => {
    const { provider } = openProvider(t, bouncer.url)
    const pool = openPool(t, bouncer.url)
    const lock = await provider.acquire(uniqueKey(), 60_000)
    let isDone = false
    const work = pool.query('SELECT 1').then(() => {
      isDone = true
    })
    await sleep(500) // the query would finish in this time if it had a connection
    assert.equal(isDone, false)
    await lock.release()
    await work
  })
})

describe('statement pooling', () => {
  const bouncer = usePgbouncer('statement', 8)

  test('a Postgres lock fails with an explanation behind PgBouncer in statement pooling mode', async (t) => {
    const { provider } = openProvider(t, bouncer.url)
    await assert.rejects(provider.tryAcquire(uniqueKey(), 60_000), (error) => {
      assert.match(error.detail, /transaction blocks not allowed in statement pooling mode/)
      return error instanceof QuorumUnavailableError
    })
  })
})

describe("PgBouncer's timeouts", { concurrency: true }, () => {
  for (const name of ['query_timeout', 'idle_transaction_timeout']) {
    for (const [seconds, isKept] of [
      [3, false],
      [11, true],
    ]) {
      test(`a held lock is ${isKept ? 'kept' : 'lost'} with ${name} = ${seconds}`, async (t) => {
        const bouncer = await startPgbouncer(pg.url, 'transaction', 2, { [name]: seconds })
        const { provider } = openProvider(t, bouncer.url)
        t.after(() => bouncer.stop())
        const lock = await provider.acquire(uniqueKey(), 60_000)

        await sleep(12_500)
        assert.equal(lock.isHeld, isKept)
      })
    }
  }
})
