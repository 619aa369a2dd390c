'use strict'

// Processes of this build contend with those of another, as they do during a rolling deployment.
// QUORLOCK_TEST_OTHER_TARBALL is the path of the other build's tarball, such as the previous release. Without it, this build
// contends with its own tarball, which keeps these tests working between releases.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')
const { install, pack, root, temporaryFolder } = require('../../e2e/package/packed')
const { uniqueKey } = require('../../helpers/quorlock')
const { PATIENT } = require('../../helpers/timeouts')
const { startOneShard } = require('../../helpers/topologies')

const SCRIPT = path.join(__dirname, 'fixtures', 'contender.js')
const WAIT_MS = 60_000
const INCREMENTS = 25
const MAX_LOGGED_COMMANDS = 10_000
const SHARED = { shared: true }
/** Enough to reach all 16 partitions. */
const SHARDED_KEYS = Array.from({ length: 64 }, (_, i) => [`order:${i}`, `{customer:${i}}:cart`]).flat()

const tarball = path.resolve(process.env.QUORLOCK_TEST_OTHER_TARBALL || pack().tarball)
const THIS = { name: 'this build', folder: root }
const OTHER = { name: 'the other build', folder: path.join(install(tarball), 'node_modules', 'quorlock') }

describe('this build beside another build of quorlock', () => {
  const cluster = useCluster(3)

  test('no update is lost when both builds increment a counter under one mutex', async (t) => {
    const key = uniqueKey()
    const file = path.join(temporaryFolder('counter'), 'count')
    fs.writeFileSync(file, '0')
    const contenders = await startContenders(t, cluster.urls, [THIS, OTHER, THIS, OTHER])

    await Promise.all(contenders.map((contender) => contender('increment', key, file, INCREMENTS)))

    assert.equal(Number(fs.readFileSync(file, 'utf8')), contenders.length * INCREMENTS)
  })

  test('both builds draw from the same permits of a semaphore', async (t) => {
    const key = uniqueKey()
    const semaphore = { limit: 4 }
    const contenders = await startContenders(t, cluster.urls, [THIS, OTHER, THIS, OTHER])

    const locks = await Promise.all(contenders.map((contender) => contender('acquire', key, semaphore)))

    assert.deepEqual(locks.map(({ permit }) => permit).sort(), [0, 1, 2, 3])
    for (const contender of contenders) assert.equal(await contender('isFree', key, semaphore), false)
  })

  // Tokens follow the clock, so they would also grow if each build had a fence of its own.
  test('both builds record their growing fencing tokens in the same fence', async (t) => {
    const key = uniqueKey()
    const server = await RedisServer.start()
    t.after(() => server.stop())
    const [ours, theirs] = await startContenders(t, [server.url], [THIS, OTHER], { fencing: true })
    const readFence = async () => Number(await server.command('GET', `${key}:quorlock:token`))

    for (const contender of [ours, theirs, ours]) {
      const before = await readFence()
      const { fencingToken } = await contender('acquire', key)
      const after = await readFence()
      assert.ok(before < fencingToken && fencingToken <= after, `${before} < ${fencingToken} <= ${after}`)
      await contender('release')
    }
  })

  test('with sharded: true, both builds put each key into the same partition', async (t) => {
    const server = await startOneShard(t)
    const [holder, rival] = await startContenders(t, [server.url], [THIS, OTHER], { sharded: true })

    for (const key of SHARDED_KEYS) {
      await holder('acquire', key)
      assert.equal(await rival('isFree', key), false, key)
      await holder('release')
    }
  })

  for (const [first, second] of [
    [THIS, OTHER],
    [OTHER, THIS],
  ]) {
    test(`a mutex of ${first.name} keeps out writers and readers of ${second.name} until its release`, async (t) => {
      const key = uniqueKey()
      const [holder, rival] = await startContenders(t, cluster.urls, [first, second])

      await holder('acquire', key)
      assert.equal(await rival('isFree', key), false)
      assert.equal(await rival('isFree', key, SHARED), false)

      await holder('release')
      await rival('acquire', key)
    })

    // A waiter that takes 20 ms to react is skipped, and one that is never notified polls. The order of the grants would
    // therefore depend on the machine's speed, and prove no wake-up, so we check the queue and the notification instead.
    // There is only one node, because a process moves its queues away from a node that seems slow.
    test(`both builds queue in order of arrival, and a release by ${first.name} notifies the head, of ${second.name}`, async (t) => {
      const key = uniqueKey()
      const server = await RedisServer.start()
      t.after(() => server.stop())
      const [holder, ...waiters] = await startContenders(t, [server.url], [first, second, first, second])
      const readQueue = () => server.command('ZRANGE', `${key}:quorlock:queue`, 0, -1)
      await holder('acquire', key)

      const calls = []
      const arrivals = []
      for (const waiter of waiters) {
        calls.push(waiter('lockOnce', key))
        const findNewEntry = async () => (await readQueue()).find((id) => !arrivals.includes(id))
        arrivals.push(await waitFor(findNewEntry, { what: 'the waiter is queued' }))
      }
      assert.deepEqual(await readQueue(), arrivals)

      await server.command('CONFIG', 'SET', 'slowlog-max-len', MAX_LOGGED_COMMANDS)
      await server.command('CONFIG', 'SET', 'slowlog-log-slower-than', 0)
      await holder('release')
      await Promise.all(calls)

      const { channel, message } = await readFirstNotification(server, key)
      assert.equal(message, `${arrivals[0]} ${key}`)
      assert.deepEqual(await server.command('PUBSUB', 'NUMSUB', channel), [channel, 1])
    })

    test(`a reader of ${second.name} joins one of ${first.name}, and keeps its writer out after that one has left`, async (t) => {
      const key = uniqueKey()
      const [early, late, writer] = await startContenders(t, cluster.urls, [first, second, first])

      await early('acquire', key, SHARED)
      await late('acquire', key, SHARED)
      await early('release')
      assert.equal(await writer('isFree', key), false)

      await late('release')
      await writer('acquire', key)
    })

    test(`a waiting writer of ${first.name} keeps out new readers of ${second.name}`, async (t) => {
      const key = uniqueKey()
      const [writer, reader, newReader] = await startContenders(t, cluster.urls, [first, second, second])
      await reader('acquire', key, SHARED)

      const writing = writer('lockOnce', key)
      await waitFor(async () => !(await newReader('isFree', key, SHARED)), { what: 'a new reader is refused' })

      await reader('release')
      await writing
    })

    test(`a ticket of ${first.name} reserves the key, and ${second.name} can redeem it once`, async (t) => {
      const key = uniqueKey()
      const [sender, receiver] = await startContenders(t, cluster.urls, [first, second])
      await sender('acquire', key)

      const ticket = await sender('transfer')
      assert.equal(await receiver('isFree', key), false)

      await receiver('acquire', key, { ticket })
      assert.equal(await sender('isFree', key), false)

      await receiver('release')
      await assert.rejects(sender('acquire', key, { ticket }), { code: 'ERR_LOCK_LOST', reason: 'ticket' })
      await sender('acquire', key)
    })
  }
})

