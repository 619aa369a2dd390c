// @LeaderElection: one application of several leads, from its bootstrap to its shutdown.

import { strict as assert } from 'node:assert'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { Global, Injectable, Module, type Provider, Scope, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Test } from '@nestjs/testing'
import type { Lock } from 'quorlock'
import { LeaderElection, type LeadershipHooks, RedlockModule, RedlockService } from 'quorlock/nestjs'
import { TestRedlock } from 'quorlock/testing'
import { createDeferred, freePort, memory, moduleOf, Recorder, start, waitFor } from './support.js'

@Injectable()
@LeaderElection('lock:relay', { ttl: 30_000 })
class Relay implements LeadershipHooks {
  calls: string[] = []
  lock: Lock | undefined
  stopping: Promise<void> | undefined

  onLeadershipAcquired(lock: Lock): unknown {
    this.lock = lock
    return this.calls.push('acquired')
  }

  onLeadershipLost() {
    this.calls.push('lost')
    return this.stopping
  }
}

const startApp = (t: TestContext, provider: Provider, nodes = memory(), logger = new Recorder()) =>
  start(t, { imports: [RedlockModule.forRoot({ nodes, logger, shutdownTimeout: 30_000 })], providers: [provider] })

test('a @LeaderElection provider stays leader until shutdown, and hands over only after onLeadershipLost has finished', async (t) => {
  const nodes = memory()
  const app = await startApp(t, Relay, nodes)
  const first = app.get(Relay)
  await waitFor(() => first.lock)
  const other = await startApp(t, { provide: Relay, useFactory: () => new Relay() }, nodes)
  const second = other.get(Relay)
  await waitFor(() => other.get(RedlockService).stats().waiting === 1)

  const stopped = createDeferred()
  first.stopping = stopped.promise
  const closed = app.close()
  await waitFor(() => first.calls.length === 2)
  assert.deepEqual([first.lock?.isHeld, second.calls], [true, []])

  stopped.resolve()
  await closed
  await waitFor(() => second.lock)
  assert.deepEqual([first.calls, second.calls], [['acquired', 'lost'], ['acquired']])
})

test('at shutdown, the successor waits for the step that onLeadershipAcquired is in', async (t) => {
  const step = createDeferred()
  class Stepping extends Relay {
    override onLeadershipAcquired(lock: Lock) {
      super.onLeadershipAcquired(lock)
      return step.promise
    }
  }
  const nodes = memory()
  const app = await startApp(t, Stepping, nodes)
  const first = app.get(Stepping)
  await waitFor(() => first.lock)
  const second = (await startApp(t, Relay, nodes)).get(Relay)

  const closed = app.close()
  await waitFor(() => first.calls.includes('lost'))
  await sleep(50)
  assert.deepEqual([first.lock?.isHeld, second.calls], [true, []])

  step.resolve()
  await closed
  await waitFor(() => second.lock)
})

test('shutdown does not hang when onLeadershipAcquired keeps running until onLeadershipLost is called', async (t) => {
  const stopped = createDeferred()
  @Injectable()
  class Looping extends Relay {
    override onLeadershipAcquired(lock: Lock) {
      super.onLeadershipAcquired(lock)
      return stopped.promise
    }

    override onLeadershipLost() {
      stopped.resolve()
      return super.onLeadershipLost()
    }
  }

  const app = await startApp(t, Looping)
  const relay = app.get(Looping)
  await waitFor(() => relay.lock)
  await app.close()
  assert.equal(await relay.lock?.release(), 'released')
})

test('when onLeadershipAcquired throws, the error is logged, onLeadershipLost runs, and the provider becomes leader again', async (t) => {
  @Injectable()
  class Failing extends Relay {
    override onLeadershipAcquired(lock: Lock) {
      if (super.onLeadershipAcquired(lock) === 1) throw new Error('no broker')
    }
  }

  const logger = new Recorder()
  const relay = (await startApp(t, Failing, memory(), logger)).get(Failing)
  await waitFor(() => relay.calls.length === 3)
  assert.deepEqual(relay.calls, ['acquired', 'lost', 'acquired'])
  assert.match(logger.lines.join('\n'), /@LeaderElection\(\) on Relay failed, .*: no broker/)
})

test('a failed hook is logged with its stack, and with the reasons of an AggregateError that has no message', async (t) => {
  @Injectable()
  class Failing extends Relay {
    override onLeadershipAcquired() {
      throw new AggregateError([new Error('IPv6 refused'), new Error('IPv4 refused')])
    }
  }

  const logger = new Recorder()
  await startApp(t, Failing, memory(), logger)
  await waitFor(() => logger.problems.length > 0)
  assert.match(logger.problems[0], /now: IPv6 refused; IPv4 refused\n.*AggregateError.*\n +at .*onLeadershipAcquired/)
})

