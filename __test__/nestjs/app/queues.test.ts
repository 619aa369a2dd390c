// Beside the published BullMQ, on a real Redis: processors under @WithLock in applications that shut down while jobs run or arrive.
// Cases from other projects: graphile/worker#331

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq'
import { Controller, Get, type INestApplicationContext, Inject, Injectable, type ModuleMetadata } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { type Job, Queue, Worker } from 'bullmq'
import type { Lock } from 'quorlock'
import { currentLock, RedlockModule, RedlockService, TryWithLock, WithLock } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { OrderProcessor } from './recipes/queue-worker.js'
import { createDeferred, moduleOf, nest, PATIENT, type Server, servers, waitFor } from './support.js'

const QUEUE = 'orders'

type Order = { data: { id: number } }

/** What the handlers have seen, and the job that is at work until `going` resolves. */
@Injectable()
class Work {
  readonly seen: unknown[] = []
  lock: Lock | undefined
  mayFinish = Promise.resolve()

  constructor(readonly redlock: RedlockService) {}

  recordKey() {
    this.seen.push(currentLock()?.key)
  }

  async run({ data }: Order) {
    this.recordKey()
    this.lock = currentLock()
    await this.mayFinish
    return { id: data.id, isHeld: this.lock?.isHeld, node: this.redlock.stats().nodes[0]?.state }
  }
}

/** Lock servers, the first of which is the queues' Redis, too. Applications and queues are closed before they stop. */
async function startServers(t: TestContext) {
  const open: { close(): Promise<unknown> }[] = []
  t.after(async () => {
    for (const one of open) await one.close()
  })
  const nodes = await servers(t)
  const { port } = nodes[0] as Server
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null }

  const openQueue = (name: string) => {
    const queue = new Queue(name, { connection })
    open.push(queue)
    return queue
  }

  /** On Nest 10, RedlockModule has to be the last import, so that it ends after the queues. */
  const startApp = async ({ imports = [], ...others }: ModuleMetadata, lockNodes = nodes) => {
    const redlock = RedlockModule.forRoot({ nodes: lockNodes.map(({ url }) => url), ...PATIENT, logger: false })
    const module = moduleOf({ ...others, imports: nest === 10 ? [...imports, redlock] : [redlock, ...imports] })
    const app = await NestFactory.create(module, new ExpressAdapter(), { logger: false, abortOnError: false })
    open.push(app)
    await app.get(RedlockService, { strict: false }).connect({ timeout: 60_000 })
    await app.listen(0, '127.0.0.1')
    return app
  }
  return { startApp, connection, openQueue }
}

/** Closes `app` while a job is at work, and lets the job go on when its lock has been renewed for longer than its ttl. */
async function closeDuringJob(app: INestApplicationContext, end: () => void) {
  const work = app.get(Work, { strict: false })
  await waitFor(() => work.lock, { what: 'the job is at work' })
  const closing = app.close()
  const before = work.redlock.stats().extended
  await waitFor(() => work.redlock.stats().extended > before + 3, { what: 'several renewals' })
  end()
  return { closing, work }
}

const orderKey = ({ data }: Order) => `lock:order:${data.id}`

@Processor(QUEUE)
class Orders extends WorkerHost {
  constructor(private readonly work: Work) {
    super()
  }

  @WithLock(orderKey, { ttl: 1000 })
  async process(job: Job<{ id: number }>) {
    return this.work.run(job)
  }
}

async function startOrdersApp(t: TestContext) {
  const { startApp, connection, openQueue } = await startServers(t)
  const queue = openQueue(QUEUE)
  const orders = moduleOf({ imports: [BullModule.registerQueue({ name: QUEUE })], providers: [Work, Orders] })
  const app = await startApp({ imports: [BullModule.forRoot({ connection }), orders] })
  return { app, queue, work: app.get(Work, { strict: false }) }
}

