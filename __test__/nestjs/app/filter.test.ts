// What clients get when a lock is refused, over HTTP with Express and Fastify, from microservices, gateways and GraphQL; and
// controllers under @WithLock. RedlockModule brings the filter along, and filters of the application go first.
// Cases from other projects: keystonejs/keystone#2303, nestjs/nest#15285, nestjs/nest#9696

import { strict as assert } from 'node:assert'
import type { ServerResponse } from 'node:http'
import { type TestContext, test } from 'node:test'
import {
  type ArgumentsHost,
  Body,
  Catch,
  Controller,
  type ExceptionFilter,
  Get,
  type INestApplication,
  type MiddlewareConsumer,
  Module,
  Param,
  Post,
  type Provider,
  Res,
  UseFilters,
} from '@nestjs/common'
import { APP_FILTER, ApplicationConfig, BaseExceptionFilter, ExternalContextCreator, NestFactory } from '@nestjs/core'
import { ClientProxyFactory, EventPattern, MessagePattern, Transport } from '@nestjs/microservices'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { IoAdapter } from '@nestjs/platform-socket.io'
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets'
import { LockContendedError, QuorumUnavailableError, RedlockClosedError } from 'quorlock'
import { currentLock, RedlockExceptionFilter, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { lastValueFrom, timeout } from 'rxjs'
import { io } from 'socket.io-client'
import { freePort, memory, moduleOf, withTimeout } from './support.js'

const silent = { logger: false, abortOnError: false } as const

@Controller('orders')
class HttpOrders {
  @Get('above/:id')
  @WithLock((id: string) => `order:${id}`, { ttl: 5000, wait: 0 })
  async above(@Param('id') id: string) {
    return { id, key: currentLock()?.key }
  }

  @WithLock((id: string) => `order:${id}`, { ttl: 5000, wait: 0 })
  @Post('below/:id')
  async below(@Param('id') id: string, @Body() body: { amount: number }) {
    return { id, amount: body.amount, key: currentLock()?.key }
  }

  @WithLock('lock:elsewhere', { ttl: 5000, wait: 0, redlockName: 'unavailable' })
  @Get('unavailable')
  async unavailable() {}

  @Get('error/:kind')
  async error(@Param('kind') kind: string) {
    if (kind === 'contended') throw new LockContendedError('lock:secret', { key: 'lock:secret' })
    if (kind === 'retry') throw new QuorumUnavailableError('of redis-7', { retryAfter: 2001 })
    if (kind === 'soon') throw new LockContendedError('soon', { retryAfter: 0 })
    if (kind === 'reentrant') throw new LockContendedError('lock:secret', { reentrant: true })
    if (kind === 'foreign') throw new LockContendedError('lock:secret', { foreign: true })
    if (kind === 'closed') throw new RedlockClosedError('closed')
    throw new Error('other')
  }

  @Get('begun')
  async begun(@Res() response: { raw?: ServerResponse } & ServerResponse) {
    ;(response.raw ?? response).write('begun')
    throw new LockContendedError('in the middle')
  }

  @Get('hijacked')
  async hijacked(@Res() response: { hijack?: () => void }) {
    response.hijack?.()
    throw new LockContendedError('before the first byte')
  }
}

/** An answer of the application itself. */
@Catch(LockContendedError)
class Teapot implements ExceptionFilter {
  catch(_error: unknown, host: ArgumentsHost) {
    host.switchToHttp().getResponse().status(418).send({})
  }
}

@Catch()
class Everything extends BaseExceptionFilter {}

@Controller('own')
@UseFilters(Teapot)
class OwnAnswers {
  @Get()
  async get() {
    throw new LockContendedError('taken')
  }
}

interface AppOptions {
  filters?: ExceptionFilter[]
  providers?: Provider[]
  exceptionFilter?: boolean
}

for (const [name, adapter] of [
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const) {
  const startApp = async (t: TestContext, { filters = [], providers = [], exceptionFilter }: AppOptions = {}) => {
    const unavailable = `redis://127.0.0.1:${await freePort()}`
    const imports = [
      RedlockModule.forRootAsync({ useFactory: () => ({ nodes: memory(), exceptionFilter }) }),
      RedlockModule.forRoot({ nodes: unavailable, name: 'unavailable', logger: false, exceptionFilter }),
    ]
    const module = moduleOf({ imports, providers, controllers: [HttpOrders, OwnAnswers] })
    const app: INestApplication = await NestFactory.create(module, adapter(), silent)
    t.after(() => app.close())
    app.useGlobalFilters(...filters)
    await app.listen(0, '127.0.0.1')
    const { port } = app.getHttpServer().address()
    const send = async (path: string, init?: RequestInit) => {
      const response = await fetch(new URL(path, `http://127.0.0.1:${port}/orders/`), init ?? {})
      const [retryAfter, connection] = ['retry-after', 'connection'].map((name) => response.headers.get(name))
      return { status: response.status, body: await response.json(), retryAfter, connection }
    }
    const request = (path: string) =>
      fetch(`http://127.0.0.1:${port}/orders/${path}`, { signal: AbortSignal.timeout(20_000) })
    return { app, send, request }
  }

  test(`a @WithLock route on ${name} receives its parameters and body, whichever decorator comes first`, async (t) => {
    const { send } = await startApp(t)
    const above = await send('above/7')
    assert.deepEqual([above.status, above.body, above.retryAfter], [200, { id: '7', key: 'order:7' }, null])
    const init = { method: 'POST', body: '{"amount":3}', headers: { 'content-type': 'application/json' } }
    const { status, body } = await send('below/8', init)
    assert.deepEqual([status, body], [201, { id: '8', amount: 3, key: 'order:8' }])
  })

  test(`an application on ${name} responds with 409 when a lock is already held, and with 503 when Redis is unreachable`, async (t) => {
    const { app, send } = await startApp(t)
    const held = await app.get(RedlockService, { strict: false }).acquire('order:7', 30_000)
    const refused = await send('above/7')
    assert.deepEqual([refused.status, refused.retryAfter], [409, '1'])
    assert.equal(refused.body.code, 'ERR_LOCK_CONTENDED')
    await held.release()
    assert.equal((await send('above/7')).status, 200)

    const unavailable = await send('unavailable')
    assert.deepEqual(
      [unavailable.status, unavailable.body.code, unavailable.retryAfter],
      [503, 'ERR_QUORUM_UNAVAILABLE', '1'],
    )
    assert.equal(unavailable.connection, 'keep-alive')
    const contended = await send('error/contended')
    assert.deepEqual(Object.keys(contended.body), ['statusCode', 'error', 'message', 'code'])
    assert.deepEqual([contended.status, contended.retryAfter], [409, '1'])
    assert.doesNotMatch(JSON.stringify(contended.body), /secret/)
    const retry = await send('error/retry')
    assert.deepEqual([retry.status, retry.retryAfter], [503, '3'])
    assert.doesNotMatch(JSON.stringify(retry.body), /redis-7/)
    assert.equal((await send('error/soon')).retryAfter, '1')
    const closed = await send('error/closed')
    assert.deepEqual([closed.status, closed.body.code], [503, 'ERR_REDLOCK_CLOSED'])
    assert.equal(closed.connection, 'close', 'the next try reaches another process')
    for (const mistake of ['reentrant', 'foreign']) {
      const answer = await send(`error/${mistake}`)
      assert.deepEqual([answer.body, answer.retryAfter], [{ statusCode: 500, message: 'Internal server error' }, null])
    }
    assert.equal((await send('error/other')).status, 500)
  })

  test(`the exception filter ends the response on ${name} if a lock error occurs after part of it was sent`, async (t) => {
    const { request } = await startApp(t)
    assert.equal(await (await request('begun')).text(), 'begun')
  })

  test(`a controller on ${name} that handles the raw response still responds with 409 when its lock is held`, async (t) => {
    const { request } = await startApp(t)
    assert.equal((await request('hijacked')).status, 409)
  })

  test(`a lock error in middleware on ${name} gets the same 409 response as one in a controller`, async (t) => {
    @Module({ imports: [RedlockModule.forRoot({ nodes: memory() })], controllers: [OwnAnswers] })
    class App {
      configure(consumer: MiddlewareConsumer) {
        consumer
          .apply(() => Promise.reject(new LockContendedError('taken', { retryAfter: 2000 })))
          .forRoutes(OwnAnswers)
      }
    }
    const app: INestApplication = await NestFactory.create(App, adapter(), silent)
    t.after(() => app.close())
    await app.listen(0, '127.0.0.1')

    const response = await fetch(`${await app.getUrl()}/own`, { signal: AbortSignal.timeout(20_000) })
    assert.deepEqual(
      [response.status, response.headers.get('retry-after'), response.headers.get('content-type')],
      [409, '2', 'application/json; charset=utf-8'],
    )
    assert.equal((await response.json()).code, 'ERR_LOCK_CONTENDED')
  })

  test(`the application's own exception filters take precedence on ${name}, and exceptionFilter: false disables the built-in one`, async (t) => {
    const statusOf = async (options: AppOptions, path = 'error/contended') =>
      (await (await startApp(t, options)).send(path)).status
    const withGlobalFilter = (useClass: new () => ExceptionFilter) => ({
      providers: [{ provide: APP_FILTER, useClass }],
    })
    assert.equal(await statusOf({}, '/own'), 418)
    assert.equal(await statusOf({ filters: [new Teapot()] }), 418)
    assert.equal(await statusOf(withGlobalFilter(Teapot)), 418)
    assert.equal(await statusOf(withGlobalFilter(Everything)), 500)
    assert.equal(await statusOf({ ...withGlobalFilter(Everything), filters: [new RedlockExceptionFilter()] }), 409)
    assert.equal(await statusOf({ exceptionFilter: false }), 500)
    assert.equal(await statusOf({ exceptionFilter: false }, '/own'), 418)
  })
}

// Beyond HTTP, a client would wait for ever without an answer, and an error that a filter throws ends the process.

const TIMEOUT_MS = 20_000

const contended = {
  status: 'error',
  message: 'This is busy. Please try again in a moment.',
  code: 'ERR_LOCK_CONTENDED',
}
const unavailable = {
  status: 'error',
  message: 'This is not available right now. Please try again in a moment.',
  code: 'ERR_QUORUM_UNAVAILABLE',
}
const closed = { ...unavailable, code: 'ERR_REDLOCK_CLOSED' }
const unknown = { status: 'error', message: 'Internal server error' }

function fail(kind: string): never {
  if (kind === 'unavailable') throw new QuorumUnavailableError('of redis-7', { key: 'lock:secret' })
  if (kind === 'closed') throw new RedlockClosedError('closed')
  if (kind === 'reentrant') throw new LockContendedError('lock:secret', { reentrant: true })
  throw new Error('other')
}

@Controller()
class Orders {
  @MessagePattern('work')
  @WithLock('lock:secret', { ttl: 5000, wait: 0 })
  async work() {
    return 'worked'
  }

  @EventPattern('event')
  @WithLock('lock:secret', { ttl: 5000, wait: 0 })
  async event(_data: string) {}

  @MessagePattern('fail')
  async fail(kind: string) {
    fail(kind)
  }
}

@WebSocketGateway()
@UseFilters(new RedlockExceptionFilter())
class Gateway {
  @SubscribeMessage('work')
  @WithLock('lock:secret', { ttl: 5000, wait: 0 })
  async work() {
    return { event: 'done', data: 'worked' }
  }

  @SubscribeMessage('fail')
  async fail(_client: unknown, kind: string) {
    fail(kind)
  }
}

test('a microservice sends lock errors to its client, and does not crash when an event handler cannot get its lock', async (t) => {
  const options = { host: '127.0.0.1', port: await freePort() }
  const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], controllers: [Orders] })
  const app = await NestFactory.createMicroservice(module, { ...silent, transport: Transport.TCP, options })
  t.after(() => app.close())
  await app.listen()
  const client = ClientProxyFactory.create({ transport: Transport.TCP, options })
  t.after(() => client.close())
  const send = (pattern: string, data: string) =>
    lastValueFrom(client.send(pattern, data).pipe(timeout(TIMEOUT_MS))).catch((received) => received)

  const held = await app.get(RedlockService, { strict: false }).acquire('lock:secret', 30_000)
  assert.deepEqual(await send('work', ''), contended)
  await lastValueFrom(client.emit('event', ''))
  assert.deepEqual(await send('fail', 'unavailable'), unavailable)
  assert.deepEqual(await send('fail', 'closed'), closed)
  // mistakes in the code
  assert.deepEqual(await send('fail', 'reentrant'), unknown)
  assert.deepEqual(await send('fail', 'other'), unknown)
  await held.release()
  assert.equal(await send('work', ''), 'worked')
})