test('a candidate that pauses after a failure still reports its election, until it shuts down', async (t) => {
  @Injectable()
  class Failing extends Relay {
    override onLeadershipAcquired() {
      throw new Error('no broker')
    }
  }

  const app = await startApp(t, Failing)
  const redlock = app.get(RedlockService)
  await waitFor(() => redlock.stats().released > 0 && redlock.stats().held + redlock.stats().waiting === 0)
  assert.deepEqual(redlock.stats().elections, [{ key: 'lock:relay', isLeader: false, waiting: 0 }])

  await app.close()
  assert.equal(redlock.stats().elections, undefined)
})

test('the log has one line for the beginning of a term and one for its end, and none for a standby', async (t) => {
  const nodes = memory()
  const [firstLog, secondLog] = [new Recorder(), new Recorder()]
  const readTerms = ({ lines }: Recorder) => lines.filter((line) => line.includes('@LeaderElection'))
  const began = 'log [Redlock] @LeaderElection() on Relay is now the leader of "lock:relay"'
  const ended = 'log [Redlock] @LeaderElection() on Relay is no longer the leader of "lock:relay"'

  const first = await startApp(t, Relay, nodes, firstLog)
  await waitFor(() => first.get(Relay).lock)
  const second = await startApp(t, Relay, nodes, secondLog)
  await waitFor(() => second.get(RedlockService).stats().waiting === 1)
  assert.deepEqual([readTerms(firstLog), readTerms(secondLog)], [[began], []])

  await first.close()
  assert.deepEqual(readTerms(firstLog), [began, `${ended}: the application is shutting down`])

  await waitFor(() => second.get(Relay).lock)
  await second.get(Relay).lock?.release()
  await waitFor(() => second.get(Relay).calls.includes('lost'))
  assert.deepEqual(readTerms(secondLog).slice(0, 2), [began, `${ended}: it has stepped down`])
})

test("when onLeadershipAcquired fails, the lock's signal aborts and another application becomes leader", async (t) => {
  const failure = createDeferred()
  @Injectable()
  class HalfStarted extends Relay {
    override async onLeadershipAcquired(lock: Lock) {
      super.onLeadershipAcquired(lock)
      this.stopping = once(lock.signal, 'abort').then(() => {})
      await failure.promise
      // This looks like a consequence of the aborted signal, but it comes first.
      throw new DOMException('no broker', 'AbortError')
    }
  }

  const nodes = memory()
  const logger = new Recorder()
  const first = (await startApp(t, HalfStarted, nodes, logger)).get(HalfStarted)
  await waitFor(() => first.lock)
  const other = await startApp(t, Relay, nodes)
  await waitFor(() => other.get(RedlockService).stats().waiting === 1)

  failure.resolve()
  await waitFor(() => other.get(Relay).lock)
  assert.deepEqual(first.calls, ['acquired', 'lost'])
  assert.match(logger.lines.join('\n'), /on Relay failed, .*: no broker/)
  assert.doesNotMatch(logger.lines.join('\n'), /did not stop/)
})

test('a leader that does nothing keeps its term without a warning, and an application without the provider never leads', async (t) => {
  const nodes = memory()
  const logger = new Recorder()
  const api = await start(t, { imports: [RedlockModule.forRoot({ nodes, logger })] })
  assert.equal(await api.get(RedlockService).isLocked('lock:relay'), false)

  const idle = (await startApp(t, Relay, nodes, logger)).get(Relay)
  await waitFor(() => idle.lock)
  const standby = await startApp(t, Relay, nodes, logger)
  await waitFor(() => standby.get(RedlockService).stats().waiting === 1)

  assert.deepEqual([idle.lock?.isHeld, standby.get(Relay).calls, logger.problems], [true, [], []])
  assert.equal(api.get(RedlockService).stats().waiting, 0)
})

test('leaders that release the lock instead of working neither spin nor warn, and let a worker take over', async (t) => {
  @Injectable()
  class Idle extends Relay {
    override onLeadershipAcquired(lock: Lock) {
      super.onLeadershipAcquired(lock)
      return lock.release()
    }
  }

  const nodes = memory()
  const logger = new Recorder()
  const began = performance.now()
  const apps = await Promise.all([1, 2, 3].map(() => startApp(t, Idle, nodes, logger)))
  const idlers = apps.map((app) => app.get(Idle))
  const countCalls = (idle: Idle, hook: string) => idle.calls.filter((call) => call === hook).length
  await waitFor(() => idlers.every((idle) => countCalls(idle, 'acquired') >= 2))

  const worker = (await startApp(t, Relay, nodes, logger)).get(Relay)
  await waitFor(() => worker.lock)
  for (const app of apps) await app.close()

  const maxTerms = 1 + Math.ceil((performance.now() - began) / 1000)
  for (const idle of idlers) {
    assert.ok(countCalls(idle, 'acquired') <= maxTerms, idle.calls.join())
    assert.equal(countCalls(idle, 'lost'), countCalls(idle, 'acquired'))
  }
  assert.deepEqual([worker.calls, logger.problems], [['acquired'], []])
})

