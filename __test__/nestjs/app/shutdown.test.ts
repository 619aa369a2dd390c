// The shutdown of an application: which calls it refuses, which locked functions may finish, and in which order modules end.

import { strict as assert } from 'node:assert'
import { once } from 'node:events'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Controller, Injectable, Post, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { Test } from '@nestjs/testing'
import type { Lock, Redlock } from 'quorlock'
import { getRedlockToken, RedlockModule, RedlockService, TryWithLock, WithLock } from 'quorlock/nestjs'
import {
  createDeferred,
  FailingStart,
  failureOf,
  memory,
  moduleOf,
  nest,
  ordersByInjection,
  PATIENT,
  Recorder,
  requireBesideNest,
  type Server,
  servers,
  start,
  waitFor,
  withTimeout,
} from './support.js'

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

test('the last hook of the shutdown lets a running locked function finish, but rejects waiting and new calls', async () => {
  const { app, redlock, worker } = await startApp({ shutdownTimeout: 120_000 })
  const { promise: finished, resolve: done } = createDeferred()
  const job = worker.work(finished)
  worker.jobs = [] // so that only RedlockModule waits for it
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

test('the holders of each Redlock instance get its whole shutdownTimeout, and the locks that outlast it are logged', async (t) => {
  const logger = new Recorder()
  const settings = { shutdownTimeout: 50, logger }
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
  assert.deepEqual(timeouts, { a: 50, b: 50, default: 4000 })
  const lost = logger.lines.filter((line) => line.includes('lost')).sort()
  const line = (name: string) =>
    `warn [Redlock:${name}] lost the lock "lock:${name}": it was not released before the timeout of close()`
  assert.deepEqual(lost, [line('a'), line('b')])
})

test('RedlockModule stays open during the shutdown of a global module that is imported after it (on Nest 10, before it)', async () => {
  const order = nest === 10 ? redlockLast : redlockFirst
  const { app } = await startApp({}, (redlock) => order(redlock, { module: workers(), global: true }))
  await app.close()
  assert.deepEqual(timeline, ['before', 'worker: redlock up'])
})

test('in the other order, RedlockModule closes before that module, unless Nest orders global modules by what they inject', async () => {
  const order = nest === 10 ? redlockFirst : redlockLast
  const { app } = await startApp({}, (redlock) => order(redlock, { module: workers(), global: true }))
  await app.close()
  assert.deepEqual(timeline, ['before', `worker: redlock ${ordersByInjection ? 'up' : 'closed'}`])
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

type Framework = 'Express' | 'Fastify' | 'Apollo'

/** Apollo drains the HTTP server in a hook of its own, before Nest does. Only the project for Nest 11 has it. */
const FRAMEWORKS: Framework[] = nest === 11 ? ['Express', 'Fastify', 'Apollo'] : ['Express', 'Fastify']

/** Starts a shop, and sends it an order, which locks the book once the test calls `mayLock`. */
async function startOrder(t: TestContext, server: Framework, options: object) {
  const [arrived, mayLock, begun] = [createDeferred(), createDeferred(), createDeferred()]

  @Controller()
  class Orders {
    constructor(readonly redlock: RedlockService) {}

    @Post()
    async place() {
      arrived.resolve()
      await mayLock.promise
      return this.redlock.withLock('lock:book', 5000, () => 'sold', { wait: 120_000 })
    }
  }

  const locks = RedlockModule.forRoot({ nodes: memory(), logger: false, ...options })
  const metadata = server === 'Apollo' ? withApollo(Orders) : { imports: [], controllers: [Orders] }
  const module = moduleOf({ ...metadata, imports: [locks, ...metadata.imports] })
  const adapter = server === 'Fastify' ? new FastifyAdapter() : new ExpressAdapter()
  const app = await NestFactory.create(module, adapter, { logger: ['error'], abortOnError: false })
  await app.listen(0, '127.0.0.1')

  const orders = app.get(Orders)
  await orders.redlock.connect({ timeout: 60_000 })
  // A term ends in the first hook of the shutdown.
  orders.redlock.runAsLeader('lock:leader', 5000, ({ signal }) => once(signal, 'abort')).then(begun.resolve)

  const url = `${await app.getUrl()}/${server === 'Apollo' ? 'graphql' : ''}`
  const headers = { connection: 'close', 'content-type': 'application/json' }
  const answer = fetch(url, { method: 'POST', headers, body: '{"query":"mutation { place }"}' }).then((r) => r.text())
  await arrived.promise

  let closed: Promise<void> | undefined
  t.after(() => closed)
  const beginShutdown = () => {
    closed = app.close()
    return begun.promise
  }
  return { orders, redlock: orders.redlock, answer, mayLock: mayLock.resolve, beginShutdown }
}

/** Makes the method `place` of this class a mutation. */
function withApollo(type: Type) {
  const { GraphQLModule, Mutation, Resolver } = requireBesideNest('@nestjs/graphql')
  Mutation('place')(type.prototype, 'place', Object.getOwnPropertyDescriptor(type.prototype, 'place'))
  Resolver()(type)

  const typeDefs = 'type Query { nothing: String } type Mutation { place: String }'
  const driver = requireBesideNest('@nestjs/apollo').ApolloDriver
  return { imports: [GraphQLModule.forRoot({ driver, typeDefs })], providers: [type] }
}

test('the log names the locks that are held while a request keeps the shutdown waiting beyond shutdownTimeout', async (t) => {
  const logger = new Recorder()
  const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, 'Express', { shutdownTimeout: 20, logger })
  const chat = await redlock.acquire('lock:chat', 60_000, { renew: true })
  await beginShutdown()

  try {
    const expected = new RegExp(`^warn .* outlasted shutdownTimeout .*"lock:chat" with id ${chat.id} for \\d+ s`)
    await waitFor(() => logger.lines.some((line) => expected.test(line)))
  } finally {
    mayLock()
    await answer
  }
})

for (const server of FRAMEWORKS) {
  test(`a request that ${server} still serves gets a free key, however long ago shutdownTimeout has passed`, async (t) => {
    const nodes = (await servers(t, 1)).map(({ url }) => url)
    const { answer, mayLock, beginShutdown } = await startOrder(t, server, { nodes, ...PATIENT, shutdownTimeout: 0 })
    await beginShutdown()
    await sleep(100)

    mayLock()
    assert.match(await answer, /sold/)
  })

  test(`a request that ${server} still serves gets its lock if the holder releases it within shutdownTimeout`, async (t) => {
    const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, server, { shutdownTimeout: 120_000 })
    const book = await redlock.acquire('lock:book', 60_000)
    await beginShutdown()

    mayLock()
    await waitFor(() => redlock.stats().waiting === 1)
    await book.release()
    assert.match(await answer, /sold/)
  })

  test(`a request on ${server} that was waiting before the shutdown is refused shutdownTimeout after its beginning`, async (t) => {
    const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, server, { shutdownTimeout: 100 })
    await redlock.acquire('lock:book', 60_000)
    mayLock()
    await sleep(200)

    const since = performance.now()
    await beginShutdown()
    assert.match(await answer, /ERR_REDLOCK_CLOSED/)
    assert.ok(performance.now() - since >= 90)
  })

  test(`a request on ${server} that begins to wait during the shutdown is refused shutdownTimeout later`, async (t) => {
    const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, server, { shutdownTimeout: 100 })
    await redlock.acquire('lock:book', 60_000)
    await beginShutdown()
    await sleep(200)

    const since = performance.now()
    mayLock()
    assert.match(await answer, /ERR_REDLOCK_CLOSED/)
    assert.ok(performance.now() - since >= 90)
  })

  test(`work outside requests gets the whole shutdownTimeout, however long ${server} has waited for a request`, async (t) => {
    const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, server, { shutdownTimeout: 100 })
    await beginShutdown()
    await sleep(200)

    const job = await redlock.acquire('lock:job', 60_000)
    const lostAt = once(job.signal, 'abort').then(() => performance.now())
    const since = performance.now()
    mayLock()
    await answer
    assert.ok((await lostAt) - since >= 90)
  })
}

