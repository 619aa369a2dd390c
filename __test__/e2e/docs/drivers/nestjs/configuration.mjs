import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { PATIENT } from '../../../../helpers/timeouts.js'

const getRedlock = (app, { require }, name) => app.get(require('quorlock/nestjs').getRedlockToken(name))

/** Returns the TTL of a method whose decorator has none. */
async function getDefaultTtl(AppModule, { require, startApp }) {
  class Service {
    async getTtl() {
      return require('quorlock/nestjs').currentLock().ttl
    }
  }
  const method = Object.getOwnPropertyDescriptor(Service.prototype, 'getTtl')
  const locked = require('quorlock/nestjs').WithLock('key')(Service.prototype, 'getTtl', method)
  Object.defineProperty(Service.prototype, 'getTtl', locked)
  const app = await startApp(createModule(require, { imports: [AppModule], providers: [Service] }))
  return app.get(Service).getTtl()
}

function createModule(require, metadata) {
  class Root {}
  require('@nestjs/common').Module(metadata)(Root)
  return Root
}

export default {
  'app.module.ts': async ({ AppModule }, tools) => assert.equal(await getDefaultTtl(AppModule, tools), 10_000),

  'async.module.ts': async ({ AppModule }, tools) => assert.equal(await getDefaultTtl(AppModule, tools), 8000),

  'reports.module.ts': async ({ ReportsModule, ReportsService }, tools) => {
    const app = await tools.startApp({ imports: [ReportsModule] })
    const reports = app.get(ReportsService)
    const named = getRedlock(app, tools, 'reports')
    await named.withLock('lock:report', 5000, async () => assert.ok(await reports.isBuilding()))
    assert.equal(await reports.build(), 'report.pdf')
    assert.deepEqual([named.stats().acquired, getRedlock(app, tools).stats().acquired], [2, 0])
  },

  'report-locks.ts': async ({ getReportLocks }, { load, startApp }) => {
    const { ReportsModule, ReportsService } = await load('./reports.module.js')
    const app = await startApp({ imports: [ReportsModule] })
    assert.equal(getReportLocks(app), app.get(ReportsService).locks)
  },

  'logging.module.ts': async ({ AppModule, logger }, tools) => {
    const warn = mock.method(logger, 'warn', () => {})
    const redlock = getRedlock(await tools.startApp(AppModule), tools)
    await redlock.withLock('lock:busy', 5000, () => assert.rejects(redlock.acquire('lock:busy', 5000, { wait: 0 })))
    assert.ok(warn.mock.calls.some(({ arguments: [line] }) => /got no lock.*lock:busy/.test(line)))
  },

  'health.module.ts': async ({ HealthModule }, tools) => {
    const { RedlockModule } = tools.require('quorlock/nestjs')
    // The check waits only for nodeTimeout, which a busy machine could exceed.
    const imports = [RedlockModule.forRoot({ nodes: tools.nodes[0], ...PATIENT, nodeTimeout: 30_000 }), HealthModule]
    const app = await tools.startApp(createModule(tools.require, { imports }), { listen: true, logger: false })
    const url = `${await app.getUrl()}/health`
    await getRedlock(app, tools).connect()

    const { status, voting, quorum } = (await (await fetch(url)).json()).details.redlock
    assert.deepEqual({ status, voting, quorum }, { status: 'up', voting: 1, quorum: 1 })

    await getRedlock(app, tools).close()
    assert.equal((await fetch(url)).status, 503)
  },

  'more-checks.ts': async ({ moreChecks }, tools) => {
    const { require, load, startApp } = tools
    const { HealthModule, HealthController } = await load('./health.module.js')
    const reports = require('quorlock/nestjs').RedlockModule.forRoot({ name: 'reports', nodes: 'memory' })
    const app = await startApp({ imports: [reports, HealthModule] })
    const own = new (require('quorlock').Redlock)({ nodes: 'memory' })
    await own.close()
    await getRedlock(app, tools, 'reports').connect()

    const [checkReports, checkOwn] = moreChecks(app.get(HealthController).locks, own)
    assert.equal((await checkReports())['report-locks'].status, 'up')
    assert.equal((await checkOwn())['own-locks'].status, 'down')
  },
}
