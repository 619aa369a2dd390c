// What the usual loggers make of lock errors and locks. The full explanation of an error that the application does not
// handle ends up in the log, and not with the client.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import { ConsoleLogger, Controller, Get } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Redlock } from 'quorlock'
import { memory, moduleOf, requireBesideNest } from './support.js'

const FULL_TEXT = /could not lock .{1,2}lock:account:4711.{1,2}: held by this process/

/** Returns a function that fails on a busy key. */
async function openBusyLock(t: TestContext) {
  const redlock = new Redlock({ nodes: memory() })
  t.after(() => redlock.close({ timeout: 0 }))
  const lock = await redlock.acquire('lock:account:4711', 60_000)
  return () => redlock.withLock(lock.key, 5000, () => {}, { wait: 0 })
}

test("Nest's logger prints the full explanation of a lock error that no filter handles", async (t) => {
  const fail = await openBusyLock(t)
  const lines: string[] = []

  /** Formats as Nest's own logger does, but keeps the lines. */
  class KeepingLogger extends ConsoleLogger {
    protected override printMessages(messages: unknown[]) {
      lines.push(...messages.map((message) => String(this.stringifyMessage(message, 'error'))))
    }
    protected override printStackTrace(stack: string) {
      lines.push(stack)
    }
  }

  @Controller()
  class Accounts {
    @Get()
    update() {
      return fail()
    }
  }

  const app = await NestFactory.create(moduleOf({ controllers: [Accounts] }), { logger: new KeepingLogger() })
  t.after(() => app.close())
  await app.listen(0, '127.0.0.1')

  assert.equal((await fetch(await app.getUrl())).status, 500)
  assert.match(lines.join('\n'), FULL_TEXT)
})

test('Fastify tells its client only that the key is busy, and logs the full explanation with pino', async (t) => {
  const lines: string[] = []
  const stream = { write: (line: string) => lines.push(line) }
  const fastify = requireBesideNest('fastify')({ logger: { stream } })
  t.after(() => fastify.close())
  fastify.get('/', await openBusyLock(t))

  const response = await fastify.inject('/')
  assert.equal(response.json().message, 'could not lock the key: held by another call of this process')
  assert.doesNotMatch(response.body, /4711/)
  assert.match(lines.join(''), FULL_TEXT)
})

test('pino logs a lock that has no fencing token', async (t) => {
  const redlock = new Redlock({ nodes: memory() })
  t.after(() => redlock.close())
  const lines: string[] = []
  const logger = requireBesideNest('pino')({}, { write: (line: string) => lines.push(line) })

  await redlock.withLock('lock:report', 5000, (lock) => logger.info({ lock }, 'locked'))
  assert.equal(JSON.parse(lines.join('')).msg, 'locked')
})
