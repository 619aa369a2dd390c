// Nest applies no global filters to gateways, nor by default to the microservice of a hybrid application. These tests
// show that, that the remedies work, and that the log names them.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Controller, Inject, type ModuleMetadata, type Type, UseFilters } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices'
import { IoAdapter } from '@nestjs/platform-socket.io'
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets'
import { RedlockExceptionFilter, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { lastValueFrom, timeout } from 'rxjs'
import { io } from 'socket.io-client'
import { failureOf, freePort, memory, moduleOf, Recorder, withTimeout } from './support.js'

const TIMEOUT_MS = 20_000

@Controller()
class Stock {
  @Inject(RedlockService) redlock!: RedlockService

  @MessagePattern('take')
  take() {
    return this.redlock.withLock('lock:stock', 5000, () => 'taken', { wait: 0 })
  }
}

@Controller()
@UseFilters(RedlockExceptionFilter)
class FilteredStock extends Stock {}

@WebSocketGateway()
class Gateway {
  @SubscribeMessage('take')
  @WithLock('lock:stock', { ttl: 5000, wait: 0 })
  async take() {}
}

/** An HTTP application whose lock is held. */
async function create(t: TestContext, metadata: ModuleMetadata, exceptionFilter?: boolean) {
  const logger = new Recorder()
  const imports = [RedlockModule.forRoot({ nodes: memory(), logger, exceptionFilter, shutdownTimeout: 0 })]
  const app = await NestFactory.create(moduleOf({ imports, ...metadata }), { logger: false, abortOnError: false })
  t.after(() => app.close())
  const redlock = app.get(RedlockService, { strict: false })
  await redlock.acquire('lock:stock', 60_000, { renew: true })

  const warnings = async () => {
    await setImmediate()
    return logger.lines.filter((line) => line.includes('RedlockExceptionFilter'))
  }
  return { app, redlock, warnings }
}

interface Hybrid {
  controller?: Type
  inheritAppConfig?: boolean
  exceptionFilter?: boolean
}

async function startHybridApp(
  t: TestContext,
  { controller = Stock, inheritAppConfig = false, exceptionFilter }: Hybrid,
) {
  const { app, warnings } = await create(t, { controllers: [controller] }, exceptionFilter)
  const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const
  app.connectMicroservice(transport, { inheritAppConfig })
  await app.startAllMicroservices()
  await app.init()

  const client = ClientProxyFactory.create(transport)
  t.after(() => client.close())
  return {
    sendAndGetError: () => failureOf(lastValueFrom(client.send('take', '').pipe(timeout(TIMEOUT_MS)))),
    warnings,
  }
}

test('a hybrid HTTP and microservice application warns once about inheritAppConfig when a lock error bypasses the exception filter', async (t) => {
  const { sendAndGetError, warnings } = await startHybridApp(t, {})
  assert.deepEqual(await warnings(), [])

  for (const answer of [await sendAndGetError(), await sendAndGetError()])
    assert.equal(answer.message, 'Internal server error')
  assert.equal((await warnings()).length, 1)
  assert.match((await warnings()).join(), /as in Stock,.*\{ inheritAppConfig: true \}/)
})

for (const [remedy, options] of Object.entries({
  inheritAppConfig: { inheritAppConfig: true },
  '@UseFilters': { controller: FilteredStock },
})) {
  test(`a hybrid HTTP and microservice application with ${remedy} sends the lock error's code to the client, and logs no warning`, async (t) => {
    const { sendAndGetError, warnings } = await startHybridApp(t, options)
    assert.equal((await sendAndGetError()).code, 'ERR_LOCK_CONTENDED')
    assert.deepEqual(await warnings(), [])
  })
}

test('a hybrid HTTP and microservice application with exceptionFilter: false does not warn about the missing filter', async (t) => {
  const { sendAndGetError, warnings } = await startHybridApp(t, { exceptionFilter: false })
  await sendAndGetError()
  assert.deepEqual(await warnings(), [])
})

test('an application without message handlers logs no warning about a missing exception filter when a lock call fails', async (t) => {
  const { redlock, warnings } = await create(t, {})
  await failureOf(redlock.acquire('lock:stock', 5000, { wait: 0 }))
  assert.deepEqual(await warnings(), [])
})

test('an application whose message handlers use RedlockExceptionFilter logs no warning about a missing filter when a lock call fails', async (t) => {
  const { redlock, warnings } = await create(t, { controllers: [FilteredStock] })
  await failureOf(redlock.acquire('lock:stock', 5000, { wait: 0 }))
  assert.deepEqual(await warnings(), [])
})

test('a WebSocket gateway without RedlockExceptionFilter logs advice to add @UseFilters when a lock error occurs', async (t) => {
  const { app, warnings } = await create(t, { providers: [Gateway] })
  app.useWebSocketAdapter(new IoAdapter(app))
  await app.listen(0, '127.0.0.1')
  const socket = io(`http://127.0.0.1:${app.getHttpServer().address().port}`)
  t.after(() => socket.close())

  const exception = new Promise<Error>((resolve) => socket.once('exception', resolve).emit('take', ''))
  assert.equal((await withTimeout(TIMEOUT_MS, exception)).message, 'Internal server error')
  assert.match((await warnings()).join(), /as in Gateway,.*@UseFilters\(RedlockExceptionFilter\)/)
})
