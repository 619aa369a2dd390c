import assert from 'node:assert/strict'
import { PATIENT } from '../../../../helpers/timeouts.js'

export default {
  'app.module.ts': async ({ AppModule }, { nodes, require, startApp }) => {
    const app = await startApp(AppModule)
    const { Redlock } = require('quorlock')
    const withoutPrefix = new Redlock({ nodes, ...PATIENT })
    await withoutPrefix.connect()

    await app.get(require('quorlock/nestjs').RedlockService).withLock('lock:report', 60_000, async () => {
      const found = await withoutPrefix.inspectLock('{locks}:lock:report')
      assert.ok(found.some(({ isHeld }) => isHeld))
    })
  },
}
