// The gateway of docs/recipes/websockets.md, which holds a device's lock for as long as its socket is connected. The
// sockets are real. The locks are in virtual time, except in the last test.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { Inject, type Provider } from '@nestjs/common'
import { IoAdapter } from '@nestjs/platform-socket.io'
import { Test } from '@nestjs/testing'
import { SubscribeMessage, WebSocketGateway, WebSocketServer } from '@nestjs/websockets'
import { FallbackLock, type Lock, type Redlock } from 'quorlock'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { TestRedlock } from 'quorlock/testing'
import type { Server, ServerOptions } from 'socket.io'
import { Manager, type Socket } from 'socket.io-client'
import { DeviceGateway } from './device.gateway.js'
import { memory, PATIENT, Recorder, servers, waitFor, withTimeout } from './support.js'

const KEY = 'lock:device:7'
const DEFAULT_WAIT_MS = 25_000
const LONG_STAY_MS = 1_200_000

/** Another gateway of the application, on the default namespace. */
@WebSocketGateway()
class ChatGateway {
  @WebSocketServer() server!: Server

  @SubscribeMessage('echo')
  echo(_socket: unknown, text: string) {
    return text
  }
}

/** Starts an instance whose locks come from this object, or from the nodes at these URLs. */
async function startInstance(
  t: TestContext,
  locks: Redlock | FallbackLock | string[],
  { gateway = DeviceGateway, options }: { gateway?: Provider; options?: Partial<ServerOptions> } = {},
) {
  const nodes = Array.isArray(locks) ? locks : memory()
  const builder = Test.createTestingModule({
    imports: [RedlockModule.forRoot({ nodes, ...PATIENT })],
    providers: [gateway, ChatGateway],
  })
  if (!Array.isArray(locks)) builder.overrideProvider(RedlockService).useValue(locks)

  const logger = new Recorder()
  const app = (await builder.compile()).createNestApplication({ logger })
  class Adapter extends IoAdapter {
    override createIOServer(port: number, given: ServerOptions) {
      return super.createIOServer(port, { ...given, ...options })
    }
  }
  app.useWebSocketAdapter(new Adapter(app))
  await app.listen(0, '127.0.0.1')
  const url = await app.getUrl()

  const sockets: Socket[] = []
  t.after(async () => {
    for (const socket of sockets) socket.close()
    if (locks instanceof TestRedlock) await locks.reset()
    await app.close()
  })

  function open(manager: Manager, namespace: string, auth: object) {
    const socket = manager.socket(namespace, { auth })
    sockets.push(socket)
    return socket
  }

  /** Opens a device's socket, over a connection of its own. */
  const connect = (auth: object = { deviceId: 7 }) =>
    open(new Manager(url, { transports: ['websocket'], reconnectionDelay: 10 }), '/devices', auth)
  /** Opens a socket that shares the connection of a device's. */
  const connectChat = (device: Socket) => open(device.io, '/', {})

  const warnings = () => logger.lines.filter((line) => line.startsWith('warn [DeviceGateway]'))
  const hasSaved = (reading: number) => logger.lines.includes(`log [DeviceGateway] Saved ${reading}`)
  return { app, connect, connectChat, warnings, hasSaved }
}

/** Sends a reading once, and resolves with whether the gateway has acknowledged it. */
function isHeard(socket: Socket, reading = 21) {
  const answer = new Promise<boolean>((resolve) => {
    socket.once('exception', () => resolve(false))
    socket.emitWithAck('reading', reading).then(
      (reply) => resolve(reply === 'saved'),
      () => resolve(false),
    )
  })
  return withTimeout(60_000, answer)
}

/** Does `action`, and resolves once the gateway has closed the connection and the client has come back by itself. */
async function expectReconnection(socket: Socket, action: () => unknown) {
  await waitFor(() => socket.connected)
  const { id } = socket
  await action()
  await waitFor(() => socket.connected && socket.id !== id, { deadline: 60_000, what: 'the client has reconnected' })
}

/** Resolves once the server has received everything that was sent over the connection of this chat socket. */
const roundTrip = async (chat: Socket) => assert.equal(await chat.timeout(20_000).emitWithAck('echo', 'hi'), 'hi')

