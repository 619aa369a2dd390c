// Which ticks of @DistributedCron run, with the real scheduler in virtual time. Each replica is an application of its own.
// Cases from other projects: nestjs/schedule#2097, lukas-krecan/ShedLock#6, lukas-krecan/ShedLock#1461, node-cron/node-cron#65,
// node-cron/node-cron#373, getsentry/sentry-javascript#14163

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import type { ModuleMetadata, Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import { FallbackLock } from 'quorlock'
import { currentLock, getRedlockToken, WithLock } from 'quorlock/nestjs'
import { DistributedCron, type DistributedCronOptions } from 'quorlock/nestjs/schedule'
import { TestRedlock } from 'quorlock/testing'
import { of } from 'rxjs'
import { createDeferred, moduleOf, Recorder } from './support.js'

// The expected times are in UTC, and a job without a `timeZone` follows the machine's.
process.env.TZ = 'UTC'

const [SECOND, MINUTE, HOUR] = [1000, 60_000, 3_600_000]
const EVERY_MINUTE = '0 * * * * *'

/** Replicas on the same nodes, whose clock starts at `start`. */
function createCluster(t: TestContext, start = '2027-01-04T12:00:30Z') {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: Date.parse(start) })
  const nodes = new TestRedlock()
  const logger = new Recorder()
  t.mock.method(process, 'emitWarning', (message: string) => logger.warn(message))

  async function addReplica(provider: Type, { imports = [] }: ModuleMetadata = {}, fallback?: 'local') {
    const strict = new TestRedlock({ with: nodes })
    const redlock = fallback === undefined ? strict : new FallbackLock(strict, fallback)
    const providers = [provider, { provide: getRedlockToken(), useValue: redlock }]
    const module = moduleOf({ imports: [ScheduleModule.forRoot(), ...imports], providers })
    const app = await NestFactory.createApplicationContext(module, { logger, abortOnError: false })
    t.after(() => app.close())
    return { app, getJob: (name = 'job') => app.get(SchedulerRegistry).getCronJob(name) }
  }

  /** The timers of a step fire at its end, so a long step is like a blocked event loop. */
  async function pass(ms: number, stepMs = ms) {
    for (let passed = 0; passed < ms; passed += stepMs) {
      await nodes.advance(stepMs)
      t.mock.timers.tick(stepMs)
      await nodes.settled()
    }
  }

  const getProblems = () => logger.lines.filter((line) => /^(warn|error)/.test(line))
  return { nodes, addReplica, pass, getProblems, settled: () => nodes.settled() }
}

const getTime = () => new Date().toISOString().slice(11, 19)

/** A class with one job, which records the time of each run in UTC. */
function createJob(
  cronTime: string | Date,
  options: Omit<DistributedCronOptions, 'name'> = {},
  work: () => unknown = () => {},
) {
  const runs: string[] = []
  class Job {
    @DistributedCron(cronTime, { name: 'job', ...options } as DistributedCronOptions)
    async run() {
      runs.push(getTime())
      await work()
    }
  }
  return { Job, runs }
}

type CronJob = ReturnType<SchedulerRegistry['getCronJob']>

function setSchedule(job: CronJob, expression: string): void {
  const CronTime = job.cronTime.constructor as new (source: string) => CronJob['cronTime']
  job.setTime(new CronTime(expression))
}

test('three replicas run each tick once, even if the ttl is longer than the period', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t)
  const { Job, runs } = createJob('* * * * * *', { ttl: 60_000 })
  for (let i = 0; i < 3; i += 1) await addReplica(Job)

  await pass(3 * SECOND, SECOND)
  assert.deepEqual([runs, getProblems()], [['12:00:31', '12:00:32', '12:00:33'], []])
})

test('a replica whose job is disabled leaves every tick to the others', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const api = createJob('* * * * * *', { disabled: true })
  const worker = createJob('* * * * * *')
  await addReplica(api.Job)
  await addReplica(worker.Job)

  await pass(3 * SECOND, SECOND)
  assert.deepEqual([api.runs, worker.runs], [[], ['12:00:31', '12:00:32', '12:00:33']])
})

test('a job that throws is logged by the scheduler, and no other replica repeats its tick', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE, {}, () => Promise.reject(new Error('of the job')))
  await addReplica(Job)
  await addReplica(Job)

  await pass(30 * SECOND)
  assert.deepEqual(runs, ['12:01:00'])
  assert.match(getProblems().join('\n'), /^error .* of the job$/)
})

