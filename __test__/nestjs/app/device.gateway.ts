// The sample of docs/recipes/websockets.md, which gateway.test.ts runs.

import { Logger } from '@nestjs/common'
import { SubscribeMessage, WebSocketGateway, WsException } from '@nestjs/websockets'
import type { Lock } from 'quorlock'
import { RedlockService } from 'quorlock/nestjs'
import type { Namespace, Socket } from 'socket.io'

@WebSocketGateway({ namespace: 'devices' })
export class DeviceGateway {
  private readonly logger = new Logger(DeviceGateway.name)
  private readonly locks = new WeakMap<Socket, Promise<Lock | null>>()

  constructor(private readonly redlock: RedlockService) {}

  afterInit(namespace: Namespace) {
    namespace.use((socket, next) => {
      // Stands in for verifying a token, and looking up its device.
      const { deviceId } = socket.handshake.auth
      if (!deviceId) return next(new Error('Unknown device'))

      socket.data.deviceId = deviceId
      next()
    })
  }

  // Await nothing here, or a socket that leaves meanwhile keeps the key.
  handleConnection(socket: Socket) {
    this.locks.set(socket, this.lockDevice(socket))
  }

  async handleDisconnect(socket: Socket) {
    const lock = await this.locks.get(socket)
    await lock?.release()
  }

  @SubscribeMessage('reading')
  async saveReading(socket: Socket, reading: number) {
    // A message can arrive while the socket is still waiting for its lock.
    const lock = await this.locks.get(socket)
    if (!lock?.isHeld) throw new WsException('Please send that again')

    this.logger.log(`Saved ${reading}`) // stands in for the real work
    return 'saved' // acknowledges the message
  }

  private async lockDevice(socket: Socket) {
    const left = new AbortController()
    socket.once('disconnect', () => left.abort())

    const closeConnection = (reason: unknown) => {
      // If the socket has left, other namespaces may use its connection.
      if (!socket.connected) return
      this.logger.warn(`Closing a connection: ${String(reason)}`)
      socket.conn.close()
    }

    try {
      const key = `lock:device:${socket.data.deviceId}`
      const lock = await this.redlock.acquire(key, 5000, {
        renew: true,
        maxHold: Infinity,
        signal: left.signal,
      })
      lock.signal.throwIfAborted()
      lock.signal.onabort = () => closeConnection(lock.signal.reason)
      return lock
    } catch (error) {
      closeConnection(error)
      return null
    }
  }
}
