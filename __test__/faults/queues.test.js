'use strict'

// A lock's wait queue is corrupt, or the ACL denies access to it. A release must still delete the key and report
// success. These tests run the Lua scripts directly, so that the client cannot hide their failures.

const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { before, after, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { RedisServer } = require('../../testbed/redis-server')
const { RespClient } = require('../../testbed/resp')
const { uniqueKey } = require('../helpers/quorlock')
const { withTimeout } = require('../../testbed/wait')

const scripts = join(__dirname, '..', '..', 'crates', 'redis', 'src', 'scripts')
const read = (name) => readFileSync(join(scripts, `${name}.lua`), 'utf8')
const release = read('read_locks') + read('notify_head') + read('release')
const share = read('is_shared') + read('notify_head') + read('shared_lock')
const SHARED_VALUE = `${'0'.repeat(32)} shared`

const waiterId = (engine, call = 1) => `${engine}`.padStart(16, '0') + `${call}`.padStart(16, '0')
const queueOf = (key) => `${key}:quorlock:queue`
const firstOf = (answer) => (Array.isArray(answer) ? answer[0] : answer)

/** Each releases a lock that `id` holds, and returns the answer for its key. */
const releases = {
  'releasing a lock': async (client, key) => {
    await client.command('SET', key, 'id', 'PX', 60_000)
    return firstOf(await client.command('EVAL', release, 2, key, queueOf(key), 1, 'id', 1, waiterId(9)))
  },
  'releasing several locks at once': async (client, key) => {
    const keys = [key, uniqueKey()]
    for (const one of keys) await client.command('SET', one, 'id', 'PX', 60_000)
    const args = [2, 'id', 'id', 1, waiterId(9)]
    return firstOf(await client.command('EVAL', release, 4, ...keys, ...keys.map(queueOf), ...args))
  },
  'releasing a shared lock': async (client, key) => {
    const keys = [key, `${key}:quorlock:shared`]
    await client.command('EVAL', share, 2, ...keys, 'acquire', 1, SHARED_VALUE, 60_000)
    return firstOf(
      await client.command('EVAL', share, 3, ...keys, queueOf(key), 'release', 1, SHARED_VALUE, waiterId(9)),
    )
  },
}

describe('the release scripts', () => {
  let server
  before(async () => {
    server = await RedisServer.start()
  })
  after(() => server.stop())

  /** Returns a client with these ACL permissions. A second connection subscribes to the notifications of engine 1. */
  async function connectAsUser(t, ...permissions) {
    const user = uniqueKey().replaceAll(/\W/g, '')
    await server.command('ACL', 'SETUSER', user, 'on', '>secret', '~*', '&*', '+@all', ...permissions)
    const all = await Promise.all([1, 2].map(() => RespClient.connect({ port: server.port })))
    for (const client of all) t.after(() => client.close())
    await all[0].command('AUTH', user, 'secret')
    await all[1].command('SUBSCRIBE', `:quorlock:notify:${waiterId(1).slice(0, 16)}`)
    return all[0]
  }

  for (const [what, run] of Object.entries(releases)) {
    /** Runs the release with these waiters in the queue. Returns its reply and the waiters that remain. */
    const releaseWithWaiters = async (client, ...waiterIds) => {
      const key = uniqueKey()
      for (const [since, one] of waiterIds.entries()) await server.command('ZADD', queueOf(key), since, one)
      const answer = await withTimeout(20_000, run(client, key))
      assert.equal(await server.command('EXISTS', key), 0)
      return [answer, await server.command('ZRANGE', queueOf(key), 0, -1)]
    }

    test(`${what} removes the holder and dead processes from the wait queue, and notifies the next waiter`, async (t) => {
      const client = await connectAsUser(t)
      assert.deepEqual(await releaseWithWaiters(client, waiterId(9), waiterId(2), 'x', waiterId(1), waiterId(3)), [
        waiterId(1),
        [waiterId(1), waiterId(3)],
      ])
      assert.deepEqual(await releaseWithWaiters(client, waiterId(9), waiterId(2)), [1, []])
      assert.deepEqual(await releaseWithWaiters(client), [1, []])
    })

    test(`${what} succeeds even if the key of the wait queue holds other data`, async (t) => {
      const client = await connectAsUser(t)
      const key = uniqueKey()
      await server.command('SET', queueOf(key), 'other')
      assert.equal(await run(client, key), 1)
      assert.equal(await server.command('EXISTS', key), 0)
    })

    test(`${what} succeeds even if the ACL forbids notifying the next waiter`, async (t) => {
      assert.deepEqual(await releaseWithWaiters(await connectAsUser(t, '-publish'), waiterId(2), waiterId(1)), [
        1,
        [waiterId(2), waiterId(1)],
      ])
      assert.deepEqual(await releaseWithWaiters(await connectAsUser(t, 'resetchannels'), waiterId(2), waiterId(1)), [
        1,
        [waiterId(2), waiterId(1)],
      ])
      if (what === 'releasing a shared lock') return // It needs the other commands itself.
      assert.deepEqual(await releaseWithWaiters(await connectAsUser(t, '-zrem'), waiterId(2), waiterId(1)), [
        1,
        [waiterId(2), waiterId(1)],
      ])
      assert.deepEqual(await releaseWithWaiters(await connectAsUser(t, '-zrange', '-exists'), waiterId(2)), [
        1,
        [waiterId(2)],
      ])
    })
  }
})
