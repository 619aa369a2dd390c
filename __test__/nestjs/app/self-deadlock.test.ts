// A locked method calls for its own key.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { Inject, Injectable } from '@nestjs/common'
import { RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { failureOf, memory, Recorder, start } from './support.js'

const ttl = 30_000

@Injectable()
class Orders {
  @Inject(RedlockService) redlock!: RedlockService

  @WithLock('lock:order', { ttl })
  async pay(next: () => unknown) {
    return next()
  }

  @WithLock('lock:customer', { ttl })
  async charge(next: () => unknown) {
    return next()
  }

  @WithLock(['lock:parcel', 'lock:order'], { ttl, wait: 1500 })
  async ship() {
    return 'shipped'
  }

  @WithLock('lock:order', { ttl })
  async archive() {
    return 'archived'
  }
}

async function startApp(t: TestContext, fallback?: 'local') {
  const logger = new Recorder()
  const app = await start(t, {
    imports: [RedlockModule.forRoot({ nodes: memory(), logger, fallback })],
    providers: [Orders],
  })
  return { orders: app.get(Orders), warnings: () => logger.lines.filter((line) => /has waited a second/.test(line)) }
}

test('a locked method that awaits another method with the same key gets a reentrant error, and one warning names both methods', async (t) => {
  const { orders, warnings } = await startApp(t)
  const error = await failureOf(orders.pay(() => orders.charge(() => orders.ship())))
  assert.deepEqual([error.code, error.reentrant], ['ERR_LOCK_CONTENDED', true])
  assert.match(error.detail, /Orders\.ship was called from within Orders\.pay, which holds it/)
  assert.equal(warnings().length, 1)
  assert.match(`${warnings()[0]}`, /Orders\.ship .* Orders\.pay/)
})

test('a locked method that calls withLock() for its own key gets a reentrant error, with or without a fallback', async (t) => {
  for (const fallback of [undefined, 'local'] as const) {
    const { orders } = await startApp(t, fallback)
    const inner = () => orders.redlock.withLock('lock:order', ttl, assert.fail as () => void, { wait: 10 })
    assert.equal((await failureOf(orders.pay(inner))).reentrant, true)
  }
})

test('a reader that asks for the write lock gets a reentrant error, and so does a writer that asks for the read lock', async (t) => {
  const { redlock } = (await startApp(t)).orders
  for (const shared of [true, false]) {
    const inner = () => redlock.withLock('lock:price', ttl, assert.fail as () => void, { shared: !shared, wait: 10 })
    assert.equal((await failureOf(redlock.withLock('lock:price', ttl, inner, { shared }))).reentrant, true)
  }
})

test('a semaphore that waits for itself looks like a busy one, with no reentrant mark and no warning', async (t) => {
  const { orders, warnings } = await startApp(t)
  const withPermit = (work: () => unknown) => orders.redlock.withLock('lock:api', ttl, work, { limit: 2, wait: 1500 })
  const error = await failureOf(withPermit(() => withPermit(() => withPermit(assert.fail as () => void))))
  assert.deepEqual([error.code, error.reentrant, warnings()], ['ERR_LOCK_CONTENDED', undefined, []])
})

test('a locked method may start another method with the same key without awaiting it, and that method runs afterwards', async (t) => {
  const { orders } = await startApp(t)
  const [later] = (await orders.pay(() => [orders.archive()])) as Promise<string>[]
  assert.equal(await later, 'archived')
})

test('waiting for a lock that another request holds is not reported as a self-deadlock', async (t) => {
  const { orders, warnings } = await startApp(t)
  const other = await orders.redlock.acquire('lock:order', ttl)
  const error = await failureOf(orders.charge(() => orders.ship()))
  assert.deepEqual([error.code, error.reentrant, warnings()], ['ERR_LOCK_CONTENDED', undefined, []])
  await other.release()
})