test('a job that returns an Observable fails, with no advice about an option that jobs lack', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t)
  class Job {
    @DistributedCron(EVERY_MINUTE, { name: 'job' })
    run() {
      return of('row')
    }
  }
  await addReplica(Job)

  await pass(30 * SECOND)
  assert.match(getProblems().join(), /the result of Job\.run must not be lazy, .* lastValueFrom/)
  assert.doesNotMatch(getProblems().join(), /deferRelease/)
})

test('a replica skips a tick that another has run, however late it fires', async (t) => {
  const { addReplica, pass, settled, getProblems } = createCluster(t, '2027-01-31T23:59:00Z')
  const { Job, runs } = createJob('0 0 0 1 * *', { timeZone: 'UTC' })
  await addReplica(Job)
  const late = (await addReplica(Job)).getJob()
  late.stop()
  await pass(MINUTE)

  for (const delay of [SECOND, 10 * MINUTE, 23 * HOUR, HOUR]) {
    assert.deepEqual(getProblems(), [])
    await pass(delay)
    late.fireOnTick()
    await settled()
  }
  assert.deepEqual(runs, ['00:00:00'])
  assert.match(getProblems().join(), /a tick of Job\.run was skipped, because it is too old/)
})

test('a replica whose clock is almost a minute behind skips a tick that another has run', async (t) => {
  const { addReplica, pass, settled } = createCluster(t)
  const { Job, runs } = createJob('* * * * * *')
  const punctual = (await addReplica(Job)).getJob()
  const behind = (await addReplica(Job)).getJob()
  behind.stop()
  await pass(SECOND)
  punctual.stop()

  await pass(59 * SECOND)
  t.mock.timers.setTime(Date.now() - 59 * SECOND)
  behind.fireOnTick()
  await settled()
  assert.deepEqual(runs, ['12:00:31'])
})

test('a timer that fires a little early runs the coming tick, which the other replicas then skip', async (t) => {
  const { addReplica, pass, settled } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  await addReplica(Job)
  const early = (await addReplica(Job)).getJob()
  early.stop()
  await pass(30 * SECOND)

  await pass(MINUTE - 20)
  early.fireOnTick()
  await settled()
  await pass(20)
  assert.deepEqual(runs, ['12:01:00', '12:01:59'])
})

test('after the event loop was blocked across several ticks, only the latest runs, and the next one is on time', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  await addReplica(Job)
  await addReplica(Job)

  await pass(4 * MINUTE)
  await pass(30 * SECOND)
  assert.deepEqual(runs, ['12:04:30', '12:05:00'])
})

test('replicas that are late by different times agree on the latest tick of an irregular schedule', async (t) => {
  const { addReplica, pass, settled } = createCluster(t)
  const { Job, runs } = createJob('0,1,2,7 1 * * * *')
  await addReplica(Job)
  const late = (await addReplica(Job)).getJob()
  late.stop()

  await pass(37 * SECOND)
  for (const delay of [SECOND, 9 * SECOND, 5 * MINUTE, 50 * MINUTE]) {
    await pass(delay)
    late.fireOnTick()
    await settled()
  }
  assert.deepEqual(runs, ['12:01:07'])
})

// Berlin's clocks change at 01:00 UTC: from 02:00 to 03:00 in March, and from 03:00 to 02:00 in October.
for (const [change, day, expression, expected] of [
  ['begins', '03-28', '0 30 2 * * *', ['01:00:00']],
  ['begins', '03-28', '0 0 3 * * *', ['01:00:00']],
  ['ends', '10-31', '0 30 2 * * *', ['00:30:00']],
  ['ends', '10-31', '0 0 3 * * *', ['02:00:00']],
] as const) {
  test(`when daylight saving time ${change}, the daily job ${expression} runs once, even if replicas start in that night`, async (t) => {
    const { addReplica, pass, getProblems } = createCluster(t, `2027-${day}T00:10:00Z`)
    const { Job, runs } = createJob(expression, { timeZone: 'Europe/Berlin' })

    for (let hour = 0; hour < 3; hour += 1) {
      await addReplica(Job)
      await pass(HOUR, 10 * MINUTE)
    }
    assert.deepEqual([runs, getProblems()], [expected, []])
  })
}

