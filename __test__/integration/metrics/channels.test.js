// The messages on node:diagnostics_channel, over three real servers.

const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { connectRedlock, connectAllNodes, uniqueKey, FallbackLock } = require('../../helpers/quorlock')
const { waitFor, sleep } = require('../../../testbed/wait')
const { recordMessages } = require('./helpers')

const outcomes = (messages) => messages.map(({ outcome }) => outcome)

describe('quorlock:acquire', () => {
  const cluster = useCluster(3)

  test('the quorlock:acquire message of a granted lock has its key, TTL, attempts and waiting time', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const messages = recordMessages(t, 'quorlock:acquire', redlock)
    const keys = [uniqueKey(), uniqueKey()]
    const first = await redlock.acquire(keys, 60_000)
    assert.equal(messages.length, 1, 'the message comes before the caller goes on')
    const since = performance.now()
    const second = redlock.acquire(keys[0], 20_000, { wait: 20_000 })
    await waitFor(() => redlock.stats().waiting === 1)
    await sleep(60) // the waiting time that the message must report
    await first.release()
    await (await second).release()
    const whole = performance.now() - since

    assert.deepEqual(messages[0].key, keys)
    assert.ok(Object.isFrozen(messages[0].key))
    assert.deepEqual(
      [messages[0].ttl, messages[0].outcome, messages[0].attempts, messages[0].degraded],
      [60_000, 'acquired', 1, false],
    )
    assert.equal(messages[1].key, keys[0])
    assert.ok(messages[1].waited >= 55 && messages[1].waited <= whole, `${messages[1].waited} of ${whole}`)
    assert.equal(messages.length, 2)
  })

  test("the quorlock:acquire outcome for a taken key is 'contended' if the call throws, and 'skipped' for the try methods", async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const key = uniqueKey()
    const holder = await redlock.acquire(key, 20_000)
    const messages = recordMessages(t, 'quorlock:acquire', redlock)
    const error = await redlock.acquire(key, 20_000, { retryCount: 1, retryDelay: 1 }).catch((reason) => reason)
    assert.equal(messages[0].attempts, error.attempts)
    assert.ok(messages[0].attempts >= 1)
    assert.equal(messages[0].holder, holder.id)
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    await assert.rejects(
      redlock.withLock(key, 20_000, () => {}, { wait: 0 }),
      { code: 'ERR_LOCK_CONTENDED' },
    )
    assert.equal(await redlock.createLock(key, { ttl: 5000 }).tryAcquire(), false)
    assert.deepEqual(outcomes(messages.splice(0)), ['contended', 'skipped', 'contended', 'skipped'])

    assert.equal(await redlock.tryWithLock(key, 20_000, assert.fail, { wait: 0 }), undefined)
    assert.equal(await new FallbackLock(redlock, 'local').tryWithLock(key, 20_000, assert.fail, { wait: 0 }), undefined)
    assert.deepEqual(outcomes(messages), ['skipped', 'skipped'])
    assert.equal(messages[0].holder, holder.id)
  })

  test('the quorlock:acquire message says whether the lock is shared', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls, { fencing: false })
    const messages = recordMessages(t, 'quorlock:acquire', redlock)
    const key = uniqueKey()
    await (await redlock.acquire(key, 20_000, { shared: true })).release()
    await redlock.withLock(key, 20_000, () => {}, { shared: true })
    await redlock.withLock(key, 20_000, () => {})
    assert.deepEqual(
      messages.map(({ limit, shared }) => [limit, shared]),
      [
        [1, true],
        [1, true],
        [1, false],
      ],
    )
  })

  test("subscribers of quorlock:acquire and quorlock:release run in the caller's async context", async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const request = new AsyncLocalStorage()
    const contexts = []
    const subscriber = () => contexts.push(request.getStore())
    for (const name of ['quorlock:acquire', 'quorlock:release']) {
      subscribe(name, subscriber)
      t.after(() => unsubscribe(name, subscriber))
    }
    await request.run('mine', () => redlock.withLock(uniqueKey(), 20_000, () => {}))
    assert.deepEqual(contexts, ['mine', 'mine'])
  })
})

describe('quorlock:release, quorlock:lost', () => {
  const cluster = useCluster(3)

  test('quorlock:release is published once per lock, with its id and the time for which it was held', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const before = await redlock.acquire(uniqueKey(), 20_000)
    const messages = recordMessages(t, 'quorlock:release', redlock)
    const key = uniqueKey()
    const since = performance.now()
    const lock = await redlock.acquire(key, 20_000)
    await sleep(40) // the holding time that the message must report
    const answers = [lock.release(), lock.release()]
    const whole = performance.now() - since
    await Promise.all(answers)
    assert.equal(messages.length, 1, 'once for each handle')
    assert.deepEqual([messages[0].key, messages[0].id, messages[0].outcome], [key, lock.id, 'released'])
    assert.ok(messages[0].heldFor >= 35 && messages[0].heldFor <= whole, `${messages[0].heldFor} of ${whole}`)
    await before.release()
    assert.equal(messages[1].heldFor, undefined, 'nobody listened when it was granted')
  })

  test("the quorlock:lost channel reports the same losses and reasons as the 'lost' event", async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const messages = recordMessages(t, 'quorlock:lost', redlock)
    const events = []
    redlock.on('lost', (event) => events.push(event))
    const [gone, expired, closed] = [uniqueKey('gone'), uniqueKey('expired'), uniqueKey('closed')]
    const held = await redlock.acquire(closed, 60_000)
    await redlock.acquire(expired, 200, { wait: 60_000 })
    await waitFor(() => messages.length === 1)
    await redlock.acquire(gone, 6000, { renew: true, wait: 60_000 })
    await cluster.all('DEL', gone)
    await waitFor(() => messages.length === 2)
    await redlock.close({ timeout: 0 })
    assert.deepEqual(
      messages.map(({ key, reason }) => [key, reason]),
      [
        [expired, 'expired'],
        [gone, 'gone'],
        [closed, 'closed'],
      ],
    )
    assert.equal(messages[2].id, held.id)
    assert.deepEqual(
      events,
      messages.map(({ key, permit, id, reason }) => ({ key, permit, id, reason })),
    )
  })
})

describe('quorlock:node', () => {
  const cluster = useCluster(3)

  test('the quorlock:node channel reports a restarting node as down, then quarantined, then up', async (t) => {
    // A restarted node does not vote for maxTtl and a second. On a slow machine, the test sees that, too.
    const redlock = await connectAllNodes(t, cluster.urls, { maxTtl: 5000, restartGuard: 'observed' })
    const messages = recordMessages(t, 'quorlock:node', redlock)
    const [server] = cluster.servers
    const { name } = redlock.stats().nodes[0]
    await server.kill()
    await waitFor(() => messages.length >= 1)
    assert.deepEqual([messages[0].node, messages[0].state], [name, 'down'])
    assert.equal(messages[0].error.code, 'CONNECT')
    await server.launch()
    await waitFor(() => messages.at(-1).state === 'up', { deadline: 60_000 })
    assert.deepEqual(
      messages.map(({ state }) => state),
      ['down', 'quarantined', 'up'],
    )
    assert.equal(messages[1].error.code, 'QUARANTINED')
    assert.equal(messages[2].error, undefined)
  })
})
