// Two applications that share their sessions, for session.test.js.

import 'reflect-metadata'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { promisify } from 'node:util'
import {
  type CanActivate,
  Controller,
  type ExceptionFilter,
  Get,
  Module,
  Query,
  Res,
  Session,
  UseFilters,
  UseGuards,
  UseInterceptors,
} from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { RedisStore } from 'connect-redis'
import type { Lock } from 'quorlock'
import { currentLock, RedlockModule, RequestSignal } from 'quorlock/nestjs'
import { LockSession } from './lock-session.js'

const require = createRequire(import.meta.url)
const session = require('express-session')
const { createClient } = require('redis')
const { isFastify, hasBase64Ids, locks, storeUrl } = JSON.parse(process.argv[2] as string)

/** An id in base64 ends with `=`, which Express escapes in the cookie. */
const createId = hasBase64Ids ? () => randomBytes(32).toString('base64') : undefined

/** Writes to a new session before the interceptor runs, so a reload would lose the gift. */
const giveWelcomeGift: CanActivate = {
  canActivate(context) {
    context.switchToHttp().getRequest().session.items ??= ['gift']
    return true
  },
}

/** Changes the copy that was loaded before the lock, so Express wants to save it. */
const noteVisit: CanActivate = {
  canActivate(context) {
    context.switchToHttp().getRequest().session.lastSeen = Date.now()
    process.send?.('visiting')
    return true
  },
}

/** Answers with the error's message, after saving the session as a filter with flash messages would. */
const saveAndExplain: ExceptionFilter = {
  async catch(error: Error, host) {
    const { session } = host.switchToHttp().getRequest()
    if (!isFastify) {
      session.save()
      await promisify(session.save).call(session)
    }
    host.switchToHttp().getResponse().status(500).send(error.message)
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

  @Get('visit')
  @UseGuards(noteVisit)
  @UseInterceptors(LockSession)
  @UseFilters(saveAndExplain)
  visit() {}

  @Get('unguarded')
  @UseInterceptors(LockSession)
  @UseFilters(saveAndExplain)
  unguarded() {}

  /** Keeps its lock until the test sends a message. */
  @Get('logout')
  @UseInterceptors(LockSession)
  async logOut(@Session() cart: { destroy(done: () => void): void }) {
    process.send?.('logging out')
    await once(process, 'message')
    await promisify(cart.destroy).call(cart)
  }

  /** Goes on after the test has made it lose its lock, and has sent a message. */
  @Get('slow')
  @UseInterceptors(LockSession)
  async slow(@Session() cart: { items: string[] }) {
    const { signal } = currentLock() as Lock
    cart.items = ['late']
    process.send?.('working')
    await Promise.all([once(signal, 'abort'), once(process, 'message')])
  }

  /** Here, Express saves the session before the interceptor is back. */
  @Get('slow-with-own-response')
  @UseInterceptors(LockSession)
  async slowWithOwnResponse(@Session() cart: { items: string[] }, @Res() response: { end(): void }) {
    await this.slow(cart)
    response.end()
  }

  /** Answers at the test's message, which it may get before anything has told it of a loss. */
  @Get('paused')
  @UseInterceptors(LockSession)
  async paused(@Session() cart: { items: string[] }, @Res() response: { end(): void }) {
    cart.items = ['late']
    process.send?.('working')
    await once(process, 'message')
    response.end()
  }

  @Get('items')
  items(@Session() cart: { items: string[] }) {
    return cart.items
  }
}

async function open() {
  @Module({ imports: [RedlockModule.forRoot(locks)], controllers: [Cart] })
  class App {}
  const adapter = isFastify ? new FastifyAdapter() : new ExpressAdapter()
  const app = await NestFactory.create(App, adapter, { logger: false })
  const client = await createClient({ url: storeUrl }).connect()
  const store = new RedisStore({ client })
  const options = { store, secret: 'x'.repeat(32), resave: false, saveUninitialized: false, genid: createId }
  const cookie = { maxAge: 3_600_000 } // Express sends such a cookie again when the session has changed
  if (!isFastify) app.use(session({ ...options, cookie }))
  await app.listen(0, '127.0.0.1')
  app.getHttpServer().keepAliveTimeout = 0 // else it may close a connection just when the client uses it again
  return app.getUrl()
}

process.send?.([await open(), await open()])
