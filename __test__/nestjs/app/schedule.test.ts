// Jobs of `@nestjs/schedule`: each tick has one run, whichever replica is late. When an application closes while its jobs wait for a
// lock, they log no error.
// Cases from other projects: nestjs/schedule#2053, lukas-krecan/ShedLock#6, lukas-krecan/ShedLock#870, kvz/cronlock#11

import { strict as assert } from 'node:assert'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type TestContext, test } from 'node:test'
import { type INestApplicationContext, Inject, type Type } from '@nestjs/common'
import { NestFactory, REQUEST } from '@nestjs/core'
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule'
import { Test } from '@nestjs/testing'
import { type AcquireMessage, Redlock } from 'quorlock'
import { OncePerTick, RedlockModule, RedlockService, TryWithLock, WithLock } from 'quorlock/nestjs'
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
} from './support.js'

const waitingJobs = new Set<string>()
const key = (name: string) => () => {
  waitingJobs.add(name)
  return 'lock:job'
}
const options = { ttl: 1000, wait: 60_000 }

class Jobs {
  @Cron('* * * * * *')
  @OncePerTick(key('once'), { ttl: 60_000, wait: 50_000 })
  async once() {}

  @Interval(100)
  @WithLock(key('interval'), options)
  async interval() {}

  @TryWithLock(key('timeout'), { ...options })
  @Timeout(0)
  async timeout(): Promise<void> {}

  @OncePerTick('lock:job', { ttl: 60_000, wait: 50_000 })
  async ofAnotherScheduler() {}

  @TryWithLock('lock:job', { ...options })
  async ofNoScheduler(): Promise<void> {}
}

/** Version 3 of `cron` stops a job whose first tick passes while it is being scheduled. A running job ignores this. */
function restartCronJobs(app: INestApplicationContext) {
  for (const job of app.get(SchedulerRegistry).getCronJobs().values()) job.start()
}

async function startWithWaitingJobs(t: TestContext) {
  waitingJobs.clear()
  const logger = new Recorder()
  const nodes = memory()
  // Before the first tick, which may come while the application starts.
  const holder = new Redlock({ nodes })
  t.after(() => holder.close({ timeout: 0 }))
  await holder.acquire('lock:job', 60_000)
  const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes })]
  const app = await NestFactory.createApplicationContext(moduleOf({ imports, providers: [Jobs] }), { logger })
  t.after(() => app.close())
  const redlock = app.get(RedlockService, { strict: false })
  restartCronJobs(app)
  await waitFor(() => waitingJobs.size === 3, { what: 'each scheduled job waits for its lock' })
  const errors = () => logger.lines.filter((line) => line.startsWith('error'))
  return { app, redlock, jobs: app.get(Jobs), errors }
}

test('scheduled jobs that are waiting for a lock end quietly at shutdown, while ordinary callers get an error', async (t) => {
  const { app, jobs, errors } = await startWithWaitingJobs(t)
  const ticks = jobs.ofAnotherScheduler()
  const refused = assert.rejects(jobs.ofNoScheduler(), { code: 'ERR_REDLOCK_CLOSED' })
  await app.close()
  assert.equal(await ticks, undefined)
  await refused
  assert.deepEqual(errors(), [])
})

test('scheduled jobs log errors if the Redlock is closed while the application keeps running', async (t) => {
  const { redlock, jobs, errors } = await startWithWaitingJobs(t)
  await redlock.close({ timeout: 0 })
  await waitFor(() => errors().length >= 3)
  await assert.rejects(jobs.ofAnotherScheduler(), { code: 'ERR_REDLOCK_CLOSED' })
})

test('an application whose cron job fires late skips a tick that another has run, even if only one of their keys for the job is the same', async (t) => {
  const nodes = (await servers(t)).map(({ url }) => url)
  const replicas = [0, 2000].map((busyFor) => ({ busyFor, child: startScript(t, 'busy-replica.js') }))
  const names = [['lock:digest'], ['lock:publisher:digest', 'lock:digest']]
  for (const [i, { child }] of replicas.entries()) child.send({ nodes, jobNames: names[i] })
  for (const { child } of replicas) await child.message((message) => message === 'ready', 120_000)
  const due = Math.ceil(Date.now() / 1000 + 2) * 1000
  for (const { busyFor, child } of replicas) child.send({ due, busyFor })
  const messages: string[] = []
  for (const { child } of replicas) {
    do messages.push(await child.message())
    while (messages.at(-1) !== 'ended')
    await child.stop()
  }
  assert.deepEqual(messages, ['sent', 'ended', 'ended'])
  const redlock = new Redlock({ nodes, ...PATIENT })
  t.after(() => redlock.close())
  assert.deepEqual(await redlock.listLocks(), [], 'a tick is no lock')
})

