'use strict'

// Wall clocks jump or drift. A wrong clock on one node, or on any client, has no effect. If two nodes are ahead, a lock
// may get two holders, but their fencing tokens differ. If two are behind, the locks of dead holders last longer.

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { waitUntilFree, waitUntilOnAllNodes, lockByHand, startCluster } = require('./fault')
const { Clock, getClockSkipReason } = require('../helpers/clock-shim')
const { startServersWithClocks } = require('../helpers/clocked-servers')
const { startProxies, getUrls } = require('../../testbed/cluster')
const { Contenders } = require('../helpers/contenders')
const { connectAllNodes, AS_OTHER_PROCESS, uniqueKey } = require('../helpers/quorlock')
const { PATIENT } = require('../helpers/timeouts')
const { waitFor, withTimeout } = require('../../testbed/wait')
const { captureWarnings } = require('../helpers/warnings')
const { SIDE_BY_SIDE } = require('../helpers/suite')

const MINUTE = 60_000
const YEARS = 10 * 365 * 24 * 60 * MINUTE
/** A lock with this TTL outlasts a test, but not a jump of a minute. Tests renew it by hand, so that no renewal races a jump. */
const TTL = 50_000
const FENCED = { ...PATIENT, fencing: true }
const skip = getClockSkipReason()

/**
 * Sets the key of a dead holder that has two seconds left by the real time. On a server whose clock is behind, that is
 * the same as a key from before the jump, which could have expired before a slow test got to make the jump.
 */
async function leaveExpiringLock(cluster, key) {
  await lockByHand(cluster.servers, key)
  await cluster.all('PEXPIREAT', key, Date.now() + 2000)
}

async function setUp(t, options) {
  const { cluster, clocks } = await startServersWithClocks(t)
  const holder = await connectAllNodes(t, cluster.urls, options)
  const other = await connectAllNodes(t, cluster.urls, { ...options, ...AS_OTHER_PROCESS })
  const key = uniqueKey()
  const acquireOnAllNodes = async () => {
    const lock = await holder.acquire(key, TTL)
    await waitUntilOnAllNodes(cluster, key)
    await holder.inspectLock(key) // These replies follow those to the acquire, so the lock has all three votes.
    return lock
  }
  return { cluster, clocks, holder, other, key, acquireOnAllNodes }
}

describe('the clock of one node is wrong', { ...SIDE_BY_SIDE, skip }, () => {
  for (const fencing of [false, true]) {
    const how = fencing ? 'with fencing tokens' : 'without fencing tokens'

    test(`a lock stays held when one node's clock jumps a minute ahead and expires the key there, ${how}`, async (t) => {
      const { cluster, clocks, other, key, acquireOnAllNodes } = await setUp(t, { fencing })
      const lock = await acquireOnAllNodes()
      clocks[0].step(MINUTE)
      assert.equal(await cluster.servers[0].command('EXISTS', key), 0)
      assert.equal(await other.tryAcquire(key, 5000), null)
      const isRestored = async () => {
        await lock.extend(TTL)
        return (await cluster.getLockIds(key)).every((id) => id === lock.id)
      }
      await waitFor(isRestored, { every: 50, what: 'a renewal restores the key' })
      assert.equal(lock.isHeld, true)
      assert.equal(await lock.release(), 'released')
      const next = await other.acquire(key, TTL, { wait: 20_000 })
      if (fencing) assert.ok(next.fencingToken > lock.fencingToken)
      assert.equal(await next.release(), 'released')
    })

    test(`a dead holder's lock can be acquired after its TTL although one node's clock is a minute behind, ${how}`, async (t) => {
      const { cluster, clocks, other, key } = await setUp(t, { fencing })
      clocks[0].step(-MINUTE)
      await leaveExpiringLock(cluster, key)
      const next = await other.acquire(key, TTL, { wait: 30_000 })
      assert.match(await cluster.servers[0].command('GET', key), /^f{32}$/)
      assert.equal(await next.release(), 'released')
    })
  }

  for (const rate of [1.1, 0.9]) {
    test(`processes never hold a lock at the same time when one node's clock runs at ${rate} times the real speed`, async (t) => {
      const { cluster, clocks } = await startServersWithClocks(t)
      clocks[0].run(rate)
      const contenders = await Contenders.start(t, cluster.urls, { ttl: 500, options: FENCED })
      await contenders.waitForProgress('with such a clock', { count: 20 })
      const { holds, faults } = await contenders.end()
      assert.deepEqual(faults, [])
      assert.ok(holds.length >= 60)
    })
  }

  test('the client warns about each server whose clock is a minute ahead or behind when it connects', async (t) => {
    const { cluster, clocks } = await startServersWithClocks(t)
    const warned = captureWarnings(t, 'NODE')
    const [ahead, , behind] = cluster.urls.map((url) => new URL(url).host)
    clocks[0].step(MINUTE)
    clocks[2].step(-MINUTE)
    await connectAllNodes(t, cluster.urls, { fencing: false })
    // Concurrent tests cause warnings too.
    const hasWarned = (text) => warned.some((one) => new RegExp(`^${text} this process's$`).test(one))
    await waitFor(() => hasWarned(`${ahead}: the server's clock is (59|6\\d)\\.\\d s ahead of`))
    await waitFor(() => hasWarned(`${behind}: the server's clock is (59|6\\d)\\.\\d s behind`))
  })
})

