// @OncePerTick: whichever application starts a tick's job first, the others skip it.
// Cases from other projects: lukas-krecan/ShedLock#6, lukas-krecan/ShedLock#1461

import { strict as assert } from 'node:assert'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Injectable } from '@nestjs/common'
import { OncePerTick, RedlockModule } from 'quorlock/nestjs'
import { memory, start, withTimeout } from './support.js'

let runs: string[] = []

@Injectable()
class Reports {
  @OncePerTick('lock:report', { ttl: 60_000 })
  async make(by: string) {
    runs.push(by)
    throw new Error('of the job')
  }

  @OncePerTick((tenant: string) => `lock:report:${tenant}`, { ttl: 60_000 })
  async makeFor(tenant: string) {
    runs.push(tenant)
    await sleep(1)
  }
}

/** Applications that lock on the same nodes, each as a process of its own. */
const startThreeApps = (t: Parameters<typeof start>[0], nodes = memory()) =>
  Promise.all(
    [600_000, 600_001, 600_002].map((maxHold) =>
      start(t, { imports: [RedlockModule.forRoot({ nodes, maxHold })], providers: [Reports] }),
    ),
  )

test('when a @OncePerTick job throws, its caller gets the error, and no other application repeats the job in the same tick', async (t) => {
  runs = []
  const [one, other] = (await startThreeApps(t)).map((app) => app.get(Reports))
  await assert.rejects(one.make('one'), { message: 'of the job' })
  assert.equal(await other.make('other'), undefined)
  assert.deepEqual(runs, ['one'])
})

test("@OncePerTick runs each tenant's job exactly once when three applications work through the same list of tenants", async (t) => {
  runs = []
  const tenants = Array.from({ length: 40 }, (_, i) => `tenant ${i}`)
  const all = (await startThreeApps(t)).map(async (app) => {
    for (const tenant of tenants) await app.get(Reports).makeFor(tenant)
  })
  await withTimeout(10_000, Promise.all(all))
  assert.deepEqual(runs.sort(), tenants.sort())
})

test('@OncePerTick throws for invalid options as soon as the class is declared', () => {
  const decorateWith = (options: object) => () => OncePerTick('key', options as { ttl: number })
  assert.throws(decorateWith({ ttl: '5s' }), { message: /^ttl must be/ })
  assert.throws(decorateWith({ ttl: 1000, wait: 1000 }), RangeError)
  assert.throws(decorateWith({ ttl: 1000, limit: 2 }), { message: /limit/ })
  assert.throws(decorateWith({ ttl: 1000, maxHold: 1 }), { message: /^maxHold must be/ })
})

test('an application refuses to start if the ttl of a @OncePerTick job exceeds maxTtl', async (t) => {
  @Injectable()
  class Hourly {
    @OncePerTick('lock:hourly', { ttl: 3_600_000 })
    async send() {}
  }
  const options = { nodes: memory() }
  const started = start(t, { imports: [RedlockModule.forRoot(options)], providers: [Hourly] })
  await assert.rejects(started, {
    message:
      /^ttl of Hourly\.send must be .* 60000 \(maxTtl\), .* got 3600000\. To hold a lock for that long, raise maxTtl/,
  })
  await start(t, { imports: [RedlockModule.forRoot({ ...options, maxTtl: 3_600_000 })], providers: [Hourly] })
})
