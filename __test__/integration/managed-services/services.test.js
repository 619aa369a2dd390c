'use strict'

// On the imitation of each managed service, doctor gives the same verdict as the client, and both lead from the usual mistakes to
// the setting that works.
// Cases from other projects: redis/ioredis#1892, redis/ioredis#1924, redis/node-redis#2903

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { connectRedlock, AS_OTHER_PROCESS, waitForWaiters, uniqueKey } = require('../../helpers/quorlock')
const { sleep } = require('../../../testbed/wait')
const { SERVICES, startService } = require('./services')
const { SILENT_SERVER, assertBothAdvise, assertBothGrant } = require('./diagnosis')

describe('managed services', { concurrency: 2 }, () => {
  for (const [name, service] of Object.entries(SERVICES)) {
    test(`locks work on an imitation of ${name}, and doctor reports the settings and limitations of that service`, async (t) => {
      const { url, keyPrefix, server } = await startService(t, service)

      if (service.certificate) {
        const withoutTls = url.replace('rediss:', 'redis:').split('?')[0]
        await assertBothAdvise(t, [withoutTls], keyPrefix, /uses TLS: write rediss:\/\//, SILENT_SERVER)
      }
      if (service.sharded) await assertBothAdvise(t, [url], '', /hash tag.*'\{locks\}:'/)
      const screen = await assertBothGrant(t, [url], keyPrefix)

      const polls = Boolean(service.unknown?.includes('HELLO 3'))
      assert.equal(/so they poll/.test(screen), polls, screen)
      assert.equal(/evicts keys when it is full/.test(screen), Boolean(service.evicts), screen)
      assert.equal(/does not tell the server.s run_id/.test(screen), Boolean(service.hiddenInfo?.includes('run_id')))

      const [holder, waiter] = [
        await connectRedlock(t, url, { keyPrefix }),
        await connectRedlock(t, url, { keyPrefix, ...AS_OTHER_PROCESS }),
      ]
      const lock = await holder.acquire(uniqueKey(), 60_000)
      const waiting = waiter.acquire(lock.key, 5000, { wait: 60_000 })
      if (!polls) await waitForWaiters([server])
      await lock.release()
      await waiting
    })
  }

  test('on an imitation of ElastiCache Serverless that forbids TIME in scripts, exclusive locks work but fenced and shared locks are refused', async (t) => {
    const service = { ...SERVICES['ElastiCache Serverless'], notInScripts: ['INFO', 'TIME'] }
    const { url, keyPrefix } = await startService(t, service)
    const screen = await assertBothGrant(t, [url], keyPrefix)
    assert.match(screen, /so they poll: .*not allowed from script/)
    assert.match(screen, /refuses fenced locks .* shared locks need TIME too: .*not allowed from script/)

    const both = [
      await connectRedlock(t, url, { keyPrefix }),
      await connectRedlock(t, url, { keyPrefix, ...AS_OTHER_PROCESS }),
    ]
    await Promise.all(both.map((redlock) => redlock.withLock('order', 20_000, () => sleep(200), { wait: 60_000 })))

    const fenced = await connectRedlock(t, url, { keyPrefix, fencing: true })
    await assert.rejects(fenced.acquire('fenced', 5000, { wait: 0 }), { detail: /not allowed from script/ })
    await assert.rejects(both[0].acquire('order', 60_000, { wait: 0, shared: true }), {
      detail: /not allowed from script/,
    })
    // The failed call has left no key behind.
    await both[0].withLock('order', 20_000, () => {}, { wait: 20_000 })
  })
})
