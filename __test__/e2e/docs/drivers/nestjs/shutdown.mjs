// __test__/nestjs/app/database-shutdown.test.ts tests the same advice, and what happens without it, on every version
// of Nest.

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { waitFor } from '../../../../../testbed/wait.js'
import { PATIENT } from '../../../../helpers/timeouts.js'
import { assertSurvivesRestarts } from '../restart.mjs'

/** Starts `shutDown` while a lock is held, and runs `work` under that lock once `close()` has been called. */
async function finishDuringShutdown(redlock, shutDown, work) {
  const close = mock.method(redlock, 'close')
  let closed
  await redlock.withLock('lock:work', 5000, async (lock) => {
    closed = shutDown()
    await waitFor(() => close.mock.callCount() > 0)
    await work(close.mock.calls[0].arguments[0])
    assert.ok(lock.isHeld)
  })
  await closed
}

const getRedlock = (app, require) => app.get(require('quorlock/nestjs').RedlockService)

export default {
  'app.module.ts': async ({ AppModule }, { startApp, require }) => {
    const app = await startApp(AppModule)
    const redlock = getRedlock(app, require)
    await finishDuringShutdown(
      redlock,
      () => app.close(),
      async ({ timeout }) => {
        assert.equal(timeout, 8000)
        await assert.rejects(redlock.acquire('lock:other', 5000), { code: 'ERR_REDLOCK_CLOSED' })
      },
    )
  },

  'database.module.ts': async ({ Database, DatabaseModule }, { startApp, require }) => {
    const app = await startApp({ imports: [DatabaseModule] })
    const { pool } = app.get(Database)

    await pool.query('CREATE TABLE seats (id int)')
    await assertSurvivesRestarts({ require }, 'seats', async () => {
      const client = await pool.connect()
      try {
        await client.query('BEGIN; SELECT FROM seats; COMMIT')
      } catch (error) {
        await client.query('ROLLBACK')
        throw error
      } finally {
        client.release()
      }
    })

    await finishDuringShutdown(
      getRedlock(app, require),
      () => app.close(),
      () => pool.query('SELECT 1'),
    )
    assert.ok(pool.ended)
    mock.method(pool, 'end', () => {}) // run-sample.mjs closes the application again, and a pool can end only once
  },

  'shutdown.mjs': async ({ closeOnSigterm }, { require, nodes }) => {
    const redlock = new (require('quorlock').Redlock)({ nodes: nodes[0], ...PATIENT })
    const server = require('node:http').createServer().listen(0)
    const pool = new (require('pg').Pool)()
    const exit = mock.method(process, 'exit', () => {})
    closeOnSigterm({ server, redlock, pool })

    await finishDuringShutdown(
      redlock,
      () => process.emit('SIGTERM'),
      () => pool.query('SELECT 1'),
    )
    await waitFor(() => exit.mock.callCount() === 1)
    exit.mock.restore()
    assert.deepEqual([server.listening, pool.ended], [false, true])
  },
}
