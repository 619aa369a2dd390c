// What an application shows of its locks: the health indicator, and metrics in a registry of prom-client.

import { strict as assert } from 'node:assert'
import { test } from 'node:test'
import { Controller, Get, type INestApplication, Injectable } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { HealthCheckService, TerminusModule } from '@nestjs/terminus'
import * as client from 'prom-client'
import { Redlock } from 'quorlock'
import { InjectRedlock, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { RedlockMetricsModule } from 'quorlock/nestjs/metrics'
import { RedlockHealthIndicator } from 'quorlock/nestjs/terminus'
import { failureOf, memory, moduleOf, nest, PATIENT, servers, shards, start, waitFor } from './support.js'

@Controller('health')
class Health {
  constructor(
    readonly health: HealthCheckService,
    readonly redlock: RedlockHealthIndicator,
  ) {}

  @Get()
  check() {
    return this.health.check([() => this.redlock.isHealthy()])
  }
}

const healthMetadata = { providers: [RedlockHealthIndicator], controllers: [Health] }

test('the health check reports up, degraded or down as Redis servers stop responding or run out of memory, and leaves no key behind', async (t) => {
  const nodes = await servers(t)
  const redlock = RedlockModule.forRoot({
    nodes: nodes.map(({ url }) => url),
    ...PATIENT,
    nodeTimeout: 200,
    logger: false,
  })
  const module = moduleOf({ imports: [redlock, TerminusModule.forRoot({ logger: false })], ...healthMetadata })
  const app: INestApplication = await NestFactory.create(module, new ExpressAdapter(), { logger: false })
  t.after(() => app.close())
  await app.listen(0, '127.0.0.1')
  const { port } = app.getHttpServer().address()
  type Answer = { http: number; voting?: number; status?: string; degraded?: boolean; nodes?: string[] }
  const check = async (): Promise<Answer> => {
    const response = await fetch(`http://127.0.0.1:${port}/health`)
    const { details } = (await response.json()) as { details: { redlock: Record<string, unknown> } }
    return { http: response.status, ...details.redlock }
  }
  /** The answer with so many votes. On a busy machine the next answer may have others. */
  const waitForVotingNodes = async (voting: number) => {
    let answer: Answer = { http: 0 }
    const hasExpectedVotes = async () => {
      answer = await check()
      return answer.voting === voting
    }
    await waitFor(hasExpectedVotes, { what: `${voting} nodes vote` })
    return answer
  }
  // New servers are trusted only once their records have been read, which needs a quorum of them to answer.
  await app.get(RedlockService, { strict: false }).connect({ timeout: 60_000 })
  const healthy = { http: 200, status: 'up', voting: 3, quorum: 2, nodes: ['up', 'up', 'up'] }
  assert.deepEqual(await waitForVotingNodes(3), healthy, 'the answer names no server')

  nodes[2]?.pause()
  const half = await waitForVotingNodes(2)
  assert.equal(half.http, 200)
  if (nest === 12) assert.equal(half.status, 'degraded')
  else assert.deepEqual([half.status, half.degraded], ['up', true])

  nodes[1]?.pause()
  const down = await waitForVotingNodes(1)
  assert.deepEqual([down.http, down.status], [503, 'down'])

  nodes[1]?.resume()
  nodes[2]?.resume()
  await waitForVotingNodes(3)
  await app.get(RedlockService, { strict: false }).connect() // writes the record of the nodes in use
  for (const node of nodes) {
    const hasOnlyNodesKey = async () => String(await node.command('KEYS', '*')) === ':quorlock:nodes'
    await waitFor(hasOnlyNodesKey, { what: 'the test lock has expired' })
  }

  // The user of a service may be permitted to use only the keys of its locks.
  for (const node of nodes) await node.command('ACL', 'SETUSER', 'default', 'resetkeys', '~lock:*', '~:quorlock:*')
  await app.get(RedlockService, { strict: false }).withLock('lock:a', 5000, () => {}, { wait: 60_000 })
  await waitForVotingNodes(3)

  // They answer and give no locks. The check needs no call to notice that, or the end of it.
  for (const node of nodes) await node.command('CONFIG', 'SET', 'maxmemory', '1')
  assert.equal((await waitForVotingNodes(0)).status, 'down')
  const refused = await failureOf(app.get(RedlockService, { strict: false }).acquire('key', 1000, { wait: 0 }))
  assert.equal(refused.code, 'ERR_QUORUM_UNAVAILABLE')
  assert.equal((await waitForVotingNodes(0)).status, 'down')

  for (const node of nodes) await node.command('CONFIG', 'SET', 'maxmemory', '0')
  assert.equal((await waitForVotingNodes(3)).status, 'up')
})

test('with sharded, the health check lists each shard, and reports degraded while one is down and down when all are', async (t) => {
  const primaries = await shards(t)
  const module = RedlockModule.forRoot({
    nodes: primaries.slice(0, 1).map(({ url }) => url),
    ...PATIENT,
    sharded: true,
    logger: false,
  })
  const app = await start(t, { imports: [module, TerminusModule.forRoot({ logger: false })], ...healthMetadata })
  const waitForVotingShards = async (count: number) => {
    let answer: Record<string, unknown> = {}
    const hasExpectedVotes = async () => {
      answer = (await app.get(RedlockHealthIndicator).isHealthy()).redlock
      return answer.voting === count
    }
    await waitFor(hasExpectedVotes, { what: `${count} shards vote` })
    return answer
  }
  await app.get(RedlockService, { strict: false }).connect({ timeout: 60_000 })
  assert.deepEqual(await waitForVotingShards(3), {
    status: 'up',
    voting: 3,
    quorum: 1,
    nodes: ['up', 'up', 'up'],
  })

  await primaries[1]?.kill()
  const isDown = ({ state }: { state: string }) => state === 'down'
  await waitFor(() => app.get(RedlockService, { strict: false }).stats().nodes.some(isDown))
  const { status, degraded, nodes } = await waitForVotingShards(2)
  assert.deepEqual([status, degraded], nest === 12 ? ['degraded', undefined] : ['up', true])
  assert.deepEqual([...(nodes as string[])].sort(), ['down', 'up', 'up'])

  for (const server of primaries) await server.kill()
  assert.equal((await waitForVotingShards(0)).status, 'down')
})

test('the health check reports degraded, not down, when two of three Redis servers have just restarted but can already grant locks with a short TTL', async (t) => {
  const nodes = await servers(t)
  const redlock = new Redlock({ nodes: nodes.map(({ url }) => url), ...PATIENT })
  t.after(() => redlock.close())
  const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false }), TerminusModule.forRoot({ logger: false })]
  const indicator = (await start(t, { imports, ...healthMetadata })).get(RedlockHealthIndicator)
  const countNodes = (wanted: string) => redlock.stats().nodes.filter(({ state }) => state === wanted).length
  await waitFor(() => countNodes('up') === 3)

  await Promise.all(nodes.slice(1).map((node) => node.restart()))
  await waitFor(() => countNodes('quarantined') === 2)
  await redlock.withLock('key', 1000, () => {}, { wait: 30_000 })

  const { status, voting, degraded } = (await indicator.isHealthy('locks', { redlock })).locks
  assert.deepEqual([status, degraded], nest === 12 ? ['degraded', undefined] : ['up', true])
  assert.equal(voting, 3)
})

