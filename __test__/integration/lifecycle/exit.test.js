'use strict'

// A process ends: by itself when it has nothing to do, by process.exit(), by an exception or by a signal. It frees the keys
// of holders that have finished within 100 ms, and leaves the others to expire.
// Cases from other projects: redis/lettuce#1768

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../../testbed/cluster')
const { Child } = require('../../../testbed/child')
const { needsSignals } = require('../../helpers/platform')
const { freePort } = require('../../../testbed/ports')
const { waitForWaiters, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const SCRIPT = path.join(__dirname, 'fixtures', 'process.js')

/** Starts processes that use the nodes of `cluster`, or those that they are given. */
const startOn =
  (cluster) =>
  (t, scenario, nodes = cluster.urls.join(), key = uniqueKey()) => {
    const child = new Child(SCRIPT, { args: [scenario, nodes, key] })
    t.after(() => child.stop())
    return { child, key }
  }

async function endsWith(child, code, warning = /^$/) {
  const { stdout, stderr, ...end } = await withTimeout(60_000, child.ended, 'the process')
  assert.match(stderr, warning)
  assert.deepEqual(end, { code, signal: null })
  return stdout
}

describe('a process ends', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)
  const start = startOn(cluster)

  const countKeys = async (key) => {
    const replies = await Promise.all([cluster.all('KEYS', key), cluster.all('KEYS', `${key}:*`)])
    return replies.flat(2).length
  }
  const waitForRelease = (key) => waitFor(async () => (await countKeys(key)) === 0, { what: 'its keys are released' })

  /** The lock has a TTL of a minute. */
  async function assertLeftToExpire(key) {
    const remaining = await cluster.all('PTTL', key)
    assert.ok(remaining.filter((ms) => ms > 0 && ms < 61_000).length >= 2, `the key expires in ${remaining} ms`)
  }

  for (const [what, nodes] of [
    ['memory', 'memory'],
    ['Redis', undefined],
  ]) {
    for (const [scenario, state] of Object.entries({
      idle: 'it has released its lock',
      unconnected: 'it has only created an instance',
      holding: 'it holds a renewed lock',
    })) {
      test(`a process that uses ${what} for its locks exits by itself when ${state}`, async (t) => {
        const { child, key } = start(t, scenario, nodes)
        await endsWith(child, 0)
        if (nodes) return

        if (scenario === 'holding') await assertLeftToExpire(key)
        else await waitForRelease(key)
      })
    }
  }

  test('a process that has fallen back exits by itself while the outage lasts', async (t) => {
    const { child } = start(t, 'degraded', `redis://localhost:${await freePort()}`)
    assert.equal(await endsWith(child, 0, /QUORLOCK_NO_SERVER/), 'true\n')
  })

  test('a process that cannot reach Redis on localhost exits by itself, and prints how to start a server', async (t) => {
    const port = await freePort()
    const nodes = `redis://localhost:${port}`
    const help = new RegExp(
      `^.*QUORLOCK_NO_SERVER.*localhost:${port} refused .* \`redis-server --port ${port}\`.*\n.*\n$`,
    )
    assert.equal(await endsWith(start(t, 'unconnected', nodes).child, 0), '')
    assert.equal(await endsWith(start(t, 'unreachable', nodes).child, 0, help), 'ERR_QUORUM_UNAVAILABLE\n')
  })

  for (const [scenario, state] of Object.entries({
    exit: '50 releases have not been awaited',
    exitWhileAsking: '50 calls have not received their grants yet',
    exitWhileUnsent: 'a release and an acquire have not been sent yet',
    exitAfterDeferredRelease: 'a deferred release has just been asked for',
    exitAfterCallback: 'a callback whose deferred release came early has just returned',
  })) {
    test(`process.exit() leaves no key behind when ${state}`, async (t) => {
      const { child, key } = start(t, scenario)
      await endsWith(child, 7)
      await waitForRelease(key)
    })
  }

  test('a process that dies of an uncaught exception leaves its lock to expire', async (t) => {
    const { child, key } = start(t, 'uncaught')
    const { code, stderr } = await withTimeout(60_000, child.ended, 'the process')
    assert.equal(code, 1)
    assert.match(stderr, /a defect of the application/)
    await assertLeftToExpire(`${key}:0`)
  })

  test('close() in a SIGTERM handler lets a holder finish and free its key', needsSignals, async (t) => {
    const { child, key } = start(t, 'sigterm')
    await child.message()
    assert.ok((await countKeys(key)) > 0)
    child.kill('SIGTERM')
    await endsWith(child, 0)
    await waitForRelease(key)
  })
})

describe('a process has to wait', () => {
  const cluster = useCluster(3)
  const start = startOn(cluster)

  test('a process does not exit while a call is waiting for a lock', async (t) => {
    const key = uniqueKey()
    await cluster.all('SET', key, 'foreign', 'PX', 60_000)
    const { child } = start(t, 'waiting', undefined, key)
    await waitForWaiters(cluster.servers)
    await sleep(1000) // Without the call the process would end meanwhile.
    await cluster.all('DEL', key)
    assert.equal(await endsWith(child, 0), 'got it after waiting\n')
  })

  test(
    'process.exit() ends the process within a second even if the nodes do not answer its releases',
    needsSignals,
    async (t) => {
      const { child, key } = start(t, 'exitWhenTold')
      await child.message()
      for (const server of cluster.servers) server.pause()
      child.send('exit')
      const stdout = await endsWith(child, 7).finally(() => {
        for (const server of cluster.servers) server.resume()
      })
      const ms = Date.now() - Number(stdout)
      assert.ok(ms < 1000, `it ended ${ms} ms after process.exit()`)
      // The servers run what the process had written.
      await waitFor(async () => (await cluster.countHolding(`${key}:0`)) === 0)
    },
  )
})