test('if a failed leader hangs in onLeadershipLost, its key stays taken after shutdownTimeout, and is freed when that hook ends', async (t) => {
  const cleanedUp = createDeferred()
  @Injectable()
  class Hanging extends Relay {
    override stopping = cleanedUp.promise

    override onLeadershipAcquired(lock: Lock) {
      if (super.onLeadershipAcquired(lock) === 1) throw new Error('no broker')
    }
  }

  const logger = new Recorder()
  const imports = [RedlockModule.forRoot({ nodes: memory(), logger, shutdownTimeout: 50 })]
  const app = await start(t, { imports, providers: [Hanging] })
  const relay = app.get(Hanging)
  await waitFor(() => relay.lock?.isHeld === false)
  assert.match(logger.lines.join('\n'), /no broker\n.*on Relay did not stop within 50 ms/s)

  assert.equal(await app.get(RedlockService).isLocked('lock:relay'), true)

  // The TTL is longer than this wait.
  cleanedUp.resolve()
  await waitFor(() => relay.calls.length === 3)
})

test('the lock of a leader whose hook hangs expires after its TTL, and it cannot lead again until that hook ends', async (t) => {
  const redlock = new TestRedlock()
  const cleanedUp = createDeferred()
  @Injectable()
  class Hanging extends Relay {
    override stopping = cleanedUp.promise

    override onLeadershipAcquired(lock: Lock) {
      if (super.onLeadershipAcquired(lock) === 1) throw new Error('no broker')
    }
  }

  const imports = [RedlockModule.forRoot({ nodes: memory(), logger: false, shutdownTimeout: 50 })]
  const builder = Test.createTestingModule({ imports, providers: [Hanging] })
  const app = await builder.overrideProvider(RedlockService).useValue(redlock).compile()
  t.after(() => app.close())
  const relay = (await app.init()).get(Hanging)
  await waitFor(() => relay.lock?.isHeld === false)

  await redlock.advance(29_000)
  assert.equal(await redlock.isLocked('lock:relay'), true)
  await redlock.advance(1000)
  // This is longer than the pause between two campaigns.
  await sleep(1500)
  assert.deepEqual([await redlock.isLocked('lock:relay'), redlock.stats().released], [false, 0])

  cleanedUp.resolve()
  await waitFor(() => relay.calls.length === 3)
})

test('a leader whose onLeadershipLost never finishes delays shutdown only for shutdownTimeout', async (t) => {
  const nodes = memory()
  const other = (await start(t, { imports: [RedlockModule.forRoot({ nodes, logger: false })] })).get(RedlockService)
  const imports = [RedlockModule.forRoot({ nodes, logger: false, shutdownTimeout: 50 })]
  const app = await start(t, { imports, providers: [Relay] })
  const relay = app.get(Relay)
  await waitFor(() => relay.lock)

  relay.stopping = createDeferred().promise
  await app.close()
  assert.equal(relay.lock?.isHeld, false)
  assert.equal(await other.isLocked('lock:relay'), false, 'in memory, the key does not outlive the application')
})

/** An application with the same hooks in every place that affects their order, from the root to a global module. */
function withHooksEverywhere(createHooks: (place: string) => object, leader: Provider, nodes = memory()) {
  const provide = (place: string) => ({ provide: place, useValue: createHooks(place) })

  @Global()
  @Module({ providers: [provide('global')] })
  class GlobalModule {}

  const nested = moduleOf({ providers: [provide('nested')] })
  const feature = moduleOf({ imports: [nested], providers: [provide('sibling'), leader] })
  const redlock = RedlockModule.forRoot({ nodes, logger: false, shutdownTimeout: 30_000 })
  const root = moduleOf({ imports: [GlobalModule, redlock, feature], providers: [provide('root provider')] })
  Object.assign(root.prototype, createHooks('root module'))
  return root
}

const PLACES = ['global', 'nested', 'sibling', 'root provider', 'root module']

