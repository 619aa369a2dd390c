// What RedlockModule logs, over real servers.
// Cases from other projects: redis/redis#575, DataDog/dd-trace-java#1109

import { strict as assert } from 'node:assert'
import { AsyncLocalStorage, createHook } from 'node:async_hooks'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { NestFactory } from '@nestjs/core'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { PostgresLockProvider, type PostgresPool } from 'quorlock/postgres'
import {
  anotherCopy,
  failureOf,
  freePort,
  memory,
  moduleOf,
  PATIENT,
  Recorder,
  type Server,
  servers,
  start,
  waitFor,
} from './support.js'

test('RedlockModule logs one line whenever a Redis server goes down or comes up, and a warning when a lock is lost', async (t) => {
  const nodes = await servers(t)
  const logger = new Recorder()
  const module = RedlockModule.forRoot({ nodes: nodes.map(({ url }) => url), ...PATIENT, nodeTimeout: 500, logger })
  const redlock = (await start(t, { imports: [module] })).get(RedlockService, { strict: false })
  await waitFor(() => logger.lines.length === 3, { what: 'every node is told to be up' })
  for (const line of logger.lines) assert.match(line, /^log \[Redlock\] node \S+ is up$/)

  const [node] = nodes as [(typeof nodes)[0]]
  // On a busy machine, the other nodes may be late, too.
  const lines = () => logger.lines.filter((line) => line.includes(`:${node.port} `))
  node.pause()
  const lockAndCheckLog = async () => {
    await redlock.withLock('lock:a', 5000, () => {})
    return lines().length > 1
  }
  await waitFor(lockAndCheckLog, { what: 'the node is found to be down' })
  node.resume()
  await waitFor(() => lines().length > 2, { what: 'the node is up again' })
  assert.match(lines()[1] ?? '', /^warn \[Redlock\] node \S+ is down: /)
  assert.match(lines()[2] ?? '', /^log \[Redlock\] node \S+ is up$/)

  logger.lines.length = 0
  const lock = await redlock.acquire('lock:lost', 6000, { renew: true, wait: 60_000 })
  await Promise.all(nodes.map((one) => one.command('DEL', 'lock:lost')))
  await waitFor(() => lock.signal.aborted)
  await waitFor(() => logger.lines.some((line) => line === 'warn [Redlock] lost the lock "lock:lost": gone'))
})

test('the log names the permit of a lost lock', async (t) => {
  const logger = new Recorder()
  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory(), shutdownTimeout: 0, logger })] })
  const redlock = app.get(RedlockService, { strict: false })
  await Promise.all([1, 2].map(() => redlock.acquire('lock:export', 30_000, { limit: 2 })))
  await app.close()

  assert.match(logger.lines.join('\n'), /lost the lock "lock:export" \(permit 1\): /)
})

test('the log says only once in its line that a restarted server is quarantined', async (t) => {
  const nodes = await servers(t)
  const logger = new Recorder()
  const module = RedlockModule.forRoot({ nodes: nodes.map(({ url }) => url), ...PATIENT, logger })
  await start(t, { imports: [module] })
  await waitFor(() => logger.lines.filter((line) => line.endsWith(' is up')).length >= 3, { what: 'all nodes are up' })

  await nodes[0]?.restart()
  const findLine = () => logger.lines.find((line) => line.includes('is quarantined'))
  await waitFor(findLine)
  assert.equal(findLine()?.match(/quarantine/gi)?.length, 1, findLine())
})

test('with logging off, a process warning reports a lock that is lost after its @WithLock method with throwIfLost and deferRelease has returned', async (t) => {
  // The warning appears only once for each copy of the package.
  const quorlock = anotherCopy<typeof import('quorlock/nestjs')>('quorlock/nestjs')
  class Orders {
    @quorlock.WithLock('lock:order', { throwIfLost: true, maxHold: Infinity, deferRelease: () => {} })
    async place() {}
  }

  const codes: unknown[] = []
  const record = (warning: Error & { code?: string }) => codes.push(warning.code)
  process.on('warning', record)
  t.after(() => process.off('warning', record))

  const module = quorlock.RedlockModule.forRoot({ nodes: memory(), logger: false, shutdownTimeout: 0 })
  const app = await start(t, { imports: [module], providers: [Orders] })
  await app.get(Orders).place()
  await app.close()
  await waitFor(() => codes.includes('QUORLOCK_LOST'))
})

