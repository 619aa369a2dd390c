// @WithLock: its keys, options and errors; and other decorators above and below it.

import { strict as assert } from 'node:assert'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import {
  applyDecorators,
  type CallHandler,
  Injectable,
  mixin,
  SetMetadata,
  StreamableFile,
  UseInterceptors,
} from '@nestjs/common'
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter'
import { Test } from '@nestjs/testing'
import { LockContendedError } from 'quorlock'
import { currentLock, RedlockModule, RedlockService, TryWithLock, WithLock } from 'quorlock/nestjs'
import { TestRedlock } from 'quorlock/testing'
import { of } from 'rxjs'
import { createDeferred, failureOf, memory, moduleOf, Recorder, required, start, waitFor } from './support.js'

const failure = new Error('mine')

class Shop {
  readonly prefix = 'shop'

  @WithLock('lock:fixed', { ttl: 1000 })
  async fixed() {
    return currentLock()?.key
  }

  @WithLock(['lock:b', 'lock:a'], { ttl: 1000 })
  async both() {
    return currentLock()?.key
  }

  @WithLock((id: number, _note?: string) => `lock:product:${id}`, { ttl: 1000 })
  async byId(id: number, note = 'none') {
    return [currentLock()?.key, id, note]
  }

  @WithLock<Shop['named']>((order) => [order.id, `${order.id}:stock`], { ttl: 1000 })
  async named(_order: { id: string }) {
    return currentLock()?.key
  }

  @WithLock(
    function (this: Shop) {
      return this.prefix
    },
    { ttl: 1000 },
  )
  async byObject() {
    return currentLock()?.key
  }

  @WithLock('lock:fails', { ttl: 1000 })
  async throwInMethod() {
    throw failure
  }

  @WithLock(
    () => {
      throw failure
    },
    { ttl: 1000 },
  )
  async throwInKeyFunction() {}

  @WithLock('lock:slow', { ttl: 1000, wait: 0 })
  async slow(until: Promise<void>) {
    await until
    return 'slow'
  }

  @TryWithLock('lock:skip', { ttl: 1000, wait: 0 })
  async skipped(work: () => Promise<unknown>): Promise<unknown> {
    return work()
  }
}
Injectable()(Shop)

const redlockModule = (nodes = memory()) => RedlockModule.forRoot({ nodes })

test('@WithLock accepts a fixed key, a list of keys, or a function that computes keys from the arguments or the instance', async (t) => {
  const app = await start(t, { imports: [redlockModule()], providers: [Shop] })
  const shop = app.get(Shop)
  assert.equal(await shop.fixed(), 'lock:fixed')
  assert.deepEqual(await shop.both(), ['lock:b', 'lock:a'])
  assert.deepEqual(await shop.byId(7), ['lock:product:7', 7, 'none'])
  assert.deepEqual(await shop.byId(8, 'gift'), ['lock:product:8', 8, 'gift'])
  assert.deepEqual(await shop.named({ id: 'x' }), ['x', 'x:stock'])
  assert.equal(await shop.byObject(), 'shop')
  assert.equal(currentLock(), undefined)
})

test('@WithLock passes an error from the method or from its key function to the caller unchanged', async (t) => {
  const app = await start(t, { imports: [redlockModule()], providers: [Shop] })
  for (const call of ['throwInMethod', 'throwInKeyFunction'] as const) {
    assert.equal(await failureOf(app.get(Shop)[call]()), failure)
  }
})

test('@WithLock throws and @TryWithLock returns undefined if their lock is taken, but @TryWithLock rethrows a lock error from the method itself', async (t) => {
  const app = await start(t, { imports: [redlockModule()], providers: [Shop] })
  const shop = app.get(Shop)
  const { promise: finished, resolve: end } = createDeferred()
  const first = shop.slow(finished)
  const since = performance.now()
  await assert.rejects(shop.slow(finished), LockContendedError)
  assert.ok(performance.now() - since < 4000, 'it waited for its default of 25 s, and not `wait: 0`')
  end()
  assert.equal(await first, 'slow')

  const other = createDeferred()
  const working = shop.skipped(() => other.promise.then(() => 'done'))
  assert.equal(await shop.skipped(async () => assert.fail('called')), undefined)
  other.resolve()
  assert.equal(await working, 'done')

  const inner = new LockContendedError('of another lock')
  await assert.rejects(
    shop.skipped(async () => Promise.reject(inner)),
    (error) => error === inner,
  )
})

class Stock {
  selling = 0

  @WithLock('lock:stock', { ttl: 5000, shared: true })
  async sell(until: Promise<void>) {
    this.selling += 1
    await until
    this.selling -= 1
  }

