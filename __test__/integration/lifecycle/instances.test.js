'use strict'

// One process makes very many instances or locks, and forgets some of them. Instances share what they can, and what is
// closed, released or expired leaves nothing behind.
// Cases from other projects: vercel/next.js#7811, redis/ioredis#983

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { Child } = require('../../../testbed/child')
const { startProxies, getUrls, useCluster } = require('../../../testbed/cluster')
const { countDescriptors, countResources, countThreads } = require('../../helpers/leak')
const { freePort } = require('../../../testbed/ports')
const { procSkipReason } = require('../../helpers/proc')
const { connectRedlock, hasNoLeftoverKeys, uniqueKey, Redlock } = require('../../helpers/quorlock')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { PATIENT } = require('../../helpers/timeouts')

describe('instances', () => {
  const cluster = useCluster(3)

  /** The connections that the first server has, without that of this test. */
  async function countConnections() {
    const list = await cluster.servers[0].command('CLIENT', 'LIST', 'TYPE', 'pubsub')
    return list.split('\n').filter((line) => line !== '' && !/ cmd=client(\|list)? /.test(line)).length
  }

  test('using and closing 120 instances leaks no file descriptors, threads, timers, listeners or keys', async (t) => {
    const unreachableUrl = `redis://127.0.0.1:${await freePort()}`
    const useAndClose = async ([nodes, use]) => {
      const redlock = new Redlock({ nodes, ...PATIENT })
      await use(redlock)
      await redlock.close({ timeout: 100 })
    }
    const uses = [
      [cluster.urls, async () => {}],
      [cluster.urls, (redlock) => redlock.connect()],
      [cluster.urls, async (redlock) => (await redlock.acquire(uniqueKey(), 5000)).release()],
      [cluster.urls, (redlock) => redlock.acquire(uniqueKey(), 5000)],
      [cluster.urls, (redlock) => redlock.withLock(uniqueKey(), 5000, () => {})],
      [unreachableUrl, (redlock) => redlock.acquire(uniqueKey(), 1000, { wait: 50 }).catch(() => {})],
    ]
    const counts = {
      descriptors: countDescriptors,
      threads: countThreads,
      timers: () => countResources().Timeout ?? 0,
      listeners: () => process.eventNames().reduce((sum, name) => sum + process.listenerCount(name), 0),
    }
    for (const use of uses) await useAndClose(use)
    await waitFor(async () => (await countConnections()) === 0)
    const before = Object.fromEntries(Object.entries(counts).map(([what, count]) => [what, count()]))
    for (let i = 0; i < 20; i++) await Promise.all(uses.map(useAndClose))
    await waitFor(async () => (await countConnections()) === 0, { what: 'no connection is left' })
    for (const [what, count] of Object.entries(counts)) {
      const skip = before[what] === null && procSkipReason
      await t.test(`closed instances leave no ${what} behind`, { skip }, () =>
        waitFor(() => count() <= before[what], { what: `again ${before[what]} ${what}` }),
      )
    }
    await waitFor(() => hasNoLeftoverKeys(cluster.servers), { what: 'no key is left' })
  })

  test('the number of Redis commands per new instance does not grow with the number of key prefixes in use', async (t) => {
    const [server] = cluster.servers
    const commands = async () => Number(/total_commands_processed:(\d+)/.exec(await server.command('INFO', 'stats'))[1])
    const costOf = async (count) => {
      const before = await commands()
      for (let i = 0; i < count; i++) {
        const tenant = await connectRedlock(t, cluster.urls, { keyPrefix: `${uniqueKey('tenant')}:` })
        await tenant.withLock('key', 5000, () => {})
      }
      return (await commands()) - before
    }
    const [first, , third] = [await costOf(60), await costOf(60), await costOf(60)]
    assert.ok(third < 2 * first, `the first 60 instances cost ${first} commands, and the third 60 cost ${third}`)
  })

  test('100 instances that differ only in keyPrefix share one connection to each node', async (t) => {
    const password = () => 'secret' // the servers want none, and accept any
    const nodes = cluster.urls.map((url) => ({ url, password }))
    const tenants = Array.from({ length: 100 }, (_, i) => connectRedlock(t, nodes, { keyPrefix: `tenant-${i}:` }))
    const key = uniqueKey()
    const locks = await Promise.all(tenants.map(async (tenant) => (await tenant).acquire(key, 20_000)))
    assert.equal(new Set(locks.map(({ id }) => id)).size, 100)
    // The quorum may not have included this server, and it may still list connections that earlier tests have closed.
    await waitFor(async () => (await countConnections()) === 1, { what: 'the server has one connection' })
  })

  test('close() ends connections to nodes that have never answered', async (t) => {
    const nodes = await startProxies(t, cluster)
    for (const node of nodes) node.halfOpen()
    const redlock = new Redlock({ nodes: getUrls(nodes), ...PATIENT })
    await waitFor(() => nodes.every((node) => node.connections > 0), { what: 'the connections are open' })
    await withTimeout(15_000, redlock.close(), 'close')
    await waitFor(() => nodes.every((node) => node.connections === 0), { what: 'the connections are closed' })
  })
})

describe('locks that a program never releases', () => {
  const cluster = useCluster(1)

  async function run(t, scenario) {
    const script = path.join(__dirname, 'fixtures', 'process.js')
    const args = [scenario, cluster.urls[0], uniqueKey()]
    const child = new Child(script, { args, execArgv: ['--expose-gc', '--max-semi-space-size=1'] })
    t.after(() => child.stop())
    const { code, stderr } = await withTimeout(120_000, child.ended, 'the process')
    assert.deepEqual({ code, stderr }, { code: 0, stderr: '' })
    return child.message()
  }

  test('a lock that is never released lasts until its TTL, or until maxHold if it is renewed, despite garbage collection', async (t) => {
    assert.deepEqual(await run(t, 'forgotten'), { plain: 'expired', renewed: 'maxHold' })
    await waitFor(() => hasNoLeftoverKeys(cluster.servers), { what: 'no key is left' })
  })

  test('20,000 locks that expire without being released leak no memory', async (t) => {
    const { rounds, lost } = await run(t, 'forgottenMany')
    t.diagnostic(rounds.map(({ heap, rss }) => `${heap.toFixed(1)} MB heap, ${rss.toFixed(0)} MB resident`).join('; '))
    assert.equal(lost, 20_000)
    const [first, last] = [rounds[0], rounds.at(-1)]
    assert.ok(last.heap - first.heap < 1.5, `heap: ${last.heap} MB after ${first.heap}`)

    // ASan keeps freed memory from being reused, in order to detect its use.
    if (process.env.ASAN_OPTIONS !== undefined) return
    assert.ok(last.rss - first.rss < 16, `resident: ${last.rss} MB after ${first.rss}`)
  })
})