test('a running BullMQ job keeps its lock until it finishes, even while the application shuts down', async (t) => {
  const { promise: finished, resolve: end } = createDeferred()
  t.after(end)
  const { app, queue, work } = await startOrdersApp(t)
  work.mayFinish = finished
  const job = await queue.add('order', { id: 8 })
  const { closing } = await closeDuringJob(app, end)
  await closing
  assert.equal(work.lock?.isHeld, false)
  assert.deepEqual([work.redlock.stats().nodes[0]?.state, work.redlock.stats().lost], ['closed', 0])
  assert.deepEqual(work.seen, ['lock:order:8'])
  const { returnvalue } = (await queue.getJob(String(job.id))) as Job
  assert.deepEqual(returnvalue, { id: 8, isHeld: true, node: 'up' })
})

// Before @nestjs/bullmq 12.0.2, workers take jobs until Nest's last hook, also while a shutdown waits for a request.

const TRYING_QUEUE = 'try-with-lock'
const CONNECTION = 'connection'

/** Has a worker of its own, which goes on until the last hook with every version. */
@Injectable()
class TryingProcessor {
  ran = 0
  readonly #worker: Worker

  constructor(@Inject(CONNECTION) connection: { host: string; port: number }) {
    this.#worker = new Worker(TRYING_QUEUE, (job) => this.process(job), { connection, autorun: false })
  }

  @TryWithLock(orderKey, { ttl: 5000, wait: 0 })
  async process(_job: Job<{ id: number }>): Promise<string | undefined> {
    this.ran += 1
    return 'ran'
  }

  onApplicationBootstrap() {
    void this.#worker.run()
  }

  onApplicationShutdown() {
    return this.#worker.close()
  }
}

/** A request that is answered when the test says so. */
@Controller('slow')
class Slow {
  readonly #answer = createDeferred()
  hasRequest = false
  readonly answer = this.#answer.resolve

  @Get()
  async get() {
    this.hasRequest = true
    await this.#answer.promise
    return 'answered'
  }
}

async function prepareSlowShutdown(t: TestContext) {
  const requests: Slow[] = []
  t.after(() => {
    for (const slow of requests) slow.answer()
  })
  const { startApp, connection, openQueue } = await startServers(t)
  const db = { query: t.mock.fn(async () => []) }
  const start = (lockNodes?: Server[]) => {
    const imports = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: QUEUE })]
    const providers = [
      TryingProcessor,
      OrderProcessor,
      { provide: CONNECTION, useValue: connection },
      { provide: DataSource, useValue: db },
    ]
    return startApp({ imports, providers, controllers: [Slow] }, lockNodes)
  }
  /** An application that closes while a request is under way, so that its workers go on taking jobs. */
  const startAndClose = async () => {
    const app = await start()
    const slow = app.get(Slow)
    requests.push(slow)
    const request = fetch(`${await app.getUrl()}/slow`)
    await waitFor(() => slow.hasRequest, { what: 'the request is under way' })
    const closing = app.close()
    await waitFor(() => !app.getHttpServer().listening, { what: 'Nest waits for the request' })
    const finish = async () => {
      slow.answer()
      assert.equal(await (await request).text(), 'answered')
      await closing
    }
    return { app, finish }
  }
  return { start, startAndClose, openQueue, db }
}

const jobs = [1, 2, 3].map((id) => ({ name: 'job', data: { id, account: `a${id}`, orderId: `o${id}` } }))

/** Resolves when the worker of `queue` has had all jobs. */
async function waitForAllJobs(queue: Queue) {
  const has = ({ completed = 0, failed = 0 }) => completed + failed === jobs.length
  await waitFor(async () => has(await queue.getJobCounts('completed', 'failed')), {
    what: 'the worker has had all jobs',
  })
}

test('BullMQ jobs get their locks while Nest waits for a request', async (t) => {
  const { startAndClose, openQueue } = await prepareSlowShutdown(t)
  const queue = openQueue(TRYING_QUEUE)
  const { app, finish } = await startAndClose()
  await queue.addBulk(jobs)
  await waitForAllJobs(queue)
  assert.equal(app.get(TryingProcessor).ran, jobs.length)
  await finish()
})