async function startGateway(t: TestContext) {
  const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Gateway] })
  const app = await NestFactory.create(module, silent)
  t.after(() => app.close())
  app.useWebSocketAdapter(new IoAdapter(app))
  await app.listen(0, '127.0.0.1')
  return { redlock: app.get(RedlockService, { strict: false }), port: app.getHttpServer().address().port as number }
}

type Send = (event: string, data?: string) => Promise<{ event: string; data: unknown }>

async function assertGatewayAnswers(redlock: RedlockService, send: Send) {
  const exception = (fields: object, pattern: string, data = '') => ({
    event: 'exception',
    data: { ...fields, cause: { pattern, data } },
  })
  const held = await redlock.acquire('lock:secret', 30_000)
  assert.deepEqual(await send('work'), exception(contended, 'work'))
  assert.deepEqual(await send('fail', 'unavailable'), exception(unavailable, 'fail', 'unavailable'))
  assert.deepEqual(await send('fail', 'closed'), exception(closed, 'fail', 'closed'))
  await held.release()
  assert.deepEqual(await send('work'), { event: 'done', data: 'worked' })
}

test('a Socket.IO gateway sends lock errors to its client as exception events', async (t) => {
  const { redlock, port } = await startGateway(t)
  const socket = io(`http://127.0.0.1:${port}`)
  t.after(() => socket.close())
  const send: Send = (event, data = '') => {
    const answer = new Promise<{ event: string; data: unknown }>((resolve) => {
      socket.offAny().onAny((event, data) => resolve({ event, data }))
    })
    socket.emit(event, data)
    return withTimeout(TIMEOUT_MS, answer)
  }
  await assertGatewayAnswers(redlock, send)
})

test('the exception filter hides lock keys from GraphQL clients, and rethrows the original error for unknown transports', async (t) => {
  const imports = ['a', 'b'].map((name) => RedlockModule.forRoot({ nodes: memory(), name }))
  const app = await NestFactory.create(moduleOf({ imports }), silent)
  t.after(() => app.close())
  const config = app.get(ApplicationConfig, { strict: false })
  assert.equal(config.getGlobalFilters().length, 1, 'one filter for all instances')

  const error = new LockContendedError('could not lock "lock:customer:ann"')
  const resolver = {
    async resolve() {
      throw error
    },
  }
  const call = (...type: [string?]) => {
    const creator = app.get(ExternalContextCreator)
    const { resolve } = resolver
    return creator.create(
      resolver,
      resolve,
      'resolve',
      undefined,
      undefined,
      undefined,
      undefined,
      undefined,
      ...type,
    )()
  }
  await assert.rejects(call('graphql'), ({ message, extensions, cause }) => {
    assert.deepEqual(extensions, { code: 'ERR_LOCK_CONTENDED' })
    return !message.includes('ann') && cause === error
  })
  for (const type of [[], ['rmq']] as const) await assert.rejects(call(...type), (received) => received === error)
})
