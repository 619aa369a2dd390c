'use strict'

// A process hits a limit: it makes a huge number of calls, or runs out of file descriptors or local ports. Every call
// must end with a lock or with an error that gives the cause, and later calls must work again.
// Cases from other projects: redis/node-redis#435, mike-marcacci/node-redlock#37

const { execFileSync, spawn, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { waitUntilFree, startCluster } = require('./fault')
const { Child } = require('../../testbed/child')
const { useCluster } = require('../../testbed/cluster')
const { connectRedlock, AS_OTHER_PROCESS, uniqueKey } = require('../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../testbed/wait')

const SCRIPT = path.join(__dirname, 'fixtures/resource-limits.js')

describe('a process makes thousands of calls at once', () => {
  const cluster = useCluster(3)

  test('1,000 calls that wait for one key poll Redis no more often than a single call is allowed to, and then run one at a time', async (t) => {
    const holding = await connectRedlock(t, cluster.urls)
    const redlock = await connectRedlock(t, cluster.urls, AS_OTHER_PROCESS)
    const key = uniqueKey()
    const holder = await holding.acquire(key, 60_000)
    const requests = () => cluster.servers[0].countCalls('set')
    const start = performance.now()
    const before = await requests()
    let [inside, most, done] = [0, 0, 0]
    const callback = async () => {
      inside += 1
      most = Math.max(most, inside)
      await Promise.resolve()
      inside -= 1
      done += 1
    }
    const waiting = Array.from({ length: 1000 }, () => redlock.withLock(key, 60_000, callback, { wait: 120_000 }))
    await waitFor(() => redlock.stats().waiting === 1000)
    await sleep(1000)
    const asked = (await requests()) - before
    // Each pause lasts 25 ms or longer. A thousand calls would make five thousand requests.
    const rounds = (performance.now() - start) / 25 + 10
    assert.ok(asked <= rounds, `${asked} requests, in at most ${rounds} rounds`)
    assert.equal(await holder.release(), 'released')
    await withTimeout(60_000, Promise.all(waiting), 'all calls')
    assert.deepEqual({ most, done }, { most: 1, done: 1000 })
    // Calls in one process hand the lock over to each other without asking the nodes.
    const all = (await requests()) - before
    assert.ok(all < 1000 / 5, `${all} requests in all`)
    assert.equal(redlock.stats().waiting, 0)
    await waitUntilFree(cluster, key)
  })

  test('a process can serve 50,000 concurrent calls for one shared lock without losing an unrelated lock that it holds', async (t) => {
    const MANY = 50_000
    const redlock = await connectRedlock(t, cluster.urls, { wait: 300_000 })
    const other = await redlock.acquire(uniqueKey(), 10_000, { renew: true })
    const key = uniqueKey()
    let done = 0
    const callback = () => {
      done += 1
    }
    await Promise.all(Array.from({ length: MANY }, () => redlock.withLock(key, 10_000, callback, { shared: true })))
    assert.equal(done, MANY)
    assert.equal(await other.release(), 'released')
    await waitUntilFree(cluster, key)
  })

  test('a call with a shorter wait overtakes a backlog of 50,000 calls for different keys, and all of them get their locks', async (t) => {
    const MANY = 50_000
    // The number of requests in flight adapts to nodeTimeout, and must stay so low that no node times out.
    const redlock = await connectRedlock(t, cluster.urls, { nodeTimeout: 1000, wait: 300_000 })
    const downs = []
    redlock.on('nodeDown', ({ node, error }) => downs.push(`${node}: ${error.message}`))
    const name = uniqueKey()
    let done = 0
    const callback = () => {
      done += 1
    }
    const all = Promise.all(Array.from({ length: MANY }, (_, i) => redlock.withLock(`${name}:${i}`, 10_000, callback)))
    await redlock.withLock(uniqueKey(), 10_000, () => {}, { wait: 20_000 })
    assert.ok(done < MANY / 2, `it had to wait for ${done} others`)
    await all
    assert.equal(done, MANY)
    assert.deepEqual(downs, [])
  })
})

const assertConnectionsFailed = ({ code, message, votes, surprise }) => {
  assert.equal(surprise, undefined)
  assert.equal(code, 'ERR_QUORUM_UNAVAILABLE', message)
  // There may be a descriptor for one connection.
  assert.ok(votes.filter(({ vote }) => vote === 'faulted').length >= 2, message)
  assert.ok(
    votes.some((vote) => vote.code === 'CONNECT'),
    JSON.stringify(votes),
  )
}
const assertHeldAndReleased = ({ held, released, ...rest }) =>
  assert.deepEqual({ held, released }, { held: true, released: 'released' }, JSON.stringify(rest))

const noPrlimit = spawnSync('prlimit', ['--version']).error && 'there is no prlimit to lower the limit with'

describe('there are too few file descriptors', { skip: noPrlimit }, () => {
  test('when file descriptors run out, each call gets its lock or a connection error, and later calls succeed', async (t) => {
    const { urls } = await startCluster(t)
    const child = new Child(SCRIPT, { args: ['few', ...urls] })
    t.after(() => child.stop())
    await child.message((message) => message === 'loaded')
    execFileSync('prlimit', [`--pid=${child.pid}`, '--nofile=120:120'])
    child.send('go')
    const { outcomes } = await child.message((message) => message.outcomes, 60_000)
    const { code, signal, stderr } = await withTimeout(20_000, child.ended, 'the process')
    assert.deepEqual({ code, signal, stderr }, { code: 0, signal: null, stderr: '' })
    assert.ok(outcomes.length >= 25)
    for (const outcome of outcomes) if (!outcome.held) assertConnectionsFailed(outcome)
    assertHeldAndReleased(outcomes.at(-1))
  })
})

/** New network and PID namespaces, so that the child has only four local ports and nothing outlives it. */
const UNSHARE_ARGS = ['--net', '--pid', '--fork', '--kill-child', 'sh', '-c']
const prepare = "ip link set lo up && echo '40000 40003' > /proc/sys/net/ipv4/ip_local_port_range"
const noNamespace = spawnSync('unshare', [...UNSHARE_ARGS, prepare]).status !== 0
const skip = noNamespace && 'a network of its own takes root, unshare and ip: the tests of descriptors stand for it'

test('a call fails with a connection error when no local port is left, and later calls succeed', {
  skip,
}, async (t) => {
  const words = [...UNSHARE_ARGS, `${prepare} && exec "$@"`, 'sh', process.execPath, SCRIPT, 'ports']
  const child = spawn('unshare', words, { stdio: ['ignore', 'pipe', 'inherit'] })
  const ended = once(child, 'close')
  t.after(async () => {
    child.kill('SIGKILL')
    await ended
  })
  let output = ''
  child.stdout.on('data', (chunk) => {
    output += chunk
  })
  assert.deepEqual(await withTimeout(60_000, ended, 'the process'), [0, null])
  const { taken, without, then } = JSON.parse(output)
  assert.ok(taken >= 12, `${taken} connections`)
  assertConnectionsFailed(without)
  assert.ok(without.votes.length >= 2)
  for (const { code, message } of without.votes) {
    assert.equal(code, 'CONNECT')
    assert.match(message, /address/i)
  }
  assertHeldAndReleased(then)
})

test('creating more than 65,536 Redlock instances throws a RangeError, and closing one makes room for another', async (t) => {
  const child = new Child(SCRIPT, { args: ['instances', 'memory:many'] })
  t.after(() => child.stop())
  const { opened, refusal, next } = await child.message(undefined, 240_000)

  assert.equal(opened, 65_536)
  assert.deepEqual([refusal.name, refusal.code], ['RangeError', 'ERR_OUT_OF_RANGE'])
  assert.match(refusal.message, /at most 65536 instances/)
  assert.deepEqual(next, { held: true, released: 'released' })
})