test('in the hour that is repeated when daylight saving time ends, a frequent job runs whenever the scheduler fires it', async (t) => {
  const { addReplica, pass } = createCluster(t, '2027-10-30T23:50:00Z')
  const { Job, runs } = createJob('0 */20 * * * *', { timeZone: 'Europe/Berlin' })
  const firings: string[] = []
  ;(await addReplica(Job)).getJob().addCallback(() => void firings.push(getTime()))
  await addReplica(Job)

  await pass(3 * HOUR, 10 * MINUTE)
  assert.ok(firings.length >= 6)
  assert.deepEqual(runs, firings)
})

test('a job with a utcOffset, and one for a single date, run once', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const jobs = [
    createJob('0 31 17 * * *', { utcOffset: 330, name: 'offset' } as DistributedCronOptions),
    createJob(new Date('2027-01-04T12:01:00Z')),
  ]
  for (const { Job } of [...jobs, ...jobs]) await addReplica(Job)

  await pass(2 * MINUTE, 30 * SECOND)
  for (const { runs } of jobs) assert.deepEqual(runs, ['12:01:00'])
})

test('a job that is made more frequent, in the registry or by a deployment, runs at each of its new times', async (t) => {
  const { addReplica, pass } = createCluster(t, '2027-01-04T11:59:00Z')
  const rare = createJob('0 */4 * * * *')
  const job = (await addReplica(rare.Job)).getJob()
  await pass(MINUTE)

  setSchedule(job, '0 */2 * * * *')
  await pass(4 * MINUTE, MINUTE)
  assert.deepEqual(rare.runs, ['12:00:00', '12:02:00', '12:04:00'])

  job.stop()
  const frequent = createJob(EVERY_MINUTE)
  await addReplica(frequent.Job)
  await pass(2 * MINUTE, MINUTE)
  assert.deepEqual([rare.runs.length, frequent.runs], [3, ['12:05:00', '12:06:00']])
})

test('a tick runs once if the scheduler is registered twice', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  await addReplica(Job, { imports: [moduleOf({ imports: [ScheduleModule.forRoot()] })] })

  await pass(2 * MINUTE, 30 * SECOND)
  assert.deepEqual([runs, getProblems()], [['12:01:00', '12:02:00'], []])
})

test('a job follows a new schedule in any registry, and ignores registries that lack it', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t, '2027-01-04T12:01:30Z')
  const { Job, runs } = createJob('0 0 * * * *')
  const imports = [moduleOf({ providers: [SchedulerRegistry] }), moduleOf({ imports: [ScheduleModule.forRoot()] })]
  const { app } = await addReplica(Job, { imports })

  const jobs = app.get(SchedulerRegistry, { each: true }).flatMap((registry) => [...registry.getCronJobs().values()])
  for (const job of jobs) {
    setSchedule(job, EVERY_MINUTE)
    await pass(2 * MINUTE, 30 * SECOND)
    setSchedule(job, '0 0 * * * *')
    assert.equal(runs.splice(0).length, 2)
  }
  assert.deepEqual(getProblems(), [])
})

test('a replica that fires while Nest sets its job up does not repeat that tick', async (t) => {
  const { addReplica, pass, settled, getProblems } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  await addReplica(Job)
  await pass(30 * SECOND)

  // Version 4 of `cron` does this if a tick passes between two of its readings of the clock.
  const { addCronJob } = SchedulerRegistry.prototype
  function fireAndAdd(this: SchedulerRegistry, name: string, job: CronJob) {
    job.fireOnTick()
    addCronJob.call(this, name, job)
  }
  t.mock.method(SchedulerRegistry.prototype, 'addCronJob', fireAndAdd)
  await addReplica(Job)
  await settled()
  assert.deepEqual([runs, getProblems()], [['12:01:00'], []])
})

test("a customer's job with the same schedule disturbs neither the start nor the ticks", async (t) => {
  const { addReplica, pass } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  const CronJob = (await addReplica(createJob('0 0 0 1 1 *').Job)).getJob().constructor as Type

  const addStoredJob = (registry: SchedulerRegistry) =>
    registry.addCronJob('stored', new CronJob(EVERY_MINUTE, () => {}))
  const providers = [{ provide: 'stored', useFactory: addStoredJob, inject: [SchedulerRegistry] }]
  await addReplica(Job, { imports: [moduleOf({ providers })] })

  await pass(30 * SECOND)
  assert.deepEqual(runs, ['12:01:00'])
})

