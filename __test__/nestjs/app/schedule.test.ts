// @DistributedCron with RedlockModule: the checks at start-up, the shutdown, outages and diagnostics. `ticks.test.ts` tests
// which ticks run.
// Cases from other projects: nestjs/schedule#2053, lukas-krecan/ShedLock#870, kvz/cronlock#11

import { strict as assert } from 'node:assert'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Inject, mixin, type Provider } from '@nestjs/common'
import { NestFactory, REQUEST } from '@nestjs/core'
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule'
import { Test } from '@nestjs/testing'
import { type AcquireMessage, type Lock, Redlock } from 'quorlock'
import { currentLock, getRedlockToken, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { DistributedCron, type DistributedCronOptions } from 'quorlock/nestjs/schedule'
import { TestRedlock } from 'quorlock/testing'
import {
  createDeferred,
  failureOf,
  freePort,
  memory,
  moduleOf,
  PATIENT,
  Recorder,
  servers,
  start,
  startScript,
  waitFor,
  withTimeout,
} from './support.js'

const DAILY = '0 0 3 * * *'

test('a process whose event loop is blocked while a tick is due skips it if another process has run it', async (t) => {
  const nodes = (await servers(t)).map(({ url }) => url)
  const replicas = [0, 2000].map((busyFor) => ({ busyFor, child: startScript(t, 'busy-replica.js') }))
  for (const { child } of replicas) child.send({ nodes })
  for (const { child } of replicas) await child.message((message) => message === 'ready', 120_000)

  const due = Math.ceil(Date.now() / 1000 + 2) * 1000
  for (const { busyFor, child } of replicas) child.send({ due, busyFor })
  const outcomes = await Promise.all(replicas.map(({ child }) => child.message()))
  assert.deepEqual(outcomes.sort(), ['sent', 'skipped'])

  const redlock = new Redlock({ nodes, ...PATIENT })
  t.after(() => redlock.close())
  await waitFor(async () => (await redlock.listLocks()).length === 0, { what: 'the claim of the tick is not listed' })
})

/** Applications with one job, whose only tick is due now and is fired by the test. */
function createReplicas(t: TestContext, moduleOptions = {}, jobOptions = {}) {
  const state = { runs: 0 }
  class Report {
    @DistributedCron(new Date(), { name: 'report', disabled: true, ...jobOptions })
    send() {
      state.runs += 1
    }
  }

  const options = { nodes: memory(), ...moduleOptions }
  async function addReplica(...providers: Provider[]) {
    const logger = new Recorder()
    const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot(options)]
    const module = moduleOf({ imports, providers: [Report, ...providers] })
    const app = await NestFactory.createApplicationContext(module, { logger })
    t.after(() => app.close())

    const job = app.get(SchedulerRegistry).getCronJob('report')
    const getErrors = () => logger.lines.filter((line) => line.startsWith('error'))
    return { app, fire: () => void job.fireOnTick(), logger, getErrors }
  }
  return { state, addReplica }
}

/** Collects the key and the outcome of each message, from which the metrics are built too. */
function recordMessages(t: TestContext, channel: string): string[] {
  const messages: string[] = []
  const record = (message: unknown) => {
    const { key, outcome } = message as AcquireMessage
    messages.push(`${key} ${outcome}`)
  }
  subscribe(channel, record)
  t.after(() => unsubscribe(channel, record))
  return messages
}

test("each replica publishes one diagnostics message for a tick, under the job's key", async (t) => {
  const { addReplica } = createReplicas(t)
  const acquired = recordMessages(t, 'quorlock:acquire')
  const released = recordMessages(t, 'quorlock:release')

  ;(await addReplica()).fire()
  await waitFor(() => released.length > 0)
  ;(await addReplica()).fire()
  await waitFor(() => acquired.length > 1)
  assert.deepEqual(acquired, ['lock:job:report acquired', 'lock:job:report skipped'])
  assert.deepEqual(released, ['lock:job:report released'])
})