function startContenders(t, nodes, builds, settings = {}) {
  const options = { nodes, ...PATIENT, restartGuard: false, wait: WAIT_MS, ...settings }
  return Promise.all(builds.map((build) => startContender(t, build, options)))
}

/** Starts a process of a build. Resolves with a function that runs the actions of contender.js in it, one at a time. */
async function startContender(t, { name, folder }, options) {
  const child = new Child(SCRIPT, { args: [JSON.stringify({ folder, options })] })
  t.after(() => child.stop())

  const run = async (...action) => {
    child.send(action)
    const { result, error } = await child.message(() => true, 2 * WAIT_MS)
    if (error) throw Object.assign(new Error(), error, { message: `${name}: ${error.detail ?? error.message}` })
    return result
  }
  await run('connect')
  return run
}

/**
 * Reads the first notification about `key` from the log of a server that logs every command. A subscriber of ours would
 * hide that no waiter listens to the channel.
 */
async function readFirstNotification(server, key) {
  const newestFirst = await server.command('SLOWLOG', 'GET', MAX_LOGGED_COMMANDS)
  const commands = newestFirst.map(([, , , command]) => command)
  const [, channel, message] = commands.findLast(([name, , text]) => name === 'PUBLISH' && text.includes(key)) ?? []
  return { channel, message }
}
