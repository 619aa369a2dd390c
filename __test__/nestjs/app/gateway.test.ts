// A gateway that acquires a lock in one handler and releases it in another, as docs/guide/locks.md describes.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { Inject } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { IoAdapter } from '@nestjs/platform-socket.io'
import { WebSocketGateway } from '@nestjs/websockets'
import type { Lock } from 'quorlock'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { io } from 'socket.io-client'
import { memory, moduleOf, waitFor } from './support.js'

const KEY = 'lock:device:7'

interface Socket {
  data: { left: AbortController; lock?: Lock }
}

@WebSocketGateway()
class DeviceGateway {
  @Inject(RedlockService) redlock!: RedlockService
  passesSignal = true
  events: string[] = []

  async handleConnection({ data }: Socket) {
    data.left = new AbortController()
    const signal = this.passesSignal ? data.left.signal : undefined

    try {
      data.lock = await this.redlock.acquire(KEY, 30_000, { renew: true, wait: Infinity, signal })
      this.events.push('acquired')
    } catch (error) {
      this.events.push((error as Error).name)
    }
  }

  async handleDisconnect({ data }: Socket) {
    data.left.abort()
    await data.lock?.release()
    this.events.push('left')
  }
}

/** One socket holds the lock, and a second one waits. The waiter disconnects, and then the holder. */
async function leaveDuringWait(t: TestContext, { passesSignal }: { passesSignal: boolean }) {
  const imports = [RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 0 })]
  const app = await NestFactory.create(moduleOf({ imports, providers: [DeviceGateway] }), { logger: false })
  t.after(() => app.close())
  app.useWebSocketAdapter(new IoAdapter(app))
  await app.listen(0, '127.0.0.1')

  const url = await app.getUrl()
  const gateway = Object.assign(app.get(DeviceGateway), { passesSignal })
  const { redlock, events } = gateway
  const connect = () => {
    const socket = io(url, { transports: ['websocket'], forceNew: true })
    t.after(() => socket.close())
    return socket
  }

  const holder = connect()
  await waitFor(() => events.includes('acquired'))
  const waiter = connect()
  await waitFor(() => redlock.stats().waiting === 1)

  waiter.close()
  await waitFor(() => events.includes('left'))
  holder.close()
  await waitFor(() => events.length === 4)

  return { events: events.sort(), isLocked: await redlock.isLocked(KEY) }
}

test('a socket that disconnects while its gateway waits in acquire() gets the lock afterwards, and keeps it', async (t) => {
  assert.deepEqual(await leaveDuringWait(t, { passesSignal: false }), {
    events: ['acquired', 'acquired', 'left', 'left'],
    isLocked: true,
  })
})

test('a socket that disconnects during the wait leaves the key free if handleDisconnect aborts the signal of acquire()', async (t) => {
  assert.deepEqual(await leaveDuringWait(t, { passesSignal: true }), {
    events: ['AbortError', 'acquired', 'left', 'left'],
    isLocked: false,
  })
})