test('the warning about a skipped tick names the key, the holder, the age and the id of the lock in its way', async (t) => {
  const nodes = (await servers(t)).map(({ url }) => url)
  const { state, addReplica } = createReplicas(t, { nodes, ...PATIENT })
  const { app, fire, logger } = await addReplica()
  const { id } = await app.get(RedlockService).acquire('lock:job:report', 60_000, { wait: 60_000 })

  fire()
  const findWarning = () => logger.problems.find((line) => line.includes('was skipped'))
  await waitFor(findWarning)
  const holder = `held by \\S+@\\S+:${process.pid} for about \\d+ s with id ${id}`
  assert.match(String(findWarning()), new RegExp(`still holds its lock "lock:job:report", ${holder} `))
  assert.equal(state.runs, 0)
})

test('while Redis is unreachable, a tick fails, or runs under the lock of a fallback, with one diagnostics message', async (t) => {
  const options = { nodes: `redis://127.0.0.1:${await freePort()}`, wait: 0 }
  const acquired = recordMessages(t, 'quorlock:acquire')

  const strict = await createReplicas(t, options).addReplica()
  strict.fire()
  await waitFor(() => strict.getErrors().length > 0)
  assert.match(strict.getErrors().join(), /QuorumUnavailableError/)
  assert.deepEqual(acquired.splice(0), ['lock:job:report unavailable'])

  const { state, addReplica } = createReplicas(t, { ...options, fallback: 'local' }, { ttl: 60_000 })
  const lenient = await addReplica()
  for (const count of [1, 2]) {
    lenient.fire()
    await waitFor(() => acquired.length === count)
  }
  assert.deepEqual([state.runs, acquired], [1, ['lock:job:report acquired', 'lock:job:report skipped']])
})

test('a job locks with the instance that redlockName selects', async (t) => {
  const { state, addReplica } = createReplicas(t, { name: 'jobs' }, { redlockName: 'jobs' })
  const { app, fire } = await addReplica()

  fire()
  await waitFor(() => state.runs === 1)
  assert.ok(app.get<Redlock>(getRedlockToken('jobs')).stats().acquired > 0)
})

test('a job runs with a mock that has only tryWithLock()', async (t) => {
  const keys: string[] = []
  class Report {
    @DistributedCron(DAILY, { name: 'report', disabled: true })
    send() {
      keys.push('ran')
    }
  }
  const tryWithLock = (key: string, _ttl: number, fn: () => unknown) => keys.push(key) && fn()
  const providers = [Report, { provide: RedlockService, useValue: { tryWithLock } }]
  const app = await start(t, { imports: [ScheduleModule.forRoot()], providers })

  app.get(SchedulerRegistry).getCronJob('report').fireOnTick()
  await waitFor(() => keys.length === 2)
  assert.deepEqual(keys, ['lock:job:report', 'ran'])
})

test('a job runs in each of two applications that use the same mock, one after the other', async (t) => {
  let runs = 0
  class Report {
    @DistributedCron(DAILY, { name: 'report', disabled: true })
    send() {
      runs += 1
    }
  }
  const mock = { tryWithLock: (_key: string, _ttl: number, fn: () => unknown) => fn() }

  for (const count of [1, 2]) {
    const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory() })]
    const builder = Test.createTestingModule({ imports, providers: [Report] })
    const module = await builder.overrideProvider(RedlockService).useValue(mock).compile()
    t.after(() => module.close())

    await module.init()
    module.get(SchedulerRegistry).getCronJob('report').fireOnTick()
    await waitFor(() => runs === count)
    await module.close()
  }
})

test('a testing module with a TestRedlock closes while a job waits for a lock', async () => {
  class Report {
    @DistributedCron(new Date(), { name: 'report', disabled: true })
    @WithLock('lock:report')
    async send() {}
  }
  const redlock = new TestRedlock()
  const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 600_000 })]
  const builder = Test.createTestingModule({ imports, providers: [Report] }).setLogger(new Recorder())
  const module = await (await builder.overrideProvider(RedlockService).useValue(redlock).compile()).init()

  await redlock.acquire('lock:report', 60_000)
  module.get(SchedulerRegistry).getCronJob('report').fireOnTick()
  await waitFor(() => redlock.stats().held === 2 && redlock.stats().waiting === 1)
  await withTimeout(60_000, module.close())
})

