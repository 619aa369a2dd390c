import assert from 'node:assert/strict'
import { waitFor } from '../../../../../testbed/wait.js'

export default {
  'app.module.ts': async ({ AppModule }, { require, startApp }) => {
    const app = await startApp(AppModule, { logger: false })
    const redlock = app.get(require('quorlock/nestjs').RedlockService)
    assert.equal(await redlock.withLock('lock:cache:home', 5000, (lock) => lock.degraded), true)
  },

  'postgres-fallback.module.ts': async ({ LocksModule }, { require, startApp }) => {
    const { DATABASE_URL } = process.env
    process.env.DATABASE_URL = `${DATABASE_URL}_misspelled`
    await assert.rejects(startApp(LocksModule, { logger: false }), { code: 'ERR_QUORUM_UNAVAILABLE' })
    process.env.DATABASE_URL = DATABASE_URL

    const app = await startApp(LocksModule, { logger: false })
    const redlock = app.get(require('quorlock/nestjs').RedlockService)
    const db = new (require('pg').Pool)()
    const sql = "SELECT FROM pg_stat_activity WHERE application_name = 'shop-locks'"
    const countSessions = async () => (await db.query(sql)).rowCount

    // A holder keeps its lock through the shutdown, which then closes the pool.
    let closed
    await redlock.withLock('lock:order', 5000, async (lock) => {
      closed = app.close()
      await waitFor(() => redlock.tryWithLock('lock:other', 5000, () => false).catch(() => true))
      assert.deepEqual([lock.degraded, lock.isHeld, (await countSessions()) > 0], [true, true, true])
    })
    await closed
    await waitFor(async () => (await countSessions()) === 0)
    process.exit() // run-sample.mjs would close the application again, and a pool can end only once
  },
}