  @WithLock('lock:stock', { ttl: 5000 })
  async restock() {
    return this.selling
  }
}
Injectable()(Stock)

test('methods with shared: true run concurrently, and an exclusive method on the same key waits for them', async (t) => {
  const app = await start(t, { imports: [redlockModule()], providers: [Stock] })
  const stock = app.get(Stock)
  const { promise: finished, resolve: end } = createDeferred()
  const sales = [stock.sell(finished), stock.sell(finished)]
  await waitFor(() => stock.selling === 2)
  const restocked = stock.restock()
  end()
  assert.equal(await restocked, 0)
  await Promise.all(sales)

  const fenced = await start(t, {
    imports: [RedlockModule.forRoot({ nodes: memory(), fencing: true })],
    providers: [Stock],
  })
  await assert.rejects(fenced.get(Stock).sell(finished), /^TypeError: shared must be false with fencing/)
})

async function createWithTestRedlock<T>(Service: new () => T) {
  const redlock = new TestRedlock()
  const providers = [Service, { provide: RedlockService, useValue: redlock }]
  const module = await Test.createTestingModule({ providers }).compile()
  return { redlock, service: module.get(Service) }
}

test('@WithLock with a limit lets that many calls run at once', async () => {
  const { promise: finished, resolve: finish } = createDeferred()
  class Renderer {
    @WithLock('lock:pdf', { limit: 3 })
    async render() {
      await finished
    }
  }
  const { redlock, service } = await createWithTestRedlock(Renderer)

  const calls = Array.from({ length: 4 }, () => service.render())
  await redlock.settled()
  const { held, waiting } = redlock.stats()
  assert.deepEqual({ held, waiting }, { held: 3, waiting: 1 })

  finish()
  await redlock.advance(1000)
  await Promise.all(calls)
})

for (const [name, Locked] of Object.entries<MethodDecorator>({
  WithLock: WithLock('lock:mail'),
  TryWithLock: TryWithLock('lock:mail'),
})) {
  test(`the signal of currentLock() aborts when a method with @${name} loses its lock`, async () => {
    class Mail {
      @Locked
      async send(step: () => Promise<unknown>) {
        await step()
        currentLock()?.signal.throwIfAborted()
      }
    }
    const { redlock, service } = await createWithTestRedlock(Mail)

    const sending = service.send(() => redlock.loseLock('lock:mail'))
    await assert.rejects(sending, { code: 'ERR_LOCK_LOST' })
  })
}

@Injectable()
class Reports {
  @WithLock('lock:elsewhere', { ttl: 999, redlockName: 'reports' })
  async report() {
    return currentLock()?.key
  }

  @TryWithLock('lock:once', { ttl: 30, redlockName: 'reports' })
  async once() {}
}

test('without RedlockModule, a method with @WithLock rejects instead of running unlocked', async (t) => {
  const expected =
    '@WithLock() on Shop.fixed: found no Redlock with the name "default". In an application, import ' +
    'RedlockModule.forRoot({ nodes }). In a unit test, switch the locks off with `WithLock.enabled = false`, or provide ' +
    'a mock of RedlockService'
  const module = await Test.createTestingModule({ providers: [Shop] }).compile()
  await assert.rejects(module.get(Shop).fixed(), { message: expected })
  await assert.rejects((await start(t, { providers: [Shop] })).get(Shop).fixed(), { message: expected })
  t.after(() => Object.assign(WithLock, { enabled: true }))
  WithLock.enabled = false
  assert.equal(await (await start(t, { providers: [Shop] })).get(Shop).fixed(), undefined)
})

test('an application refuses to start if @WithLock names a Redlock instance that is not registered', async (t) => {
  const { message } = await failureOf(start(t, { imports: [redlockModule()], providers: [Reports] }))
  assert.match(message, /^@WithLock\(\) on Reports\.report: found no Redlock with the name "reports"/)
  assert.match(message, /import RedlockModule\.forRoot\({ name: 'reports', nodes }\)/)
  assert.match(message, /provide a mock of getRedlockToken\('reports'\)/)
})

test('decorators with a ttl below one second work, but cause one warning at startup', async (t) => {
  const logger = new Recorder()
  const named = RedlockModule.forRoot({ nodes: memory(), name: 'reports', logger })
  const app = await start(t, { imports: [named, moduleOf({ providers: [Reports] })], providers: [Reports] })
  assert.equal(await app.get(Reports).report(), 'lock:elsewhere')
  const warned = logger.lines.filter((line) => line.startsWith('warn'))
  assert.deepEqual(warned, [
    'warn [Redlock:reports] ttl is in milliseconds, and these are below a second: Reports.report has 999, Reports.once has 30',
  ])
})

