import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { waitFor, withTimeout } from '../../../../../testbed/wait.js'

/** Replaces the logger of a service, and returns the list of its lines. */
function recordLog(service, lines = []) {
  service.logger = { log: (line) => lines.push(line) }
  return lines
}

export default {
  'src/app.module.ts': async ({ AppModule }, { startApp, load, require }) => {
    const { DigestService } = await load('./digest.service.js')
    const apps = [await startApp(AppModule), await startApp(AppModule)]
    const jobs = apps.map((app) => app.get(require('@nestjs/schedule').SchedulerRegistry).getCronJob('digest'))

    // The test does not wait for the schedule, but gives both instances a single tick and fires it.
    const tick = new jobs[0].cronTime.constructor(new Date(Date.now() + 3_600_001))
    for (const job of jobs) job.setTime(tick)

    const lines = []
    for (const app of apps) recordLog(app.get(DigestService), lines)
    const outcomes = []
    const record = ({ key, outcome }) => key === 'lock:job:digest' && outcomes.push(outcome)
    subscribe('quorlock:acquire', record)

    for (const job of jobs) job.fireOnTick()
    await waitFor(() => outcomes.includes('skipped') && lines.length > 0)
    unsubscribe('quorlock:acquire', record)
    assert.deepEqual(lines, ['Sending the digest'])
  },

  'src/import.service.ts': async (_sample, { startChild }) => {
    const driver = new URL('../../fixtures/signalled-job.mjs', import.meta.url)

    // The child prints the outcome of a tick, `success` if the job reaches its last step, and in its shutdown hook
    // whether the job still held its lock.
    for (const [moment, signal, stdout, isErrorLogged] of [
      ['between two runs', 'SIGTERM', 'held: 0\n', false],
      ['while the tick is claimed', 'SIGTERM', 'acquired\nheld: 0\n', true],
      ['during a run', 'SIGTERM', 'acquired\nheld: 0\n', true],
      ['during a run', 'SIGINT', 'acquired\nheld: 0\n', true],
      ['after a whole run', 'SIGTERM', 'acquired\nsuccess\nheld: 0\n', false],
      ['during a call by hand', 'SIGTERM', 'rejected\nheld: 0\n', false],
      ['without shutdown hooks', 'SIGTERM', '', false],
    ]) {
      const what = `${signal} ${moment}`
      const child = startChild(driver, moment, { QUORLOCK_TEST_SIGNAL: signal })
      const end = await withTimeout(60_000, child.ended, what)
      assert.deepEqual(
        [end.signal, end.stdout, /\[Scheduler\].*Stopped for a shutdown/.test(end.stderr)],
        [signal, stdout, isErrorLogged],
        `${what}: ${JSON.stringify(end)}`,
      )
    }
  },

  'src/stock.service.ts': async ({ StockService }, { startApp }) => {
    const service = (await startApp({ providers: [StockService] })).get(StockService)
    const lines = recordLog(service)

    await Promise.all([service.importStock(), service.importStock()])
    assert.equal(lines.length, 2)
  },

  'src/cleanup.service.ts': async ({ CleanupService }, { startApp }) => {
    const service = (await startApp({ providers: [CleanupService] })).get(CleanupService)
    const lines = recordLog(service)

    await service.deleteExpiredCarts()
    await service.deleteExpiredCarts()
    assert.deepEqual(lines, ['Deleting expired carts'])
  },
}
