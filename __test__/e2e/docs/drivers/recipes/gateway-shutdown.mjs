import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { waitFor } from '../../../../../testbed/wait.js'
import { PATIENT } from '../../../../helpers/timeouts.js'

export default {
  'room.gateway.ts': async ({ RoomGateway }, { startApp, require, nodes }) => {
    class WorkerModule {}
    const imports = [require('quorlock/nestjs').RedlockModule.forRoot({ nodes: nodes[0], ...PATIENT })]
    require('@nestjs/common').Module({ imports, providers: [RoomGateway] })(WorkerModule)
    const worker = await require('@nestjs/core').NestFactory.createApplicationContext(WorkerModule, {
      logger: ['error'],
    })
    await assert.doesNotReject(worker.close(), 'the gateway closes without a server')

    for (const namespace of [undefined, 'chat']) {
      require('@nestjs/websockets').WebSocketGateway({ namespace })(RoomGateway)
      const app = await startApp({ providers: [RoomGateway] }, { listen: true })
      const leave = mock.method(app.get(RoomGateway), 'leave')

      const url = `${await app.getUrl()}/${namespace ?? ''}`
      const connect = () => require('socket.io-client').io(url, { transports: ['websocket'], forceNew: true })
      const clients = Array.from({ length: 5 }, connect)
      await waitFor(() => clients.every(({ connected }) => connected))

      await app.close()
      assert.equal(leave.mock.callCount(), clients.length)
      await Promise.all(leave.mock.calls.map(({ result }) => result))
      await waitFor(() => clients.every(({ connected }) => !connected))
      assert.ok(
        clients.every(({ active }) => active),
        'the clients try to reconnect',
      )
    }
  },
}