// The proxies run on this event loop, which starting a process can block for longer than a round may take. So these tests
// must not run beside others.
describe('the clock of the nearest node is behind', { skip }, () => {
  for (const seconds of [6, 60, 7200]) {
    test(`a free key is acquired with a fencing token at the first attempt although one node's clock is ${seconds} s behind`, async (t) => {
      const { clocks, cluster } = await startServersWithClocks(t)
      clocks[0].step(-seconds * 1000)
      const proxies = await startProxies(t, cluster)
      proxies[1].toClient.delay(5)
      proxies[2].toClient.delay(40)
      const redlock = await connectAllNodes(t, getUrls(proxies), { fencing: true, retryCount: 0 })
      for (let i = 0; i < 5; i += 1) {
        const key = uniqueKey()
        // The token of a holder whose clock is a little ahead.
        const fence = String((Date.now() + 200) * 1000)
        for (const server of cluster.servers.slice(1)) await server.command('SET', `${key}:quorlock:token`, fence)
        const lock = await redlock.acquire(key, 10_000)
        assert.ok(lock.fencingToken > Number(fence))
        assert.equal(await lock.release(), 'released')
      }
      const asked = Date.now()
      const lock = await redlock.acquire(uniqueKey(), 10_000)
      const time = lock.fencingToken / 1000
      assert.ok(time > asked - 1000 && time < Date.now() + 5000, 'the token has the time of the other nodes')
      assert.equal(await lock.release(), 'released')
    })
  }
})

describe('the clocks of several nodes are wrong', { ...SIDE_BY_SIDE, skip }, () => {
  test("a second holder gets a larger fencing token when two nodes' clocks jump ahead and expire a lock early", async (t) => {
    const { cluster, clocks, other, key, acquireOnAllNodes } = await setUp(t, { fencing: true })
    const lock = await acquireOnAllNodes()
    const { signal } = lock
    for (const clock of clocks.slice(1)) clock.step(MINUTE)
    assert.equal(await cluster.countHolding(key), 1)
    const next = await other.acquire(key, TTL, { wait: 20_000 })
    assert.ok(next.fencingToken > lock.fencingToken, `${next.fencingToken} after ${lock.fencingToken}`)
    await assert.rejects(lock.extend(TTL), { code: 'ERR_LOCK_LOST' })
    assert.equal(signal.reason.reason, 'gone')
    assert.equal(next.isHeld, true)
    assert.equal(await lock.release(), 'expired')
    assert.equal(await next.release(), 'released')
    // Correcting the clocks puts them a minute behind the last token.
    for (const clock of clocks) clock.real()
    const last = await other.acquire(key, TTL, { wait: 20_000 })
    assert.ok(last.fencingToken > next.fencingToken, `${last.fencingToken} after ${next.fencingToken}`)
    assert.equal(await last.release(), 'released')
  })

  for (const fencing of [false, true]) {
    const how = fencing ? 'with fencing tokens' : 'without fencing tokens'

    test(`a call reports the longer remaining time of a dead holder's lock after two nodes' clocks jump back a minute, ${how}`, async (t) => {
      const { cluster, clocks, other, key } = await setUp(t, { fencing, maxTtl: 5000 })
      for (const clock of clocks.slice(1)) clock.step(-MINUTE)
      await leaveExpiringLock(cluster, key)
      // The error has the remaining time only if the nodes have reported it before the wait ends.
      const refused = async () => {
        const error = await other.acquire(key, 5000, { wait: 1500 }).catch((error) => error)
        return error.code === 'ERR_LOCK_CONTENDED' && error.votes.some(({ remaining }) => remaining > MINUTE / 2)
      }
      await waitFor(refused, { deadline: 30_000, what: 'the error tells the remaining time' })
      const waiting = other.acquire(key, 5000, { wait: 30_000 })
      for (const clock of clocks) clock.real()
      const next = await withTimeout(20_000, waiting, 'the next holder, once the clocks are right')
      assert.equal(await next.release(), 'released')
    })
  }

  for (const seconds of [20, 60]) {
    test(`fencing tokens keep growing when the clocks of two nodes jump back by ${seconds} s`, async (t) => {
      const { cluster, clocks, other, key, acquireOnAllNodes } = await setUp(t, { fencing: true })
      const before = await acquireOnAllNodes()
      assert.equal(await before.release(), 'released')
      await waitUntilFree(cluster, key)
      for (const clock of clocks.slice(1)) clock.step(-seconds * 1000)
      const lock = await other.acquire(key, TTL, { wait: 10_000 })
      assert.ok(lock.fencingToken > before.fencingToken)
      assert.equal(await lock.release(), 'released')
    })
  }

  test("a frozen holder's lock is not granted to another process too early when two nodes' clocks run 10 % slow", async (t) => {
    const { cluster, clocks } = await startServersWithClocks(t)
    for (const clock of clocks.slice(1)) clock.run(0.9)
    const contenders = await Contenders.start(t, cluster.urls, { ttl: 500, options: FENCED })
    await contenders.waitForProgress('with such clocks')
    process.kill(contenders.pids[0], 'SIGSTOP')
    await contenders.waitForProgress('without the stopped process', { count: 20, together: true })
    process.kill(contenders.pids[0], 'SIGCONT')
    await contenders.waitForProgress('with it')
    const { faults } = await contenders.end()
    assert.deepEqual(faults, [])
  })
})

