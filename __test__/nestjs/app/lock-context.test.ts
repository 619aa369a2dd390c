// The callbacks of the injected instance have what locked methods have: currentLock(), and the detection of a call that
// waits for its own caller. `self-deadlock.test.ts` has the same for the decorators.

import { strict as assert } from 'node:assert'
import { AsyncLocalStorage } from 'node:async_hooks'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { FallbackLock, type Lock, Redlock } from 'quorlock'
import { currentLock, RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { TestRedlock } from 'quorlock/testing'
import { failureOf, freePort, memory, Recorder, start, waitFor } from './support.js'

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

const ttl = 30_000

type Work = (lock: Lock) => unknown

/** Each method that takes a callback. */
const calls = {
  withLock: (redlock: Redlock, key: string, work: Work) => redlock.withLock(key, ttl, work),
  tryWithLock: (redlock: Redlock, key: string, work: Work) => redlock.tryWithLock(key, ttl, work, { wait: ttl }),
  runAsLeader: (redlock: Redlock, key: string, work: Work) => redlock.runAsLeader(key, ttl, work),
  batch: (redlock: Redlock, key: string, work: Work) =>
    redlock.batch(key, ttl, async (_, lock) => [await work(lock)])(),
}

class Orders {
  @WithLock('lock:order', { ttl, wait: 10 })
  async pay(next: () => unknown) {
    return next()
  }

  @WithLock('lock:outbox', { ttl, wait: ttl })
  async poll(work: Work) {
    return work(currentLock() as Lock)
  }
}

async function startApp(t: TestContext, fallback?: 'local', nodes = memory()) {
  const logger = new Recorder()
  const imports = [RedlockModule.forRoot({ nodes, keyPrefix: 'shop:', logger, fallback })]
  const app = await start(t, { imports, providers: [Orders] })
  const warnings = () => logger.lines.filter((line) => /has waited a second/.test(line))
  return { redlock: app.get(RedlockService), orders: app.get(Orders), warnings }
}

/**
 * Runs a poller that schedules each round from within the lock of the one before. The surviving locks are counted where
 * another round would begin, because even a poller that leaks frees everything once it has stopped.
 */
function assertEarlierLocksAreCollected(runRound: (work: Work) => Promise<unknown>) {
  const rounds = 50
  const maxSurvivors = 5
  const locks: WeakRef<Lock>[] = []

  const areFewLeft = () => {
    collectGarbage()
    const survivors = locks.filter((lock) => lock.deref()).length
    assert.ok(survivors <= maxSurvivors, `${survivors} of ${rounds} locks have survived`)
    return true
  }

  return new Promise((resolve, reject) => {
    const poll = () => {
      if (locks.length === rounds) return resolve(waitFor(areFewLeft, { what: 'the earlier locks are collected' }))

      runRound((lock) => {
        locks.push(new WeakRef(lock))
        setTimeout(poll, 1)
      }).catch(reject)
    }
    poll()
  })
}

for (const [method, call] of Object.entries(calls)) {
  for (const fallback of [undefined, 'local'] as const) {
    const subject = `${method}()${fallback ? ' with a fallback' : ''}`

    test(`currentLock() returns the inner lock inside a callback of ${subject}, and the outer lock again afterwards`, async (t) => {
      const { redlock, orders } = await startApp(t, fallback)
      let isCurrent = false

      const outer = await orders.pay(async () => {
        await call(redlock, 'lock:stock', async (lock) => {
          await setImmediate()
          isCurrent = currentLock() === lock
        })
        return currentLock()?.key
      })
      assert.deepEqual([isCurrent, outer, currentLock()], [true, 'lock:order', undefined])
    })

    test(`locking the same key again inside a callback of ${subject} fails with an error that is marked as reentrant`, async (t) => {
      const { redlock, orders } = await startApp(t, fallback)

      const error = await failureOf(call(redlock, 'lock:order', () => orders.pay(() => {})))
      assert.equal(error.reentrant, true)
      assert.ok(error.detail.includes(`Orders.pay was called from within ${method}(), which holds it`), error.detail)
    })

    test(`a poller that schedules its next round in a callback of ${subject} does not keep its earlier locks in memory`, async (t) => {
      const { redlock } = await startApp(t, fallback)
      await assertEarlierLocksAreCollected((work) => call(redlock, 'lock:outbox', work))
    })
  }

  test(`a nested callback of ${method}() keeps the application's async context, and detects a wait for the outer lock`, async (t) => {
    const { redlock, orders } = await startApp(t)
    const tenant = new AsyncLocalStorage<string>()
    const payAgain = () => {
      assert.equal(tenant.getStore(), 'acme')
      return orders.pay(() => {})
    }

    const outer = orders.pay(() => tenant.run('acme', () => call(redlock, 'lock:stock', payAgain)))
    await assert.rejects(outer, { reentrant: true })
  })

  test(`${method}() logs a warning when it waits for a lock that its own caller holds, and acquires the lock after the release`, async (t) => {
    const { redlock, warnings } = await startApp(t)
    let inner: Promise<unknown> | undefined

    await redlock.withLock('lock:order', ttl, async () => {
      inner = call(redlock, 'lock:order', () => {})
      await waitFor(() => warnings().length > 0, { what: 'the warning' })
    })
    await inner
    assert.equal(warnings().length, 1)
    assert.ok(warnings()[0]?.includes(`"lock:order": ${method}() was called from within withLock()`), warnings()[0])
  })

  test(`${method}() throws a TypeError if its callback is missing or is a generator function`, async (t) => {
    const { redlock } = await startApp(t)
    for (const callback of [undefined, function* () {}]) {
      const invalid = async () => Reflect.apply(Reflect.get(redlock, method), redlock, ['lock:order', ttl, callback])
      await assert.rejects(invalid, { name: 'TypeError', message: /\bfn\b/ })
    }
  })

  test(`currentLock() returns the lock inside ${method}() of instances that were created outside RedlockModule`, async (t) => {
    const withFallback = new FallbackLock(new TestRedlock(), 'local')
    for (const redlock of [new Redlock({ nodes: memory() }), new TestRedlock(), withFallback]) {
      t.after(() => redlock.close())
      await call(redlock, 'lock:order', (lock) => assert.equal(currentLock(), lock))
    }
  })
}

test("a lazy result of batch() sees the batch's lock, and not the async context of a caller", async (t) => {
  const { redlock } = await startApp(t)
  const tenant = new AsyncLocalStorage<string>()
  const look = () => [tenant.getStore(), currentLock()?.key]

  // biome-ignore lint/suspicious/noThenProperty: like a query of Mongoose or Knex, this only starts when it is awaited
  const lazy = <T>(work: () => T): PromiseLike<T> => ({ then: (resolve) => Promise.resolve(work()).then(resolve) })

  const lazyItems = redlock.batch('lock:stock', ttl, (items) => items.map(() => lazy(look)))
  const lazyArray = redlock.batch('lock:stock', ttl, (items) => lazy(() => items.map(look)))
  for (const call of [lazyItems, lazyArray]) assert.deepEqual(await tenant.run('acme', call), [undefined, 'lock:stock'])
})

test('a locked method that schedules its own next round does not keep its earlier locks in memory', async (t) => {
  const { orders } = await startApp(t)
  await assertEarlierLocksAreCollected((work) => orders.poll(work))
})

test("a poller does not keep its earlier locks in memory through a call's options", async (t) => {
  const { redlock } = await startApp(t)
  await assertEarlierLocksAreCollected((work) => {
    // Like the timer of AbortSignal.timeout(), this listener holds the async context, but it sets no deadline.
    const { signal } = new AbortController()
    signal.addEventListener(
      'abort',
      AsyncLocalStorage.bind(() => {}),
    )
    return redlock.withLock('lock:outbox', ttl, work, { signal })
  })
})

// The stack trace of the abort's reason holds the functions that have called the callback.
test('a leader that steps down in each round does not keep its earlier locks in memory', async (t) => {
  const { redlock } = await startApp(t)
  await assertEarlierLocksAreCollected((work) => {
    const campaign = new AbortController()
    const lead = (lock: Lock) => {
      campaign.abort()
      work(lock)
    }
    return redlock.runAsLeader('lock:outbox', ttl, lead, { signal: campaign.signal })
  })
})

test("the warning about waiting for one's own lock is logged only once for each pair of methods", async (t) => {
  const { redlock, warnings } = await startApp(t)
  const callbacks = [() => 'ship', () => 'archive']

  await redlock.withLock('lock:order', ttl, () =>
    Promise.all(
      callbacks.map((callback) =>
        failureOf(redlock.withLock('lock:order', ttl, callback, { signal: AbortSignal.timeout(1100) })),
      ),
    ),
  )
  assert.equal(warnings().length, 1)
})

test('the signal of currentLock() aborts inside a withLock() callback when the lock is lost', async (t) => {
  const { redlock } = await startApp(t)
  const work = async (lock: Lock) => {
    await waitFor(() => lock.signal.aborted)
    currentLock()?.signal.throwIfAborted()
  }
  await assert.rejects(redlock.withLock('lock:order', 1000, work, { renew: false }), { code: 'ERR_LOCK_LOST' })
})

test('currentLock() and the detection of self-deadlocks also work for a lock that the fallback has granted', async (t) => {
  const { redlock } = await startApp(t, 'local', `redis://127.0.0.1:${await freePort()}`)

  await redlock.withLock('lock:order', ttl, async () => {
    assert.equal(currentLock()?.degraded, true)
    await assert.rejects(
      redlock.withLock('lock:order', ttl, () => {}, { wait: 10 }),
      { reentrant: true },
    )
  })
})

test("the package's main entry point does not export currentLock()", async () => {
  assert.equal('currentLock' in (await import('quorlock')), false)
})

for (const fallback of [undefined, 'local'] as const) {
  test(`the lock of a locked method can be transferred, and redeemed through RedlockService${fallback ? ' with a fallback' : ''}`, async (t) => {
    const { redlock, orders } = await startApp(t, fallback)
    let ticket: string | undefined

    await orders.pay(async () => {
      ticket = await currentLock()?.transfer(600_000)
      assert.equal(currentLock()?.signal.aborted, true)
    })

    await redlock.withLock('lock:order', ttl, (lock) => assert.equal(currentLock(), lock), { ticket, wait: 0 })
    await assert.rejects(redlock.acquire('lock:order', ttl, { ticket }), { reason: 'ticket' })
  })
}
