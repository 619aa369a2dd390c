// The shutdown of an application: which calls it refuses, which locked functions may finish, and in which order modules end.

import { strict as assert } from 'node:assert'
import { test } from 'node:test'
import { Controller, Injectable, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Test } from '@nestjs/testing'
import type { Lock, Redlock } from 'quorlock'
import { getRedlockToken, OncePerTick, RedlockModule, RedlockService, TryWithLock, WithLock } from 'quorlock/nestjs'
import { createDeferred, FailingStart, memory, moduleOf, nest, Recorder, start, waitFor } from './support.js'

const timeline: string[] = []

/** Like the worker of a queue, it works until Nest's last hook, and waits there for its job. */
@Injectable()
class Worker {
  jobs: Promise<unknown>[] = []
  lock: Lock | undefined
  constructor(readonly redlock: RedlockService) {}

  @WithLock('lock:job', { ttl: 1000 })
  async next() {
    return 'worked'
  }

  @TryWithLock('lock:first', { ttl: 1000, wait: 60_000 })
  async tryNext(): Promise<unknown> {
    return 'worked'
  }

  work(done: Promise<void>) {
    const job = this.redlock.withLock('lock:first', 1000, async (lock) => {
      this.lock = lock
      await done
      return lock.isHeld
    })
    this.jobs.push(job)
    return job
  }

  beforeApplicationShutdown() {
    timeline.push('before')
  }

  async onApplicationShutdown() {
    await Promise.allSettled(this.jobs)
    timeline.push(`worker: redlock ${this.redlock.stats().nodes[0]?.state}`)
  }
}

const workers = () => moduleOf({ providers: [Worker], exports: [Worker] })

const redlockFirst = (redlock: object, other: object) => [redlock, other]
const redlockLast = (redlock: object, other: object) => [other, redlock]

async function startApp(options: object, order = redlockFirst) {
  const redlock = RedlockModule.forRoot({ nodes: memory(), logger: false, ...options })
  // biome-ignore lint/suspicious/noExplicitAny: imports
  const module = moduleOf({ imports: order(redlock, workers()) as any })
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
  timeline.length = 0
  return { app, redlock: app.get(RedlockService, { strict: false }), worker: app.get(Worker, { strict: false }) }
}

test('shutdown lets a running locked function finish, but rejects waiting and new lock calls', async () => {
  const { app, redlock, worker } = await startApp({})
  const { promise: finished, resolve: done } = createDeferred()
  const job = worker.work(finished)
  await waitFor(() => worker.lock !== undefined)
  const waiting = assert.rejects(redlock.acquire('lock:first', 1000, { wait: 60_000 }), { code: 'ERR_REDLOCK_CLOSED' })
  const skipped = assert.rejects(worker.tryNext(), { code: 'ERR_REDLOCK_CLOSED' })
  const closing = app.close()
  await waiting
  await assert.rejects(worker.next(), { code: 'ERR_REDLOCK_CLOSED' })
  // A skipped call means that another one does the work. Here nobody does it, so the call must reject.
  await skipped
  await assert.rejects(worker.tryNext(), { code: 'ERR_REDLOCK_CLOSED' })
  assert.equal(worker.lock?.isHeld, true)
  // longer than its ttl
  await waitFor(() => redlock.stats().extended > 3, { what: 'several renewals' })
  assert.equal(worker.lock?.isHeld, true)
  done()
  assert.equal(await job, true)
  await closing
  assert.equal(redlock.stats().nodes[0]?.state, 'closed')
  assert.equal(redlock.stats().lost, 0)
  // Nest 10 ends a module before the modules that import it.
  const expected = nest === 10 ? 'worker: redlock closed' : 'worker: redlock up'
  assert.deepEqual(timeline, ['before', expected])
})

test('a function that is still running after shutdownTimeout loses its lock, and the application closes', async () => {
  const { app, redlock } = await startApp({ shutdownTimeout: 20 })
  const { promise: finished, resolve: done } = createDeferred()
  let reason: unknown
  const lockedCall = redlock.withLock('lock:hangs', 5000, async ({ signal }) => {
    signal.addEventListener('abort', () => {
      reason = (signal.reason as { reason: string }).reason
    })
    await finished
  })
  await waitFor(() => redlock.stats().held === 1)
  const since = performance.now()
  await app.close()
  assert.equal(reason, 'closed')
  assert.ok(performance.now() - since < 4000, 'it waited for its default')
  done()
  await lockedCall
})

