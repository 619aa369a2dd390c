'use strict'

// Several processes wait for one key. These tests use the public API and the servers only, and say nothing of how the processes
// agree on which waiter is next.

const path = require('node:path')
const assert = require('node:assert/strict')
const { checkHistory, readHistory } = require('../../helpers/history-checker')
const { Child } = require('../../../testbed/child')
const { connectRedlock, getLeftoverKeys, uniqueKey } = require('../../helpers/quorlock')
const { createHistoryDir } = require('../../helpers/history-recorder')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')

const SCRIPT = path.join(__dirname, 'fixtures', 'waiter.js')
const TTL = 60_000
/** A waiter normally gets a free lock within a fraction of a second. This allows for a busy machine and for dead waiters. */
const SOON = 20_000
/** The longest TTL, in milliseconds, that a leftover key may have. */
const MAX_LEFTOVER_TTL = 120_000

/** Connects `count` instances. Their settings differ, so each has its own connections, as if it were in another process. */
const connectInstances = (t, nodes, count, options = {}) =>
  Promise.all(Array.from({ length: count }, (_, i) => connectRedlock(t, nodes, { ...options, maxHold: 600_000 + i })))

/** Makes enough round trips to be sure that this instance's earlier calls have been queued on the servers. */
async function waitUntilQueued(redlock) {
  for (let i = 0; i < 10; i++) await redlock.withLock(uniqueKey('free'), TTL, () => {})
}

/** Creates a callback that fails if two of its invocations overlap. */
function createExclusiveCallback(ms = 1) {
  let inside = 0
  return async () => {
    inside += 1
    await sleep(ms)
    const count = inside--
    assert.equal(count, 1, 'two have the lock at once')
  }
}

/** Lets each instance wait for `key`. Resolves with a function that resolves when all have had the lock. */
async function enqueueWaiters(redlocks, key) {
  const callback = createExclusiveCallback()
  const all = Promise.all(redlocks.map((redlock) => redlock.withLock(key, TTL, callback, { wait: 3 * SOON })))
  all.catch(() => {}) // it may fail before the test looks
  await Promise.all(redlocks.map(waitUntilQueued))
  return () => withTimeout(SOON, all, 'all calls')
}

/** Repeats each call in a loop until `isEnough(done)` is true, where `done` counts the completions of each call. */
async function repeatCallsUntil(t, calls, isEnough) {
  const done = calls.map(() => 0)
  let isOver = false
  const loops = Promise.all(
    calls.map(async (call, i) => {
      for (; !isOver; done[i] += 1) await call()
    }),
  )
  try {
    await Promise.race([
      loops,
      waitFor(() => isEnough(done), { deadline: 3 * SOON, what: 'every caller has had the lock often enough' }),
    ])
  } finally {
    isOver = true
    t.diagnostic(`${done.join(' + ')} acquisitions`)
  }
  await withTimeout(SOON, loops, 'all calls')
  return done
}

/** The current time in microseconds, on the same clock as the recorded histories. */
const nowInMicroseconds = () => Number(process.hrtime.bigint() / 1000n)

const sum = (numbers) => numbers.reduce((all, one) => all + one, 0)

/** How many commands the servers have executed since their start. */
async function countCommands({ servers }) {
  const counts = servers.map(async (server) => {
    const [, count] = (await server.command('INFO', 'stats')).match(/^total_commands_processed:(\d+)/m)
    return Number(count)
  })
  return sum(await Promise.all(counts))
}

/** Processes that wait for `key`, in the order in which they were started. */
class WaiterQueue {
  #t
  #folder

  constructor(t, nodes, key) {
    this.#t = t
    this.#folder = createHistoryDir(t)
    this.start = async (count, settings = {}) => {
      const all = { nodes, key, folder: this.#folder, instances: 1, ttl: 2000, ...settings }
      const waiters = Array.from({ length: count }, (_, i) => {
        return new Child(SCRIPT, {
          args: [JSON.stringify({ ...all, name: `waiter ${i}` })],
          execArgv: ['--disable-warning=QUORLOCK_TTL', '--disable-warning=QUORLOCK_LOST'],
        })
      })
      t.after(() => Promise.all(waiters.map((waiter) => waiter.stop())))
      await Promise.all(waiters.map((waiter) => waiter.message((word) => word === 'ready', 60_000)))
      for (const waiter of waiters) {
        waiter.send('go')
        await waiter.message((word) => word === 'waits', 60_000)
      }
      return waiters
    }
  }

  /** Releases the lock of `holder`, and checks that each of these processes then gets it, one at a time. */
  async assertAllServed(waiters, holder) {
    const begin = nowInMicroseconds()
    await holder?.release()
    const ends = waiters.map((waiter) => waiter.message((word) => typeof word === 'object', SOON))
    for (const end of await Promise.all(ends)) assert.deepEqual(end, { done: 1 })
    const exits = Promise.all(waiters.map(({ ended }) => ended))
    for (const { code, stderr } of await withTimeout(SOON, exits, 'the processes')) {
      assert.deepEqual({ code, stderr }, { code: 0, stderr: '' })
    }
    const { holds, faults } = checkHistory(readHistory(this.#folder))
    assert.deepEqual(faults, [])
    const own = holds.filter(({ from }) => from > begin)
    const pauses = own.map(({ from }, i) => (from - (own[i - 1]?.to ?? begin)) / 1000)
    this.#t.diagnostic(`the lock was free for at most ${Math.max(...pauses).toFixed()} ms`)
  }
}

/** Checks that every key that is left on the servers will expire soon. */
async function assertLeftoversExpire({ servers }) {
  for (const server of servers) {
    for (const key of await getLeftoverKeys(server)) {
      const left = await server.command('PTTL', key)
      assert.ok(left !== -1 && left <= MAX_LEFTOVER_TTL, `${key} stays for ${left} ms`)
    }
  }
}

module.exports = {
  WaiterQueue,
  SOON,
  TTL,
  createExclusiveCallback,
  countCommands,
  enqueueWaiters,
  assertLeftoversExpire,
  repeatCallsUntil,
  connectInstances,
  waitUntilQueued,
  sum,
}
