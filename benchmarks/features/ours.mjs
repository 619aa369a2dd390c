// The interfaces through which users call quorlock. Each loads its own code, so that a process has only what it measures.

import { loadDropIn } from '../../testbed/peers.js'
import { TTL_MS } from './features.mjs'
import { createRedlock, getPool, lockAsInRedlock4 } from './others.mjs'

/**
 * @typedef {import('./features.mjs').Setup} Setup
 * @typedef {import('./features.mjs').Call} Call
 * @typedef {import('./features.mjs').Interface} Interface
 */

/** @type {Record<string, Interface>} */
export const OUR_INTERFACES = {
  withLock: onProvider((provider, options) => (key, held) => provider.withLock(key, TTL_MS, held, options)),
  tryWithLock: onProvider((provider, options) => (key, held) => provider.tryWithLock(key, TTL_MS, held, options)),

  acquire: onProvider((provider, options) => async (key, held) => {
    await using lock = await provider.acquire(key, TTL_MS, options)
    await held(lock)
  }),

  tryAcquire: onProvider((provider, options) => async (key, held) => {
    await using lock = await provider.tryAcquire(key, TTL_MS, options)
    if (lock !== null) await held(lock)
  }),

  createLock: onProvider((provider, options) => async (key, held) => {
    await using lock = provider.createLock(key, { ...options, ttl: TTL_MS })
    if (await lock.tryAcquire()) await held(lock)
  }),

  ticket: onProvider((provider) => async (key, held) => {
    const ticket = await provider.withLock(key, TTL_MS, (lock) => lock.transfer(TTL_MS))
    await provider.withLock(key, TTL_MS, held, { ticket })
  }),

  batch: onProvider((provider, options) => {
    // The work is done once for the whole batch, which is the point of batching.
    const serveAll = async (items, lock) => {
      await items[0].held(lock)
      return items
    }
    const serve = provider.batch(({ key }) => key, TTL_MS, serveAll, options)
    return (key, held) => serve({ key, held })
  }),

  async RedlockService(setup) {
    const { service } = await startApplication(setup, [])
    const options = getCallOptions(setup)
    return (key, held) => service.withLock(key, TTL_MS, (lock) => held(checkSignal(lock)), options)
  },

  '@WithLock': (setup) => openDecorator('WithLock', setup),
  '@TryWithLock': (setup) => openDecorator('TryWithLock', setup),

  'drop-in lock': (setup) => lockAsInRedlock4(loadDropIn(), setup),

  async 'drop-in using'(setup) {
    const redlock = await createRedlock(loadDropIn(), setup)
    return (key, held) => redlock.using([key].flat(), TTL_MS, (_signal, { lock }) => held(lock))
  },
}

/** @type {(setup: Setup) => object} */
const getInstanceOptions = ({ store, nodes, fencing }) => ({ nodes: store === 'memory' ? 'memory' : nodes, fencing })

/** @type {(setup: Setup) => object | undefined} A plain call has no options, as in a user's code. */
function getCallOptions({ shared, limit }) {
  if (shared) return { shared }
  if (limit) return { limit }
}

/**
 * The README's code reads the signal, which is only created then.
 * @type {(lock: object) => object}
 */
function checkSignal(lock) {
  lock.signal.throwIfAborted()
  return lock
}

/** @type {(createCall: (provider: object, options?: object) => Call) => Interface} */
function onProvider(createCall) {
  return async (setup) => createCall(await openProvider(setup), getCallOptions(setup))
}

/** @type {(setup: Setup) => Promise<object>} */
async function openProvider(setup) {
  if (setup.store === 'postgres') {
    const { PostgresLockProvider } = await import('../../dist/postgres/index.js')
    return new PostgresLockProvider({ pool: getPool(setup.postgresUrl) })
  }

  const { FallbackLock, Redlock } = await import('../../index.js')
  const redlock = new Redlock(getInstanceOptions(setup))
  await redlock.connect()
  await setup.observe?.(redlock)
  return setup.fallback ? new FallbackLock(redlock, setup.fallback) : redlock
}

/** @type {(name: 'WithLock' | 'TryWithLock', setup: Setup) => Promise<Call>} */
async function openDecorator(name, setup) {
  await import('reflect-metadata')
  const { [name]: Decorator, currentLock } = await import('../../dist/nestjs/index.js')

  class OrdersService {
    async place(_key, held) {
      await held(checkSignal(currentLock()))
    }
  }

  // JavaScript has no syntax for this decorator, so we apply it as TypeScript would.
  const { prototype } = OrdersService
  const decorator = Decorator((key) => key, { ...getCallOptions(setup), ttl: TTL_MS })
  const method = Object.getOwnPropertyDescriptor(prototype, 'place')
  Object.defineProperty(prototype, 'place', Reflect.decorate([decorator], prototype, 'place', method))

  const { app } = await startApplication(setup, [OrdersService])
  const orders = app.get(OrdersService)
  return (key, held) => orders.place(key, held)
}

/** @type {(setup: Setup, providers: Function[]) => Promise<{ app: object, service: object }>} */
async function startApplication(setup, providers) {
  const { Module } = await import('@nestjs/common')
  const { NestFactory } = await import('@nestjs/core')
  const { RedlockModule, RedlockService } = await import('../../dist/nestjs/index.js')

  class AppModule {}
  const locks = RedlockModule.forRoot({ ...getInstanceOptions(setup), fallback: setup.fallback })
  Module({ imports: [locks], providers })(AppModule)
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] })

  const service = app.get(RedlockService)
  await service.connect()
  await setup.observe?.(service)
  return { app, service }
}