test('@WithLock throws for invalid options as soon as the class is declared', () => {
  // biome-ignore lint/suspicious/noExplicitAny: what a JavaScript user may give
  const decorateWith = (key: any, options: any) => () => WithLock(key, options)
  assert.throws(decorateWith('key', 5000), /must be an object like { ttl: 5000 }; got /)
  assert.throws(decorateWith(undefined, { ttl: 1000 }), /key of @WithLock\(\) must be a key/)
  assert.throws(decorateWith('', { ttl: 1000 }), /key must/)
  assert.throws(decorateWith('key', { ttl: '5s' }), /ttl must be an integer/)
  assert.throws(decorateWith('key', { ttl: 1000, wait: -1 }), /wait must/)
  assert.throws(decorateWith('key', { ttl: 1000, holdForTtl: 'keep' }), /holdForTtl must be /)
  assert.throws(decorateWith('key', { ttl: 1000, signal: AbortSignal.abort() }), /signal must be a function/)
  assert.throws(decorateWith('key', { ttl: 1000, redlockName: 1 }), /redlockName must be a string/)
  assert.throws(decorateWith('key', { ttl: 1000, deferRelease: true }), /deferRelease must be a function/)
  assert.throws(decorateWith('key', { ttl: 1000, shared: true, limit: 2 }), /limit must be absent with shared: true/)
  // biome-ignore lint/suspicious/noExplicitAny: as decorators are called
  const decorate = WithLock('key', { ttl: 1000 }) as any
  class Wrong {
    static async one() {}
    async two() {}
  }
  assert.throws(() => decorate(Wrong, 'one', Object.getOwnPropertyDescriptor(Wrong, 'one')), /static method/)
  assert.throws(() => decorate(Wrong.prototype, 'field', undefined), /Wrong\.field: only methods can be decorated/)
  assert.throws(() => decorate(Wrong.one, { kind: 'method', name: 'one' }), /experimentalDecorators/)
})

class Jobs {
  readonly seen: unknown[] = []

  @WithLock((name: string) => `lock:${name}`, { ttl: 1000 })
  @OnEvent('event')
  async handle(_name: string) {
    this.seen.push(currentLock()?.key)
  }

  @applyDecorators(SetMetadata('one', 1), WithLock('both', { ttl: 1000 }), SetMetadata('two', 2))
  async both(_job: object, _token: string, ..._rest: unknown[]) {}
}

class TransactionInterceptor {
  intercept(_context: unknown, next: CallHandler) {
    return next.handle()
  }
}

for (const [name, Locked] of Object.entries({ WithLock, TryWithLock })) {
  test(`@${name} refuses an interceptor below it when the class is declared, and accepts one above it`, () => {
    const declare = (...decorators: unknown[]) => {
      class Orders {
        async place() {}
      }
      const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'place')
      Reflect.decorate(decorators as MethodDecorator[], Orders.prototype, 'place', descriptor)
    }
    const locked = (Locked as (key: string) => unknown)('lock:book') as MethodDecorator
    const message = /Orders\.place: .*\(TransactionInterceptor\).* outside the lock, wherever it is written/

    for (const interceptor of [TransactionInterceptor, new TransactionInterceptor()]) {
      const Transaction = applyDecorators(SetMetadata('mode', 'auto'), UseInterceptors(interceptor))
      assert.throws(() => declare(locked, Transaction), { name: 'TypeError', message })
      assert.throws(() => declare(locked, SetMetadata('between', true), Transaction), { message })
      declare(Transaction, locked)

      assert.throws(() => declare(applyDecorators(Transaction, locked)), /or before it in applyDecorators\(\), adds/)
      declare(applyDecorators(locked, Transaction))
    }

    const Upload = mixin(class extends TransactionInterceptor {})
    assert.throws(() => declare(locked, UseInterceptors(Upload)), /adds an interceptor \(a mixin, such as File/)
  })
}

test('an @OnEvent handler with @WithLock runs while holding its lock', async (t) => {
  const app = await start(t, { imports: [redlockModule(), EventEmitterModule.forRoot()], providers: [Jobs] })
  await app.init()
  await app.get(EventEmitter2).emitAsync('event', 'x')
  assert.deepEqual(app.get(Jobs).seen, ['lock:x'])
})

