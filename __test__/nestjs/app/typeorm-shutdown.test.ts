// An application shuts down while locked work still needs TypeORM's database. A paused worker waits for its job. Only
// RedlockModule waits for other locked functions. The order in which modules end is that of docs/nestjs/shutdown.md.

import { strict as assert } from 'node:assert'
import { after, before, describe, type TestContext, test } from 'node:test'
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq'
import { Global, Injectable, Module, type OnApplicationShutdown, type Provider } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { TypeOrmModule } from '@nestjs/typeorm'
import { type Job, Queue } from 'bullmq'
import { Pool } from 'pg'
import type { Lock } from 'quorlock'
import { currentLock, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { PostgresLockProvider } from 'quorlock/postgres'
import { DataSource } from 'typeorm'
import {
  createDeferred,
  freePort,
  isRefusing,
  memory,
  moduleOf,
  nest,
  ordersByInjection,
  PATIENT,
  postgres,
  servers,
  waitFor,
  withTimeout,
} from './support.js'

const QUEUE = 'orders'

let server: Awaited<ReturnType<typeof postgres>>

/** Locked work that writes when the test calls `finish`, and its outcome. */
@Injectable()
class Work {
  readonly #going = createDeferred()
  readonly finish = this.#going.resolve
  isRunning = false
  outcome: unknown

  constructor(private readonly db: DataSource) {}

  async run(lock: Lock | undefined) {
    this.isRunning = true
    await this.#going.promise
    const isWritten = await this.db.query('INSERT INTO orders VALUES (1)').then(
      () => true,
      () => false,
    )
    this.outcome = { isWritten, isHeld: lock?.isHeld, degraded: lock?.degraded }
  }
}

/** Pauses its worker first, as in the recipe. */
@Processor(QUEUE)
class Orders extends WorkerHost {
  constructor(private readonly work: Work) {
    super()
  }

  @WithLock('lock:order', { ttl: 5000 })
  async process(_job: Job) {
    await this.work.run(currentLock())
  }

  async onModuleDestroy() {
    await this.worker.pause()
  }
}

/** Global, and imported before RedlockModule: on Nest 11 and 12 it ends after it. */
@Injectable()
class FallbackLocks implements OnApplicationShutdown {
  readonly pool = new Pool({ ...server.options, max: 4 })
  readonly provider = new PostgresLockProvider({ pool: this.pool })

  async onApplicationShutdown() {
    await this.provider.close({ timeout: 20 })
    await this.pool.end()
  }
}

@Global()
@Module({ providers: [FallbackLocks], exports: [FallbackLocks] })
class FallbackModule {}

/** Ends right before RedlockModule, on Nest 11 and 12. */
@Injectable()
class Last {
  hasEnded = false

  onApplicationShutdown() {
    this.hasEnded = true
  }
}

@Global()
@Module({ providers: [Last] })
class LastModule {}

/** Global, and needs the locks. */
@Global()
@Module({ providers: [{ provide: 'tokens', useFactory: (redlock) => ({ redlock }), inject: [RedlockService] }] })
class AuthModule {}

const database = () => {
  const { user: username, ...options } = server.options
  return TypeOrmModule.forRoot({ type: 'postgres', username, ...options })
}

/** An application with a queue, and with locks of the nodes or the fallback. */
async function startApp(t: TestContext, layer: 'nodes' | 'fallback', providers: Provider[], shutdownTimeout = 20_000) {
  const redis = await servers(t)
  const [{ port }] = redis as [(typeof redis)[0]]
  const nodes = layer === 'nodes' ? redis.map(({ url }) => url) : `redis://127.0.0.1:${await freePort()}`
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null }
  const queue = new Queue(QUEUE, { connection })
  const locks = RedlockModule.forRootAsync({
    inject: [FallbackLocks],
    useFactory: ({ provider }: FallbackLocks) => ({
      ...PATIENT,
      ...{ nodes, fallback: provider, logger: false, shutdownTimeout },
    }),
  })
  const queues = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: QUEUE })]
  const ordered =
    nest === 10 ? [moduleOf({ imports: [locks] }), database(), FallbackModule] : [database(), FallbackModule, locks]
  const imports = [...ordered, LastModule, AuthModule, ...queues]
  const module = moduleOf({ imports, providers: [Work, ...providers] })
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
  let closing: Promise<void> | undefined
  const close = () => {
    closing ??= app.close()
    return closing
  }
  t.after(async () => {
    await queue.close()
    await close()
  })
  const redlock = app.get(RedlockService, { strict: false })
  // Otherwise a slow handshake would send the first call to the fallback.
  if (layer === 'nodes') await redlock.connect({ timeout: 60_000 })
  return { app, queue, close, work: app.get(Work), redlock }
}