test('a long run keeps its lock, and the ticks that are due meanwhile are skipped with a warning', async (t) => {
  const { addReplica, pass, settled, getProblems } = createCluster(t)
  const finished = createDeferred()
  const locks: unknown[] = []
  const { Job, runs } = createJob('0 */20 * * * *', {}, async () => {
    await finished.promise
    locks.push([currentLock()?.key, currentLock()?.isHeld])
  })
  await addReplica(Job)
  await addReplica(Job)

  await pass(19.5 * MINUTE)
  await pass(20 * MINUTE)
  finished.resolve()
  await settled()
  assert.deepEqual([runs, locks], [['12:20:00'], [['lock:job:job', true]]])
  assert.match(
    getProblems().join('\n'),
    /^.* a tick of Job\.run was skipped, because another run still holds its lock "lock:job:job", held by this process with id \w{32}$/,
  )

  await pass(20 * MINUTE)
  assert.deepEqual(runs, ['12:20:00', '13:00:00'])
})

for (const fallback of [undefined, 'local'] as const) {
  test(`after maxHold, a run that hangs loses its lock${fallback ? ' in the fallback' : ''}, and the next tick runs`, async (t) => {
    const { nodes, addReplica, pass } = createCluster(t)
    const signals: (AbortSignal | undefined)[] = []
    const { Job } = createJob(EVERY_MINUTE, { maxHold: 20_000 }, () => {
      signals.push(currentLock()?.signal)
      return new Promise(() => {})
    })
    await addReplica(Job, {}, fallback)
    if (fallback) await nodes.failNodes(3)

    await pass(100 * SECOND, 10 * SECOND)
    assert.deepEqual(
      signals.map((signal) => signal?.reason?.code),
      ['ERR_LOCK_LOST', undefined],
    )
  })
}

test('a run in the fallback keeps the ticks of other replicas from starting after the outage', async (t) => {
  const { nodes, addReplica, pass } = createCluster(t)
  const finished = createDeferred()
  t.after(finished.resolve)
  const { Job, runs } = createJob(EVERY_MINUTE, {}, () => finished.promise)
  await addReplica(Job, {}, 'local')
  await addReplica(Job, {}, 'local')

  await nodes.failNodes(3)
  await pass(45 * SECOND, SECOND)
  await nodes.failNodes(0)
  await pass(MINUTE, SECOND)
  assert.deepEqual(runs, ['12:01:06'])
})

test('a tick that has run in the fallback is not repeated by a replica that is late for it', async (t) => {
  const { nodes, addReplica, pass } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE, { ttl: 20_000 })
  await addReplica(Job, {}, 'local')
  await nodes.failNodes(3)
  await pass(38 * SECOND, SECOND)

  await nodes.failNodes(0)
  const late = await addReplica(Job, {}, 'local')
  await pass(5 * SECOND, SECOND)
  await late.getJob().fireOnTick()
  await pass(SECOND)
  assert.deepEqual(runs, ['12:01:06'])
})

test('by default, a run keeps its lock for as long as it takes', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const signals: (AbortSignal | undefined)[] = []
  const { Job } = createJob('30 12 * * *', { ttl: 60_000, timeZone: 'UTC' }, () => {
    signals.push(currentLock()?.signal)
    return new Promise(() => {})
  })
  await addReplica(Job)

  await pass(24 * HOUR + 45 * MINUTE, 15 * MINUTE)
  assert.deepEqual(
    signals.map((signal) => signal?.aborted),
    [false],
  )
})

test('with waitForCompletion, a replica leaves out the ticks that are due during its own run, and warns of each', async (t) => {
  const { addReplica, pass, getProblems } = createCluster(t)
  const finished = createDeferred()
  t.after(finished.resolve)
  const { Job, runs } = createJob('* * * * * *', { waitForCompletion: true } as object, () => finished.promise)
  await addReplica(Job)

  await pass(3 * SECOND, SECOND)
  finished.resolve()
  await pass(0.5 * SECOND)
  await pass(0.5 * SECOND)
  assert.deepEqual(runs, ['12:00:31', '12:00:34'])
  assert.equal(getProblems().length, 2)
  for (const line of getProblems()) {
    assert.match(line, /Job\.run.* was skipped, .*12:00:31.* is still running\. .*restart .* without waitForCompletion/)
  }
})