test('the Redis password appears neither in the log nor in the providers of RedlockModule', async (t) => {
  const [server] = await servers(t, 1)
  const nodes = `redis://app:geheim@127.0.0.1:${server?.port}`
  const logger = new Recorder()
  for (const module of [
    RedlockModule.forRoot({ nodes, ...PATIENT, logger }),
    RedlockModule.forRootAsync({ useFactory: () => Object.assign({ logger }, { nodes }, PATIENT) }),
  ]) {
    const app = await start(t, { imports: [module] })
    await waitFor(() => logger.lines.some((line) => line.includes('is down: AUTH')))
    await assert.rejects(app.get(RedlockService, { strict: false }).withLock('lock:a', 1000, () => {}, { wait: 0 }))
    const settings = app.get('RedlockOptions_default', { strict: false })
    for (const value of [module, settings]) {
      assert.doesNotMatch(inspect(value, { depth: Infinity }) + JSON.stringify(value), /geheim/)
    }
  }
  assert.match(logger.lines.join(), /is down: AUTH .*a call got no lock: /)
  assert.doesNotMatch(logger.lines.join(), /geheim/)
})

// While nodes hang, calls go straight to the fallback. While they refuse locks, each call fails on them first.
const OUTAGES = {
  hang: { code: 'TIMEOUT', begin: (node: Server) => node.pause(), end: (node: Server) => node.resume() },
  'are out of memory': {
    code: 'OOM',
    begin: (node: Server) => node.command('CONFIG', 'SET', 'maxmemory', '1'),
    end: (node: Server) => node.command('CONFIG', 'SET', 'maxmemory', '0'),
  },
}

for (const [what, { code, begin, end }] of Object.entries(OUTAGES)) {
  test(`when nodes ${what}, RedlockModule logs the switch to the fallback and the recovery, but no call in between`, async (t) => {
    const nodes = await servers(t)
    const logger = new Recorder()
    const urls = nodes.map(({ url }) => url)
    const module = RedlockModule.forRoot({ nodes: urls, ...PATIENT, nodeTimeout: 100, fallback: 'local', logger })
    const redlock = (await start(t, { imports: [module] })).get(RedlockService, { strict: false })
    await redlock.connect({ timeout: 60_000 })
    await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'up'))
    const ours = () => logger.lines.filter((line) => !/ node \S+ is /.test(line))
    const grantsLock = (degraded: boolean) => async () =>
      redlock.withLock('lock:a', 5000, (lock) => lock.degraded === degraded)

    const failing = nodes.slice(1)
    await Promise.all(failing.map(begin))
    await waitFor(grantsLock(true), { what: 'the fallback gives locks' })
    // This is long enough for the circuit breaker to look at the nodes again.
    const until = performance.now() + 1500
    await waitFor(async () => (await grantsLock(true)()) && performance.now() > until)

    await Promise.all(failing.map(end))
    await waitFor(grantsLock(false), { what: 'the nodes give locks' })
    await waitFor(() => ours().length === 2)
    const voted = `${failing.map(({ port }) => `\\S+:${port} failed: ${code}[^;]*`).join('; ')}$`
    const began = `^warn \\[Redlock\\] no quorum of nodes, so calls use their fallback from now on: .*${voted}`
    assert.match(ours()[0] ?? '', new RegExp(began))
    assert.equal(ours()[1], 'log [Redlock] a quorum of nodes votes again')
  })
}

test('the first log line explains how to start Redis when localhost refuses the connection', async (t) => {
  const logger = new Recorder()
  const port = await freePort()
  await start(t, { imports: [RedlockModule.forRoot({ nodes: `redis://localhost:${port}`, logger })] })
  await waitFor(() => logger.lines.length > 1)
  const [help, down] = logger.lines
  assert.match(help ?? '', new RegExp(`^warn .*localhost:${port} refused .* run .*redis-server --port ${port}`))
  assert.match(down ?? '', /^warn .*localhost:\d+ is down: CONNECT /)
})

