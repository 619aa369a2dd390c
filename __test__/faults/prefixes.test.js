'use strict'

// Every key and channel that the client uses begins with its keyPrefix. Instances with different prefixes share one connection, and
// what a server refuses to one of them does not concern the others.
// Cases from other projects: redisson/redisson#5439

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { NO_POLL, startServer } = require('./fault')
const { TcpProxy } = require('../../testbed/proxy')
const {
  connectRedlock,
  AS_OTHER_PROCESS,
  enableRestartGuard,
  waitForWaiters,
  createRedlock,
  uniqueKey,
} = require('../helpers/quorlock')
const { waitFor } = require('../../testbed/wait')
const { captureWarnings } = require('../helpers/warnings')
const { SIDE_BY_SIDE } = require('../helpers/suite')

enableRestartGuard()

/** A notification that is not empty, on its way to a client. */
const NOTIFICATION = /message\r\n\$\d+\r\n.*:quorlock:notify:\w+\r\n\$[1-9]/

/**
 * Starts a server with a user who has only these permissions for keys and channels. `server.notifications` counts what
 * `url` delivers.
 */
async function startWithUser(t, ...permissions) {
  const server = Object.assign(await startServer(t), { notifications: 0 })
  await server.command('ACL', 'SETUSER', 'app', 'on', '>secret', '+@all', 'resetchannels', ...permissions)

  const proxy = await TcpProxy.start(server.port)
  t.after(() => proxy.stop())
  proxy.toClient.corrupt((chunk) => {
    if (NOTIFICATION.test(chunk.toString())) server.notifications += 1
    return chunk
  })
  return { server, url: `redis://app:secret@127.0.0.1:${proxy.port}` }
}

const channelsOf = (server) => server.command('PUBSUB', 'CHANNELS', '*')

/** Passes a lock from one process to another, and fails unless the release notifies the waiter. */
async function assertHandoverNotifies(server, holder, waiter, options = {}) {
  const key = uniqueKey()
  const held = await holder.acquire(key, 60_000)
  const waiting = waiter.acquire(key, 60_000, { ...NO_POLL, ...options })
  await waitForWaiters([server])

  const before = server.notifications
  await held.release()
  await (await waiting).release()
  assert.ok(server.notifications > before, 'the waiter was notified')
}

describe('an ACL restricts the client to one key prefix', SIDE_BY_SIDE, () => {
  for (const keyPrefix of ['app:', 'zürich:🔒:', 'p'.repeat(512)]) {
    test(`an ACL limited to the key prefix "${keyPrefix.slice(0, 10)}" allows everything that locks with that prefix need`, async (t) => {
      const { server, url } = await startWithUser(t, `~${keyPrefix}*`, `&${keyPrefix}*`)
      const holder = await connectRedlock(t, url, { keyPrefix, fencing: true })
      const waiter = await connectRedlock(t, url, { keyPrefix, fencing: false })

      await assertHandoverNotifies(server, holder, waiter)
      await assertHandoverNotifies(server, holder, waiter, { shared: true })
      await holder.withLock(['a', 'b', 'c'], 5000, (lock) => lock.extend(5000))
      await holder.withLock('permits', 5000, () => {}, { limit: 3 })

      assert.deepEqual(await server.command('ACL', 'LOG'), [])
    })
  }
})

describe('instances with different key prefixes share a connection', () => {
  test("the client stays subscribed to a key prefix's pub/sub channel, across reconnects, until the last instance with that prefix closes", async (t) => {
    const server = await startServer(t)
    const prefixes = async () => (await channelsOf(server)).map((channel) => channel.split(':quorlock:')[0]).sort()
    const waitForSubscriptions = (...wanted) => waitFor(async () => String(await prefixes()) === String(wanted))
    const instances = []
    for (const keyPrefix of ['a', 'b', 'b']) instances.push(await connectRedlock(t, server.url, { keyPrefix }))
    await waitForSubscriptions('a', 'b')

    const before = await channelsOf(server)
    await server.command('CLIENT', 'KILL', 'TYPE', 'pubsub')
    await waitFor(async () => (await channelsOf(server)).every((channel) => !before.includes(channel)))
    await waitForSubscriptions('a', 'b')

    await instances[1].close()
    await instances[0].close()
    await waitForSubscriptions('b')
  })

  test('a new instance on a shared connection is notified of a release even if its very first call has to wait', async (t) => {
    const { server, url } = await startWithUser(t, '~*', '&*')
    await connectRedlock(t, url, { keyPrefix: 'first:' })
    const holder = await connectRedlock(t, url, { keyPrefix: 'second:', ...AS_OTHER_PROCESS })
    await assertHandoverNotifies(server, holder, createRedlock(t, url, { keyPrefix: 'second:' }))
  })

  for (const [what, permissions] of [
    ['channels', ['~*', '&good:*']],
    ['keys and channels', ['~good:*', '&good:*']],
  ]) {
    test(`waiters with one key prefix are still notified when the ACL denies the ${what} of another prefix on the same connection`, async (t) => {
      const { server, url } = await startWithUser(t, ...permissions)
      const warned = captureWarnings(t, 'NODE')
      const refused = await connectRedlock(t, url, { keyPrefix: 'bad:' })
      const waiter = await connectRedlock(t, url, { keyPrefix: 'good:' })
      const holder = await connectRedlock(t, url, { keyPrefix: 'good:', ...AS_OTHER_PROCESS })

      if (what === 'channels') {
        const other = await connectRedlock(t, url, { keyPrefix: 'bad:', ...AS_OTHER_PROCESS })
        const held = await other.acquire('polled', 60_000)
        const polling = refused.withLock('polled', 5000, () => 'ran', { wait: 60_000 })
        await waitFor(async () => (await server.countCalls('getrange')) > 0, { what: 'the call has been refused' })
        await held.release()
        assert.equal(await polling, 'ran')
      } else {
        await assert.rejects(refused.acquire('any', 5000, { wait: 0 }), /NOPERM/)
      }

      await assertHandoverNotifies(server, holder, waiter)
      assert.equal(waiter.stats().nodes[0].state, 'up')
      await waitFor(() => warned.some((message) => /poll instead: NOPERM .*channel/.test(message)))
    })
  }
})