test('fencing tokens keep growing when the previous token came from a clock that was ahead and one node has lost its data', async (t) => {
  const cluster = await startCluster(t)
  const redlock = await connectAllNodes(t, cluster.urls, { fencing: true })
  const [forgetful, other, busy] = cluster.servers
  const key = uniqueKey()
  const fence = `${key}:quorlock:token`
  const keepBusy = (server) => server.command('SET', key, 'f'.repeat(32), 'PX', 30_000)
  // With this fence, the lock has the token of a holder whose clock is ahead.
  for (const server of [forgetful, other]) await server.command('SET', fence, String((Date.now() + 1500) * 1000))
  await keepBusy(busy)
  const lock = await redlock.acquire(key, 5000)
  assert.equal(await lock.release(), 'released')
  await waitFor(async () => (await busy.command('GET', fence)) >= lock.fencingToken, {
    what: 'the busy node has the token',
  })
  await forgetful.command('FLUSHALL')
  await busy.command('DEL', key)
  await keepBusy(other)
  const next = await redlock.acquire(key, 5000)
  assert.ok(next.fencingToken > lock.fencingToken, `${next.fencingToken} after ${lock.fencingToken}`)
})

test('locks and fencing tokens stay correct when the clocks of the clients are wrong by ten years and jump', {
  skip,
}, async (t) => {
  const cluster = await startCluster(t)
  const clocks = [new Clock(), new Clock(), new Clock()]
  clocks[0].step(YEARS)
  clocks[1].step(-YEARS)
  const contenders = await Contenders.start(t, cluster.urls, {
    ttl: 20_000, // No process stalls for this long.
    options: FENCED,
    env: (i) => clocks[i].env,
  })
  t.after(() => clocks.map((clock) => clock.stop()))
  await contenders.waitForProgress('years apart', { count: 10 })
  for (const [i, clock] of clocks.entries()) clock.step([-YEARS, YEARS, 7 * MINUTE][i])
  await contenders.waitForProgress('years apart the other way', { count: 10 })
  for (const clock of clocks) clock.run(0.5)
  await contenders.waitForProgress('at half the rate', { count: 10 })
  for (const clock of clocks) clock.real()
  await contenders.waitForProgress('right again', { count: 10 })
  const expected = /the server's clock is [\d.]+ s (ahead of|behind) this process's$/
  const { holds, faults, outcomes } = await contenders.end({ expected })
  assert.deepEqual(faults, [])
  for (const { lost } of outcomes) assert.equal(lost, 0)
  // A lock ID begins with the time on its process's clock.
  const years = holds.map(({ id }) => new Date(Number.parseInt(id.slice(0, 12), 16)).getFullYear())
  assert.ok(Math.max(...years) - Math.min(...years) >= 19, 'the clocks were right: the test shows nothing')
  // Nodes ignore timestamps that are far from their own clock, so every token is close to the real time.
  const now = Date.now() * 1000
  for (const { token } of holds) assert.ok(Math.abs(token - now) < 60 * MINUTE * 1000, `${token}, now ${now}`)
})