/** Starts an application with these jobs, and resolves with its scheduler. */
async function startScheduler(t: TestContext, ...providers: Type[]) {
  const app = await start(t, {
    imports: [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory() })],
    providers,
  })
  restartCronJobs(app)
  return app.get(SchedulerRegistry)
}

test('@OncePerTick runs a cron job on every tick and on manual calls, even if the ttl is longer than the interval', async (t) => {
  let runs = 0
  class Job {
    @OncePerTick('lock:job', { ttl: 60_000 })
    @Cron('* * * * * *', { name: 'job' })
    async run() {
      runs += 1
    }
  }
  const scheduler = await startScheduler(t, Job)
  await waitFor(() => runs >= 3, { what: 'three ticks have run' })
  const job = scheduler.getCronJob('job')
  job.stop()
  await waitFor(() => Date.now() - Number(job.lastDate()) > 1000)
  const before = runs
  await job.fireOnTick()
  await waitFor(() => runs === before + 1, { what: 'the job runs by hand' })
})

/** A job that the test fires itself, in two applications. */
async function replicas(t: TestContext, settings: { nodes?: string; fallback?: 'local'; wait?: number } = {}) {
  const state = { runs: 0, work: Promise.resolve() }
  class Report {
    @Cron('0 0 0 1 1 *', { name: 'report' })
    @OncePerTick('lock:report', { ttl: 60_000 })
    async send() {
      state.runs += 1
      await state.work
    }
  }

  const nodes = memory()
  const replica = async () => {
    const logger = new Recorder()
    const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes, logger, ...settings })]
    const app = await start(t, { imports, providers: [Report] })
    const callManually = () => app.get(Report).send()
    // The scheduler notes the time, and then calls the method.
    const tick = (late = 0) => {
      app.get(SchedulerRegistry).getCronJob('report').lastExecution = new Date(Date.now() - late)
      return callManually()
    }
    return { callManually, tick, skipped: () => logger.lines.filter((line) => /was skipped/.test(line)) }
  }
  return { state, first: await replica(), second: await replica() }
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

test("each replica publishes one diagnostics message for a cron tick, under the job's lock key", async (t) => {
  const { first, second } = await replicas(t)
  const acquired = recordMessages(t, 'quorlock:acquire')
  const released = recordMessages(t, 'quorlock:release')

  await first.tick()
  await second.tick()
  assert.deepEqual(acquired, ['lock:report acquired', 'lock:report skipped'])
  assert.deepEqual(released, ['lock:report released'])
})

test('a cron tick publishes exactly one diagnostics message when Redis is unreachable, with or without a fallback', async (t) => {
  const settings = { nodes: `redis://127.0.0.1:${await freePort()}`, wait: 0 }
  const strict = await replicas(t, settings)
  const lenient = await replicas(t, { ...settings, fallback: 'local' })
  const acquired = recordMessages(t, 'quorlock:acquire')

  await assert.rejects(strict.first.tick(), { code: 'ERR_QUORUM_UNAVAILABLE' })
  assert.deepEqual(acquired.splice(0), ['lock:report unavailable'])
  await lenient.first.tick()
  assert.deepEqual(acquired, ['lock:report acquired'])
})

test('a @OncePerTick job can be called manually before and after a cron tick, but a second, late firing of that tick is skipped', async (t) => {
  const { state, first, second } = await replicas(t)
  await first.callManually()
  await first.callManually()
  await first.tick()
  assert.equal(state.runs, 3)

  await second.tick(5000)
  assert.equal(state.runs, 3)
  await first.callManually()
  await second.callManually()
  assert.deepEqual([state.runs, first.skipped()], [5, []])
  assert.match(
    second.skipped().join(),
    /^[^,]*a late call of Report\.send was skipped, because another process has run its tick \[QUORLOCK_SKIPPED\]$/,
  )
})

test('a cron tick or a manual call is skipped and logged while the same job is still running elsewhere', async (t) => {
  const { state, first, second } = await replicas(t)
  const work = createDeferred()
  state.work = work.promise
  const running = first.callManually()
  await waitFor(() => state.runs === 1)

  await second.tick()
  await second.callManually()
  work.resolve()
  await running
  assert.equal(state.runs, 1)
  assert.match(second.skipped().join('\n'), /a tick of Report\.send .*\n.*a direct call of Report\.send /)
})

