'use strict'

// Passing a lock to another instance with transfer() and the option `ticket`. faults/transfer.test.js adds crashes,
// restarts and failovers.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const {
  AS_OTHER_PROCESS,
  connectAllNodes,
  FOR_NEW_PREFIX,
  LockContendedError,
  uniqueKey,
} = require('../../helpers/quorlock')
const { recordMessages } = require('../../integration/metrics/helpers')
const { sleep, waitFor } = require('../../../testbed/wait')

const TTL = 20_000
/** Far longer than `maxTtl`. */
const EXPIRES_IN = 3_600_000
const LONGER_THAN_TIME_SLICE = 60
/** Ends a loop of jobs that would otherwise go on for as long as it starves a waiter. */
const MAX_JOBS = 100

const TICKET_LOST = {
  name: 'LockLostError',
  reason: 'ticket',
  message: /: its ticket has been used, has expired or was lost/,
}

module.exports = (backend) => {
  const connect = (t, options) => connectAllNodes(t, backend.nodes, { ...backend.options, ...options })
  const connectBoth = (t, options) =>
    Promise.all([connect(t, options), connect(t, { ...options, ...AS_OTHER_PROCESS })])

  async function transfer(sender, key, expiresIn = EXPIRES_IN) {
    const lock = await sender.acquire(key, TTL)
    return lock.transfer(expiresIn)
  }

  for (const fencing of [false, true]) {
    test(`a ticket gives another instance a new lock exactly once, and nobody gets in between (fencing: ${fencing})`, async (t) => {
      const [sender, receiver] = await connectBoth(t, { fencing })
      const key = uniqueKey()
      const first = await sender.acquire(key, TTL)
      const order = []
      const waiters = [sender, receiver].map((redlock) =>
        redlock.withLock(key, TTL, () => order.push('waiter'), { wait: 60_000 }),
      )

      const ticket = await first.transfer(EXPIRES_IN)
      assert.equal(encodeURIComponent(ticket), ticket)
      assert.equal(await receiver.tryAcquire(key, TTL), null)

      const second = await receiver.acquire(key, TTL, { ticket })
      assert.notEqual(second.id, first.id)
      if (fencing) assert.ok(second.fencingToken > first.fencingToken)
      await assert.rejects(sender.withLock(key, TTL, assert.fail, { ticket }), TICKET_LOST)
      await second.extend(TTL)

      const nextTicket = await second.transfer(EXPIRES_IN)
      await sender.withLock(key, TTL, () => order.push('receiver'), { ticket: nextTicket, throwIfLost: true })
      await Promise.all(waiters)
      assert.deepEqual(order, ['receiver', 'waiter', 'waiter'])
    })
  }

  test('of two receivers that get the same ticket at once, exactly one wins, for each of 1,000 tickets', async (t) => {
    // Different timeouts give the instances separate connections.
    const [sender, ...receivers] = await Promise.all(
      [5001, 5002, 5003].map((nodeTimeout) => connect(t, { nodeTimeout })),
    )

    const race = async () => {
      const key = uniqueKey()
      const ticket = await transfer(sender, key)
      // If a node lacked the ticket, the receivers could get one vote each.
      const nodesWithoutTicket = (await sender.inspectLock(key)).filter(({ inTransit }) => !inTransit)
      assert.deepEqual(nodesWithoutTicket, [])
      const results = await Promise.allSettled(receivers.map((receiver) => receiver.acquire(key, TTL, { ticket })))

      assert.deepEqual(results.map(({ reason }) => reason?.reason ?? reason ?? 'won').sort(), ['ticket', 'won'])
      assert.equal(await results.find(({ value }) => value).value.release(), 'released')
    }
    for (let batch = 0; batch < 20; batch++) {
      await Promise.all(Array.from({ length: 50 }, race))
      await sleep(0) // On a slow processor, a batch takes a second, and the tests beside this one need their timers.
    }
  })

  test('a waiter gets its turn while another instance keeps redeeming its own tickets', async (t) => {
    const [busy, other] = await connectBoth(t)
    const key = uniqueKey()
    let jobs = 0
    let hasHadTurn = false

    const runJobs = async () => {
      while (!hasHadTurn && jobs < MAX_JOBS) {
        const ticket = await busy.withLock(key, TTL, (lock) => lock.transfer(EXPIRES_IN), { wait: 60_000 })
        await sleep(LONGER_THAN_TIME_SLICE)
        await busy.withLock(key, TTL, () => (jobs += 1), { ticket })
      }
    }
    const loops = [runJobs(), runJobs(), runJobs()]
    await waitFor(() => jobs > 0)

    const jobsBeforeTurn = await other.withLock(key, TTL, () => jobs, { wait: 60_000 })
    hasHadTurn = true
    await Promise.all(loops)
    assert.ok(jobsBeforeTurn < MAX_JOBS, 'the waiter got the lock only after the last job')
  })

  test('a key whose ticket has expired is free, and the ticket no longer works', async (t) => {
    const redlock = await connect(t)
    const key = uniqueKey()
    const ticket = await transfer(redlock, key, 10)

    await redlock.withLock(key, TTL, () => {}, { wait: 60_000, ticket: undefined })

    await assert.rejects(redlock.acquire(key, TTL, { ticket }), TICKET_LOST)
  })

  test('a transferred lock is no longer held, is not reported as lost, and leaves its ticket alone', async (t) => {
    const redlock = await connect(t)
    const losses = recordMessages(t, 'quorlock:lost', redlock)

    for (const options of [{}, { maxHold: Infinity, deferRelease: (release, result) => result.then(release) }]) {
      const key = uniqueKey()
      const send = async (lock) => {
        const transferring = lock.transfer(EXPIRES_IN)
        assert.equal(lock.isHeld, false)
        return { lock, ticket: await transferring }
      }
      const { lock, ticket } = await redlock.withLock(key, TTL, send, { ...options, throwIfLost: true })

      const ended = { name: 'LockLostError', reason: 'released', message: /transfer\(\) has already ended it$/ }
      await assert.rejects(lock.transfer(EXPIRES_IN), ended)
      await assert.rejects(lock.extend(), ended)
      assert.equal(await lock.release(), 'released')
      assert.equal(lock.signal.reason.name, 'AbortError')
      await redlock.withLock(key, TTL, () => {}, { ticket })
    }
    assert.deepEqual(losses, [])
  })

  test('transfer() rejects with a LockLostError after a release or a loss', async (t) => {
    const redlock = await connect(t)
    const released = await redlock.acquire(uniqueKey(), TTL)
    await released.release()
    const expired = await redlock.acquire(uniqueKey(), 1000)
    await waitFor(() => !expired.isHeld)

    await assert.rejects(released.transfer(EXPIRES_IN), { reason: 'released', message: /^could not transfer the lock/ })
    await assert.rejects(expired.transfer(EXPIRES_IN), { name: 'LockLostError', reason: 'expired' })
  })

  test('transfer() refuses an invalid expiresIn and every lock but a plain one, and leaves the lock held', async (t) => {
    const redlock = await connect(t, { fencing: false })
    const refuse =
      (expected, expiresIn = EXPIRES_IN) =>
      async (lock) => {
        await assert.rejects(lock.transfer(expiresIn), expected)
        assert.equal(lock.isHeld, true)
      }
    const because = (message) => refuse({ name: 'TypeError', code: 'ERR_INVALID_STATE', message })

    await redlock.withLock(uniqueKey(), TTL, refuse(/expiresIn must .* 86400000 \(one day\)/, 86_400_001))
    await redlock.withLock(uniqueKey(), TTL, refuse({ code: 'ERR_INVALID_ARG_TYPE' }, '1h'))
    await redlock.withLock([uniqueKey()], TTL, because(/an array of keys/))
    await redlock.withLock(uniqueKey(), TTL, because(/shared: true/), { shared: true })
    await redlock.withLock(uniqueKey(), TTL, because(/a limit/), { limit: 2 })
    await redlock.withLock(uniqueKey(), TTL, because(/holdForTtl/), { holdForTtl: true })
    await redlock.runAsLeader(uniqueKey(), TTL, because(/a leader election/))
    await redlock.batch(uniqueKey(), TTL, async (_, lock) => [await because(/a batch/)(lock)])()
  })

  test('a ticket that is malformed, for another key or in an unsuitable call is refused, and stays good', async (t) => {
    const [redlock, prefixed] = await Promise.all([
      connect(t, { fencing: false }),
      connect(t, { ...FOR_NEW_PREFIX, keyPrefix: `${backend.keyPrefix ?? ''}other:` }),
    ])
    const key = uniqueKey()
    const ticket = await transfer(redlock, key)
    const refuses = (call, message) => assert.rejects(call, { name: 'TypeError', message })

    for (const wrong of [null, '', 7, {}])
      await refuses(redlock.acquire(key, TTL, { ticket: wrong }), /^ticket must be/)
    for (const damaged of ['ticket', ticket.slice(0, -1), `${ticket}\n`, ticket.replace('.3600000.', '.3600001.')]) {
      await refuses(redlock.acquire(key, TTL, { ticket: damaged }), /complete and unchanged$/)
    }
    await refuses(redlock.acquire(uniqueKey(), TTL, { ticket }), /it is for another key/)
    await refuses(prefixed.acquire(key, TTL, { ticket }), /it is for another key, keyPrefix/)
    await refuses(redlock.acquire([key], TTL, { ticket }), /an array of keys/)
    for (const options of [{ shared: true }, { limit: 2 }, { holdForTtl: true }]) {
      await refuses(redlock.withLock(key, TTL, assert.fail, { ticket, ...options }), /^ticket must not be combined/)
    }
    await refuses(redlock.tryAcquire(key, TTL, { ticket }), /not to tryAcquire$/)
    await refuses(redlock.tryWithLock(key, TTL, assert.fail, { ticket }), /not to tryWithLock$/)
    assert.throws(() => redlock.batch(key, TTL, assert.fail, { ticket }), /only have known names; got "ticket"/)

    await redlock.withLock(key, TTL, () => {}, { ticket })
  })

  test('close() waits for a transfer in flight, and leaves its ticket on the nodes', async (t) => {
    const [sender, receiver] = await connectBoth(t)
    const key = uniqueKey()
    const lock = await sender.acquire(key, TTL)

    const [ticket] = await Promise.all([lock.transfer(EXPIRES_IN), sender.close({ timeout: 0 })])

    await receiver.withLock(key, TTL, () => {}, { ticket })
  })

  test('a callback that has transferred its lock can still discard the ticket during close()', async (t) => {
    const [sender, other] = await connectBoth(t)
    const [key, otherKey] = [uniqueKey(), uniqueKey()]
    const otherTicket = await transfer(other, otherKey)

    let closing
    await sender.withLock(key, TTL, async (lock) => {
      const ticket = await lock.transfer(EXPIRES_IN)
      closing = sender.close({ timeout: 60_000 })
      await assert.rejects(sender.acquire(otherKey, TTL, { ticket: otherTicket }), { name: 'RedlockClosedError' })
      await sender.withLock(key, TTL, () => {}, { ticket })
    })
    await closing

    await other.withLock(key, TTL, () => {}, { wait: 60_000 })
    await other.withLock(otherKey, TTL, () => {}, { ticket: otherTicket })
  })

  test('inspectLock(), listLocks() and the error of a refused call show that a key is in transit', async (t) => {
    const redlock = await connect(t)
    const key = uniqueKey('transit')
    await transfer(redlock, key)

    const inspections = (await redlock.inspectLock(key)).filter(({ inTransit }) => inTransit)
    assert.ok(inspections.length > backend.count / 2)
    assert.ok(inspections.every(({ isHeld, remaining }) => isHeld && remaining > redlock.maxTtl))
    assert.equal(await redlock.isLocked(key), true)
    assert.equal(await redlock.tryWithLock(key, TTL, assert.fail), undefined)
    if (backend.hasServers) assert.equal((await redlock.listLocks(key))[0].inTransit, true)

    const error = await redlock.acquire(key, TTL, { wait: 0 }).catch((refusal) => refusal)
    assert.ok(error instanceof LockContendedError && error.votes.some(({ inTransit }) => inTransit), error)
    assert.match(error.detail, /: in transit to whoever has its ticket/)
  })

  test('the diagnostics channels report a transfer as transferred, and a used ticket as lost', async (t) => {
    const redlock = await connect(t)
    const [acquired, released] = ['acquire', 'release'].map((name) => recordMessages(t, `quorlock:${name}`, redlock))
    const key = uniqueKey()

    const ticket = await transfer(redlock, key)
    await redlock.withLock(key, TTL, () => {}, { ticket })
    await assert.rejects(redlock.acquire(key, TTL, { ticket }), TICKET_LOST)

    const getOutcomes = (messages) => messages.map(({ outcome }) => outcome)
    assert.deepEqual(getOutcomes(acquired), ['acquired', 'acquired', 'lost'])
    assert.deepEqual(getOutcomes(released), ['transferred', 'released'])
  })
}
