// A client does not wait for a locked method any more: it has gone, or has its answer already. The method does not run.
// Cases from other projects: nodejs/node#62541, nestjs/nest#3697

import { strict as assert } from 'node:assert'
import { type EventEmitter, once } from 'node:events'
import { test } from 'node:test'
import {
  type CallHandler,
  type CanActivate,
  Controller,
  type ExecutionContext,
  type NestInterceptor,
  Post,
  RequestTimeoutException,
  UseGuards,
  UseInterceptors,
} from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { RedlockModule, RedlockService, RequestSignal } from 'quorlock/nestjs'
import { catchError, lastValueFrom, throwError, timeout } from 'rxjs'
import { TicketsController } from './recipes/cancelled-request.js'
import { createDeferred, failureOf, freePort, memory, moduleOf, Recorder, waitFor } from './support.js'

/** After this time, a request is answered with 408. */
let timeoutMs = 0

class Timeout implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler) {
    return next.handle().pipe(
      timeout(timeoutMs),
      catchError(() => throwError(() => new RequestTimeoutException())),
    )
  }
}

let guarded = async (_response: EventEmitter) => {}

class Guard implements CanActivate {
  async canActivate(context: ExecutionContext) {
    const response = context.switchToHttp().getResponse()
    await guarded(response.raw ?? response)
    return true
  }
}

UseGuards(Guard)(TicketsController)
UseInterceptors(Timeout)(TicketsController)

for (const Adapter of [ExpressAdapter, FastifyAdapter]) {
  test(`a request stops waiting for its lock when the client disconnects or the request times out (${Adapter.name})`, async (t) => {
    const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], controllers: [TicketsController] })
    // biome-ignore lint/suspicious/noExplicitAny: the types of the two adapters differ
    const app = await NestFactory.create(module, new Adapter() as any, { logger: ['error'] })
    const logged = t.mock.method(process.stderr, 'write')
    t.after(() => app.close())
    await app.listen(0, '127.0.0.1')
    const url = `${await app.getUrl()}/tickets`
    const redlock = app.get(RedlockService)
    const order = (signal: AbortSignal | null = null) => fetch(url, { method: 'POST', signal })

    const lock = await redlock.acquire('lock:tickets', 30_000)
    timeoutMs = 1000
    assert.equal((await order()).status, 408)
    timeoutMs = 60_000
    await waitFor(() => redlock.stats().waiting === 0, { what: 'the wait ends after a 408' })
    const client = new AbortController()
    const gone = order(client.signal)
    await waitFor(() => redlock.stats().waiting === 1)
    client.abort()
    await assert.rejects(gone)
    await waitFor(() => redlock.stats().waiting === 0, { what: 'the wait ends with the client' })
    assert.equal(redlock.stats().aborted, 2)
    const again = order()
    await waitFor(() => redlock.stats().waiting === 1)
    await lock.release()
    assert.equal(await (await again).text(), 'bought')
    assert.equal(redlock.stats().acquired, 2, 'a client that tries again has one order')

    const early = new AbortController()
    const closed = new Promise((resolve) => {
      guarded = async (response) => {
        setImmediate(() => early.abort())
        resolve(await once(response, 'close'))
      }
    })
    await assert.rejects(order(early.signal))
    await closed
    guarded = async () => {}
    assert.equal(await (await order()).text(), 'bought')
    assert.equal(redlock.stats().acquired, 3, 'the client had gone before the method was reached')
    assert.deepEqual(logged.mock.calls, [])
  })
}

for (const [passesSignal, expectedStock] of [
  [false, 10],
  [true, 9],
] as const) {
  const title = passesSignal ? 'is refused, silently, with the signal' : 'runs without a signal'

  test(`after the client has left during its payment, the call that gives the stock back ${title}`, async (t) => {
    const client = new AbortController()
    const handled = createDeferred()
    let stock = 10

    @Controller()
    class Checkout {
      constructor(private readonly redlock: RedlockService) {}

      @Post()
      async buy(@RequestSignal() signal: AbortSignal) {
        await this.redlock.withLock('lock:stock', 30_000, () => stock--, { signal })

        client.abort()
        await once(signal, 'abort')

        const options = passesSignal ? { signal } : {}
        await this.redlock.withLock('lock:stock', 30_000, () => stock++, options).finally(handled.resolve)
      }
    }

    const logger = new Recorder()
    const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], controllers: [Checkout] })
    const app = await NestFactory.create(module, { logger })
    t.after(() => app.close())
    await app.listen(0, '127.0.0.1')

    await assert.rejects(fetch(await app.getUrl(), { method: 'POST', signal: client.signal }))
    await handled.promise
    await app.close()
    assert.deepEqual([stock, logger.problems], [expectedStock, []])
  })
}

class Worker {
  async work(_end: AbortSignal) {}
}
RequestSignal()(Worker.prototype, 'work', 0)
MessagePattern('work')(Worker.prototype, 'work', Object.getOwnPropertyDescriptor(Worker.prototype, 'work') ?? {})
Controller()(Worker)

test('@RequestSignal() in a microservice handler fails with an error saying that it works only for HTTP', async (t) => {
  const logger = new Recorder()
  const options = { host: '127.0.0.1', port: await freePort() }
  const module = moduleOf({ controllers: [Worker] })
  const app = await NestFactory.createMicroservice(module, { logger, transport: Transport.TCP, options })
  t.after(() => app.close())
  await app.listen()
  const client = ClientProxyFactory.create({ transport: Transport.TCP, options })
  t.after(() => client.close())
  await failureOf(lastValueFrom(client.send('work', '')))
  assert.match(logger.lines.join(), /@RequestSignal\(\) works in HTTP controllers; got a request of the type rpc/)
})