test('a method with @WithLock keeps its name, parameter count and metadata', () => {
  const { both } = Jobs.prototype
  assert.deepEqual([both.name, both.length], ['both', 2])
  assert.deepEqual([Reflect.getMetadata('one', both), Reflect.getMetadata('two', both)], [1, 2])
  assert.deepEqual(Reflect.getMetadata('design:paramtypes', Jobs.prototype, 'both'), [Object, String, Object])
})

test('@WithLock rejects a method that returns an Observable or a generator, and passes a stream on', async (t) => {
  const source = Readable.from(['a row'])
  class Exports {
    @WithLock('lock:export', { ttl: 1000 })
    async make(result: unknown) {
      return result
    }
  }
  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Exports] })
  const exports = app.get(Exports)
  async function* rows() {}
  for (const lazy of [of('a row'), rows()]) {
    const { message } = await failureOf(exports.make(lazy))
    assert.match(message, /^the result of Exports\.make must not be lazy, .*locking-requests\.md#streams$/)
  }
  for (const stream of [new StreamableFile(source), source, new ReadableStream()]) {
    assert.equal(await exports.make(stream), stream)
  }
  assert.equal(source.destroyed, false)
  assert.deepEqual(await exports.make(['a row']), ['a row'])
})

test('a locked method must not return a function, unless it is in an object or the release is deferred', async () => {
  const handler = () => {}
  class Orders {
    @WithLock('lock:waiting')
    async waiting(result: unknown) {
      return result
    }

    @TryWithLock('lock:trying')
    async trying(result: unknown) {
      return result
    }

    @WithLock('lock:deferring', { maxHold: Infinity, deferRelease: (release) => release() })
    async deferring() {
      return handler
    }
  }
  const { redlock, service } = await createWithTestRedlock(Orders)

  for (const method of ['waiting', 'trying'] as const) {
    await assert.rejects(service[method](handler), /must not be lazy, .* got a function\. .* wrap it in an object/)
    assert.deepEqual(await service[method]({ handler }), { handler })
  }
  assert.equal(await service.deferring(), handler)
  assert.equal(await redlock.withLock('lock:plain', 5000, () => handler), handler)
})

test('@WithLock without a ttl uses the defaultTtl of the module, even if that comes from a factory', async (t) => {
  @Injectable()
  class Configured {
    @WithLock('lock:configured')
    async ttl() {
      return currentLock()?.ttl
    }
  }

  for (const fallback of [undefined, 'local'] as const) {
    const module = RedlockModule.forRootAsync({ useFactory: () => ({ nodes: memory(), defaultTtl: 12_345, fallback }) })
    const app = await start(t, { imports: [module], providers: [Configured] })
    assert.equal(await app.get(Configured).ttl(), 12_345)
  }
})

for (const [name, Locked, method] of [
  ['@WithLock', WithLock, 'withLock'],
  ['@TryWithLock', TryWithLock, 'tryWithLock'],
] as const) {
  test(`each call option of ${name} reaches the call, beside every other`, async (t) => {
    const { signal } = new AbortController()
    const values: Record<string, unknown> = {
      wait: 1234,
      retryCount: 3,
      retryDelay: 77,
      signal,
      renew: true,
      maxHold: 12_345,
      limit: 2,
      shared: true,
      throwIfLost: true,
      holdForTtl: true,
      deferRelease: () => {},
    }
    const decorate = Locked as (key: string, options: object) => MethodDecorator
    const { allowedOptions } = required(join(required.resolve('quorlock'), '../dist/options/table.js'))
    assert.deepEqual([...Object.keys(values), 'ticket'], allowedOptions('withLock'), 'this test must know all options')

    const mock = { [method]: (_key: string, ttl: number, _fn: unknown, options: object) => ({ ttl, options }) }
    // A decorator cannot know whether its instance has the maxHold that deferRelease needs.
    const redlock = new TestRedlock({ maxHold: 60_000 })
    t.after(() => redlock.close({ timeout: 0 }))

    for (const pair of Object.keys(values).flatMap((one) => Object.keys(values).map((other) => [one, other]))) {
      const options = Object.fromEntries(pair.map((option) => [option, values[option]]))
      const declare = () => {
        class Orders {
          @decorate('lock:a', { ttl: 4321, ...options, ...(options.signal ? { signal: () => signal } : {}) })
          async place() {}
        }
        return Orders
      }

      const isValid = await redlock.withLock(String(pair), 4321, () => true, options).catch(() => false)
      if (!isValid) {
        assert.throws(declare, String(pair))
        continue
      }

      const Orders = declare()
      const app = await start(t, { providers: [Orders, { provide: RedlockService, useValue: mock }] })
      assert.deepEqual(await app.get(Orders).place(), { ttl: 4321, options })
    }
  })
}
