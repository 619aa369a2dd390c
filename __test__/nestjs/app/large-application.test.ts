// The work of the start, of a call and of a tick does not grow with jobs times providers, or with the size of the
// application. What is remembered to that end still follows lazy modules and a test's overrides.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { type INestApplicationContext, type ModuleMetadata, Scope, type Type } from '@nestjs/common'
import { LazyModuleLoader, MetadataScanner, ModulesContainer } from '@nestjs/core'
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import { TerminusModule } from '@nestjs/terminus'
import { Test } from '@nestjs/testing'
import { getRedlockToken, LeaderElection, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { RedlockHealthIndicator } from 'quorlock/nestjs/terminus'
import { createDeferred, memory, moduleOf, nest, start, waitFor } from './support.js'

const times = <T>(length: number, create: (index: number) => T): T[] => Array.from({ length }, (_, i) => create(i))

/** A module that does not use locks. Until the test ends, it counts how often anybody looks at its providers. */
function createBystander(t: TestContext) {
  const counter = { looks: 0 }

  class Watcher {
    constructor(container: ModulesContainer) {
      const own = [...container.values()].find(({ metatype }) => metatype === module)
      assert.ok(own)
      const { providers } = own
      const get = () => {
        counter.looks += 1
        return providers
      }
      Object.defineProperty(own, 'providers', { get, configurable: true })
      t.after(() => Reflect.deleteProperty(own, 'providers'))
    }
  }
  const useFactory = (container: ModulesContainer) => new Watcher(container)
  const module: Type = moduleOf({ providers: [{ provide: Watcher, useFactory, inject: [ModulesContainer] }] })
  return { module, counter }
}

/** A provider with a locked method, and a job whose ticks the test fires. */
function createWorker(index: number) {
  class Worker {
    runs = 0

    @DistributedCron(new Date(), { name: `job-${index}`, disabled: true })
    job() {
      this.runs += 1
    }

    @WithLock(`lock:${index}`)
    async work() {}
  }
  return Worker
}

function createLeader(index: number) {
  @LeaderElection(`leader:${index}`)
  class Leader {
    onLeadershipAcquired() {}
  }
  return Leader
}

/** RedlockModule comes after the bystander, so that a search for it has to pass there. */
function startAfter(t: TestContext, bystander: Type, { imports = [], providers = [] }: ModuleMetadata) {
  const redlock = RedlockModule.forRoot({ nodes: memory(), logger: false })
  return start(t, {
    imports: [bystander, moduleOf({ imports: [ScheduleModule.forRoot(), redlock] }), ...imports],
    providers,
  })
}

test('the start and the shutdown look at other modules and their methods as often with ten decorated providers as with one', async (t) => {
  const scan = t.mock.method(MetadataScanner.prototype, 'getAllMethodNames')

  async function countWork(size: number) {
    class Unrelated {}
    const { module, counter } = createBystander(t)
    const providers = [Unrelated, ...times(size, createWorker), ...times(size, createLeader)]
    await (await startAfter(t, module, { providers })).close()

    const scans = scan.mock.calls.filter((call) => call.arguments[0] === Unrelated.prototype).length
    assert.ok(counter.looks > 0 && scans > 0, 'the test sees the work')
    return { looks: counter.looks, scans }
  }
  assert.deepEqual(await countWork(10), await countWork(1))
})

test('the start lists the methods of a class as often with ten jobs in it as with one', async (t) => {
  const scan = t.mock.method(MetadataScanner.prototype, 'getAllMethodNames')

  async function countScans(size: number) {
    class Jobs {}
    for (const name of times(size, (index) => `job${index}`)) {
      const descriptor = { value() {} }
      Object.defineProperty(Jobs.prototype, name, descriptor)
      DistributedCron('0 0 3 * * *', { name, disabled: true })(Jobs.prototype, name, descriptor)
    }
    await startAfter(t, moduleOf({}), { providers: [Jobs] })
    return scan.mock.calls.filter((call) => call.arguments[0] === Jobs.prototype).length
  }
  assert.equal(await countScans(10), await countScans(1))
})

test('only the first call, tick or health check looks at other modules, and the first after a lazy module', async (t) => {
  const { module, counter } = createBystander(t)
  const workers = times(4, createWorker)
  class PerRequest {
    @WithLock('lock:request')
    async work() {}
  }
  const perRequest = { provide: PerRequest, useClass: PerRequest, scope: Scope.REQUEST }
  const app = await startAfter(t, module, {
    imports: [TerminusModule.forRoot({ logger: false })],
    providers: [...workers, perRequest, RedlockHealthIndicator],
  })

  async function countLooks(index: number) {
    const Worker = workers[index] as ReturnType<typeof createWorker>
    const [worker, scoped, job] = [
      app.get(Worker),
      await app.resolve(PerRequest),
      app.get(SchedulerRegistry).getCronJob(`job-${index}`),
    ]
    const indicator = app.get(RedlockHealthIndicator)

    counter.looks = 0
    for (const object of [worker, scoped, new Worker()]) await object.work()
    await indicator.isHealthy()
    void job.fireOnTick()
    await waitFor(() => worker.runs === 1)
    return counter.looks
  }

  await countLooks(0)
  assert.equal(await countLooks(1), 0)

  await load(app, {})
  assert.notEqual(await countLooks(2), 0)
  assert.equal(await countLooks(3), 0)
})

// What the decorators find when the application changes.

class Desk {
  @WithLock('lock:desk')
  async work(): Promise<unknown> {
    return 'ran without its mock'
  }
}

/** A mock that answers each call with its name. */
const mockNamed = (name: string) => ({ withLock: async () => name })

const byClass = (name: string) => ({ provide: RedlockService, useValue: mockNamed(name) })

/** The token takes precedence over the class. */
const byToken = (name: string) => ({ provide: getRedlockToken(), useValue: mockNamed(name) })

function load(app: INestApplicationContext, metadata: ModuleMetadata) {
  return app.get(LazyModuleLoader).load(() => moduleOf(metadata))
}

test('@WithLock follows the Redlocks that lazy modules add, in their own application only', async (t) => {
  const app = await start(t, { providers: [Desk] })
  const other = await start(t, { providers: [Desk, byClass('other')] })
  const work = () => Promise.all([app, other].map((each) => each.get(Desk).work()))
  await assert.rejects(work(), /found no Redlock/)

  await load(app, { providers: [byClass('first')] })
  assert.deepEqual(await work(), ['first', 'other'])

  const lazy = await load(app, { providers: [Desk, byToken('second')] })
  assert.deepEqual(await work(), ['second', 'other'])
  assert.equal(await lazy.get(Desk).work(), 'second')
})

test('@WithLock finds the Redlock of a lazy module even if it was called while Nest had not scanned that module yet', async (t) => {
  const imported = moduleOf({})
  const app = await start(t, { imports: [imported], providers: [Desk, byClass('eager')] })
  const container = app.get(ModulesContainer)
  const count = container.size

  // Nest registers the module, and then waits for its import, which adds no further one.
  const { promise: mayScan, resolve: scan } = createDeferred()
  const slowImport = { forwardRef: () => mayScan.then(() => imported) }
  const loading = load(app, { imports: [slowImport], providers: [byToken('lazy')] })

  await waitFor(() => container.size > count)
  assert.equal(await app.get(Desk).work(), 'eager')
  scan()
  await loading
  assert.equal(container.size, count + 1)
  assert.equal(await app.get(Desk).work(), 'lazy')
})

test('@WithLock finds the Redlock of a lazy module that takes the place of one that has failed', async (t) => {
  const app = await start(t, { providers: [Desk, byClass('eager')] })
  const useFactory = async () => {
    throw new Error(`failed with ${await app.get(Desk).work()}`)
  }
  await assert.rejects(load(app, { providers: [{ provide: 'fails', useFactory }] }), /failed with eager/)

  await load(app, { providers: [byToken('lazy')] })
  assert.equal(await app.get(Desk).work(), 'lazy')
})

test('@WithLock stops using the Redlock of a lazy module that Nest has removed while others were loaded', async (t) => {
  const app = await start(t, { providers: [Desk, byClass('eager')] })
  const useFactory = async () => {
    await load(app, {})
    throw new Error(`failed with ${await app.get(Desk).work()}`)
  }
  const providers = [byToken('its own'), { provide: 'fails', useFactory }]
  await assert.rejects(load(app, { providers }), /failed with its own/)

  // Nest 10 keeps a module that has failed.
  await load(app, {})
  assert.equal(await app.get(Desk).work(), nest === 10 ? 'its own' : 'eager')
})

test("@WithLock uses a test's override as soon as it exists, even if an earlier call had to do without it", async (t) => {
  const original = { provide: getRedlockToken(), useFactory: () => mockNamed('original') }
  const useFactory = async (desk: Desk) => mockNamed(`override after ${await desk.work()}`)
  const module = await Test.createTestingModule({ providers: [Desk, byClass('class'), original] })
    .overrideProvider(getRedlockToken())
    .useFactory({ factory: useFactory, inject: [Desk] })
    .compile()
  t.after(() => module.close())

  assert.equal(await module.get(Desk).work(), 'override after class')
})

test('@WithLock uses a mock of useMocker() even if an earlier call has found none', async (t) => {
  const early = { provide: 'early', useFactory: (desk: Desk) => desk.work().catch(String), inject: [Desk] }
  const module = await Test.createTestingModule({ providers: [Desk, early] }).compile()
  t.after(() => module.close())
  assert.match(module.get('early'), /found no Redlock/)

  // This is how useMocker() adds a mock, at a moment that a test cannot choose.
  const [core] = module.get(ModulesContainer).values()
  core?.addProvider(byClass('mock'))
  assert.equal(await module.get(Desk).work(), 'mock')
})