test('work between two locks that Nest does not know of gets the second only if beforeApplicationShutdown awaits it', async (t) => {
  async function shutDownDuringPayment({ isAwaited }: { isAwaited: boolean }) {
    const paid = createDeferred()
    const orders = {
      beforeApplicationShutdown() {
        return isAwaited && sleep(100).then(() => Promise.all([paid.resolve(), order]))
      },
    }
    const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false })]
    const app = await start(t, { imports, providers: [{ provide: 'orders', useValue: orders }] })
    const redlock = app.get(RedlockService)
    const order: Promise<string> = paid.promise
      .then(() => redlock.withLock('lock:seat', 5000, () => 'freed'))
      .catch((error) => error.code)

    await app.close()
    paid.resolve()
    return order
  }

  assert.equal(await shutDownDuringPayment({ isAwaited: false }), 'ERR_REDLOCK_CLOSED')
  assert.equal(await shutDownDuringPayment({ isAwaited: true }), 'freed')
})

test('a request for a free key outlasts an outage during the shutdown', async (t) => {
  const [redis] = (await servers(t, 1)) as [Server]
  const options = { nodes: redis.url, ...PATIENT, shutdownTimeout: 20 }
  const { answer, mayLock, beginShutdown } = await startOrder(t, 'Express', options)
  await beginShutdown()

  redis.pause()
  mayLock()
  await sleep(1500) // longer than a round
  redis.resume()
  assert.match(await answer, /sold/)
})

test('no term begins while Nest waits for a request', async (t) => {
  const { redlock, answer, mayLock, beginShutdown } = await startOrder(t, 'Express', {})
  await beginShutdown()
  await sleep(0) // Nest's remaining hooks run in microtasks

  await assert.rejects(redlock.runAsLeader('lock:leader', 5000, assert.fail as () => void), {
    code: 'ERR_REDLOCK_CLOSED',
  })
  mayLock()
  await answer
})

for (const [store, options] of Object.entries({
  'the nodes': () => ({ nodes: memory() }),
  'a fallback': () => ({ nodes: 'redis://127.0.0.1:1', fallback: 'local' as const }),
})) {
  test(`waits for a holder on ${store} end after shutdownTimeout, even while another module is in its first hook`, async (t) => {
    let errors: Promise<{ code: string }[]> | undefined
    const slow = { provide: 'slow', useValue: { onModuleDestroy: () => errors } }
    const locks = RedlockModule.forRoot({ ...options(), logger: false, shutdownTimeout: 20 })
    const app = await start(t, { imports: [locks], providers: [slow] })
    const redlock = app.get(RedlockService)

    await redlock.acquire('lock:book', 60_000)
    const wait = { wait: 120_000 }
    const calls = [
      redlock.withLock('lock:book', 5000, () => {}, wait),
      redlock.tryWithLock('lock:book', 5000, () => {}, wait),
      redlock.acquire('lock:book', 5000, wait),
      redlock.tryAcquire('lock:book', 5000, wait),
    ]
    errors = Promise.all(calls.map(failureOf))
    await withTimeout(60_000, app.close())

    for (const { code } of await errors) assert.equal(code, 'ERR_REDLOCK_CLOSED')
  })
}
