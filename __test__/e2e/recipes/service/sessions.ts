// Two applications that share their sessions, for session.test.js.

import 'reflect-metadata'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { type CanActivate, Controller, Get, Module, Query, Session, UseGuards, UseInterceptors } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { RedlockModule, RequestSignal } from 'quorlock/nestjs'
import { LockSession } from './lock-session.js'

const require = createRequire(import.meta.url)
const { library, hasBase64Ids, locks } = JSON.parse(process.argv[2] as string)
const session = require(library)

const store = new session.MemoryStore()
for (const method of ['set', 'compareAndSet']) {
  const write = store[method]?.bind(store)
  if (write) store[method] = (...given: unknown[]) => sleep(5).then(() => write(...given)) // as across a network
}

/** An id in base64 ends with `=`, which Express escapes in the cookie, and Fastify does not. */
const createId = hasBase64Ids ? () => randomBytes(32).toString('base64') : undefined

/** Writes to a new session before the interceptor runs, so a reload would lose the gift. */
const giveWelcomeGift: CanActivate = {
  canActivate(context) {
    context.switchToHttp().getRequest().session.items ??= ['gift']
    return true
  },
}

@Controller()
class Cart {
  @Get('add')
  @UseGuards(giveWelcomeGift)
  @UseInterceptors(LockSession)
  async add(@Session() cart: { items?: string[] }, @Query('item') item: string, @RequestSignal() end: AbortSignal) {
    cart.items = [...(cart.items ?? []), item]
    if (item.startsWith('fails')) throw new Error('after the change')
    if (!item.startsWith('leaves')) return
    process.send?.(item)
    await once(end, 'abort')
  }

  @Get('items')
  items(@Session() cart: { items: string[] }) {
    return cart.items
  }
}

async function open() {
  @Module({ imports: [RedlockModule.forRoot(locks)], controllers: [Cart] })
  class App {}
  const adapter = library === 'express-session' ? new ExpressAdapter() : new FastifyAdapter()
  const app = await NestFactory.create(App, adapter, { logger: false })
  const options = { store, secret: 'x'.repeat(32), saveUninitialized: false, cookie: { secure: false } }
  if (adapter instanceof FastifyAdapter) {
    adapter.register(require('@fastify/cookie'))
    adapter.register(session, { ...options, rolling: false, idGenerator: createId })
  } else app.use(session({ ...options, resave: false, genid: createId }))
  await app.listen(0, '127.0.0.1')
  app.getHttpServer().keepAliveTimeout = 0 // else it may close a connection just when the client uses it again
  return app.getUrl()
}

process.send?.([await open(), await open()])