test('a message that is sent on connecting waits for the lock and is heard, and so is its repetition', async (t) => {
  const redlock = new TestRedlock()
  const { connect, connectChat } = await startInstance(t, redlock)
  const previous = await redlock.acquire(KEY, 5000)

  const socket = connect()
  const heard = Promise.all([isHeard(socket), isHeard(socket)])
  await waitFor(() => socket.connected)
  await roundTrip(connectChat(socket))
  await previous.release()

  assert.deepEqual(await heard, [true, true])
})

test('different devices are heard at the same time', async (t) => {
  const { connect } = await startInstance(t, new TestRedlock())
  for (const deviceId of [7, 8]) assert.equal(await isHeard(connect({ deviceId })), true)
})

test('neither an unknown device nor the client of another gateway takes a lock', async (t) => {
  const redlock = new TestRedlock()
  const acquire = t.mock.method(redlock, 'acquire').mock
  const { connect, connectChat } = await startInstance(t, redlock)
  const socket = connect({})
  const refusals: string[] = []
  socket.on('connect_error', ({ message }) => refusals.push(message))

  await roundTrip(connectChat(socket))
  await waitFor(() => refusals.includes('Unknown device'))
  assert.equal(acquire.callCount(), 0)
})

test("a recovered connection, which skips the middleware, cannot claim another device's key", async (t) => {
  const redlock = new TestRedlock()
  const { app, connect } = await startInstance(t, redlock, { options: { connectionStateRecovery: {} } })
  const socket = connect()
  assert.equal(await isHeard(socket), true)

  // Socket.IO only recovers a client that has received an event.
  const received = new Promise((resolve) => socket.once('news', resolve))
  app.get(ChatGateway).server.of('/devices').emit('news')
  await withTimeout(20_000, received)

  socket.auth = { deviceId: 8 }
  await redlock.loseLock(KEY)
  await waitFor(() => socket.recovered)
  assert.equal(await isHeard(socket), true)
  assert.deepEqual([await redlock.isLocked(KEY), await redlock.isLocked('lock:device:8')], [true, false])
})

test('of two sockets of one device on two instances, the second is only heard once the first has left', async (t) => {
  const redlock = new TestRedlock()
  const otherRedlock = new TestRedlock({ with: redlock })
  const first = (await startInstance(t, redlock)).connect()
  assert.equal(await isHeard(first), true)

  const { connect, connectChat, warnings, hasSaved } = await startInstance(t, otherRedlock)
  const second = connect()
  const chat = connectChat(second)
  for (let waits = 1; waits <= 2; waits += 1) {
    await waitFor(() => second.connected && chat.connected)
    const heard = isHeard(second, waits)
    await roundTrip(chat)
    await expectReconnection(second, () => redlock.advance(DEFAULT_WAIT_MS))

    assert.deepEqual([await isHeard(first), await heard, hasSaved(waits)], [true, false, false])
    assert.equal(warnings().length, waits)
  }
  assert.match(warnings().join(), /Closing a connection: LockContendedError/)

  // To the gateway, an old socket that finally times out is no different.
  first.close()
  assert.deepEqual([await isHeard(second, 3), hasSaved(3)], [true, true])
})

test('a socket that has stayed for long is still heard, over the same connection', async (t) => {
  const redlock = new TestRedlock()
  const socket = (await startInstance(t, redlock)).connect()
  assert.equal(await isHeard(socket), true)
  const { id } = socket

  await redlock.advance(LONG_STAY_MS)
  assert.deepEqual([await isHeard(socket), socket.id], [true, id])
})

test('a socket that has lost its lock is not heard, even before its connection has closed', async (t) => {
  const redlock = new TestRedlock()
  const { app, connect } = await startInstance(t, redlock)
  assert.equal(await isHeard(connect()), true)
  const [socket] = app.get(ChatGateway).server.of('/devices').sockets.values()

  await redlock.loseLock(KEY)
  await assert.rejects(app.get(DeviceGateway).saveReading(socket, 21), /Please send that again/)
})

