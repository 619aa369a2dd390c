// RedlockModule: every way to configure it, what it provides, and its errors.

import { strict as assert } from 'node:assert'
import { test } from 'node:test'
import { Injectable, Module } from '@nestjs/common'
import { Redlock } from 'quorlock'
import {
  getRedlockToken,
  InjectRedlock,
  RedlockModule,
  type RedlockOptionsFactory,
  RedlockService,
} from 'quorlock/nestjs'
import { failureOf, memory, moduleOf, start } from './support.js'

@Injectable()
class Clerk {
  constructor(
    readonly service: RedlockService,
    @InjectRedlock() readonly redlock: Redlock,
  ) {}
}

@Injectable()
class TwoInstances {
  @InjectRedlock('orders') readonly orders!: Redlock
  @InjectRedlock('reports') readonly reports!: Redlock
}

test('RedlockService, @InjectRedlock() and getRedlockToken() all provide the same Redlock', async (t) => {
  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Clerk] })
  const { service, redlock } = app.get(Clerk)
  assert.equal(getRedlockToken('default'), 'Redlock_default')
  assert.ok(service instanceof RedlockService && service instanceof Redlock)
  assert.equal(await service.withLock('key', 1000, (lock) => lock.isHeld), true)
  const lock = await service.acquire('key', 1000)
  assert.equal(await lock.release(), 'released')
  // Tools for tracing wrap each provider in a proxy, so these may be different objects.
  for (const same of [redlock, app.get<Redlock>(getRedlockToken())]) assert.equal(same.stats().acquired, 2)
})

test('two RedlockModules with different names provide independent Redlock instances', async (t) => {
  const imports = [
    RedlockModule.forRoot({ nodes: memory(), name: 'orders' }),
    RedlockModule.forRootAsync({ name: 'reports', useFactory: () => ({ nodes: memory() }) }),
  ]
  const app = await start(t, { imports, providers: [TwoInstances] })
  const { orders, reports } = app.get(TwoInstances)
  assert.notEqual(orders, reports)
  const held = await orders.acquire('key', 5000)
  const other = await reports.acquire('key', 5000)
  assert.equal(held.isHeld && other.isHeld, true)
  await Promise.all([held.release(), other.release()])
  assert.throws(() => app.get(RedlockService))
})

class Config {
  readonly nodes = memory()
}

@Module({ providers: [Config], exports: [Config] })
class ConfigModule {}

@Injectable()
class Options implements RedlockOptionsFactory {
  readonly requestedNames: string[] = []
  constructor(readonly config: Config) {}
  async createRedlockOptions(name: string) {
    this.requestedNames.push(name)
    return { nodes: this.config.nodes, clientName: 'from-a-class' }
  }
}

@Module({ imports: [ConfigModule], providers: [Options], exports: [Options] })
class OptionsModule {}

for (const [how, options] of Object.entries({
  useFactory: {
    imports: [ConfigModule],
    inject: [Config],
    useFactory: async (config: Config) => ({ nodes: config.nodes }),
  },
  useClass: { imports: [ConfigModule], useClass: Options },
  useExisting: { imports: [OptionsModule], useExisting: Options },
})) {
  test(`RedlockModule.forRootAsync() provides a working Redlock when it is configured with ${how}`, async (t) => {
    const app = await start(t, { imports: [RedlockModule.forRootAsync(options)], providers: [Clerk] })
    assert.equal(await app.get(Clerk).redlock.withLock('key', 1000, () => 'ran'), 'ran')
    if (how === 'useExisting') assert.deepEqual(app.get(Options, { strict: false }).requestedNames, ['default'])
  })
}

test('RedlockModule.forRootAsync() passes the name of a named instance to the options factory', async (t) => {
  const reports = RedlockModule.forRootAsync({ name: 'reports', imports: [OptionsModule], useExisting: Options })
  const app = await start(t, { imports: [reports] })
  assert.deepEqual(app.get(Options, { strict: false }).requestedNames, ['reports'])
})

test('feature modules get the same Redlock whether or not they import RedlockModule, unless isGlobal is false', async (t) => {
  class Other extends Clerk {}
  const feature = moduleOf({ imports: [RedlockModule], providers: [Clerk] })
  const other = moduleOf({ providers: [Other] })
  for (const redlock of [
    RedlockModule.forRoot({ nodes: memory() }),
    RedlockModule.forRootAsync({ useFactory: () => ({ nodes: memory() }) }),
  ]) {
    const app = await start(t, { imports: [feature, redlock, other] })
    const [one, two] = [Clerk, Other].map((type) => app.get(type, { strict: false }).service)
    assert.ok(one instanceof RedlockService)
    assert.equal(one, two)
  }
  const hidden = RedlockModule.forRoot({ nodes: memory(), isGlobal: false })
  await assert.rejects(start(t, { imports: [hidden, feature] }), /resolve dep/)
})

