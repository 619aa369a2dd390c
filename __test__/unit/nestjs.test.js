'use strict'

// The module and the decorators of `quorlock/nestjs`, on the in-memory backend. system/nestjs.test.js runs an application
// on real servers, and __test__/nestjs has the full suite, for each version of Nest.

require('reflect-metadata')
const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Inject, Injectable, Module } = require('@nestjs/common')
const { NestFactory } = require('@nestjs/core')
const { LockContendedError, RedlockClosedError } = require('../..')
const { currentLock, RedlockModule, RedlockService, TryWithLock, WithLock } = require('../../dist/nestjs')
const { uniqueKey } = require('../helpers/quorlock')
const { sleep } = require('../../testbed/wait')

const TTL = 30_000

class OrdersService {
  stock = 3

  constructor(redlock) {
    this.redlock = redlock
  }

  /** Without the lock, all calls would read the same stock. */
  async buy(_key) {
    const { stock } = this
    await sleep(1)
    if (stock === 0) return 'sold out'
    this.stock = stock - 1
    return 'sold'
  }

  async rebuild(_key) {
    return currentLock().key
  }
}

/** Applies a method decorator as the code that TypeScript emits does. */
function decorate(name, decorator) {
  const { prototype } = OrdersService
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name)
  Object.defineProperty(prototype, name, Reflect.decorate([decorator], prototype, name, descriptor))
}

decorate(
  'buy',
  WithLock((key) => key, { ttl: TTL, wait: TTL }),
)
decorate(
  'rebuild',
  TryWithLock((key) => key, { ttl: TTL, wait: 0 }),
)
Inject(RedlockService)(OrdersService, undefined, 0)
Injectable()(OrdersService)

async function start(t, redlockModule = RedlockModule.forRoot({ nodes: 'memory' })) {
  class AppModule {}
  Module({ imports: [redlockModule], providers: [OrdersService] })(AppModule)
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  t.after(() => app.close())
  return { app, orders: app.get(OrdersService) }
}

test('@WithLock runs one call at a time, so nothing is oversold', async (t) => {
  const { orders } = await start(t)
  const key = uniqueKey()
  const results = await Promise.all(Array.from({ length: 5 }, () => orders.buy(key)))
  assert.deepEqual(results.toSorted(), ['sold', 'sold', 'sold', 'sold out', 'sold out'])
})

test('@TryWithLock skips the method while the injected RedlockService holds the lock', async (t) => {
  const { orders } = await start(t)
  const key = uniqueKey()
  const lock = await orders.redlock.acquire(key, TTL)
  assert.equal(await orders.rebuild(key), undefined)

  await lock.release()
  assert.equal(await orders.rebuild(key), key)
})

test('RedlockModule.forRootAsync() takes its options from a factory', async (t) => {
  const useFactory = async () => ({ nodes: 'memory', wait: 0 })
  const { orders } = await start(t, RedlockModule.forRootAsync({ useFactory }))
  await orders.redlock.withLock('async', TTL, () =>
    assert.rejects(orders.redlock.acquire('async', TTL), LockContendedError),
  )
})

test('closing the application closes its RedlockService', async (t) => {
  const { app, orders } = await start(t)
  await app.close()
  await assert.rejects(orders.redlock.acquire(uniqueKey(), TTL), RedlockClosedError)
})
