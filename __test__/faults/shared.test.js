'use strict'

// Several processes hold a shared lock. A reader dies, or a waiting writer gives up or dies.
// Cases from other projects: ORESoftware/live-mutex#94, redisson/redisson#7098, redisson/redisson#2140, dotnet/corefx#3364

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { startProcess } = require('../integration/cli/command')
const { useCluster } = require('../../testbed/cluster')
const { connectAllNodes, AS_OTHER_PROCESS, uniqueKey } = require('../helpers/quorlock')
const { waitFor, withTimeout } = require('../../testbed/wait')

const TTL = 60_000
const SOON = 20_000
const WAIT = { wait: TTL }
const SHARED = { ...WAIT, shared: true }

const cluster = useCluster(3)
const connectInstance = (t, options) => connectAllNodes(t, cluster.urls, { fencing: false, ...options })
const connectTwoInstances = (t) => Promise.all([connectInstance(t), connectInstance(t, AS_OTHER_PROCESS)])

/** Waits until a writer has announced itself on every node, which keeps new readers out. */
const waitForIntentLock = (key) =>
  waitFor(async () => !(await cluster.all('EXISTS', `${key}:quorlock:intent`)).includes(0))

test('the shared lock of a dead process expires even though another reader extends its own', async (t) => {
  const redlock = await connectInstance(t)
  const key = uniqueKey()
  const lock = await redlock.acquire(key, TTL, SHARED)
  const dying = startProcess(t, 'dying', { nodes: cluster.urls })
  assert.equal(await dying.do('forget', key, 1000, SHARED), 'holds')
  await dying.child.stop()
  await lock.extend(TTL)
  assert.equal(await lock.release(), 'released')
  await withTimeout(SOON, redlock.acquire(key, TTL, WAIT), 'the call that wants the key alone')
})

test('a reader that is queued behind a writer gets the shared lock when the writer gives up or dies', async (t) => {
  const [redlock, other] = await connectTwoInstances(t)
  const key = uniqueKey()
  const first = await redlock.acquire(key, TTL, SHARED)
  const controller = new AbortController()
  const dying = startProcess(t, 'dying', { nodes: cluster.urls })
  const ends = [
    [() => other.acquire(key, TTL, { ...WAIT, signal: controller.signal }).catch(() => {}), () => controller.abort()],
    [() => dying.child.send(['forget', key, TTL, WAIT]), () => dying.child.stop()],
  ]
  for (const [begin, end] of ends) {
    begin()
    await waitForIntentLock(key)
    const next = redlock.acquire(key, TTL, SHARED)
    await waitFor(() => redlock.stats().waiting === 1)
    await end()
    await withTimeout(SOON, next, 'the next one to share the key')
  }
  assert.equal(first.isHeld, true)
})

test('when a waiting writer blocks a nested shared lock, the error says that this process already holds the lock', async (t) => {
  const [redlock, other] = await connectTwoInstances(t)
  const key = uniqueKey()
  let between
  const outer = async () => {
    between = other.acquire(key, TTL, WAIT)
    await waitForIntentLock(key)
    await redlock.withLock(key, TTL, assert.fail, { shared: true, wait: 0 })
  }
  await assert.rejects(redlock.withLock(key, TTL, outer, SHARED), {
    detail: /: shared by .*\. This process is one of the holders /,
  })
  await withTimeout(SOON, between, 'the call between them')
})
