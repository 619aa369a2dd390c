// Uses each entry point of the installed package, and prints what came of it. runtime.test.js runs this in Bun and Deno.
// Its argument is the URL of a Postgres.

import 'reflect-metadata'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import { TerminusModule } from '@nestjs/terminus'
import pg from 'pg'
import client from 'prom-client'
import { Redlock } from 'quorlock'
import { observeWithProm } from 'quorlock/metrics'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { RedlockMetricsModule } from 'quorlock/nestjs/metrics'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { RedlockHealthIndicator } from 'quorlock/nestjs/terminus'
import { PostgresLockProvider } from 'quorlock/postgres'
import { TestRedlock } from 'quorlock/testing'

const holds = (locks) => locks.withLock('key', 60_000, (lock) => lock.isHeld)

const isCounted = (locks, register) =>
  locks.withLock('key', 60_000, async () => /^quorlock_locks_held\S* 1$/m.test(await register.metrics()))

const firstTick = Promise.withResolvers()

class Jobs {
  run() {
    firstTick.resolve(true)
  }
}
const descriptor = Object.getOwnPropertyDescriptor(Jobs.prototype, 'run')
DistributedCron(new Date(), { name: 'job', disabled: true })(Jobs.prototype, 'run', descriptor)
Object.defineProperty(Jobs.prototype, 'run', descriptor)

const [ownRegister, nestRegister] = [new client.Registry(), new client.Registry()]

class AppModule {}
Module({
  imports: [
    RedlockModule.forRoot({ nodes: 'memory:nest' }),
    RedlockMetricsModule.forRoot({ register: nestRegister }),
    ScheduleModule.forRoot(),
    TerminusModule,
  ],
  providers: [Jobs, RedlockHealthIndicator],
})(AppModule)

const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
const pool = new pg.Pool({ connectionString: process.argv[2] })
const postgres = new PostgresLockProvider({ pool, answerTimeout: 30_000 })
const redlock = new Redlock({ nodes: 'memory' })
const testRedlock = new TestRedlock()
observeWithProm({ redlock, register: ownRegister })
app.get(SchedulerRegistry).getCronJob('job').fireOnTick()

const works = {
  '.': await holds(redlock),
  './metrics': await isCounted(redlock, ownRegister),
  './nestjs': await holds(app.get(RedlockService)),
  './nestjs/metrics': await isCounted(app.get(RedlockService), nestRegister),
  './nestjs/schedule': await firstTick.promise,
  './nestjs/terminus': (await app.get(RedlockHealthIndicator).isHealthy('locks')).locks.status === 'up',
  './postgres': await holds(postgres),
  './testing': await holds(testRedlock),
}

for (const closable of [app, postgres, redlock, testRedlock]) await closable.close()
await pool.end()
console.log(JSON.stringify(works))
