'use strict'

// An application and one of its libraries each have a copy of quorlock. The tests generate who uses what, and which other
// packages the library has a second copy of. suite.js also runs all tests of ./app with two copies.
// Cases from other projects: nestjs/nest#10414

require('reflect-metadata')
const assert = require('node:assert/strict')
const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { test } = require('node:test')
const { Module } = require('@nestjs/common')
const { NestFactory } = require('@nestjs/core')
const { ScheduleModule, SchedulerRegistry } = require('@nestjs/schedule')
const { TerminusModule } = require('@nestjs/terminus')
const { describeInterface } = require('./interface')
const { root, temporaryFolder } = require('../e2e/package/packed')
const { uniqueKey } = require('../helpers/quorlock')
const { sleep, waitFor } = require('../../testbed/wait')

/** Installs quorlock, and a copy of each of these packages, in a new folder. Returns the `require` of that folder. */
function installLibrary(packages, { interfaceVersion } = {}) {
  const workspace = temporaryFolder('copies')
  fs.symlinkSync(path.join(root, 'node_modules'), path.join(workspace, 'node_modules'), 'junction')

  const modules = path.join(workspace, 'library/node_modules')
  const copy = (from, to) => fs.cpSync(path.join(root, from), path.join(modules, to), { recursive: true })
  for (const name of ['package.json', 'index.js', 'dist', 'native']) copy(name, `quorlock/${name}`)
  for (const name of packages) copy(`node_modules/${name}`, name)

  if (interfaceVersion !== undefined) {
    const file = path.join(modules, 'quorlock/dist/runtime/control.js')
    fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replace(/(INTERFACE_VERSION = )\d+/, `$1${interfaceVersion}`))
  }
  return createRequire(path.join(workspace, 'library/index.js'))
}

/** Applies a method decorator as the code that TypeScript emits does. */
function decorate({ prototype }, name, decorator) {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name)
  Object.defineProperty(prototype, name, Reflect.decorate([decorator], prototype, name, descriptor))
}

async function start(t, metadata) {
  class AppModule {}
  Module(metadata)(AppModule)
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  t.after(() => app.close())
  return app
}

const register = (load, options) =>
  load('quorlock/nestjs').RedlockModule.forRoot({ nodes: 'memory', logger: false, ...options })

/** Each feature creates a provider with the packages of `load`, and a check that it works in a running application. */
const features = {
  '@WithLock'(load, options) {
    const key = uniqueKey()
    class Orders {
      async place(work) {
        return work()
      }
    }
    decorate(Orders, 'place', load('quorlock/nestjs').WithLock(key, options))

    async function check(app) {
      const redlock = app.get(load('quorlock/nestjs').getRedlockToken(options?.redlockName))
      for (const orders of [app.get(Orders), new Orders()]) assert.ok(await orders.place(() => redlock.isLocked(key)))
    }
    return { provider: Orders, check }
  },

  'currentLock()'(load) {
    async function check(app) {
      const { currentLock, getRedlockToken } = load('quorlock/nestjs')
      await app.get(getRedlockToken()).withLock(uniqueKey(), 60_000, (lock) => assert.equal(currentLock(), lock))

      await using own = new (load('quorlock').Redlock)({ nodes: 'memory' })
      await own.withLock(uniqueKey(), 60_000, (lock) => assert.equal(currentLock(), lock))
    }
    return { provider: class {}, check }
  },

  '@LeaderElection'(load) {
    class Outbox {
      onLeadershipAcquired() {
        this.isLeader = true
      }
    }
    load('quorlock/nestjs').LeaderElection(uniqueKey())(Outbox)
    return { provider: Outbox, check: (app) => waitFor(() => app.get(Outbox).isLeader) }
  },

  '@DistributedCron'(load) {
    const name = uniqueKey()
    const steps = []
    class Report {
      async send() {
        steps.push('began')
        await sleep(100)
        steps.push('ended')
      }
      onModuleDestroy() {
        steps.push('database closed')
      }
    }
    decorate(Report, 'send', load('quorlock/nestjs/schedule').DistributedCron(new Date(), { name, disabled: true }))

    async function check(app) {
      app.get(SchedulerRegistry).getCronJob(name).fireOnTick()
      await waitFor(() => steps.length > 0)
      await app.close()
      assert.deepEqual(steps, ['began', 'ended', 'database closed'])
    }
    return { provider: Report, check }
  },

  RedlockHealthIndicator(load) {
    const { RedlockHealthIndicator } = load('quorlock/nestjs/terminus')
    async function check(app) {
      assert.equal((await app.get(RedlockHealthIndicator).isHealthy()).redlock.status, 'up')
    }
    return { provider: RedlockHealthIndicator, check }
  },
}

/** Starts an application with one feature, and returns the check of that feature. */
async function startFeature(t, feature, { registrar, user }) {
  const { provider, check } = features[feature](user)
  const imports = [register(registrar, { shutdownTimeout: 60_000 }), ScheduleModule.forRoot(), TerminusModule]
  const app = await start(t, { imports, providers: [provider] })
  return () => check(app)
}

function listRoles(library) {
  return Object.entries({
    'of the library with the module of the application': { user: library, registrar: require },
    'of the application with the module of the library': { user: require, registrar: library },
  })
}

const isHealthIndicator = (feature) => feature === 'RedlockHealthIndicator'

/** The other packages of which the library has a copy, and when that keeps the application from starting. */
const LIBRARIES = [
  { packages: [], fails: () => false },
  { packages: ['@nestjs/schedule'], fails: () => false },
  { packages: ['@nestjs/terminus'], fails: (feature, { user }) => user !== require && isHealthIndicator(feature) },
  {
    packages: ['@nestjs/common', '@nestjs/core'],
    fails: (feature, { registrar }) => registrar !== require || isHealthIndicator(feature),
  },
]

