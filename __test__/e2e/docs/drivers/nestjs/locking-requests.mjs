import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { get } from 'node:http'
import { mock } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor, withTimeout } from '../../../../../testbed/wait.js'
import { readAfterWait, serve } from '../requests.mjs'

/** What a client of the chat receives: a whole answer, and one that is cut off after its first word. */
const WHOLE_ANSWER = 'data: "Hello"\n\ndata: "world"\n\n'
const FAILED_ANSWER = 'data: "Hello"\n\nevent: error\ndata: "Failed"\n\n'

async function checkChat({ ChatController, model }, tools) {
  const { app, redlock, request } = await serve({ controllers: [ChatController] }, tools)
  const ask = (signal) => request('chats/07', 'POST', signal)
  const readAnswer = (response) => withTimeout(20_000, response.text(), 'the end of the answer')
  const generate = mock.method(model, 'generate').mock
  const logged = mock.method(app.get(ChatController).logger, 'error', () => {}).mock

  // A busy chat gets a 409.
  const busy = await redlock.withLock('lock:chat:7', 60_000, () => ask())
  assert.equal(busy.status, 409)
  assert.equal((await busy.json()).code, 'ERR_LOCK_CONTENDED')

  // From here on, the test decides when the timeout fires, and a slow machine cannot use up the sample's `wait`.
  let timeout
  mock.method(AbortSignal, 'timeout', (ms) => {
    timeout = { ms, controller: new AbortController() }
    return timeout.controller.signal
  })
  let call
  const withLock = redlock.withLock.bind(redlock)
  mock.method(redlock, 'withLock', (key, ttl, produce, options) => {
    const recordAndProduce = (lock) => {
      call = { lock, options }
      return produce(lock)
    }
    return withLock(key, ttl, recordAndProduce, { ...options, wait: 60_000 })
  })

  /** Starts an answer whose model says one word, awaits `pause(signal)`, and then says another. */
  async function startAnswer(pause, clientSignal) {
    generate.mockImplementationOnce(async function* (signal) {
      yield 'Hello'
      await pause(signal)
      yield 'world'
    })
    return ask(clientSignal)
  }

  // The answer stops with its lock, even if the model goes on.
  const nextWord = Promise.withResolvers()
  const overtaken = await startAnswer(() => nextWord.promise)
  await call.lock.release()
  nextWord.resolve()
  assert.equal(await readAnswer(overtaken), FAILED_ANSWER, 'nothing is sent without the lock')

  // A silent model is stopped by the end of the lock, and by the timeout.
  for (const stop of [() => call.lock.release(), () => timeout.controller.abort()]) {
    const silent = await startAnswer((signal) => sleep(600_000, undefined, { signal }))
    await stop()
    assert.equal(await readAnswer(silent), FAILED_ANSWER)
    await waitFor(() => redlock.stats().held === 0)
  }
  assert.equal(logged.callCount(), 3, 'each failure is logged')

  const { wait, maxHold } = call.options
  assert.ok(wait > 0 && wait <= 2000, 'a busy chat is refused after a short wait')
  assert.ok(maxHold > timeout.ms && maxHold < Infinity, 'a model that ignores its signal does not keep the chat')

  // A client leaves while it waits, and retries. Only the retry reaches the model.
  generate.resetCalls()
  const holder = await redlock.acquire('lock:chat:7', 60_000)
  const waiter = new AbortController()
  ask(waiter.signal).catch(() => {})
  await waitFor(() => redlock.stats().waiting === 1)
  waiter.abort()
  await waitFor(() => redlock.stats().waiting === 0)
  await holder.release()
  assert.equal(await readAnswer(await ask()), WHOLE_ANSWER)
  assert.equal(generate.callCount(), 1)

  // A client leaves while the model is silent, and retries. The retry waits until the model has cleaned up.
  const reader = new AbortController()
  const cleanUp = Promise.withResolvers()
  await startAnswer((signal) => once(signal, 'abort').then(() => cleanUp.promise), reader.signal)
  reader.abort()
  await waitFor(() => generate.calls.at(-1).arguments[0].aborted)
  const retry = ask()
  await waitFor(() => redlock.stats().waiting === 1)
  cleanUp.resolve()
  assert.equal(await readAnswer(await retry), WHOLE_ANSWER)
  assert.equal(logged.callCount(), 3, 'a client that leaves is no failure')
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

  'chat.controller.ts': checkChat,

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
