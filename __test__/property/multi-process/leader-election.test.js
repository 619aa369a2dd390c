'use strict'

// Leader election among three processes on three servers, through a kill, a freeze, an outage and a shutdown.

const assert = require('node:assert/strict')
const path = require('node:path')
const { test } = require('node:test')
const { startCluster, startServer } = require('../../faults/fault')
const { Child } = require('../../../testbed/child')
const { connectRedlock, createRedlock } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')
const { captureWarnings } = require('../../helpers/warnings')

const TTL = 2000
const SCRIPT = path.join(__dirname, 'fixtures', 'candidate.js')

/** Microseconds of the monotonic clock, which all processes of a machine share. */
const now = () => Number(process.hrtime.bigint() / 1000n)

test('a new leader is elected after a crash, a freeze, an outage and a shutdown, and the terms of leaders never overlap', async (t) => {
  const { servers, urls } = await startCluster(t, 3)
  const acts = []
  const start = () => {
    const child = new Child(SCRIPT, { args: [urls.join(), TTL] })
    child.process.on('message', (act) => acts.push({ ...act, child }))
    t.after(() => child.stop())
    return child
  }
  const waitForLeaderAfter = async (what, previous) => {
    const since = now()
    const find = () => acts.findLast(({ at, child }) => at > since && child !== previous)
    await waitFor(find, { what: `a leader after ${what}`, deadline: 60_000 })
    return find().child
  }
  for (let i = 0; i < 3; i += 1) start()

  const killed = await waitForLeaderAfter('the start')
  await killed.stop()
  start()

  const frozen = await waitForLeaderAfter('a kill', killed)
  frozen.kill('SIGSTOP')
  await waitForLeaderAfter('a freeze', frozen)
  frozen.kill('SIGCONT')

  for (const server of servers) server.pause()
  const pausedAt = now()
  await sleep(2 * TTL) // The outage outlasts the leader's lock.
  const resumedAt = now()
  for (const server of servers) server.resume()

  const stopped = await waitForLeaderAfter('an outage')
  stopped.kill('SIGTERM')
  assert.deepEqual(await stopped.ended, { code: 0, signal: null, stdout: '', stderr: '' })
  await waitForLeaderAfter('a shutdown', stopped)

  // The margin is for a renewal that the servers had answered just before they stopped.
  const isInOutage = ({ at }) => at > pausedAt + (TTL + 500) * 1000 && at < resumedAt
  assert.equal(acts.filter(isInOutage).length, 0, 'nobody leads without a quorum')

  const tokens = acts.sort((a, b) => a.at - b.at).map(({ fencingToken }) => fencingToken)
  assert.ok(
    tokens.every((token, i) => i === 0 || tokens[i - 1] <= token),
    'terms do not overlap',
  )
  assert.ok(new Set(tokens).size >= 5, 'each fault has ended a term')
})

test('runAsLeader() rejects if its key holds non-lock data, but only warns if Redis refuses the password', async (t) => {
  const server = await startServer(t, { password: 'right' })
  const urlWith = (password) => `redis://:${password}@127.0.0.1:${server.port}`
  await server.command('HSET', 'leader', 'name', 'Ann')
  const redlock = await connectRedlock(t, urlWith('right'))
  await assert.rejects(redlock.runAsLeader('leader', 30_000, assert.fail), { foreign: true })

  const warned = captureWarnings(t, 'LEADER')
  const refused = createRedlock(t, urlWith('wrong'))
  const campaign = refused.runAsLeader('other', 30_000, assert.fail)
  await waitFor(() => warned.length > 0)
  assert.match(warned[0], /cannot become the leader yet, .*WRONGPASS/)
  await refused.close()
  await campaign
})