test('the health indicator can check a Redlock given by name or as an object, and reports one that is closing as down', async (t) => {
  const named = RedlockModule.forRoot({ nodes: memory(), name: 'orders', logger: false })
  const app = await start(t, { imports: [named, TerminusModule.forRoot({ logger: false })], ...healthMetadata })
  const indicator = app.get(RedlockHealthIndicator)
  const ofName = await indicator.isHealthy('orders', { name: 'orders' })
  assert.equal(ofName.orders.status, 'up')
  const redlock = new Redlock({ nodes: memory() })
  const ofOther = await indicator.isHealthy('other', { redlock })
  assert.equal(ofOther.other.status, 'up')
  Reflect.get(redlock, Symbol.for('quorlock.control')).drain()
  const closing = await indicator.isHealthy('other', { redlock })
  assert.deepEqual(closing, { other: { status: 'down', message: 'ERR_REDLOCK_CLOSED' } })
  await redlock.close()
  await assert.rejects(indicator.isHealthy())
  assert.throws(() => app.get(RedlockService, { strict: false }))
})

@Injectable()
class Jobs {
  @InjectRedlock('stock') readonly stock!: Redlock
  @WithLock('job:1', { ttl: 1000 })
  async run() {}
}

/** How many locks were released, by the name of the instance and the class of the keys. */
async function listReleaseCounts(register: client.Registry) {
  const lines = (await register.metrics()).split('\n').filter((line) => line.startsWith('quorlock_hold_seconds_count'))
  const read = (line: string, label: string) => line.match(new RegExp(`\\b${label}="([^"]*)"`))?.[1]
  const counted = lines.filter((line) => !line.endsWith(' 0'))
  return counted.map((line) => `${read(line, 'redlock')} ${read(line, 'key_class')} ${line.split(' ').at(-1)}`).sort()
}

