'use strict'

// Attempts to connect hang while a server is away. A holder must not wait for their timeout, because it has only the
// reclaim period to restore its keys. The timeout is longer than any test here, so that no test measures time.

const { after, before, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { startServer, stateOf } = require('./fault')
const { makeCertificates, readPem } = require('../helpers/pem')
const { TcpProxy } = require('../../testbed/proxy')
const { connectRedlock, enableRestartGuard, uniqueKey } = require('../helpers/quorlock')
const { hasTls } = require('../../testbed/redis-server')
const { sleep, waitFor } = require('../../testbed/wait')
const { SIDE_BY_SIDE } = require('../helpers/suite')

enableRestartGuard()

const TTL = 60_000
const skipTls = !process.env.CI && !hasTls() && 'the server was built without TLS'

async function setUp(t, { serverOptions, nodeOptions } = {}) {
  const server = await startServer(t, serverOptions)
  const proxy = await TcpProxy.start(server.port)
  t.after(() => proxy.stop())
  const node = { host: '127.0.0.1', port: proxy.port, ...nodeOptions }
  const redlock = await connectRedlock(t, [node], { nodeTimeout: 1000, connectTimeout: 600_000 })
  return { server, proxy, redlock }
}

/** Restarts the server. Resolves when an attempt to connect has been accepted, and its first request has been lost. */
async function restartIntoSilence({ server, proxy, redlock }) {
  await proxy.refuse()
  await waitFor(() => stateOf(redlock, 0) === 'down')
  await server.restart()

  const { received } = proxy
  proxy.toServer.swallow()
  await proxy.accept()
  await waitFor(() => proxy.received > received, { what: 'an attempt hangs' })
}

const waitUntilRestored = (server, lock) =>
  waitFor(async () => (await server.getLockId(lock.key)) === lock.id, { what: 'the key is restored' })

describe('attempts to connect hang', SIDE_BY_SIDE, () => {
  let files
  before(() => {
    if (!skipTls) files = makeCertificates()
  })
  after(() => files?.remove())

  async function assertRestoresKey(context) {
    const lock = await context.redlock.acquire(uniqueKey(), TTL)
    await restartIntoSilence(context)
    context.proxy.toServer.pass()
    await waitUntilRestored(context.server, lock)
  }

  test('a holder restores its key on a restarted server although an earlier connection attempt still hangs', async (t) => {
    await assertRestoresKey(await setUp(t))
  })

  test('a holder reconnects to a restarted server and restores its key, even if its first attempt hangs in the TLS handshake', {
    skip: skipTls,
  }, async (t) => {
    const serverOptions = { tls: { ca: files.ca, ...files.server } }
    await assertRestoresKey(await setUp(t, { serverOptions, nodeOptions: { tls: { ca: readPem(files.ca) } } }))
  })

  test('a holder restores its key on a restarted server although its old connection was never closed', async (t) => {
    const { server, proxy, redlock } = await setUp(t)
    const lock = await redlock.acquire(uniqueKey(), TTL)
    proxy.vanish()
    proxy.toServer.swallow()
    await server.restart()

    const { accepted } = proxy
    lock.extend(TTL).catch(() => {})
    await waitFor(() => proxy.accepted > accepted + 1, { what: 'a second attempt follows the one that hangs' })
    proxy.toServer.pass()
    await waitUntilRestored(server, lock)
  })

  test('a lock holder whose connection attempts hang starts at most four a second and keeps at most five open', async (t) => {
    const context = await setUp(t)
    const { proxy, redlock } = context
    await redlock.acquire(uniqueKey(), TTL)
    const [accepted, since] = [proxy.accepted, performance.now()]
    await restartIntoSilence(context)

    await waitFor(() => proxy.accepted >= accepted + 10, { deadline: 30_000 })
    assert.ok(performance.now() - since >= 9 * 250)
    await waitFor(() => proxy.connections <= 5)
  })

  test('a process that holds no locks starts no second connection attempt while the first one hangs', async (t) => {
    const context = await setUp(t)
    await restartIntoSilence(context)
    const { accepted } = context.proxy
    await sleep(1000) // A holder would make four more attempts in this time.
    assert.equal(context.proxy.accepted, accepted)
  })
})

describe('connecting is slow', SIDE_BY_SIDE, () => {
  test('a holder restores its key on a restarted server even if the handshake is very slow', async (t) => {
    const { server, proxy, redlock } = await setUp(t)
    const lock = await redlock.acquire(uniqueKey(), TTL)
    proxy.toClient.delay(700)
    await server.restart()
    proxy.reset()
    await waitUntilRestored(server, lock)
  })

  test('overlapping attempts to reconnect share one call of a slow password function', async (t) => {
    const given = { password: 'secret', calls: 0 }
    const password = () => {
      given.calls += 1
      return given.password
    }
    const { proxy, redlock } = await setUp(t, { serverOptions: { password: 'secret' }, nodeOptions: { password } })
    await redlock.acquire(uniqueKey(), TTL)

    given.password = new Promise(() => {})
    given.calls = 0
    await proxy.refuse()
    await waitFor(() => stateOf(redlock, 0) === 'down')
    await sleep(1500) // Long enough for several attempts.
    // The first call was for the attempt to resume the connection, which has ended after nodeTimeout.
    assert.ok(given.calls <= 2, `asked ${given.calls} times`)
  })
})