for (const failingPlace of PLACES) {
  test(`an application never becomes leader if one of its bootstrap hooks fails (hook location: ${failingPlace})`, async (t) => {
    const nodes = memory()
    const broken = new Relay()
    const createHooks = (place: string) => ({
      async onApplicationBootstrap() {
        await setImmediate()
        if (place === failingPlace) throw new Error('no broker')
      },
    })
    const root = withHooksEverywhere(createHooks, { provide: Relay, useValue: broken }, nodes)
    await assert.rejects(
      NestFactory.createApplicationContext(root, { logger: false, abortOnError: false }),
      /no broker/,
    )

    const healthy = (await startApp(t, Relay, nodes)).get(Relay)
    await waitFor(() => healthy.lock ?? broken.lock)
    assert.deepEqual(broken.calls, [])
  })
}

test('an application remains leader after listen() has failed, until it is closed', async (t) => {
  const port = await freePort()
  const occupant = createServer().listen(port, '127.0.0.1')
  t.after(() => occupant.close())
  await once(occupant, 'listening')

  const root = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], providers: [Relay] })
  const app = await NestFactory.create(root, { logger: false, abortOnError: false })
  t.after(() => app.close())
  await assert.rejects(app.listen(port, '127.0.0.1'), { code: 'EADDRINUSE' })

  const relay = app.get(Relay)
  await waitFor(() => relay.lock?.isHeld)
  await app.close()
  assert.equal(relay.lock?.isHeld, false)
})

test('at shutdown, onLeadershipLost finishes before any onModuleDestroy hook runs', async (t) => {
  const events: string[] = []
  @Injectable()
  class Slow extends Relay {
    override async onLeadershipLost() {
      await sleep(50)
      events.push('stopped')
    }

    onModuleDestroy() {
      events.push('leader')
    }
  }

  const root = withHooksEverywhere((place) => ({ onModuleDestroy: () => events.push(place) }), Slow)
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false })
  t.after(() => app.close())
  await waitFor(() => app.get(Slow).lock)

  await app.close()
  assert.equal(events[0], 'stopped')
  assert.deepEqual(events.slice(1).sort(), [...PLACES, 'leader'].sort())
})

test('an application refuses to start if a @LeaderElection provider is request-scoped, lacks its hook or has no Redlock', async (t) => {
  @Injectable({ scope: Scope.REQUEST })
  class PerRequest extends Relay {}

  // @ts-expect-error it has no hook
  @LeaderElection('lock:deaf')
  class Deaf {}

  await assert.rejects(startApp(t, PerRequest), /must be a singleton/)
  await assert.rejects(startApp(t, Deaf), /needs the method onLeadershipAcquired/)
  const imports = [RedlockModule.forRoot({ nodes: memory(), name: 'other' })]
  await assert.rejects(start(t, { imports, providers: [Relay] }), /@LeaderElection\(\) on Relay: found no Redlock/)
})

test('an application refuses to start if two providers campaign for one key, and names both', async (t) => {
  @Injectable()
  @LeaderElection('lock:relay')
  class Poller {
    onLeadershipAcquired() {}
  }
  class Mail extends Relay {}
  class Sms extends Relay {}
  @Module({ providers: [Relay] })
  class Billing {}

  const startWith = (providers: Provider[], imports: Type[] = []) =>
    start(t, { imports: [RedlockModule.forRoot({ nodes: memory(), logger: false }), ...imports], providers })
  const clash = (first: string, second: string) =>
    new RegExp(`the key "lock:relay" is used by ${first} and ${second}\\. Give each leader its own key`)

  await assert.rejects(startWith([Relay, Poller]), clash('Relay in \\w+', 'Poller in \\w+'))
  await assert.rejects(startWith([Mail, Sms]), clash('Mail in \\w+', 'Sms in \\w+'))
  await assert.rejects(startWith([Relay], [Billing]), clash('Relay in \\w+', 'Relay in Billing'))
  const second = { provide: 'second', useClass: Relay }
  await assert.rejects(startWith([Relay, second]), clash('Relay in \\w+', 'Relay \\(as second\\) in \\w+'))
})

test('an alias of a leader is no second candidate, and neither is the same key on another named instance', async (t) => {
  @Injectable()
  @LeaderElection('lock:relay', { redlockName: 'jobs' })
  class JobsRelay extends Relay {}

  const imports = [
    RedlockModule.forRoot({ nodes: memory(), logger: false }),
    RedlockModule.forRoot({ nodes: memory(), logger: false, name: 'jobs' }),
  ]
  const aliases = [
    { provide: 'alias', useExisting: Relay },
    { provide: 'passed on', useFactory: (relay: Relay) => relay, inject: [Relay] },
  ]
  const app = await start(t, { imports, providers: [...aliases, Relay, JobsRelay] })

  await waitFor(() => app.get(Relay).lock && app.get(JobsRelay).lock)
  assert.deepEqual([app.get(Relay).calls, app.get(RedlockService).stats().waiting], [['acquired'], 0])
})
