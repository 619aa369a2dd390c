'use strict'

// One of three servers fails again and again, the same one for the whole run: it loses a key or all keys, or its clock
// jumps by an hour. Meanwhile several processes take the same keys in turn. A lock that is on all servers when that happens
// has one holder, and no later token is smaller than its own.
//
// A quorum is enough for a grant. The last server gets the lock some round trips later, or later still on a busy machine. If one
// of the first two servers fails before that, another process may get the lock.
//
// QUORLOCK_ONE_SERVER_SECONDS sets the length of each test, and QUORLOCK_ONE_SERVER_SEED repeats the failures of a
// run.
// Cases from other projects: laravel/framework#35621, samcook/RedLock.net#101, valkey-io/valkey#2651,
// swarthy/redis-semaphore#155

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { Clock, getClockSkipReason } = require('../../helpers/clock-shim')
const { startServersWithClocks } = require('../../helpers/clocked-servers')
const { Contenders } = require('../../helpers/contenders')
const { connectAllNodes, enableRestartGuard, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')
const { randomFrom } = require('./random')

enableRestartGuard()

const seconds = Number(process.env.QUORLOCK_ONE_SERVER_SECONDS ?? 3)
const seed = Number(process.env.QUORLOCK_ONE_SERVER_SEED ?? Math.floor(Math.random() * 2 ** 32))

const HOUR = 3_600_000
/** The shortest and the longest time between two failures, in milliseconds. */
const PAUSES = [100, 300]
/** The keys that each process locks, with their options. The second permit of a semaphore has its own Redis key. */
const CALLS = [0, 1, 2, 3].flatMap((i) => [
  { key: `renewed ${i}`, how: { renew: true } },
  { key: `not renewed ${i}`, how: { renew: false } },
  { key: `two permits ${i}`, how: { renew: false, limit: 2 } },
  { key: [`one of two ${i}`, `one of two ${(i + 1) % 4}`], how: { renew: false } },
])
/** How long each process holds its locks, in milliseconds. */
const HOLD_TIMES_MS = [30, 150, 300, 600]
/** How far the clock of each process is ahead, in milliseconds. Servers tolerate a second. */
const OFFSETS = [0, -400, 400, 200]

/** How many faults of the locks a failed test shows. */
const SHOWN = 5
/** Process warnings about the clock that jumps. */
const EXPECTED = /the server's clock (is|was)/

const LOCKS = [...new Set(CALLS.flatMap(({ key, how }) => (how.limit ? [key, `${key}:quorlock:permit:1`] : key)))]

const micros = () => Number(process.hrtime.bigint() / 1000n)

/** Reads, for each lock, the holder's ID and the last fencing token on each of these servers. */
async function readLocks(servers) {
  const keys = [...LOCKS, ...LOCKS.map((key) => `${key}:quorlock:token`)]
  const values = await Promise.all(servers.map((server) => server.command('MGET', ...keys)))
  const of = (i) => ({
    ids: values.map((list) => list[i]?.split(' ')[0]),
    tokens: values.map((list) => Number(list[LOCKS.length + i])),
  })
  return new Map(LOCKS.map((key, i) => [key, of(i)]))
}

/**
 * Injects failures into a server until the time is up. Resolves with each failure, and the locks on the `others` before
 * and after it.
 */
async function failRepeatedly(server, others, clock, random) {
  const pick = (list) => list[Math.floor(random() * list.length)]
  let ahead = 0
  const ways = {
    'a key is lost': () => server.command('DEL', pick(CALLS.flatMap(({ key }) => key))),
    'all keys are lost': () => server.command('FLUSHALL'),
    'the clock jumps': () => {
      ahead = ahead === 0 ? pick([-HOUR, HOUR]) : 0
      clock.step(ahead)
    },
  }
  const failures = []
  const end = performance.now() + seconds * 1000
  while (performance.now() < end) {
    await sleep(PAUSES[0] + random() * (PAUSES[1] - PAUSES[0]))
    const what = pick(Object.keys(ways))
    const before = await readLocks(others)
    const at = micros()
    await ways[what]()
    failures.push({ what, at, found: [before, await readLocks(others)] })
  }
  return failures
}

async function run(t, fencing) {
  t.diagnostic(`QUORLOCK_ONE_SERVER_SEED=${seed}`)
  const random = randomFrom(seed)
  const { cluster, clocks } = await startServersWithClocks(t)
  const own = OFFSETS.map((offset) => {
    const clock = new Clock()
    clock.step(offset)
    return clock
  })
  t.after(() => own.map((clock) => clock.stop()))
  const contenders = await Contenders.start(t, cluster.urls, {
    ...{ count: HOLD_TIMES_MS.length, atOnce: CALLS.length, ttl: 2000, options: { fencing } },
    keys: CALLS.map(({ key }) => key),
    how: CALLS.map(({ how }) => how),
    ms: (i) => HOLD_TIMES_MS[i],
    env: (i) => own[i].env,
  })
  const failing = Math.floor(random() * cluster.servers.length)
  const others = cluster.servers.filter((_, i) => i !== failing)
  const failures = await failRepeatedly(cluster.servers[failing], others, clocks[failing], random)
  const { holds, faults } = await contenders.end({ expected: EXPECTED })

  const early = new Set()
  const real = faults.filter((fault) => !isEarly(fault, failures, early))
  const seen = failures.flatMap(({ found: [before] }) => [...before.values()].filter(({ ids }) => ids.some(Boolean)))
  const whole = seen.filter(({ ids }) => ids[0] === ids[1]).length
  t.diagnostic(`${holds.length} locks; the server failed ${failures.length} times`)
  t.diagnostic(`${whole} of ${seen.length} locks were on both other servers`)
  t.diagnostic(`${faults.length - real.length} faults by a failure before the lock was on all servers`)
  assert.ok(whole > failures.length, 'there were too few locks on all servers to show anything')
  assert.deepEqual(
    real.slice(0, SHOWN).map(({ text }) => text),
    [],
  )
}

/**
 * Whether the server failed before one of the two locks, or its token, had reached all servers. Two overlapping locks
 * are both on too few servers, so later violations that involve them have the same cause. `early` collects those locks.
 */
function isEarly({ key, holds }, failures, early) {
  const { from } = holds[1]
  const before = failures.filter(({ at }) => at <= from)
  const isOnOne = ({ id, token }) =>
    before.some(({ found }) =>
      found.some((locks) => {
        const { ids, tokens } = locks.get(key)
        return [ids.filter((own) => own === id), tokens.filter((last) => last >= token)].some(
          ({ length }) => length === 1,
        )
      }),
    )
  const isNew = (hold) => before.some(({ at }) => at >= askedAt(hold) && at <= hold.from)
  const known = holds.some((hold) => early.has(hold) || isNew(hold) || isOnOne(hold))
  if (known) for (const hold of holds) early.add(hold)
  return known
}

/** When the process began to ask for the lock, in microseconds. The id has the time by the clock of the process. */
function askedAt({ id, holder }) {
  const offset = OFFSETS[Number(holder.split(' ')[1])]
  const ago = Date.now() - (Number.parseInt(id.slice(0, 12), 16) - offset)
  return micros() - (ago + 1) * 1000
}

for (const fencing of [false, true]) {
  test(`a lock that two of three servers granted is copied to the third as soon as the key is free there, ${fencing ? 'with' : 'without'} fencing tokens`, async (t) => {
    const { cluster } = await startServersWithClocks(t)
    const redlock = await connectAllNodes(t, cluster.urls, { fencing })
    const [key, last] = [uniqueKey(), cluster.servers[2]]
    await last.command('SET', key, 'of another', 'PX', 60_000)
    const lock = await redlock.acquire(key, 60_000, { renew: false })
    assert.equal(await last.command('GET', key), 'of another')
    await last.command('DEL', key)
    await waitFor(async () => (await last.getLockId(key)) === lock.id)
    if (fencing) assert.ok(Number(await last.command('GET', `${key}:quorlock:token`)) >= lock.fencingToken)
    await lock.release()
  })

  const name = `a lock that is on all three servers keeps a single holder while one server keeps losing keys, ${fencing ? 'with' : 'without'} fencing tokens`
  test(name, { skip: getClockSkipReason() }, (t) => run(t, fencing))
}
