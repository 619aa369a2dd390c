// What stands in for a Redlock in users' tests: another instance in the place of that of RedlockModule, or a mock where there is
// no RedlockModule. ../runners has the examples of docs/guide/testing.md.

import { strict as assert } from 'node:assert'
import { mock, test } from 'node:test'
import { Injectable } from '@nestjs/common'
import { Test } from '@nestjs/testing'
import { type Lock, Redlock } from 'quorlock'
import { currentLock, getRedlockToken, InjectRedlock, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { TestRedlock } from 'quorlock/testing'
import { createDeferred, memory, moduleOf, Recorder, required, waitFor, withTimeout } from './support.js'

const closed = { code: 'ERR_REDLOCK_CLOSED' }

@Injectable()
class Clerk {
  lock: Lock | undefined
  constructor(
    readonly service: RedlockService,
    @InjectRedlock() readonly redlock: Redlock,
  ) {}

  @WithLock('lock:desk', { ttl: 1000 })
  async work(until: Promise<unknown> = Promise.resolve()) {
    this.lock = currentLock()
    await until
    return this.lock
  }
}

/** A module with a RedlockModule whose nodes nobody can reach; `standIn` takes the place of what `token` gives. */
async function override(standIn: object, token: unknown = RedlockService) {
  const imports = [RedlockModule.forRoot({ nodes: 'redis://127.0.0.1:1' })]
  const module = await Test.createTestingModule({ imports, providers: [Clerk] })
    .setLogger(new Recorder())
    .overrideProvider(token)
    .useValue(standIn)
    .compile()
  return module.init()
}

test('a Redlock that overrides RedlockService is injected everywhere, is used by @WithLock, and closes with the module', async () => {
  const mine = new Redlock({ nodes: memory() })
  const module = await override(mine)
  const clerk = module.get(Clerk)
  assert.deepEqual([clerk.service === mine, clerk.redlock === mine], [true, true])
  assert.equal((await clerk.work())?.key, 'lock:desk')
  assert.equal(mine.stats().acquired, 1)
  await module.close()
  await assert.rejects(mine.acquire('key', 1000), closed)
})

test('a Redlock that overrides the default injection token is used by @InjectRedlock and @WithLock, and the original one still closes', async () => {
  const mine = new Redlock({ nodes: memory() })
  const module = await override(mine, getRedlockToken())
  const clerk = module.get(Clerk)
  assert.equal(clerk.redlock, mine)
  assert.notEqual(clerk.service, mine)
  assert.equal((await clerk.work())?.key, 'lock:desk')
  assert.equal(mine.stats().acquired, 1)
  await module.close()
  await assert.rejects(clerk.service.acquire('key', 1000), closed)
  await mine.close()
})

test('@WithLock works with a mock of RedlockService that has only a withLock() method', async () => {
  const lock = {}
  const module = await override({ withLock: (_key: string, _ttl: number, run: (lock: object) => unknown) => run(lock) })
  assert.equal(await module.get(Clerk).work(), lock)
  await module.close()
})

test('a testing module that uses TestRedlock can close while locks are still held', async () => {
  const redlock = new TestRedlock()
  const module = await override(redlock)
  const forgotten = await redlock.acquire('forgotten', 60_000)
  const clerk = module.get(Clerk)
  const { promise: finished, resolve: end } = createDeferred()
  const working = clerk.work(finished)
  await waitFor(() => clerk.lock !== undefined)
  // Longer than the default shutdownTimeout, which would never end in the time of a TestRedlock.
  await withTimeout(15_000, module.close())
  assert.deepEqual([forgotten.isHeld, clerk.lock?.signal.aborted], [false, true])
  end()
  await working
  await assert.rejects(redlock.acquire('key', 1000), closed)
})

// Modules that do not import RedlockModule.

@Injectable()
class Orders {
  @WithLock((id: number) => `order:${id}`, { ttl: 1000 })
  async place(id: number) {
    return `placed ${id}`
  }
}

@Injectable()
class Injecting extends Orders {
  constructor(readonly redlock: RedlockService) {
    super()
  }
}
Reflect.defineMetadata('design:paramtypes', [RedlockService], Injecting)

const createPassThroughMock = () => ({ withLock: mock.fn((_key: string, _ttl: number, run: () => unknown) => run()) })

test('@WithLock uses a mock of RedlockService that is provided in another module', async () => {
  const feature = moduleOf({ providers: [Orders], exports: [Orders] })
  const providers = [{ provide: RedlockService, useValue: createPassThroughMock() }]
  const module = await Test.createTestingModule({ imports: [feature], providers }).compile()
  assert.equal(await module.get(Orders, { strict: false }).place(1), 'placed 1')
})

test("@WithLock uses a mock of RedlockService that was created by Nest's useMocker()", async () => {
  const redlock = createPassThroughMock()
  const module = await Test.createTestingModule({ providers: [Injecting] })
    .useMocker((token) => (token === RedlockService ? redlock : undefined))
    .compile()
  assert.equal(await module.get(Injecting).place(1), 'placed 1')
  assert.equal(redlock.withLock.mock.callCount(), 1)
})

test('a @WithLock method of a class built by the Suites testing library runs when WithLock.enabled is false', async (t) => {
  // The ES module of Suites 3.1 fails to load its adapters.
  const { TestBed } = required('@suites/unit')
  const { unit } = await TestBed.solitary(Orders).compile()

  WithLock.enabled = false
  t.after(() => {
    WithLock.enabled = true
  })
  assert.equal(await unit.place(1), 'placed 1')
})

test('a test can also switch the locks off with a stub of WithLock.enabled', async (t) => {
  t.mock.getter(WithLock, 'enabled', () => false)
  assert.equal(await new Orders().place(1), 'placed 1')
})

test("an application starts, runs a locked method and closes with a stub that inherits from RedlockService, as Sinon's does", async () => {
  class Desk {
    @WithLock('lock:desk')
    async work() {
      return 'worked'
    }
  }
  const stub = Object.assign(Object.create(RedlockService.prototype), createPassThroughMock(), { close() {} })
  const imports = [RedlockModule.forRoot({ nodes: memory() })]
  const builder = Test.createTestingModule({ imports, providers: [Desk] })
  const module = await builder.overrideProvider(RedlockService).useValue(stub).compile()

  await module.init()
  assert.equal(await module.get(Desk).work(), 'worked')
  await module.close()
})

test('an application whose decorators and injected RedlockService would be two instances does not start', async (t) => {
  const own = new Redlock({ nodes: memory() })
  t.after(() => own.close())

  for (const provider of [{ useValue: own }, { useFactory: () => own }]) {
    const module = await Test.createTestingModule({
      imports: [RedlockModule.forRoot({ nodes: memory(), logger: false })],
      providers: [Injecting, { provide: RedlockService, ...provider }],
    }).compile()
    t.after(() => module.close().catch(() => {}))

    await assert.rejects(module.init(), /RedlockService is provided more than once/)
  }
})

test('without RedlockModule, a decorated method rejects if two modules provide different instances', async (t) => {
  class Desk {
    @WithLock('lock:desk')
    async work() {}
  }
  const provide = () => {
    const useValue = new Redlock({ nodes: memory() })
    t.after(() => useValue.close())
    return { provide: RedlockService, useValue }
  }
  const module = await Test.createTestingModule({
    imports: [{ module: class Other {}, providers: [provide()] }],
    providers: [Desk, provide()],
  }).compile()

  await assert.rejects(module.get(Desk).work(), /RedlockService is provided more than once/)
})

test('a mock of RedlockService beside RedlockModule causes a warning, because the decorators do not use it', async (t) => {
  const logger = new Recorder()
  const module = await Test.createTestingModule({
    imports: [RedlockModule.forRoot({ nodes: memory(), logger })],
    providers: [Injecting, { provide: RedlockService, useValue: createPassThroughMock() }],
  }).compile()
  t.after(() => module.close())

  await module.init()
  assert.ok(logger.lines.some((line) => line.includes('RedlockService is provided more than once')))
})
