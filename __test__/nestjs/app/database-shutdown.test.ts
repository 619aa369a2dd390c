// A hand-written database module ends its pool while locked work still needs it. As docs/nestjs/shutdown.md says, the
// order of the imports does not protect that work, but `await redlock.close()` before `pool.end()` does.

import { strict as assert } from 'node:assert'
import { after, before, describe, test } from 'node:test'
import { Injectable } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Pool } from 'pg'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { isRefusing, memory, moduleOf, nest, postgres, waitFor } from './support.js'

interface Setup {
  hook: 'onModuleDestroy' | 'onApplicationShutdown'
  closesLocksFirst: boolean
  isImportedFirst: boolean
}

describe('with a hand-written database module', () => {
  let server: Awaited<ReturnType<typeof postgres>>

  before(async () => {
    server = await postgres()
  })
  after(() => server.stop())

  /** Shuts an application down during locked work, and resolves with the outcome of that work's last query. */
  async function queryDuringShutdown({ hook, closesLocksFirst, isImportedFirst }: Setup): Promise<string> {
    const pool = new Pool(server.options)
    let hasHookStarted = false

    @Injectable()
    class Database {
      constructor(private readonly redlock: RedlockService) {}

      async [hook]() {
        hasHookStarted = true
        if (closesLocksFirst) await this.redlock.close({ timeout: 60_000 })
        await pool.end()
      }
    }

    const database = moduleOf({ providers: [Database] })
    const locks = RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 60_000 })
    const module = moduleOf({ imports: isImportedFirst ? [database, locks] : [locks, database] })
    const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
    const redlock = app.get(RedlockService)

    // Nest 10 shuts global modules down first, so there the last hook of the database comes after the work.
    const isHookLate = nest === 10 && hook === 'onApplicationShutdown'
    const lock = await redlock.acquire('lock:work', 60_000)
    const closed = app.close()
    await waitFor(() => (isHookLate ? isRefusing(redlock) : hasHookStarted), { what: 'the shutdown is under way' })

    const outcome = await pool.query('SELECT 1').then(
      () => 'succeeded',
      (error) => error.message,
    )
    assert.equal(await lock.release(), 'released')
    await closed
    assert.ok(pool.ended)
    return outcome
  }

  for (const hook of ['onModuleDestroy', 'onApplicationShutdown'] as const) {
    for (const isImportedFirst of [true, false]) {
      const subject = `the ${hook} hook of a module imported ${isImportedFirst ? 'before' : 'after'} RedlockModule`

      test(`locked work can still query during shutdown if ${subject} awaits redlock.close() before ending its pool`, async () => {
        assert.equal(await queryDuringShutdown({ hook, isImportedFirst, closesLocksFirst: true }), 'succeeded')
      })

      if (nest === 10 && hook === 'onApplicationShutdown') continue
      test(`locked work loses its database during shutdown if ${subject} ends its pool without awaiting redlock.close()`, async () => {
        const outcome = await queryDuringShutdown({ hook, isImportedFirst, closesLocksFirst: false })
        assert.match(outcome, /Cannot use a pool after calling end/)
      })
    }
  }
})
