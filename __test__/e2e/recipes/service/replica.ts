// A replica of a service that has the recipes of jobs.test.js. It serves several sandboxes, which share nothing:
// each has an application, a schema in Postgres and a prefix for its locks.
//
// `POST /token` calls the recipe `token` with the values in the body. With the header `stop-after: 2`, the call stops
// right after its second effect on anything outside of this process. Then the test kills the process, or freezes it and tells it to
// go on later.

import 'reflect-metadata'
import { AsyncLocalStorage } from 'node:async_hooks'
import { Body, Controller, Headers, Module, Param, Post, type Type } from '@nestjs/common'
import { ModuleRef, NestFactory } from '@nestjs/core'
import { RedlockModule } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { PartnerService } from './partner.service.js'
import { OAuthClient, RotatingTokens } from './rotating-token.js'
import { type Outside, ThrottledPartner } from './throttled-partner.js'
import { Partner, Tokens } from './token.js'

const { locks, postgres, outside, sandboxes } = JSON.parse(process.argv[2] as string)

process.setMaxListeners(0) // for each call that has stopped

const calls = new AsyncLocalStorage<{ effects: number; stopAfter: number }>()

async function countEffect() {
  const call = calls.getStore()
  if (!call) return
  call.effects += 1
  if (call.effects !== call.stopAfter) return
  process.send?.('stopped')
  await new Promise((resolve) => process.once('message', resolve))
}

async function openDatabase(sandbox: string) {
  // A call that has stopped keeps its connection.
  const extra = { options: `-c search_path=${sandbox},public`, max: 20, idleTimeoutMillis: 1000 }
  const db = await new DataSource({ type: 'postgres', ...postgres, extra }).initialize()
  const create = db.createQueryRunner.bind(db)
  db.createQueryRunner = (mode) => {
    const runner = create(mode)
    const query = runner.query.bind(runner)
    runner.query = async (sql: string, ...rest: []) => {
      const result = await query(sql, ...rest)
      if (!/^(SELECT|START|SET)/.test(sql)) await countEffect()
      return result
    }
    return runner
  }
  return db
}

const outsideOf = (sandbox: string): Outside => {
  return async (name, body) => {
    const response = await fetch(`${outside}/${sandbox}/${name}`, { method: 'POST', body: JSON.stringify(body) })
    const answer = await response.json()
    await countEffect()
    if (!response.ok) throw new Error(String(answer))
    return answer
  }
}

const services: Type[] = [ThrottledPartner, RotatingTokens, Tokens]

@Controller()
class Calls {
  constructor(private readonly module: ModuleRef) {}

  @Post(':name')
  async call(@Param('name') name: string, @Body() body: object, @Headers('stop-after') stopAfter?: string) {
    const type = services.find(({ prototype }) => name in prototype) as Type
    const call = { effects: 0, stopAfter: Number(stopAfter) }
    const result = await calls.run(call, async () => {
      // A batch runs in the async context that created it, so a call whose effects count needs a service of its own.
      const service = stopAfter === undefined ? this.module.get(type) : await this.module.create(type)
      return service[name](...Object.values(body))
    })
    return { result, effects: call.effects }
  }
}

async function open(sandbox: string) {
  const ask = outsideOf(sandbox)
  const profile = (customer: string, token: string) => ask('profile', { customer, token })
  class App {}
  Module({
    imports: [RedlockModule.forRoot({ ...locks, keyPrefix: `${sandbox}:`, logger: false })],
    controllers: [Calls],
    providers: [
      ...services,
      PartnerService,
      { provide: Partner, useValue: { newToken: () => ask('newToken', {}), profile } },
      { provide: OAuthClient, useValue: { refresh: (token: string) => ask('rotate', { token }) } },
      { provide: DataSource, useValue: await openDatabase(sandbox) },
      { provide: 'outside', useValue: ask },
    ],
  })(App)
  const app = await NestFactory.create(App, { logger: false, abortOnError: false })
  await app.listen(0, '127.0.0.1')
  app.getHttpServer().keepAliveTimeout = 0 // else it may close a connection just when the client uses it again
  return [sandbox, await app.getUrl()]
}

process.send?.(Object.fromEntries(await Promise.all(sandboxes.map(open))))
