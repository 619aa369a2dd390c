import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { PATIENT } from '../../../../helpers/timeouts.js'

export default {
  'src/app.module.ts': async ({ AppModule }, { startApp, load, require }) => {
    const { DigestService } = await load('./digest.service.js')
    // Every second instead of every ten, to keep the test short. `job.setTime()` would hide the job from @OncePerTick.
    Reflect.getOwnMetadata('SCHEDULE_CRON_OPTIONS', DigestService.prototype.sendDigest).cronTime = '* * * * * *'

    // A scheduled run is identified by the time of the next one, which is read once, when the job fires.
    const currentTick = new AsyncLocalStorage()
    const fired = []
    const runs = []
    for (let instance = 0; instance < 2; instance++) {
      const app = await startApp(AppModule)
      app.get(DigestService).logger = { log: () => runs.push(currentTick.getStore()) }
      const [job] = app.get(require('@nestjs/schedule').SchedulerRegistry).getCronJobs().values()
      const fire = job.fireOnTick.bind(job)
      job.fireOnTick = () => {
        const next = job.cronTime.sendAt()
        job.nextDate = () => next
        fired.push(next.toMillis())
        return currentTick.run(next.toMillis(), fire)
      }
    }

    const firedInBoth = (tick) => fired.indexOf(tick) !== fired.lastIndexOf(tick)
    while (new Set(runs.filter(firedInBoth)).size < 2) await sleep(10)
    const ticks = runs.filter(Boolean) // a job may have fired before it was watched
    assert.deepEqual(ticks, [...new Set(ticks)], 'no scheduled run happens twice')
  },

  'src/cleanup.service.ts': async ({ CleanupService }, { startApp, nodes, require }) => {
    const jobs = require('quorlock/nestjs').RedlockModule.forRoot({ name: 'jobs', nodes: nodes[1], ...PATIENT })
    const service = (await startApp({ imports: [jobs], providers: [CleanupService] })).get(CleanupService)

    const lines = []
    service.logger = { log: (line) => lines.push(line) }
    await service.deleteExpiredCarts()
    assert.deepEqual(lines, ['Deleting expired carts'])
  },

  'digest.mjs': async ({ scheduleDigest }) => {
    let runs = 0
    const [punctual, late] = [scheduleDigest(() => runs++), scheduleDigest(() => runs++)]

    await punctual.execute()
    await late.execute()
    assert.equal(runs, 1)
  },
}