test('a tick that fires after the shutdown has begun is left to another replica', async (t) => {
  const { state, addReplica } = createReplicas(t)
  const acquired = recordMessages(t, 'quorlock:acquire')
  const leaving = await addReplica({ provide: 'hook', useValue: { onModuleDestroy: () => leaving.fire() } })
  await leaving.app.close()
  assert.deepEqual([acquired, leaving.getErrors()], [[], []])

  ;(await addReplica()).fire()
  await waitFor(() => state.runs === 1)
})

test('a tick that has begun its claim when the shutdown begins still runs', async (t) => {
  const [server] = await servers(t)
  const { state, addReplica } = createReplicas(t, { nodes: server.url, shutdownTimeout: 60_000, ...PATIENT })
  const { app, fire } = await addReplica()
  const redlock = app.get(RedlockService, { strict: false })
  await redlock.withLock('warm-up', 5000, () => {})

  server.pause()
  fire()
  await waitFor(() => redlock.stats().waiting === 1)
  const closed = app.close()
  await sleep(50)
  server.resume()

  await closed
  assert.equal(state.runs, 1)
})

const ORDER_IDS = [1, 2, 3]

for (const fallback of [undefined, 'local'] as const) {
  for (const closingId of ORDER_IDS) {
    const module = fallback ? 'a module with a fallback' : 'a module'

    test(`a job that is at step ${closingId} when ${module} shuts down ends, with its locks, before the application's hooks`, async (t) => {
      const events: unknown[] = []
      const { promise: isDue, resolve: beginShutdown } = createDeferred()

      class Orders {
        @DistributedCron(new Date(), { name: 'cancel-unpaid', disabled: true })
        async cancelUnpaid() {
          for (const id of ORDER_IDS) await this.cancel(id)
        }

        @WithLock((id: number) => `lock:order:${id}`)
        async cancel(id: number) {
          if (id === closingId) beginShutdown()
          await sleep(20)
          events.push(id)
        }

        onModuleDestroy() {
          events.push('database closed')
        }
      }
      const locks = RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 60_000, fallback })
      const app = await start(t, { imports: [ScheduleModule.forRoot(), locks], providers: [Orders] })

      app.get(SchedulerRegistry).getCronJob('cancel-unpaid').fireOnTick()
      await isDue
      await app.close()
      assert.deepEqual(events, [...ORDER_IDS, 'database closed'])
    })
  }
}

test('a job that outlasts shutdownTimeout keeps its lock during the other hooks, and loses it when the module closes', async (t) => {
  const heldDuringHook: unknown[] = []
  class Report {
    lock: Lock | undefined

    @DistributedCron(new Date(), { name: 'report', disabled: true })
    send() {
      this.lock = currentLock()
      return new Promise(() => {})
    }

    onModuleDestroy() {
      heldDuringHook.push(this.lock?.isHeld)
    }
  }
  const locks = RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 20 })
  const app = await start(t, { imports: [ScheduleModule.forRoot(), locks], providers: [Report] })
  const report = app.get(Report)

  app.get(SchedulerRegistry).getCronJob('report').fireOnTick()
  await waitFor(() => report.lock)
  await app.close()
  assert.deepEqual([heldDuringHook, report.lock?.signal.reason.reason], [[true], 'closed'])
})

test('with waitForCompletion, a job that outlasts shutdownTimeout does not hold up the shutdown either', async (t) => {
  const finished = createDeferred()
  t.after(finished.resolve)
  let lock: Lock | undefined
  class Import {
    @DistributedCron('* * * * * *', { name: 'import', ...{ waitForCompletion: true } })
    run() {
      lock = currentLock()
      return finished.promise
    }
  }

  const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 50 })]
  const app = await start(t, { imports, providers: [Import] })
  await waitFor(() => lock)
  await withTimeout(20_000, app.close())
  assert.equal(lock?.signal.reason.reason, 'closed')
})