test('a @OncePerTick job needs a name if another job has the same schedule', async (t) => {
  const startWith = async (options: { name?: string }, hasFactory = false) => {
    class Jobs {
      @Cron('0 0 1 1 *')
      async tidy() {}

      @Cron('0 0 1 1 *', options)
      @OncePerTick('lock:report', { ttl: 60_000 })
      async report() {}
    }
    const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory(), logger: false })]
    const providers = [hasFactory ? { provide: Jobs, useFactory: () => new Jobs() } : Jobs]
    const module = await Test.createTestingModule({ imports, providers }).compile()

    // An application that has failed to start cannot be closed.
    t.after(async () => {
      for (const job of module.get(SchedulerRegistry).getCronJobs().values()) job.stop()
      await module.close().catch(() => {})
    })
    await module.init()
  }

  await assert.rejects(startWith({}), /on Jobs\.report: another job has the same schedule, .* { name: 'Jobs\.report' }/)
  await assert.rejects(startWith({}, true), /on Jobs\.report: another job has the same schedule/)
  await startWith({ name: 'report' })
})

test('two classes cannot inherit one named job, of which Nest would run only one, even if factories create them', async (t) => {
  class Base {
    @Cron('0 0 1 1 *', { name: 'report' })
    @OncePerTick(() => 'lock:report')
    async run() {}
  }
  const providers = [class Sales extends Base {}, class Stock extends Base {}].map((Job) => ({
    provide: Job,
    useFactory: () => new Job(),
  }))
  const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false })]
  const module = await Test.createTestingModule({ imports, providers }).compile()
  t.after(() => module.close().catch(() => {}))

  await assert.rejects(module.init(), /on Stock\.run: Sales\.run has the same name/)
})

test('a job without a name goes on running after the application has added another with the same schedule', async (t) => {
  let runs = 0
  class Job {
    @Cron('* * * * * *')
    @OncePerTick('lock:job', { ttl: 60_000 })
    async run() {
      runs += 1
    }
  }
  const scheduler = await startScheduler(t, Job)
  const [job] = scheduler.getCronJobs().values()
  const CronJob = job?.constructor as Type
  scheduler.addCronJob('added', new CronJob('* * * * * *', () => {}))

  const before = runs
  await waitFor(() => runs >= before + 2, { what: 'two more ticks have run' })
})

const getStartupError = async (t: TestContext, ...providers: Type[]) =>
  (await failureOf(startScheduler(t, ...providers))).message

test('an application refuses to start if a @OncePerTick job uses @Interval, is request-scoped or shares its key with another job', async (t) => {
  class Reports {
    @Interval(6000)
    @OncePerTick('lock:report', { ttl: 1000 })
    async send() {}
  }
  assert.match(
    await getStartupError(t, Reports),
    /^@OncePerTick\(\) on Reports\.send: .* @Interval .*\. Use @Cron, like /,
  )

  class Renewals {
    @Inject(REQUEST) request: unknown
    @Cron('0 0 3 * * *')
    @OncePerTick('lock:renew', { ttl: 1000 })
    async renew() {}
  }
  assert.match(
    await getStartupError(t, Renewals),
    /^@OncePerTick\(\) on Renewals\.renew: .* request-scoped .* ModuleRef/,
  )

  class Copied {
    @Cron('0 0 3 * * *')
    @OncePerTick('lock:report', { ttl: 1000 })
    async daily() {}
    @Cron('0 0 3 * * 1')
    @OncePerTick('lock:report', { ttl: 1000 })
    async weekly() {}
  }
  const same = /^@OncePerTick\(\) on Copied\.weekly: Copied\.daily has the same key, .*\. Give each job its own key$/
  assert.match(await getStartupError(t, Copied), same)

  class Base {
    @Cron('0 0 3 * * *')
    @OncePerTick('lock:base', { ttl: 1000 })
    async run() {}
  }
  class Sales extends Base {}
  class Stock extends Base {}
  assert.match(await getStartupError(t, Sales, Stock), /^@OncePerTick\(\) on Stock\.run: Sales\.run has the same key/)

  class Own extends Base {
    @Cron('0 0 4 * * *')
    @OncePerTick('lock:own', { ttl: 1000 })
    override async run() {}
    @OncePerTick('lock:own', { ttl: 1000 })
    async callManually() {}
  }
  await startScheduler(t, Base, Own)
})

test('a call of a job during the start-up is a manual one, which does not keep its lock against the first tick', async (t) => {
  class Rates {
    @Cron('0 0 1 1 *')
    @OncePerTick('lock:rates', { ttl: 60_000 })
    async refresh() {}

    onModuleInit() {
      return this.refresh()
    }
  }
  const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes: memory() })]
  const redlock = (await start(t, { imports, providers: [Rates] })).get(RedlockService, { strict: false })

  assert.equal(redlock.stats().acquired, 1)
  assert.equal(await redlock.isLocked('lock:rates'), false)
})