test('RedlockModule logs a single warning when both Redis and the fallback fail to grant a lock', async (t) => {
  const logger = new Recorder()
  const nodes = `redis://127.0.0.1:${await freePort()}`
  const pool: PostgresPool = { connect: (done) => done(new Error('no database'), undefined), totalCount: 0 }
  const settings = { nodes, fallback: new PostgresLockProvider({ pool }), logger }
  const redlock = (await start(t, { imports: [RedlockModule.forRoot(settings)] })).get(RedlockService, {
    strict: false,
  })
  await assert.rejects(redlock.acquire('lock:a', 1000, { wait: 1000 }))
  await assert.rejects(redlock.withLock('lock:b', 1000, () => assert.fail(), { wait: 1000 }))
  const refused = logger.lines.filter((line) => line.includes('got no lock'))
  assert.equal(refused.length, 1)
  assert.match(refused[0] ?? '', /^warn .* could not lock "lock:a": .* the fallback has failed: .*no database/)
})

test('RedlockModule logs a separate warning for each key that Redis denies permission to use', async (t) => {
  const logger = new Recorder()
  const [node] = (await servers(t, 1)) as [Server]
  await node.command('ACL', 'SETUSER', 'default', 'resetkeys', '~shop:*', '~:quorlock:*')
  const module = RedlockModule.forRoot({ nodes: node.url, ...PATIENT, logger })
  const redlock = (await start(t, { imports: [module] })).get(RedlockService, { strict: false })
  await redlock.withLock('shop:a', 5000, () => {}, { wait: 60_000 })
  await assert.rejects(redlock.withLock('lock:a', 5000, () => {}, { wait: 0 }))
  await assert.rejects(redlock.withLock('lock:b', 5000, () => {}, { wait: 0 }))
  const lines = logger.lines.filter((line) => line.includes('got no lock'))
  assert.equal(lines.length, 2)
  assert.match(lines[0] ?? '', /^warn \[Redlock\] a call got no lock: could not lock "lock:a": .* NOPERM /)
})

test('failed attempts to lock a key are logged at most once in ten seconds, with their count and the current holder', async (t) => {
  const logger = new Recorder()
  const nodes = (await servers(t)).map(({ url }) => url)
  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes, ...PATIENT, logger })] })
  const redlock = app.get(RedlockService, { strict: false })
  const lock = await redlock.acquire('lock:a', 60_000, { wait: 60_000 })
  const refused = () => logger.lines.filter((line) => line.includes('got no lock'))
  assert.equal(await redlock.tryAcquire('lock:a', 5000), null)
  await redlock.tryWithLock('lock:a', 5000, () => assert.fail(), { wait: 0 })
  assert.deepEqual(refused(), [], 'these callers expect it')

  const call = () => assert.rejects(redlock.withLock('lock:a', 5000, () => assert.fail(), { wait: 0 }))
  await Promise.all([call(), call(), call(), call()])
  assert.equal(refused().length, 1)
  await waitFor(() => refused().length === 2, { deadline: 100_000 })
  const [first, second] = refused()
  const held = /could not lock "lock:a": held by [^ ]+:\d+ /
  assert.match(first ?? '', /^warn \[Redlock\] a call got no lock: /)
  assert.match(second ?? '', /^warn \[Redlock\] 3 calls got no lock in the last \d+ s /)
  for (const line of refused()) assert.match(line, held)
  await lock.release()
})

test('the calls that a shutdown refuses are all in the log by the time that it ends, and so are later ones', async (t) => {
  for (const fallback of [undefined, 'local'] as const) {
    const [logger, nodes] = [new Recorder(), memory()]
    const other = await start(t, { imports: [RedlockModule.forRoot({ nodes, logger: false })] })
    const lock = await other.get(RedlockService, { strict: false }).acquire('lock:a', 60_000)

    const app = await start(t, { imports: [RedlockModule.forRoot({ nodes, logger, fallback })] })
    const redlock = app.get(RedlockService, { strict: false })
    const call = (key: string) => failureOf(redlock.withLock(key, 5000, () => assert.fail(), { wait: Infinity }))
    const calls = Array.from({ length: 14 }, () => call('lock:a'))
    await waitFor(() => redlock.stats().waiting === 14)

    const refused = () => logger.lines.flatMap((line) => /] (.*) got no lock.*shutting down/.exec(line)?.[1] ?? [])
    await app.close()
    assert.deepEqual(refused(), ['a call', '13 calls'])

    await Promise.all([call('lock:a'), call('lock:a')])
    assert.equal(refused().length, 4)
    await Promise.all([...calls, lock.release()])
  }
})