test('in a fallback, only the replica whose run hangs warns of each tick that it skips', async (t) => {
  const { nodes, addReplica, pass, getProblems } = createCluster(t)
  const finished = createDeferred()
  t.after(finished.resolve)
  const { Job, runs } = createJob(EVERY_MINUTE, {}, () => finished.promise)
  await addReplica(Job, {}, 'local')
  await addReplica(Job, {}, 'local')

  await nodes.failNodes(3)
  await pass(165 * SECOND, SECOND)
  assert.equal(runs.length, 1)
  assert.equal(getProblems().filter((line) => /was skipped, .*12:01:00.* is still running/.test(line)).length, 2)
})

test('a tick still runs if the nodes grant its claim only after the next tick was due', async (t) => {
  const { nodes, addReplica, pass, getProblems } = createCluster(t)
  const { Job, runs } = createJob('* * * * * *')
  const job = (await addReplica(Job)).getJob()
  await nodes.failNodes(3)
  await pass(SECOND)
  job.stop()

  await pass(3 * SECOND)
  await nodes.failNodes(0)
  assert.deepEqual([runs, getProblems()], [['12:00:34'], []])
})

test('other decorators see only real runs, above and below, and a call by hand is an ordinary call', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const seen: string[] = []
  const Monitor = (label: string) => (_target: object, _property: string, descriptor: PropertyDescriptor) => {
    const method = descriptor.value
    descriptor.value = function () {
      seen.push(label)
      return method.call(this)
    }
  }
  class Payouts {
    @Monitor('above')
    @DistributedCron(EVERY_MINUTE, { name: 'job' })
    @Monitor('below')
    send() {
      return currentLock()?.key ?? 'no lock'
    }
  }
  const { app } = await addReplica(Payouts)
  await addReplica(Payouts)

  await pass(30 * SECOND)
  assert.deepEqual(seen, ['above', 'below'])
  assert.equal(app.get(Payouts).send(), 'no lock')
})

test('with @WithLock, two jobs that are due together and a call by hand all run, one after the other', async (t) => {
  const { addReplica, pass, settled } = createCluster(t)
  const mayFinish = createDeferred()
  const started: string[] = []
  class Stock {
    @DistributedCron(EVERY_MINUTE, { name: 'changes' })
    @WithLock('lock:stock', { wait: 60_000 })
    async changes(label = 'changes') {
      started.push(label)
      await mayFinish.promise
    }

    @WithLock('lock:stock', { wait: 60_000 })
    @DistributedCron(EVERY_MINUTE, { name: 'everything' })
    async everything() {
      started.push('everything')
    }
  }
  const { app } = await addReplica(Stock)
  await addReplica(Stock)

  app.get(Stock).changes('by hand')
  await pass(30 * SECOND)
  assert.deepEqual(started, ['by hand'])

  mayFinish.resolve()
  await settled()
  await pass(SECOND)
  assert.deepEqual(started.sort(), ['by hand', 'changes', 'everything'])
})

test('a subclass inherits a job, which calls its override, and replaces the job by decorating the method again', async (t) => {
  const { addReplica, pass } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  class Overriding extends Job {
    override async run() {
      runs.push('overriding')
    }
  }
  class Replacing extends Job {
    @DistributedCron('30 * * * * *', { name: 'own' })
    override async run() {
      runs.push('replacing')
    }
  }

  const expectations = [
    [class extends Job {}, '12:01:00'],
    [Overriding, 'overriding'],
    [Replacing, 'replacing'],
  ] as const
  for (const [Subclass, expected] of expectations) {
    const { app } = await addReplica(Subclass)
    await pass(MINUTE, 30 * SECOND)
    await app.close()
    assert.deepEqual(runs.splice(0), [expected])
  }
})

test('with WithLock.enabled = false, every replica runs every tick', async (t) => {
  t.after(() => Object.assign(WithLock, { enabled: true }))
  WithLock.enabled = false
  const { addReplica, pass } = createCluster(t)
  const { Job, runs } = createJob(EVERY_MINUTE)
  await addReplica(Job)
  await addReplica(Job)

  await pass(30 * SECOND)
  assert.deepEqual(runs, ['12:01:00', '12:01:00'])
})