test('a shutdown that has waited a second for a job names it in one line of the log', async (t) => {
  const ends = { quick: createDeferred(), slow: createDeferred() }
  let runningCount = 0
  class Reports {
    @DistributedCron(new Date(), { name: 'quick', disabled: true })
    quick() {
      runningCount += 1
      return ends.quick.promise
    }

    @DistributedCron(new Date(), { name: 'slow', disabled: true })
    slow() {
      runningCount += 1
      return ends.slow.promise
    }
  }
  const logger = new Recorder()
  const locks = RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 60_000, logger })
  const app = await start(t, { imports: [ScheduleModule.forRoot(), locks], providers: [Reports] })
  const listLines = () => logger.lines.filter((line) => line.includes('shutdown'))

  for (const job of app.get(SchedulerRegistry).getCronJobs().values()) job.fireOnTick()
  await waitFor(() => runningCount === 2)
  ends.quick.resolve()
  await waitFor(() => app.get(RedlockService).stats().held === 1)

  const closed = app.close()
  await waitFor(() => listLines().length > 0)
  ends.slow.resolve()
  await closed
  assert.deepEqual(listLines(), ['warn [Redlock] the shutdown waits for Reports.slow to end'])
})

test('a shutdown does not claim to wait for the end of a job that is still waiting for Redis', async (t) => {
  const nodes = `redis://127.0.0.1:${await freePort()}`
  const { app, fire, logger } = await createReplicas(t, { nodes, wait: 60_000, shutdownTimeout: 60_000 }).addReplica()
  const redlock = app.get(RedlockService, { strict: false })
  fire()
  await waitFor(() => redlock.stats().waiting === 1)

  const closed = app.close()
  const line = await waitFor(() => logger.lines.find((line) => line.includes('the shutdown waits')))
  await redlock.close({ timeout: 0 })
  await closed
  assert.equal(line, 'warn [Redlock] the shutdown waits for Report.send to get its lock and run')
})

test('a tick that waits for Redis logs no error at shutdown, but does if only the Redlock is closed', async (t) => {
  const nodes = `redis://127.0.0.1:${await freePort()}`
  const { addReplica } = createReplicas(t, { nodes, wait: 60_000, shutdownTimeout: 0 })
  const startWaiting = async () => {
    const replica = await addReplica()
    const redlock = replica.app.get(RedlockService, { strict: false })
    replica.fire()
    await waitFor(() => redlock.stats().waiting === 1)
    return { ...replica, redlock }
  }

  const leaving = await startWaiting()
  await leaving.app.close()
  assert.deepEqual(leaving.getErrors(), [])

  const staying = await startWaiting()
  await staying.redlock.close({ timeout: 0 })
  await waitFor(() => /RedlockClosedError/.test(staying.getErrors().join()))
})

test('@DistributedCron throws for invalid options as soon as the class is declared', () => {
  const decorateWith = (options?: object) => () => DistributedCron(DAILY, options as DistributedCronOptions)
  assert.throws(decorateWith(), { message: /^options of @DistributedCron\(\) must be an object like/ })
  assert.throws(decorateWith({}), { message: /^name of @DistributedCron\(\) must be a string/ })
  assert.throws(decorateWith({ name: '' }), { message: /^name of / })
  assert.throws(decorateWith({ name: 'x'.repeat(510) }), { message: /^name of .* 512 / })
  assert.throws(decorateWith({ name: 'job', ttl: '5s' }), { message: /^ttl must be/ })
  assert.throws(decorateWith({ name: 'job', maxHold: 1 }), { message: /^maxHold must be/ })
  assert.throws(decorateWith({ name: 'job', redlockName: '' }), { message: /^redlockName must/ })

  assert.throws(() => {
    class Twice {
      @DistributedCron(DAILY, { name: 'one' })
      @DistributedCron(DAILY, { name: 'other' })
      run() {}
    }
    return Twice
  }, /on Twice\.run: a method can have only one schedule/)
})

async function initWith(t: TestContext, ...providers: Provider[]) {
  const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false })]
  const module = await Test.createTestingModule({ imports, providers }).compile()

  // An application that has failed to start cannot be closed.
  t.after(() => module.close().catch(() => {}))
  await module.init()
}

test('an application refuses to start if a job is request-scoped, lacks its Redlock, or has a ttl above maxTtl', async (t) => {
  class Renewals {
    @Inject(REQUEST) request: unknown
    @DistributedCron(DAILY, { name: 'renewals' })
    renew() {}
  }
  await assert.rejects(initWith(t, Renewals), /@DistributedCron\(\) on Renewals\.renew: .* request-scoped .* ModuleRef/)

  class Elsewhere {
    @DistributedCron(DAILY, { name: 'job', redlockName: 'jobs' })
    run() {}
  }
  await assert.rejects(initWith(t, Elsewhere), /on Elsewhere\.run: found no Redlock with the name "jobs"/)

  class Hourly {
    @DistributedCron(DAILY, { name: 'job', ttl: 3_600_000 })
    send() {}
  }
  await assert.rejects(initWith(t, Hourly), /ttl of Hourly\.send must be .* 60000 \(maxTtl\)/)
})

