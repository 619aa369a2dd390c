// Two applications that share their sessions, for session.test.js.

import 'reflect-metadata'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { Controller, Get, Module, Query, Session, UseInterceptors } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { RedlockModule, RequestSignal } from 'quorlock/nestjs'
import { LockSession } from './lock-session.js'

const require = createRequire(import.meta.url)
const session = require('express-session')
const [platform, locks] = process.argv.slice(2)

const store = new session.MemoryStore()
const set = store.set.bind(store)
store.set = (...given: unknown[]) => sleep(5).then(() => set(...given)) // as across a network

@Controller()
class Cart {
  @Get('add')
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
  @Module({ imports: [RedlockModule.forRoot(JSON.parse(locks as string))], controllers: [Cart] })
  class App {}
  const adapter = platform === 'Express' ? new ExpressAdapter() : new FastifyAdapter()
  const app = await NestFactory.create(App, adapter, { logger: false })
  const options = { store, secret: 'x'.repeat(32), saveUninitialized: false, cookie: { secure: false } }
  if (adapter instanceof FastifyAdapter) {
    adapter.register(require('@fastify/cookie'))
    adapter.register(require('@fastify/session'), { ...options, rolling: false })
  } else app.use(session({ ...options, resave: false }))
  await app.listen(0, '127.0.0.1')
  app.getHttpServer().keepAliveTimeout = 0 // else it may close a connection just when the client uses it again
  return app.getUrl()
}

process.send?.([await open(), await open()])
