import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { get } from 'node:http'
import { createRequire } from 'node:module'
import { mock } from 'node:test'

const { waitFor } = createRequire(import.meta.url)('../../../../../testbed/wait')

async function serve(module, { startApp, require }) {
  const app = await startApp(module, { listen: true })
  const redlock = app.get(require('quorlock/nestjs').RedlockService)
  await redlock.connect()
  const url = await app.getUrl()
  return { app, redlock, request: (path, method = 'POST') => fetch(`${url}/${path}`, { method }) }
}

/** Asserts that a request waits while its key is held, and releases the key afterwards. Resolves with its body. */
async function readAfterWait(redlock, key, send) {
  const lock = await redlock.acquire(key, 60_000)
  const response = send()
  await waitFor(() => redlock.stats().waiting === 1)
  await lock.release()
  const body = await (await response).text()
  await waitFor(() => redlock.stats().held === 0)
  return body
}

export default {
  'cards.controller.ts': async ({ CardsController }, tools) => {
    const { redlock, request } = await serve({ controllers: [CardsController] }, tools)
    const redeem = async (id) => (await request(`cards/${id}/redeem`)).text()
    assert.deepEqual((await Promise.all([redeem('1'), redeem('01')])).sort(), ['already redeemed', 'redeemed'])

    const busy = await redlock.withLock('lock:card:2', 60_000, () => request('cards/02/redeem'))
    assert.equal(busy.headers.get('retry-after'), '1')
    assert.deepEqual(await busy.json(), {
      statusCode: 409,
      error: 'Conflict',
      message: 'This is busy. Please try again in a moment.',
      code: 'ERR_LOCK_CONTENDED',
    })
  },

  'cards.service.ts': async ({ Card, CardsService }, { startApp, require }) => {
    const { EntityManager, EntitySchema, RequestContext } = require('@mikro-orm/core')
    const id = { type: 'number', primary: true }
    const Account = new EntitySchema({ name: 'Account', properties: { id, balance: { type: 'number' } } })
    const account = { kind: 'm:1', entity: () => Account }
    const usedBy = { type: 'string', nullable: true }
    const cards = new EntitySchema({ class: Card, properties: { id, account, usedBy } })
    const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: dbName } = process.env
    const options = { entities: [Account, cards], host, port, user, dbName }
    const { em, schema } = await require('@mikro-orm/postgresql').MikroORM.init(options)
    await schema.create()
    await em.fork().insert(Card, { id: 1, account: await em.fork().insert(Account, { balance: 0 }) })

    const app = await startApp({ providers: [{ provide: EntityManager, useValue: em }, CardsService] })
    const loadCard = (manager) => manager.findOneOrFail(Card, 1, { populate: ['account'] })
    const inRequest = (work) => RequestContext.create(em, work)

    // Another request gets its turn between this one's guard and its lock.
    await inRequest(async () => {
      await loadCard(em)
      await inRequest(() => app.get(CardsService).topUp(1, 10))
      await app.get(CardsService).topUp(1, 5)
    })
    assert.equal((await loadCard(em.fork())).account.balance, 15)

    // A change that is flushed before the call is kept, and a later flush does not undo another request's top-up.
    await inRequest(async () => {
      const card = await loadCard(em)
      card.usedBy = 'ann'
      await em.flush()
      await app.get(CardsService).topUp(1, 5)
      await inRequest(() => app.get(CardsService).topUp(1, 10))
      await em.flush()
    })
    const saved = await loadCard(em.fork())
    assert.deepEqual([saved.usedBy, saved.account.balance], ['ann', 30])
  },

  'orders.controller.ts': async ({ OrdersController }, tools) => {
    const { redlock, request } = await serve({ controllers: [OrdersController] }, tools)
    assert.match(await readAfterWait(redlock, 'lock:orders', () => request('orders')), /sold/)
  },

  'carts.controller.ts': async ({ CartsController }, tools) => {
    const { redlock, request } = await serve({ controllers: [CartsController] }, tools)
    const cleanUp = async () => (await request('carts/cleanup')).text()
    assert.equal(await redlock.withLock('lock:carts:cleanup', 60_000, cleanUp), 'already running')
    assert.equal(await cleanUp(), 'deleted')
  },

  'filters.ts': async ({ addLockFilter }, { require, load }) => {
    const { Catch, Module } = require('@nestjs/common')
    const { APP_FILTER, NestFactory } = require('@nestjs/core')
    const { CardsController } = await load('./cards.controller.js')

    class CatchAll {
      catch(error, host) {
        host.switchToHttp().getResponse().status(500).send(error.message)
      }
    }
    Catch()(CatchAll)
    class AppModule {}
    const imports = [require('quorlock/nestjs').RedlockModule.forRoot({ nodes: 'redis://127.0.0.1:1', logger: false })]
    const providers = [{ provide: APP_FILTER, useClass: CatchAll }]
    Module({ imports, providers, controllers: [CardsController] })(AppModule)

    const redeemInOutage = async (prepare) => {
      const app = await NestFactory.create(AppModule, { logger: false })
      prepare(app)
      await app.listen(0, '127.0.0.1')
      const response = await fetch(`${await app.getUrl()}/cards/1/redeem`, { method: 'POST' })
      const outcome = { status: response.status, revealsKey: (await response.text()).includes('lock:card') }
      await app.close()
      return outcome
    }

    const reported = []
    const withSample = (app) => addLockFilter(app, ({ code }) => reported.push(code))
    assert.deepEqual(await redeemInOutage(() => {}), { status: 500, revealsKey: false })
    assert.deepEqual(await redeemInOutage(withSample), { status: 503, revealsKey: false })
    assert.deepEqual(reported, ['ERR_QUORUM_UNAVAILABLE'])
  },

  'app.module.ts': async ({ AppModule }, tools) => {
    const { redlock, request } = await serve(AppModule, tools)
    await redlock.close()
    const { status, headers } = await request('cards/1/redeem')
    assert.deepEqual([status, headers.get('x-error-code')], [503, 'ERR_REDLOCK_CLOSED'])
    assert.equal((await request('unknown')).status, 404, 'the subclass leaves other errors alone')
  },

  'chat.controller.ts': async ({ ChatController }, tools) => {
    const { redlock, request } = await serve({ controllers: [ChatController] }, tools)
    const events = await readAfterWait(redlock, 'lock:chat:7', () => request('chats/07', 'GET'))
    assert.match(events, /data: Hello\n.*data: world\n/s)
  },

  'export.controller.ts': async ({ ExportController }, tools) => {
    const { app, redlock, request } = await serve({ controllers: [ExportController] }, tools)
    assert.equal(await readAfterWait(redlock, 'lock:export', () => request('export', 'GET')), 'id,total\n1,25\n')

    // A client leaves while its request waits. The request still gets its turn, and must pass the key on.
    const holder = await redlock.acquire('lock:export', 60_000)
    const client = get(`${await app.getUrl()}/export`).on('error', () => {})
    const [, response] = await once(app.getHttpServer(), 'request')
    await waitFor(() => redlock.stats().waiting === 1)
    client.destroy()
    await once(response, 'close')
    await holder.release()
    await redlock.withLock('lock:export', 60_000, () => {}, { wait: 20_000 })

    // Depending on its version, Nest neither reads nor destroys the result of a request that was given up.
    const unread = await app.get(ExportController).download()
    assert.equal(await redlock.isLocked('lock:export'), false, 'a result that nobody reads does not keep the key')
    assert.equal(unread.getHeaders().length, 'id,total\n1,25\n'.length, 'all rows were read under the lock')
  },

  'lock-cart.interceptor.ts': async ({ LockCart }, tools) => {
    const { Controller, Post, UseInterceptors } = tools.require('@nestjs/common')
    class Carts {
      add() {
        return redlock.heldLocks().map(({ key }) => key)
      }
    }
    Post([':id', 'renamed/:cartId'])(Carts.prototype, 'add', Object.getOwnPropertyDescriptor(Carts.prototype, 'add'))
    UseInterceptors(LockCart)(Carts)
    Controller('carts')(Carts)
    const { redlock, request } = await serve({ controllers: [Carts] }, tools)

    // The request waits for other code that locks the same cart, also if the id is too large for a `number`.
    for (const [text, key] of [
      ['7', 'lock:cart:7'],
      ['07', 'lock:cart:7'],
      ['9007199254740993', 'lock:cart:9007199254740993'],
      ['18446744073709551615', 'lock:cart:18446744073709551615'],
    ]) {
      assert.deepEqual(JSON.parse(await readAfterWait(redlock, key, () => request(`carts/${text}`))), [key])
    }

    // A handler could read each of these as another cart than the key names.
    const withLock = mock.method(redlock, 'withLock').mock
    for (const path of [randomUUID(), 'renamed/7', '7abc', '7.5', '1e1', '0x7', '%20']) {
      assert.equal((await request(`carts/${path}`)).status, 400, path)
    }
    assert.equal((await request(`carts/${'7'.repeat(600)}`)).status, 400, 'an id that is too long for a key')
    assert.equal(withLock.callCount(), 0, 'a refused request takes no lock')
  },
}