describe('with TypeORM, BullMQ and a fallback', () => {
  before(async () => {
    server = await postgres()
    const pool = new Pool(server.options)
    await pool.query('CREATE TABLE orders (id int)')
    await pool.end()
  })
  after(() => server.stop())

  test('a running BullMQ job keeps its lock and its TypeORM connection during shutdown if its worker is paused first', async (t) => {
    for (const layer of ['nodes', 'fallback'] as const) {
      const { app, queue, close, work } = await startApp(t, layer, [Orders])
      await queue.add('order', {})
      await waitFor(() => work.isRunning, { what: 'the job is at work' })
      const closing = close()
      await waitFor(() => app.get(Orders).worker.isPaused(), { what: 'the shutdown has begun' })
      work.finish()
      await withTimeout(20_000, closing)
      assert.deepEqual(work.outcome, { isWritten: true, isHeld: true, degraded: layer === 'fallback' })
      assert.deepEqual(await queue.getJobCounts('completed', 'failed'), { completed: 1, failed: 0 })
    }
  })

  test('a withLock() callback keeps its lock and its TypeORM connection during shutdown', async (t) => {
    for (const layer of ['nodes', 'fallback'] as const) {
      const { app, close, work, redlock } = await startApp(t, layer, [])
      const lockedCall = redlock.withLock('lock:section', 5000, (lock) => work.run(lock))
      await waitFor(() => work.isRunning, { what: 'the callback is running' })
      const closing = close()
      const last = app.get(Last, { strict: false })
      await waitFor(() => (nest === 10 ? isRefusing(redlock) : last.hasEnded), { what: 'RedlockModule waits' })
      work.finish()
      await withTimeout(20_000, closing)
      await lockedCall
      assert.deepEqual(work.outcome, { isWritten: true, isHeld: true, degraded: layer === 'fallback' })
    }
  })

  test('a global module that needs the locks and comes first makes TypeORM close under a holder, if Nest orders by injection', async () => {
    const locks = RedlockModule.forRoot({ nodes: memory(), logger: false, shutdownTimeout: 60_000 })
    const ordered = nest === 10 ? [moduleOf({ imports: [locks] }), database()] : [database(), locks]
    const module = moduleOf({ imports: [AuthModule, ...ordered], providers: [Work] })
    const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
    const [work, redlock] = [app.get(Work), app.get(RedlockService, { strict: false })]

    const lockedCall = redlock.withLock('lock:section', 5000, (lock) => work.run(lock))
    await waitFor(() => work.isRunning, { what: 'the callback is running' })
    const closing = app.close()
    await waitFor(() => isRefusing(redlock), { what: 'RedlockModule waits' })
    work.finish()
    await withTimeout(20_000, Promise.all([closing, lockedCall]))
    assert.deepEqual(work.outcome, { isWritten: !ordersByInjection, isHeld: true, degraded: false })
  })

  test('with a shutdownTimeout of 0, the Postgres fallback still grants a free key, and ends the wait for a held one', async (t) => {
    const outcomes: string[] = []
    const lockInHook = (redlock: RedlockService) => ({
      async onModuleDestroy() {
        for (const key of ['lock:free', 'lock:held']) {
          outcomes.push(await redlock.withLock(key, 5000, () => 'granted', { wait: 120_000 }).catch(({ code }) => code))
        }
      },
    })
    const provider = { provide: 'hook', useFactory: lockInHook, inject: [RedlockService] }
    const { close, redlock } = await startApp(t, 'fallback', [provider], 0)

    const held = await redlock.acquire('lock:held', 60_000)
    const closing = close()
    await waitFor(() => outcomes.length === 2, { what: 'the hook has ended' })
    await held.release()
    await withTimeout(20_000, closing)
    assert.deepEqual(outcomes, ['granted', 'ERR_REDLOCK_CLOSED'])
  })

  test('a callback that never finishes loses its Postgres fallback lock one TTL after shutdownTimeout, so the application can close', async (t) => {
    const { close, work, redlock } = await startApp(t, 'fallback', [], 20)
    const lockedCall = redlock.withLock('lock:section', 2000, (lock) => work.run(lock))
    await waitFor(() => work.isRunning, { what: 'the callback is running' })
    await withTimeout(20_000, close())
    work.finish()
    await lockedCall.catch(() => {})
    assert.deepEqual(work.outcome, { isWritten: false, isHeld: false, degraded: true })
  })
})
