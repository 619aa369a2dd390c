// A locked method returns a stream, and the option `deferRelease` keeps the lock while a client reads it, over real HTTP.
// Cases from other projects: langfuse/langfuse-python#1634, nestjs/nest#9759

import { strict as assert } from 'node:assert'
import type { ServerResponse } from 'node:http'
import { finished, PassThrough, type Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type CallHandler,
  Controller,
  type ExecutionContext,
  Get,
  type INestApplication,
  Inject,
  type NestInterceptor,
  Res,
  Sse,
  StreamableFile,
  UseInterceptors,
} from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { RedlockModule, RedlockService, RequestSignal, WithLock } from 'quorlock/nestjs'
import { finalize, from, lastValueFrom, Observable, Subject, timeout } from 'rxjs'
import { memory, moduleOf, waitFor } from './support.js'

let rows: PassThrough
let prices: Subject<{ data: string }>

@Controller()
class Exports {
  @Get('file')
  @WithLock('lock:file', {
    ttl: 5000,
    maxHold: Infinity,
    deferRelease: async (release, file: Promise<StreamableFile>) => finished((await file).getStream(), release),
  })
  async file() {
    return new StreamableFile(rows)
  }

  @Sse('prices')
  @WithLock('lock:prices', {
    ttl: 5000,
    maxHold: Infinity,
    deferRelease: async (release, prices: Promise<Observable<unknown>>) => (await prices).pipe(finalize(release)),
  })
  async prices() {
    return prices.asObservable()
  }

  @Get('response')
  @WithLock('lock:response', {
    ttl: 5000,
    maxHold: Infinity,
    deferRelease: async (release, response: Promise<ServerResponse>) => finished(await response, release),
  })
  async response(@Res() given: ServerResponse | { raw: ServerResponse; hijack(): void }) {
    if ('hijack' in given) given.hijack()
    const response = 'raw' in given ? given.raw : given
    rows.pipe(response)
    return response
  }

  @Get('whole')
  @WithLock('lock:whole', { ttl: 5000 })
  async whole(@Res() response: { send(data: object): unknown }) {
    return response.send({ rows: 'x'.repeat(LONG) })
  }
}

/** Needs some time to store its answer, also when it is stopped early. */
async function* answer(producers: { running: number; maxRunning: number; started: number }) {
  producers.started += 1
  producers.maxRunning = Math.max(producers.maxRunning, ++producers.running)
  try {
    for (let words = 0; words < 3; words += 1) yield await sleep(100, 'word')
  } finally {
    await sleep(300)
    producers.running -= 1
  }
}

@Controller('market')
class Market {
  market = { prices: async () => prices.asObservable() }
  constructor(private readonly redlock: RedlockService) {}

  @Sse('prices')
  prices(@RequestSignal() end: AbortSignal) {
    const deferRelease = (release: () => void) => end.addEventListener('abort', release)
    return this.redlock.withLock('lock:prices', 5000, () => this.market.prices(), {
      signal: end,
      maxHold: Infinity,
      deferRelease,
    })
  }

  producers = { running: 0, maxRunning: 0, started: 0 }
  model = { answer: () => answer(this.producers) }

  @Sse('chat')
  chat(@RequestSignal() signal: AbortSignal) {
    return new Observable((subscriber) => {
      const produce = async () => {
        for await (const data of this.model.answer()) {
          if (signal.aborted) break // this awaits the generator's `finally`
          subscriber.next({ data })
        }
      }
      this.redlock.withLock('lock:chat', 5000, produce, { signal }).then(
        () => subscriber.complete(),
        (error) => subscriber.error(error),
      )
    })
  }

  @Get('file')
  file(@RequestSignal() end: AbortSignal) {
    const deferRelease = (release: () => void) => end.addEventListener('abort', release)
    return this.redlock.withLock('lock:file', 5000, () => new StreamableFile(rows), {
      signal: end,
      maxHold: Infinity,
      deferRelease,
    })
  }
}
Inject(RedlockService)(Market, undefined, 0)

/** The client reads so many characters after the method has ended. */
const LONG = 20_000_000

/** What the test writes, and how it ends that. */
const streamsByPath = {
  file: { write: (text: string) => rows.write(text), end: () => rows.end() },
  response: { write: (text: string) => rows.write(text), end: () => rows.end() },
  prices: { write: (data: string) => prices.next({ data }), end: () => prices.complete() },
  'market/file': { write: (text: string) => rows.write(text), end: () => rows.end() },
  'market/prices': { write: (data: string) => prices.next({ data }), end: () => prices.complete() },
}

async function startApp(t: TestContext, adapter: ExpressAdapter | FastifyAdapter) {
  const module = moduleOf({
    imports: [RedlockModule.forRoot({ nodes: memory() })],
    controllers: [Exports, Market, Orders],
  })
  // biome-ignore lint/suspicious/noExplicitAny: the types of the two adapters differ
  const app: INestApplication = await NestFactory.create(module, adapter as any, { logger: false })
  t.after(() => {
    app.getHttpServer().closeAllConnections() // fetch keeps them
    return app.close()
  })
  await app.listen(0, '127.0.0.1')
  return { url: await app.getUrl(), redlock: app.get(RedlockService), market: app.get(Market) }
}

