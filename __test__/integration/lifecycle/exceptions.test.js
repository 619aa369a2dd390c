'use strict'

// The application throws, or nodes fail. What the application throws reaches the process as from any other callback. What
// happens inside the package never ends the process.

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const { Child } = require('../../../testbed/child')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const SCRIPT = path.join(__dirname, 'fixtures', 'process.js')

/** Returns an array that collects these process events, as text, until test `t` ends. */
function recordProcessEvents(t, ...events) {
  const seen = []
  for (const event of events) {
    // Some locks are short on purpose.
    const note = (error) => error?.code === 'QUORLOCK_TTL' || seen.push(`${event}: ${error?.stack ?? error}`)
    process.on(event, note)
    t.after(() => process.off(event, note))
  }
  return seen
}

describe('exceptions', () => {
  const cluster = useCluster(3)

  for (const [scenario, what, output] of [
    ['ticks', 'in process.nextTick() right after acquire()', '20\n'],
    ['stream', 'by a stream without an error listener in a withLock() callback', 'a stream that nobody listens to\n'],
  ]) {
    test(`an application error thrown ${what} reaches 'uncaughtException'`, async (t) => {
      const child = new Child(SCRIPT, { args: [scenario, cluster.urls.join(), uniqueKey()] })
      t.after(() => child.stop())
      const end = await withTimeout(20_000, child.ended, 'the process')
      assert.deepEqual(end, { code: 0, signal: null, stdout: output, stderr: '' })
    })
  }

  test('a listener that throws or rejects causes a warning, and does not affect other listeners or later calls', async (t) => {
    const redlock = await connectRedlock(t, 'memory')
    const seen = recordProcessEvents(t, 'unhandledRejection', 'uncaughtException', 'warning')
    const heard = []
    redlock.on('lost', () => {
      throw new Error('a defect')
    })
    redlock.on('lost', () => Promise.reject(new Error('a rejection')))
    redlock.on('lost', (event) => heard.push(event.key))
    await redlock.acquire(uniqueKey(), 30)
    await waitFor(() => heard.length === 1, { what: 'the last listener hears of it' })
    const lock = await redlock.acquire(uniqueKey(), 5000)
    assert.equal(await lock.release(), 'released')
    await waitFor(() => seen.length === 2)
    for (const [i, failure] of ['a defect', 'a rejection'].entries()) {
      assert.match(seen[i], new RegExp(`^warning: QuorlockWarning: a listener of "lost" failed: ${failure}`))
    }
  })

  test('node failures during any kind of call cause no unhandled rejection, uncaught exception or warning', async (t) => {
    const seen = recordProcessEvents(t, 'unhandledRejection', 'uncaughtException', 'warning')
    const nodes = await startProxies(t, cluster)
    const redlock = await connectRedlock(t, getUrls(nodes))
    const other = await connectRedlock(t, getUrls(nodes))
    for (const event of ['lost', 'nodeDown', 'nodeUp']) redlock.on(event, () => {})
    const key = uniqueKey()
    const work = Promise.allSettled([
      redlock.withLock(key, 300, () => sleep(1500)),
      redlock.acquire(uniqueKey(), 300, { renew: true }).then((lock) => sleep(1200).then(() => lock.release())),
      other.acquire(key, 300, { wait: 1000 }),
      other.tryAcquire(key, 300),
      redlock.createLock(uniqueKey(), { ttl: 5000 }).tryAcquire(500),
      redlock.inspectLock(key),
      redlock.acquire(uniqueKey(), 300).then((lock) => sleep(100).then(() => lock.extend(300))),
    ])
    await waitFor(() => redlock.stats().acquired >= 3, { what: 'the calls have their locks' })
    for (const node of nodes) await node.refuse()
    await sleep(600) // the outage lasts for twice the TTL
    for (const node of nodes) await node.accept()
    await work
    for (const node of nodes) node.halfOpen()
    await Promise.allSettled([
      redlock.acquire(key, 300, { wait: 100 }),
      redlock.close({ timeout: 100 }),
      other.close({ timeout: 0 }),
    ])
    await sleep(100) // leaves time for a late rejection or warning, which must not come
    assert.deepEqual(seen, [])
  })
})