test('RedlockModule reads the Redis addresses from QUORLOCK_NODES at startup if the nodes option is omitted', async (t) => {
  const { env } = process
  t.after(() => Object.assign(process, { env }))
  process.env = {}
  const modules = [
    RedlockModule.forRoot(),
    RedlockModule.forRoot({ maxTtl: 5000 }),
    RedlockModule.forRootAsync({ useFactory: () => ({ maxTtl: 5000 }) }),
  ]
  for (const module of modules) {
    process.env = {}
    await assert.rejects(start(t, { imports: [module] }), /QUORLOCK_NODES must be/)
    process.env = { QUORLOCK_NODES: memory() } // as ConfigModule does
    const redlock = (await start(t, { imports: [module] })).get(RedlockService, { strict: false })
    assert.equal(await redlock.withLock('key', 1000, () => 'ran'), 'ran')
  }
  // A setting may be misspelt.
  const settings = {} as { nodes: string }
  class Getter {
    get nodes() {
      return settings.nodes
    }
  }
  for (const given of [{ nodes: settings.nodes }, new Getter()]) {
    const error = /^nodes must .*; got undefined/
    await assert.rejects(start(t, { imports: [RedlockModule.forRoot(given)] }), { message: error })
    await assert.rejects(start(t, { imports: [RedlockModule.forRootAsync({ useFactory: () => given })] }), {
      message: error,
    })
  }
})

test('RedlockModule.forRoot() rejects invalid options without revealing the password', async (t) => {
  const nodes = 'redis://user:geheim@/x/y'
  for (const imports of [
    () => [RedlockModule.forRoot({ nodes })],
    () => [RedlockModule.forRootAsync({ useFactory: () => ({ nodes }) })],
  ]) {
    const error = await failureOf(start(t, { imports: imports() }))
    assert.match(error.message, /nodes/)
    assert.match(String(error.code), /^ERR_/)
    assert.doesNotMatch(`${error.stack}`, /geheim/)
  }
  // biome-ignore lint/suspicious/noExplicitAny: what a JavaScript user may give
  const configureWith = (options: any) => () => RedlockModule.forRoot(options)
  assert.throws(configureWith(undefined), { code: 'ERR_INVALID_ARG_TYPE' })
  assert.throws(configureWith({ nodes: 'memory', name: 7 }), /name must be a string; got 7/)
  assert.throws(configureWith({ nodes: 'memory', name: '' }), /name must not be empty/)
  assert.throws(configureWith({ nodes: 'memory', isGlobal: 1 }), /isGlobal must be true or false; got 1/)
  assert.throws(configureWith({ nodes: 'memory', shutdownTimeout: -1 }), { code: 'ERR_OUT_OF_RANGE' })
  assert.throws(configureWith({ nodes: 'memory', logger: { log() {} } }), /logger must be/)
  for (const options of [{ nodes: 'memory', node: 1 }, { node: 1 }]) {
    await assert.rejects(
      start(t, { imports: [configureWith(options)()] }),
      /known names; got "node"\. The known ones are nodes, .*, shutdownTimeout, logger, exceptionFilter, name, isGlobal$/,
    )
  }
  await assert.rejects(
    start(t, { imports: [configureWith({ shutdowntimeout: 1 })()] }),
    /Did you mean shutdownTimeout\?$/,
  )
})

test('RedlockModule.forRootAsync() rejects invalid options and invalid results of its factory', async (t) => {
  // biome-ignore lint/suspicious/noExplicitAny: what a JavaScript user may give
  const configureWith = (options: any) => () => RedlockModule.forRootAsync(options)
  const useFactory = () => ({ nodes: 'memory' })
  assert.throws(configureWith(null), { code: 'ERR_INVALID_ARG_TYPE' })
  assert.throws(configureWith({}), /one of useFactory, useClass and useExisting; got undefined/)
  assert.throws(configureWith({ useFactory, useClass: Options }), /got "useFactory and useClass"/)
  assert.throws(configureWith({ useFactory: 'x' }), /useFactory must be a function/)
  assert.throws(configureWith({ useFactory, inject: Config }), /inject must be an array/)
  assert.throws(configureWith({ useFactory, nodes: 'redis://:geheim@host' }), (error: Error) => {
    assert.match(error.message, /known names; got "nodes"\. The known ones are imports, .*, name, isGlobal$/)
    assert.doesNotMatch(error.message, /geheim/)
    return true
  })
  const rejects = async (imports: ReturnType<typeof RedlockModule.forRoot>[], expected: RegExp) =>
    assert.rejects(start(t, { imports }), expected)
  await rejects([configureWith({ useFactory: () => undefined })()], /what useFactory returns must be an object/)
  await rejects(
    [configureWith({ useFactory: () => ({ nodes: 'memory', name: 'x' }) })()],
    /known names; got "name"\. The known ones are nodes, .*, shutdownTimeout, logger, exceptionFilter$/,
  )
  await rejects([configureWith({ useClass: Config })()], /createRedlockOptions/)
})

test('listing RedlockService as a provider fails with advice to import RedlockModule instead', async (t) => {
  const imports = [RedlockModule.forRoot({ nodes: memory() })]
  await assert.rejects(
    start(t, { imports, providers: [RedlockService] }),
    /import RedlockModule\.forRoot\(\{ nodes \}\) once/,
  )
})

test('an application refuses to start if two RedlockModules have the same name', async (t) => {
  const twice = [RedlockModule.forRoot({ nodes: memory() }), RedlockModule.forRoot({ nodes: memory() })]
  await assert.rejects(start(t, { imports: twice }), /more than once for the name "default"/)
  // One module may be imported in two places.
  const once = RedlockModule.forRoot({ nodes: memory() })
  await start(t, { imports: [moduleOf({ imports: [once] }), moduleOf({ imports: [once] })] })
  const nodes = memory()
  const equal = start(t, {
    imports: [moduleOf({ imports: [RedlockModule.forRoot({ nodes })] }), RedlockModule.forRoot({ nodes })],
  })
  await assert.rejects(equal, /more than once/)
})
