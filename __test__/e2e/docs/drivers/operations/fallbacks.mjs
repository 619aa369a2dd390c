import assert from 'node:assert/strict'

export default {
  'app.module.ts': async ({ AppModule }, { require, startApp }) => {
    const app = await startApp(AppModule, { logger: false })
    const redlock = app.get(require('quorlock/nestjs').RedlockService)
    assert.equal(await redlock.withLock('lock:cache:home', 5000, (lock) => lock.degraded), true)
  },
}
