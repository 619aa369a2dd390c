'use strict'

// Processes of two versions share the servers while a service is updated. They know each other only by what is on the
// servers. If these tests fail after a change, say in CHANGELOG.md that all old processes must end first.
//
// The values are those that a process of 22 December 2026 has written. A plain client writes them here.
// Cases from other projects: taskforcesh/bullmq#1207

const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../../testbed/cluster')
const { quorlock } = require('../../integration/cli/command')
const { connectAllNodes, AS_OTHER_PROCESS, createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')
const { captureWarnings } = require('../../helpers/warnings')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const OTHER_HOLDER = '01a29cac188b79319f8fafd1fdb25475 orders@pod-7f9c:17'
const RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"
const WITHOUT_POLLING = { wait: 60_000, retryDelay: 50_000 }

describe('a process of another version', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)

  test('a call waits for a lock that another quorlock version holds, and then gets it with a larger fencing token', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, { fencing: true })
    const key = uniqueKey()
    const fence = Date.now() * 1000 + 500_000
    await cluster.all('SET', `${key}:quorlock:token`, fence, 'PX', 3_600_000)
    await cluster.all('SET', key, OTHER_HOLDER, 'NX', 'PX', 60_000)
    await assert.rejects(redlock.acquire(key, 5000, { wait: 0 }), { detail: /held by orders@pod-7f9c:17 for/ })
    const waiting = redlock.acquire(key, 5000, WITHOUT_POLLING)
    await waitFor(() => redlock.stats().waiting === 1)
    await cluster.all('EVAL', RELEASE, 1, key, OTHER_HOLDER)
    const lock = await waiting
    assert.ok(lock.fencingToken > fence)
  })

  test('a call waits for a semaphore permit while another quorlock version holds all of them', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const key = uniqueKey()
    const permits = [key, `${key}:quorlock:permit:1`]
    for (const permit of permits) await cluster.all('SET', permit, OTHER_HOLDER, 'NX', 'PX', 60_000)
    assert.equal(await redlock.tryAcquire(key, 5000, { limit: 2 }), null)
    await cluster.all('EVAL', RELEASE, 1, permits[1], OTHER_HOLDER)
    assert.equal((await redlock.acquire(key, 5000, { limit: 2, wait: 60_000 })).permit, 1)
  })

  test('quorlock refuses to lock on Redis servers that a newer, incompatible quorlock version is using', async (t) => {
    const keyPrefix = `${uniqueKey()}:`
    // A later version may also add to the record.
    const record = ['later/2', 7, '3/2/60000/0123abcd/0123abcd/more', 7, '3/2/60000/0123abcd/0123abcd/trusted/more', 7]
    await cluster.all('HSET', `${keyPrefix}:quorlock:nodes`, ...record)
    await cluster.all('SET', `${keyPrefix}:quorlock:newer-than:1`, 'quorlock 7.0.0', 'PX', 600_000)
    const warnings = captureWarnings(t, 'NODE')
    const refused = createRedlock(t, cluster.urls, { keyPrefix, ...AS_OTHER_PROCESS })
    const error = await refused.acquire('job', 5000, { wait: 0 }).catch((error) => error)
    assert.equal(error.code, 'ERR_QUORUM_UNAVAILABLE')
    // The call may end before it has reached the third server.
    assert.ok(error.votes.filter(({ code }) => code === 'OUTDATED').length >= 2, error.detail)
    assert.match(error.detail, /a newer version of quorlock locks here/)
    assert.equal(error.retryAfter, undefined)
    await waitFor(() => warnings.some((message) => /a newer version of quorlock/.test(message)))
    const doctor = await quorlock(cluster.urls, 'doctor', '--prefix', keyPrefix)
    assert.equal(doctor.code, 2)
    assert.match(doctor.stdout, /^NO LOCKS from here: [\s\S]*newer version of quorlock/)
    await cluster.all('DEL', `${keyPrefix}:quorlock:newer-than:1`)
    const next = await connectAllNodes(t, cluster.urls, { keyPrefix, maxHold: 600_002 })
    assert.equal(await (await next.acquire('job', 5000)).release(), 'released')
  })

  test('quorlock writes locks and fencing tokens to Redis in the format that other versions expect', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls, { fencing: true, clientName: 'stock', ...AS_OTHER_PROCESS })
    const key = uniqueKey()
    const [first, second] = [
      await redlock.acquire(key, 60_000, { limit: 2 }),
      await redlock.acquire(key, 60_000, { limit: 2 }),
    ]
    const [server] = cluster.servers
    const permits = [key, `${key}:quorlock:permit:1`]
    await waitFor(async () => (await server.command('EXISTS', ...permits)) === 2)
    for (const { id, fencingToken: token, permit } of [first, second]) {
      assert.match(await server.command('GET', permits[permit]), new RegExp(`^${id} stock@\\S+:${process.pid}$`))
      await waitFor(async () => Number(await server.command('GET', `${permits[permit]}:quorlock:token`)) >= token)
    }
    const run = '[0-9a-f]{8}'
    const list = new RegExp(`^3/2/60000/${run},${run},${run}/${run}/trusted$`)
    await waitFor(async () => {
      const record = await server.command('HGETALL', ':quorlock:nodes')
      if (!record.some((field) => list.test(field))) throw new Error(`the record is ${record}`)
      return true
    })
  })
})