for (const Adapter of [ExpressAdapter, FastifyAdapter]) {
  for (const [path, { write, end }] of Object.entries(streamsByPath)) {
    test(`a streaming route holds its lock until the stream ends or the client disconnects (/${path}, ${Adapter.name})`, async (t) => {
      const { url, redlock } = await startApp(t, new Adapter())
      const isHeld = () => redlock.stats().held === 1
      const isFree = () => redlock.stats().held === 0
      for (const isLeaving of [false, true]) {
        rows = new PassThrough()
        prices = new Subject()
        const client = new AbortController()
        const responding = fetch(`${url}/${path}`, { signal: client.signal })
        await waitFor(isHeld)
        write('first')
        const reader = ((await responding).body as ReadableStream<Uint8Array>).getReader()
        await reader.read()
        assert.ok(isHeld(), 'the method has ended, and the client reads')
        if (isLeaving) client.abort()
        else end()
        await waitFor(isFree, { what: 'the lock ends with the stream' })
        if (!isLeaving) while (!(await reader.read()).done);
      }
    })
  }
}

for (const Adapter of [ExpressAdapter, FastifyAdapter]) {
  test(`a @WithLock route that returns its response object after send() delivers the whole body (${Adapter.name})`, async (t) => {
    const { url } = await startApp(t, new Adapter())
    const answer = (await (await fetch(`${url}/whole`)).json()) as { rows: string }
    assert.equal(answer.rows.length, LONG)
  })
}

let running = 0
let maxRunning = 0

class LockRequest {
  constructor(protected readonly redlock: RedlockService) {}

  intercept(context: ExecutionContext, next: CallHandler) {
    const response = context.switchToHttp().getResponse()
    const deferRelease = (release: () => void) => finished(response.raw ?? response, release) // of node:stream
    const options = { maxHold: 30_000, deferRelease }
    return from(this.redlock.withLock('lock:cart', 5000, () => lastValueFrom(next.handle()), options))
  }
}

class LockOrders extends LockRequest {
  override intercept(context: ExecutionContext, next: CallHandler) {
    if (context.getHandler().name !== 'forget') return super.intercept(context, next)
    return from(this.redlock.withLock('lock:cart', 5000, () => next.handle()))
  }
}
Inject(RedlockService)(LockOrders, undefined, 0)

const timeoutInterceptor: NestInterceptor = {
  intercept: (context, next) => (context.getHandler().name === 'late' ? next.handle().pipe(timeout(1)) : next.handle()),
}

@Controller()
@UseInterceptors(timeoutInterceptor, LockOrders)
class Orders {
  async #work() {
    running += 1
    maxRunning = Math.max(maxRunning, running)
    await new Promise((resolve) => setTimeout(resolve, 50))
    return [1, 2]
  }

  @Get('place')
  place(@Res({ passthrough: true }) response: ServerResponse & { raw?: ServerResponse }) {
    const raw = response.raw ?? response
    const { end } = raw
    // As express-session does, which saves the session before the response ends.
    raw.end = (...data: unknown[]) => {
      setTimeout(() => {
        running -= 1
        end.apply(raw, data as Parameters<typeof end>)
      }, 20)
      return raw
    }
    return this.#work()
  }

  @Get('late')
  async late() {
    await this.#work()
    running -= 1
  }

  @Get('forget')
  forget() {
    return this.#work()
  }
}

for (const Adapter of [ExpressAdapter, FastifyAdapter]) {
  test(`an interceptor that takes a lock never lets handlers overlap, even after a timeout, and causes a 500 if it does not await the handler (${Adapter.name})`, async (t) => {
    const { url, redlock } = await startApp(t, new Adapter())
    const requestFiveTimes = (path: string) =>
      Promise.all(
        Array.from({ length: 5 }, async () => {
          const response = await fetch(`${url}/${path}`)
          return [response.status, await response.text()]
        }),
      )
    maxRunning = 0
    assert.ok((await requestFiveTimes('forget')).every(([status]) => status === 500))
    assert.equal(maxRunning, 0, 'no order is placed without the lock')
    assert.deepEqual(await requestFiveTimes('place'), Array(5).fill([200, '[1,2]']))
    assert.equal(maxRunning, 1)
    assert.ok((await requestFiveTimes('late')).every(([status]) => status === 500))
    await waitFor(() => redlock.stats().held === 0 && redlock.stats().waiting === 0)
    assert.equal(maxRunning, 1)
  })
}

/** Compiled only: the result is a promise. */
export const wrong = (redlock: RedlockService, rows: Readable) =>
  redlock.withLock('key', 5000, () => rows, {
    maxHold: Infinity,
    // @ts-expect-error without await
    deferRelease: (release, result) => finished(result, release),
  })

test('when a client reconnects to a locked event stream, the new producer starts only after the old one has finished', async (t) => {
  const { url, market } = await startApp(t, new ExpressAdapter())
  const client = new AbortController()
  const { body } = await fetch(`${url}/market/chat`, { signal: client.signal })
  await waitFor(() => market.producers.started === 1)
  await body?.getReader().read()
  client.abort()

  assert.match(await (await fetch(`${url}/market/chat`)).text(), /data: word/)
  assert.deepEqual(market.producers, { running: 0, maxRunning: 1, started: 2 })
})