const SCHEDULES_OF_EVERY_INSTANCE = {
  '@Cron': (name?: string) => Cron(DAILY, name === undefined ? {} : { name }),
  '@Interval': (name?: string) => (name === undefined ? Interval(60_000) : Interval(name, 60_000)),
}

for (const [kept, Schedule] of Object.entries(SCHEDULES_OF_EVERY_INSTANCE)) {
  test(`an application refuses to start if a job has kept its ${kept}, wherever that stands`, async (t) => {
    class Above {
      @Schedule()
      @DistributedCron(DAILY, { name: 'report' })
      run() {}
    }
    class BelowLock {
      @DistributedCron(DAILY, { name: 'report' })
      @WithLock('lock:report')
      @Schedule('report')
      async run() {}
    }
    const message = new RegExp(`\\.run: the method also has ${kept}, .* Remove ${kept}, or use two methods`)
    for (const provider of [Above, BelowLock]) await assert.rejects(initWith(t, provider), message)

    class Plain {
      @Schedule()
      run() {}
    }
    class Replacing extends Plain {
      @DistributedCron(DAILY, { name: 'report' })
      override run() {}
    }
    await initWith(t, Plain, Replacing)
  })
}

test('a job may also have @Timeout, or share its class and name with an @Interval', async (t) => {
  class Prices {
    @Timeout(0)
    @DistributedCron(DAILY, { name: 'prices' })
    download() {}
    @Interval('prices', 60_000)
    refreshCache() {}
  }
  await initWith(t, Prices)
})

test('an application refuses to start if two jobs have one name, even by inheritance, from factories or with @Cron', async (t) => {
  class Copied {
    @DistributedCron(DAILY, { name: 'report' })
    daily() {}
    @DistributedCron('0 0 3 * * 1', { name: 'report' })
    weekly() {}
  }
  const { message } = await failureOf(initWith(t, Copied))
  assert.match(
    message,
    /^@DistributedCron\(\) on Copied\.daily: .* "report" is used by Copied\.daily and Copied\.weekly/,
  )

  class Base {
    @DistributedCron(DAILY, { name: 'report' })
    run() {}
  }
  const heirs = [class Sales extends Base {}, class Stock extends Base {}]
  const factories = heirs.map((Heir) => ({ provide: Heir, useFactory: () => new Heir() }))
  for (const providers of [heirs, factories]) {
    await assert.rejects(initWith(t, ...providers), /is used by Sales\.run and Stock\.run/)
  }

  const mixins = [mixin(class extends Base {}), mixin(class extends Base {})]
  await assert.rejects(initWith(t, ...mixins), /is used by run of a mixin and run of a mixin/)

  class Plain {
    @Cron(DAILY, { name: 'report' })
    run() {}
  }
  await assert.rejects(initWith(t, Plain, Base), /is used by Plain\.run and Base\.run/)

  class Own extends Base {
    @DistributedCron(DAILY, { name: 'own' })
    override run() {}
  }
  await initWith(t, Base, Own, { provide: 'alias', useExisting: Base })
})

test('under the lock of a fallback, a job runs at each tick even if its ttl is longer than its period', async (t) => {
  let runs = 0
  class Poller {
    @DistributedCron('* * * * * *', { name: 'poll', ttl: 60_000 })
    poll() {
      runs += 1
    }
  }
  const locks = RedlockModule.forRoot({ nodes: `redis://127.0.0.1:${await freePort()}`, wait: 0, fallback: 'local' })
  const app = await start(t, { imports: [ScheduleModule.forRoot(), locks], providers: [Poller] })

  // Version 3 of `cron` stops a job whose first tick passes while it is being scheduled. A running job ignores this.
  app.get(SchedulerRegistry).getCronJob('poll').start()
  await waitFor(() => runs >= 2)
})
