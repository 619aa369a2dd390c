'use strict'

// Nodes that come from the environment, and options that cannot be combined.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { createRedlock, uniqueKey, Redlock } = require('../../helpers/quorlock')
const { PATIENT } = require('../../helpers/timeouts')

module.exports = (backend) => {
  test('Redlock.fromEnv() connects to the nodes that the environment variables name', async (t) => {
    const urls = [backend.nodes].flat()
    const environments = [{ QUORLOCK_NODES: urls.join(',') }]
    if (backend.hasServers) {
      const numbered = backend.servers.flatMap(({ port }, i) => [
        [`REDIS_NODE${i + 1}_HOST`, '127.0.0.1'],
        [`REDIS_NODE${i + 1}_PORT`, String(port)],
      ])
      environments.push(Object.fromEntries(numbered))
    }
    for (const env of environments) {
      const redlock = Redlock.fromEnv(env, { ...PATIENT, keyPrefix: backend.keyPrefix ?? '' })
      t.after(() => redlock.close({ timeout: 0 }))
      const key = uniqueKey()
      await redlock.acquire(key, 20_000)
      assert.equal(await createRedlock(t, backend.nodes).tryAcquire(key, 20_000), null)
    }
  })

  test('withLock() and acquire() reject invalid combinations of limit, shared, holdForTtl and fencing', async (t) => {
    const redlock = createRedlock(t, backend.nodes, { fencing: false })
    const fenced = createRedlock(t, backend.nodes, { fencing: true })
    for (const [instance, options, message, key = 'k'] of [
      [redlock, { limit: 2 }, /limit/, ['a', 'b']],
      [redlock, { limit: 129 }, /^limit must be/],
      [redlock, { shared: 'yes' }, /^shared must be true or false; got a string$/],
      [redlock, { shared: true, limit: 2 }, /^limit must be absent with shared: true, since any number/],
      [
        redlock,
        { shared: true, holdForTtl: true },
        /^holdForTtl must be false with shared: true, because other readers/,
      ],
      [fenced, { shared: true }, /^shared must be false with fencing: shared holders have no order/],
    ]) {
      await assert.rejects(instance.withLock(key, 5000, assert.fail, options), { message })
      if (!options.holdForTtl) await assert.rejects(instance.acquire(key, 5000, options), { message })
    }
  })
}