test('a shutdown logs nothing for a candidate that was waiting to become the leader', async (t) => {
  const [logger, nodes] = [new Recorder(), memory()]
  const other = await start(t, { imports: [RedlockModule.forRoot({ nodes, logger: false })] })
  const lock = await other.get(RedlockService, { strict: false }).acquire('lock:leader', 60_000)

  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes, logger })] })
  const redlock = app.get(RedlockService, { strict: false })
  const election = redlock.runAsLeader('lock:leader', 5000, () => assert.fail())
  await waitFor(() => redlock.stats().timedOut > 0 && redlock.stats().waiting === 1)

  await Promise.all([app.close(), election])
  assert.deepEqual(
    logger.lines.filter((line) => line.includes('got no lock')),
    [],
  )
  await lock.release()
})

test('a warning about Redis evicting keys goes to the logger, and becomes a process warning only when logging is off', async (t) => {
  const [node] = (await servers(t, 1)) as [Server]
  await node.command('CONFIG', 'SET', 'maxmemory', '100mb')
  await node.command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
  const processWarnings: string[] = []
  const recordWarning = ({ message }: Error) => processWarnings.push(message)
  process.on('warning', recordWarning)
  t.after(() => process.off('warning', recordWarning))
  const startAndConnect = async (logger: Recorder | false) => {
    const module = RedlockModule.forRoot({ nodes: node.url, ...PATIENT, clientName: `with ${logger}`, logger })
    await (await start(t, { imports: [module] })).get(RedlockService, { strict: false }).connect({ timeout: 60_000 })
  }
  const logger = new Recorder()
  await startAndConnect(logger)
  await waitFor(() =>
    logger.lines.some((line) => /^warn \[Redlock\] \S+: the server evicts keys.* \[QUORLOCK_EVICTION\]$/.test(line)),
  )
  assert.equal(processWarnings.length, 0)
  await startAndConnect(false)
  await waitFor(() => processWarnings.some((text) => text.includes('the server evicts keys')))
})

test("RedlockModule logs through Nest's logger under the instance's name by default, and is silent with logger: false", async (t) => {
  const logger = new Recorder()
  const imports = [
    RedlockModule.forRoot({ nodes: memory(), name: 'silent', logger: false }),
    RedlockModule.forRoot({ nodes: memory(), name: 'orders' }),
    RedlockModule.forRoot({ nodes: memory() }),
  ]
  const app = await NestFactory.createApplicationContext(moduleOf({ imports }), { logger, abortOnError: false })
  t.after(() => app.close())
  await waitFor(() => logger.ours.length >= 2)
  const [first, second] = logger.ours.sort()
  assert.match(first ?? '', /^log \[Redlock:orders\] node /)
  assert.match(second ?? '', /^log \[Redlock\] node /)
  assert.equal(logger.ours.length, 2)
})

test('the timer that throttles the log does not run in the async context of a refused request, which it would keep alive', async (t) => {
  const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory(), logger: new Recorder() })] })
  const redlock = app.get(RedlockService, { strict: false })
  const held = await redlock.acquire('lock:cart', 60_000)

  const requests = new AsyncLocalStorage<string>()
  const timersInRequest: number[] = []
  const init = (id: number, type: string) => {
    if (type === 'Timeout' && requests.getStore() === 'refused') timersInRequest.push(id)
  }
  const hook = createHook({ init }).enable()
  t.after(() => hook.disable())

  await assert.rejects(requests.run('refused', () => redlock.acquire('lock:cart', 5000, { wait: 0 })))
  assert.deepEqual(timersInRequest, [])
  await held.release()
})