test('a client reconnects and is heard if its lock is lost before the gateway gets it', async (t) => {
  const redlock = new TestRedlock()
  const lost = await redlock.acquire(KEY, 5000)
  await redlock.loseLock(KEY)
  const acquire = t.mock.method(redlock, 'acquire').mock
  acquire.mockImplementationOnce(async () => lost)

  const socket = (await startInstance(t, redlock)).connect()
  await waitFor(() => acquire.callCount() === 2 && socket.connected, { what: 'the client has reconnected' })
  assert.equal(await isHeard(socket), true)
})

for (const state of ['holds the lock', 'waits for the lock']) {
  test(`a socket that leaves while it ${state} frees the key, and other namespaces keep their connection`, async (t) => {
    const redlock = new TestRedlock()
    const { connect, connectChat, warnings } = await startInstance(t, redlock)
    const previous = state === 'waits for the lock' ? await redlock.acquire(KEY, 5000) : undefined
    const socket = connect()
    const chat = connectChat(socket)
    await roundTrip(chat)
    const { id } = chat
    if (previous) await waitFor(() => redlock.stats().waiting === 1)
    else assert.equal(await isHeard(socket), true)

    socket.close()
    await waitFor(() => redlock.stats().waiting === 0, { what: 'the wait has been cancelled' })
    await previous?.release()
    await waitFor(async () => !(await redlock.isLocked(KEY)))

    await roundTrip(chat)
    assert.deepEqual([chat.id, warnings()], [id, []])
  })
}

test('other namespaces reconnect together with a socket that has lost its lock', async (t) => {
  const redlock = new TestRedlock()
  const { connect, connectChat } = await startInstance(t, redlock)
  const socket = connect()
  const chat = connectChat(socket)
  assert.equal(await isHeard(socket), true)

  await expectReconnection(chat, () => redlock.loseLock(KEY))
  await roundTrip(chat)
  assert.equal(await isHeard(socket), true)
})

test('two sockets of one device that fallbacks have admitted are still heard long after the outage', async (t) => {
  const redlock = new TestRedlock()
  await redlock.failNodes(3)

  // Each instance has a fallback of its own, as with 'local' in separate processes.
  const sockets = []
  for (let count = 0; count < 2; count += 1) {
    const { connect } = await startInstance(t, new FallbackLock(new TestRedlock({ with: redlock }), new TestRedlock()))
    const socket = connect()
    sockets.push(socket)
    await waitFor(() => socket.connected)
  }
  await redlock.advance(10_000)

  await redlock.failNodes(0)
  await redlock.advance(LONG_STAY_MS)
  assert.deepEqual(await Promise.all(sockets.map((socket) => isHeard(socket))), [true, true])
  for (const socket of sockets) socket.close()
})

/** What the sample is not: a gateway that neither cancels a pending `acquire` nor awaits it. */
@WebSocketGateway({ namespace: 'devices' })
class NaiveGateway {
  @Inject(RedlockService) redlock!: RedlockService
  hasSeenDisconnect = false

  async handleConnection({ data }: { data: { lock?: Lock } }) {
    data.lock = await this.redlock.acquire(KEY, 5000, { renew: true })
  }

  async handleDisconnect({ data }: { data: { lock?: Lock } }) {
    await data.lock?.release()
    this.hasSeenDisconnect = true
  }
}

test('without the signal, a socket that disconnects during the wait gets the lock afterwards, and keeps it', async (t) => {
  const redlock = new TestRedlock()
  const { app, connect } = await startInstance(t, redlock, { gateway: NaiveGateway })
  const previous = await redlock.acquire(KEY, 5000)
  const socket = connect()
  await waitFor(() => socket.connected)

  socket.close()
  await waitFor(() => app.get(NaiveGateway).hasSeenDisconnect)
  await previous.release()
  await redlock.advance(60_000)
  assert.equal(await redlock.isLocked(KEY), true)
})

test('a device is heard again after Redis has stalled for longer than the TTL, and a shutdown frees its key', async (t) => {
  const [server] = await servers(t, 1)
  const { app, connect, warnings } = await startInstance(t, [server.url])
  const socket = connect()
  await waitFor(() => isHeard(socket), { deadline: 60_000 })

  await expectReconnection(socket, () => server.pause()).finally(() => server.resume())
  assert.match(warnings().join(), /Closing a connection: LockLostError/)
  await waitFor(() => isHeard(socket), { deadline: 60_000 })

  await app.close()
  assert.equal(await server.command('EXISTS', KEY), 0)
})