for (const { packages, fails } of LIBRARIES) {
  const copies = ['quorlock', ...packages].join(' and ')

  for (const [arrangement, roles] of listRoles(installLibrary(packages))) {
    for (const feature of Object.keys(features)) {
      const outcome = fails(feature, roles) ? 'stops the start, and the error names a second copy' : 'works'

      test(`with two copies of ${copies}, ${feature} ${arrangement} ${outcome}`, async (t) => {
        const starting = startFeature(t, feature, roles)
        if (fails(feature, roles)) await assert.rejects(starting, /second copy/)
        else await (await starting)()
      })
    }
  }
}

test('a shutdown begins at the same time for the modules that two copies have registered', async (t) => {
  const loads = [require, installLibrary([])]
  const stopping = []
  const providers = loads.map((load, index) => {
    class Leader {
      onLeadershipAcquired() {
        this.isLeader = true
      }
      async onLeadershipLost() {
        stopping.push(index)
        await waitFor(() => stopping.length === loads.length)
        this.hasSeenBothStop = true
      }
    }
    load('quorlock/nestjs').LeaderElection(uniqueKey(), { redlockName: `n${index}` })(Leader)
    return Leader
  })
  const imports = loads.map((load, index) => register(load, { name: `n${index}`, shutdownTimeout: 60_000 }))
  const app = await start(t, { imports, providers })
  const leaders = providers.map((provider) => app.get(provider))

  await waitFor(() => leaders.every(({ isLeader }) => isLeader))
  await app.close()
  assert.ok(leaders.every(({ hasSeenBothStop }) => hasSeenBothStop))
})

const incompatible = installLibrary([], { interfaceVersion: 999 })
const BOTH_VERSIONS = /version 999 .* version 1\b|version 1 .* version 999\b/

for (const [arrangement, roles] of listRoles(incompatible)) {
  for (const feature of Object.keys(features)) {
    test(`with two versions of the interface, ${feature} ${arrangement} fails and names both`, async (t) => {
      await assert.rejects(async () => (await startFeature(t, feature, roles))(), BOTH_VERSIONS)
    })
  }

  test(`with two versions of the interface, an object made with new ${arrangement} fails and names both`, async (t) => {
    const { provider: Orders } = features['@WithLock'](roles.user)
    await start(t, { imports: [register(roles.registrar)] })
    await assert.rejects(new Orders().place(assert.fail), BOTH_VERSIONS)
  })
}

test('currentLock() does not overlook a lock of another version inside one of its own', async (t) => {
  const startRedlock = async (load) => (await start(t, { imports: [register(load)] })).get('Redlock_default')
  const [outer, inner] = [await startRedlock(require), await startRedlock(incompatible)]

  const { currentLock } = require('quorlock/nestjs')
  const nested = outer.withLock(uniqueKey(), 60_000, () => inner.withLock(uniqueKey(), 60_000, currentLock))
  await assert.rejects(nested, BOTH_VERSIONS)
})

test('an instance with another version of the interface is not taken for a mock', async (t) => {
  const useValue = new (incompatible('quorlock').Redlock)({ nodes: 'memory' })
  t.after(() => useValue.close())
  const { FallbackLock } = require('quorlock')
  assert.throws(() => new FallbackLock(useValue, 'local'), BOTH_VERSIONS)

  const { provider: Orders } = features['@WithLock'](require, { ttl: 5000 })
  for (const load of [require, incompatible]) {
    const app = await start(t, { providers: [Orders, { provide: load('quorlock/nestjs').RedlockService, useValue }] })
    await assert.rejects(app.get(Orders).place(assert.fail), BOTH_VERSIONS)
  }
})

test('two versions of the interface do not disturb each other in two applications', async (t) => {
  const checks = []
  for (const load of [require, incompatible]) {
    const used = ['@WithLock', 'currentLock()', '@LeaderElection'].map((feature) => features[feature](load))
    const app = await start(t, { imports: [register(load)], providers: used.map(({ provider }) => provider) })
    checks.push(() => Promise.all(used.map(({ check }) => check(app))))
  }
  for (const check of checks) await check()
})

test('two versions of the interface do not disturb each other under two names in one application', async (t) => {
  const ours = features['@WithLock'](require)
  const theirs = features['@WithLock'](incompatible, { redlockName: 'library' })
  const imports = [register(require), register(incompatible, { name: 'library' })]
  const app = await start(t, { imports, providers: [ours.provider, theirs.provider] })
  await ours.check(app)
  await theirs.check(app)
})

test('version 1 of the interface has these members, so a change to them needs a new version', (t) => {
  const redlock = new (require('quorlock').Redlock)({ nodes: 'memory' })
  t.after(() => redlock.close())
  const control = redlock[Symbol.for('quorlock.control')]
  const state = globalThis[Symbol.for('quorlock.nestjs')].states.get(control.version)

  const listMembers = (object) => Object.keys(object).sort().join(' ')
  assert.deepEqual(
    [control.version, ...[control, control.nodes, state].map(listMembers)],
    [
      1,
      'beginShutdown claim defaultTtl drain hasManualClock nodes subject version warn',
      'inspectEverywhere probeWrites',
      'applications contextMark declarations isLockingEnabled metricsObservers runningApplications serviceClasses',
    ],
  )
})

test('version 1 of the interface has the types in interface-1.txt, down to the last nested one', () => {
  const recorded = fs.readFileSync(path.join(__dirname, 'interface-1.txt'), 'utf8')
  assert.equal(describeInterface(), recorded)
})