test('BullMQ jobs with @TryWithLock that arrive after the Redlock has closed fail instead of being marked as completed', async (t) => {
  const { startAndClose, openQueue } = await prepareSlowShutdown(t)
  const queue = openQueue(TRYING_QUEUE)
  const { app, finish } = await startAndClose()
  await app.get(RedlockService).close()
  await queue.addBulk(jobs)
  await waitForAllJobs(queue)
  assert.equal(app.get(TryingProcessor).ran, 0)
  assert.deepEqual(await queue.getJobCounts('completed', 'failed'), { completed: 0, failed: jobs.length })
  await finish()
  for (const { failedReason } of await queue.getFailed()) assert.match(failedReason, /closed/)
})

test('a BullMQ worker that is paused at the start of shutdown leaves new jobs in the queue for other workers', async (t) => {
  const { start, startAndClose, openQueue, db } = await prepareSlowShutdown(t)
  const [queue, unpaused] = [openQueue(QUEUE), openQueue(TRYING_QUEUE)]
  const { finish } = await startAndClose()
  await queue.addBulk(jobs)
  await unpaused.addBulk(jobs)
  await waitForAllJobs(unpaused) // a worker without a pause would have had the others by now, too
  await finish()
  const states = ['wait', 'active', 'completed', 'failed'] as const
  assert.deepEqual(await queue.getJobCounts(...states), { wait: jobs.length, active: 0, completed: 0, failed: 0 })
  assert.equal(db.query.mock.callCount(), 0)
  await start()
  await waitForAllJobs(queue)
  for (const job of await queue.getCompleted()) assert.equal(job.attemptsMade, 1)
})

test('the BullMQ recipe shuts down in an application that has not started its worker', async () => {
  const module = moduleOf({
    imports: [RedlockModule.forRoot({ nodes: 'memory', logger: false })],
    providers: [OrderProcessor, { provide: DataSource, useValue: {} }],
  })
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
  assert.throws(() => app.get(OrderProcessor).worker, /not yet been initialized/)

  await assert.doesNotReject(app.close())
})

test('the BullMQ recipe processes the jobs of other accounts while one account is locked', async (t) => {
  const { start, openQueue } = await prepareSlowShutdown(t)
  const queue = openQueue(QUEUE)
  const lock = await (await start()).get(RedlockService).acquire('lock:account:busy', 5000, { renew: true })
  const accounts = [...Array(20).fill('busy'), 'ann']
  await queue.addBulk(accounts.map((account, i) => ({ name: 'job', data: { account, orderId: `o${i}` } })))
  const completed = async (count: number) => (await queue.getCompletedCount()) === count
  await waitFor(() => completed(1), { what: 'the job of ann is done' })
  assert.equal((await queue.getCompleted())[0]?.data.account, 'ann')
  await lock.release()
  await waitFor(() => completed(accounts.length), { what: 'the busy account is done, too' })
  for (const job of await queue.getCompleted()) assert.equal(job.attemptsMade, 1)
})

test('the BullMQ recipe delays its jobs while the Redis of the locks restarts, and fails them for any other error', async (t) => {
  const { start, openQueue } = await prepareSlowShutdown(t)
  const queue = openQueue(QUEUE)
  const [redis] = (await servers(t, 1)) as [Server]
  await start([redis])

  await redis.kill()
  await queue.addBulk(jobs)
  const hasBeenTried = ({ attemptsStarted, failedReason }: Job) => attemptsStarted > 1 || Boolean(failedReason)
  await waitFor(async () => (await queue.getJobs()).filter(hasBeenTried).length === jobs.length)
  await redis.restart()

  await waitForAllJobs(queue)
  assert.deepEqual(await queue.getJobCounts('completed', 'failed'), { completed: jobs.length, failed: 0 })

  const withInvalidKey = await queue.add('job', { account: 'a'.repeat(1000), orderId: 'o4' })
  await waitFor(() => withInvalidKey.isFailed())
})