test('RedlockMetricsModule records two Redlock instances separately in any import order, and removes the metrics at shutdown', async (t) => {
  for (const isReversed of [false, true]) {
    const register = new client.Registry()
    const keyClass = (key: string | readonly string[]) => String(key).split(':')[0] ?? ''
    const imports = [
      RedlockModule.forRootAsync({ useFactory: async () => ({ nodes: memory(), logger: false }) }),
      RedlockModule.forRoot({ name: 'stock', nodes: memory(), logger: false }),
      RedlockMetricsModule.forRoot({ client, register, keyClass }),
      RedlockMetricsModule.forRoot({ client, register, keyClass, name: 'stock' }),
    ]
    if (isReversed) imports.reverse()
    const app = await start(t, { imports, providers: [Jobs] })
    await app.get(Jobs).run()
    await app.get(Jobs).stock.withLock('variant:1', 1000, () => {})
    assert.deepEqual(await listReleaseCounts(register), ['default job 1', 'stock variant 1'])
    await app.close()
    assert.deepEqual(register.getMetricsAsArray(), [])
  }
})

test('RedlockMetricsModule finds the Redlock through its imports option, and fails at startup if there is no Redlock', async (t) => {
  const register = new client.Registry()
  const redlock = RedlockModule.forRoot({ nodes: memory(), logger: false, isGlobal: false })
  const metrics = (imports: object[]) => RedlockMetricsModule.forRoot({ client, register, imports })
  const app = await start(t, { imports: [metrics([redlock])] })
  await app.get(RedlockService, { strict: false }).withLock('key', 1000, () => {})
  assert.deepEqual(await listReleaseCounts(register), ['default undefined 1'])
  await app.close()
  await assert.rejects(start(t, { imports: [metrics([])] }), {
    code: 'ERR_QUORLOCK_NOT_PROVIDED',
    message: /no Redlock instance called "default": import RedlockModule/,
  })
  assert.deepEqual(register.getMetricsAsArray(), [])
})

test('RedlockMetricsModule reports to an OpenTelemetry meter and tracer when given them, and not to prom-client', async (t) => {
  const recorded: string[] = []
  const instrument = (name: string) => ({ record: () => recorded.push(name), add: () => {} })
  const meter = {
    ...{ createHistogram: instrument, createCounter: instrument, createObservableCounter: instrument },
    ...{ createObservableUpDownCounter: instrument, createObservableGauge: instrument },
    addBatchObservableCallback: () => recorded.push('start'),
    removeBatchObservableCallback: () => recorded.push('stop'),
  }
  const redlock = RedlockModule.forRoot({ nodes: memory(), logger: false })
  const failed: unknown[] = []
  const tracer = { startSpan: (name: string) => ({ setStatus: () => failed.push(name), end: () => {} }) }
  const app = await start(t, { imports: [redlock, RedlockMetricsModule.forRoot({ meter, tracer })] })
  const service = app.get(RedlockService, { strict: false })
  await service.withLock('a', 30_000, () => failureOf(service.acquire('a', 1000, { wait: 50 })))
  await app.close()
  const acquire = 'quorlock_acquire_seconds'
  assert.deepEqual(recorded, ['start', acquire, acquire, 'quorlock_hold_seconds', 'stop'])
  assert.deepEqual(failed, ['lock wait'])
  assert.equal(client.register.getSingleMetric('quorlock_acquire_seconds'), undefined)
})

test('RedlockMetricsModule.forRoot() throws for an unknown option or a name that is not a string', () => {
  // biome-ignore lint/suspicious/noExplicitAny: what a JavaScript user may give
  const forRootWith = (options: any) => () => RedlockMetricsModule.forRoot(options)
  assert.throws(forRootWith({ names: ['a'] }), { code: 'ERR_INVALID_ARG_VALUE' })
  assert.throws(forRootWith({ name: 7 }), { code: 'ERR_INVALID_ARG_TYPE', message: /name/ })
})