test('at shutdown, two Redlock instances share one shutdownTimeout instead of each waiting for it, and log their unreleased locks', async (t) => {
  const logger = new Recorder()
  const settings = { shutdownTimeout: 500, logger }
  const imports = ['a', 'b'].map((name) => RedlockModule.forRoot({ nodes: memory(), name, ...settings }))
  const app = await start(t, { imports: [...imports, RedlockModule.forRoot({ nodes: memory() })] })
  const timeouts: Record<string, number> = {}
  for (const name of ['a', 'b', 'default']) {
    const redlock = app.get<Redlock>(getRedlockToken(name), { strict: false })
    const close = redlock.close.bind(redlock)
    redlock.close = (options) => {
      timeouts[name] = options?.timeout ?? Number.NaN
      return close(options)
    }
    if (name !== 'default') await redlock.acquire(`lock:${name}`, 30_000)
  }
  await app.close()
  const { a = Number.NaN, b = Number.NaN, default: byDefault = Number.NaN } = timeouts
  assert.ok(Math.min(a, b) < 100, 'the second instance has what the first has left')
  assert.ok(byDefault <= 4000, 'Jest ends a hook after 5 s')
  const lost = logger.lines.filter((line) => line.includes('lost')).sort()
  const line = (name: string) =>
    `warn [Redlock:${name}] lost the lock "lock:${name}": it was not released before the timeout of close()`
  assert.deepEqual(lost, [line('a'), line('b')])
})

test('RedlockModule stays open during the shutdown of a global module that is imported after it (on Nest 10, before it)', async () => {
  for (const order of [redlockFirst, redlockLast]) {
    const { app } = await startApp({}, (redlock) => order(redlock, { module: workers(), global: true }))
    await app.close()
    const isEarly = nest === 10 ? order === redlockFirst : order === redlockLast
    assert.deepEqual(timeline, ['before', `worker: redlock ${isEarly ? 'closed' : 'up'}`])
  }
})

test('closing an application that never started, or whose start failed, closes its Redlock', async () => {
  for (const isStarted of [false, true]) {
    const redlock = RedlockModule.forRoot({ nodes: memory(), logger: false })
    const module = moduleOf({ imports: [redlock], providers: [FailingStart] })
    const app = (await Test.createTestingModule({ imports: [module] }).compile()).createNestApplication()
    const service = app.get(RedlockService, { strict: false })
    if (isStarted) await assert.rejects(app.init(), /half-way/)
    await app.close()
    await assert.rejects(service.acquire('key', 1000), { code: 'ERR_REDLOCK_CLOSED' })
  }
})

test('the application still shuts down if closing the Redlock fails', async () => {
  const { app, redlock } = await startApp({})
  await redlock.close()
  await app.close()
  const broken = await startApp({})
  broken.redlock.close = () => Promise.reject(new Error('broken'))
  await broken.app.close()
  assert.equal(timeline.at(-1)?.startsWith('worker'), true)
})

/** Starts an HTTP application, sends it an order, and begins the shutdown while that order is about to lock. */
async function shutDownDuringOrder(shutdownTimeout: number) {
  const [arrived, finishing, mayLock] = [createDeferred(), createDeferred(), createDeferred()]

  @Controller()
  class Orders {
    constructor(readonly redlock: RedlockService) {}

    @Post()
    async place() {
      arrived.resolve()
      await mayLock.promise
      return this.redlock.withLock('lock:book', 5000, () => 'sold', { wait: 120_000 })
    }

    @OncePerTick('lock:job')
    async tick(): Promise<string | undefined> {
      return 'ran'
    }

    beforeApplicationShutdown() {
      setImmediate(finishing.resolve)
    }
  }

  const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false, shutdownTimeout })]
  const app = await NestFactory.create(moduleOf({ imports, controllers: [Orders] }), { logger: false })
  await app.listen(0, '127.0.0.1')
  const orders = app.get(Orders)
  const book = await orders.redlock.acquire('lock:book', 60_000)

  const response = fetch(await app.getUrl(), { method: 'POST', headers: { connection: 'close' } })
  await arrived.promise
  const closed = app.close()
  await finishing.promise
  return { orders, book, mayLock, response, closed }
}

test('a request that Nest is waiting for can lock during the shutdown, but no tick or term begins', async () => {
  const { orders, book, mayLock, response, closed } = await shutDownDuringOrder(120_000)
  assert.equal(await orders.tick(), undefined)
  await assert.rejects(
    orders.redlock.runAsLeader('lock:leader', 5000, () => {}),
    { code: 'ERR_REDLOCK_CLOSED' },
  )

  mayLock.resolve()
  await waitFor(() => orders.redlock.stats().waiting === 1)
  await book.release()
  assert.equal(await (await response).text(), 'sold')
  await closed
})

test('a request that still waits for its lock when shutdownTimeout has passed gets a 503', async () => {
  const { mayLock, response, closed } = await shutDownDuringOrder(50)
  mayLock.resolve()
  assert.equal((await response).status, 503)
  await closed
})
