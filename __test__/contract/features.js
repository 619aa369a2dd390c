'use strict'

// Every feature works in every setting for which the documentation offers it, or is refused as the documentation says.
// This file has the features, and settings.js the settings. Each cell of that table runs in real NestJS applications, with
// one call and with ten at once.
//
// Two rules hold in all cells. "Busy" means a rival and "unavailable" a fault, however many calls arrive together. And a
// lock comes from a fallback only if the nodes cannot serve the call.

require('reflect-metadata')
const assert = require('node:assert/strict')
const { once } = require('node:events')
const { before, describe, test } = require('node:test')
const { Module } = require('@nestjs/common')
const { NestFactory } = require('@nestjs/core')
const { ScheduleModule, SchedulerRegistry } = require('@nestjs/schedule')
const { TerminusModule } = require('@nestjs/terminus')
const { RedlockModule, RedlockService } = require('../../dist/nestjs')
const { DistributedCron } = require('../../dist/nestjs/schedule')
const { RedlockHealthIndicator } = require('../../dist/nestjs/terminus')
const { AS_OTHER_PROCESS, Redlock, uniqueKey } = require('../helpers/quorlock')
const { createSuiteScope } = require('../helpers/suite')
const { PATIENT } = require('../helpers/timeouts')
const { sleep, waitFor } = require('../../testbed/wait')
const { settings } = require('./settings')
const { findToken } = require('../helpers/token')

const TTL = 20_000
const UNAVAILABLE = 'ERR_QUORUM_UNAVAILABLE'

/** The documented ACL allows keys that begin like this, and the group keeps a call's keys on one shard. */
const createKey = () => `lock:{${uniqueKey()}}`

const repeat = (count, call) => Promise.all(Array.from({ length: count }, (_, index) => call(index)))

/** Expects that each of `count` simultaneous calls rejects with this code. */
const assertAllReject = (count, code, call) => repeat(count, (index) => assert.rejects(call(index), { code }))

/** The test of a kind of lock, of which `capacity` calls can hold a key at once. */
function createLockTest({ capacity, options = {}, getKey = createKey, instanceOptions }) {
  return async ({ count, setting, startReplica }) => {
    const [{ locks }, rival] = [
      await startReplica(instanceOptions),
      await startReplica(instanceOptions, { isRival: true }),
    ]
    const key = getKey()

    if (setting.locksFrom === 'nowhere') {
      for (const wait of [0, 100]) {
        await assertAllReject(count, UNAVAILABLE, () => locks.tryAcquire(key, TTL, { ...options, wait }))
        await assertAllReject(count, UNAVAILABLE, () => locks.tryWithLock(key, TTL, assert.fail, { ...options, wait }))
      }
      return
    }

    // Calls that do not wait fill a free key, and the others hear that it is busy, as does everybody after them.
    const tryAll = (instance, many) => repeat(many, () => instance.tryAcquire(key, TTL, options))
    const held = (await tryAll(locks, count)).filter(Boolean)
    assert.equal(held.length, Math.min(count, capacity))
    if (held.length < capacity && capacity < Infinity) held.push(await locks.acquire(key, TTL, options))

    const rivalOptions = { ...options, shared: false, wait: 0 }
    await assertAllReject(count, 'ERR_LOCK_CONTENDED', () => rival.locks.acquire(key, TTL, rivalOptions))
    await repeat(count, () => rival.locks.tryWithLock(key, TTL, assert.fail, rivalOptions))

    // Calls that wait all get their turn, from the right source.
    const holders = new Set()
    const tokens = []
    const work = async (lock) => {
      assert.ok(holders.add(lock).size <= capacity, 'the key has too many holders')
      assert.equal(lock.degraded, setting.locksFrom === 'the fallback')
      tokens.push(findToken(lock))
      await sleep(1)
      holders.delete(lock)
    }
    const waiting = repeat(count, (index) =>
      [rival.locks, locks][index % 2].withLock(key, TTL, work, { ...options, wait: 60_000 }),
    )
    await Promise.all([waiting, ...held.map((lock) => lock.release())])
    return tokens
  }
}

const features = {
  mutex: createLockTest({ capacity: 1 }),

  'several keys': createLockTest({
    capacity: 1,
    getKey(group = createKey()) {
      return [`${group}:cart`, `${group}:stock`]
    },
  }),

  'shared locks': createLockTest({ capacity: Infinity, options: { shared: true } }),

  semaphores: createLockTest({ capacity: 2, options: { limit: 2 } }),

  async fencing(cell) {
    const tokens = await createLockTest({ capacity: 1, instanceOptions: { fencing: true } })(cell)

    if (cell.setting.locksFrom === 'the fallback') assert.deepEqual([...new Set(tokens)], [-1])
    else
      assert.ok(
        (tokens ?? []).every((token, index) => token > (tokens[index - 1] ?? 0)),
        String(tokens),
      )
  },

  async tickets({ t, count, setting, startReplica }) {
    const [{ locks }, receiver] = [await startReplica(), await startReplica({}, { isRival: true })]
    const key = createKey()
    const redeem = (ticket, wait) => receiver.locks.acquire(key, TTL, { ticket, wait })

    // A ticket is of no use in a fallback, so a call that has one waits for the nodes.
    if (setting.locksFrom !== 'the nodes') {
      const sender = new Redlock({ nodes: 'memory' })
      t.after(() => sender.close())
      const ticket = await (await sender.acquire(key, TTL)).transfer(TTL)
      return assertAllReject(count, UNAVAILABLE, () => redeem(ticket, 0))
    }

    const ticket = await (await locks.acquire(key, TTL)).transfer(TTL)
    assert.deepEqual(await repeat(count, () => locks.tryAcquire(key, TTL)), Array(count).fill(null))

    const outcomes = await repeat(count, () =>
      redeem(ticket, 60_000).then(
        () => 'redeemed',
        ({ code }) => code,
      ),
    )
    assert.deepEqual(outcomes.sort(), [...Array(count - 1).fill('ERR_LOCK_LOST'), 'redeemed'])
  },

  async batches({ count, setting, startReplica }) {
    const { locks } = await startReplica()
    const serve = locks.batch(createKey(), TTL, (items, { degraded }) => items.map((item) => ({ item, degraded })))
    if (setting.locksFrom === 'nowhere')
      return assertAllReject(count, UNAVAILABLE, (item) => serve(item, { wait: 100 }))

    const degraded = setting.locksFrom === 'the fallback'
    await repeat(count, async (item) => assert.deepEqual(await serve(item, { wait: 60_000 }), { item, degraded }))
  },

  async leaders({ count, setting, startReplica }) {
    const replicas = [await startReplica(), await startReplica({}, { isRival: true })]
    const key = createKey()
    const leaders = new Set()
    const lead = async (lock) => {
      assert.equal(leaders.add(lock).size, 1, 'there are two leaders')
      await once(lock.signal, 'abort')
      leaders.delete(lock)
    }
    const campaigns = repeat(count, (index) => replicas[index % 2].locks.runAsLeader(key, TTL, lead))

    // An election never falls back.
    const hasLeader = setting.locksFrom === 'the nodes'
    const countWarnings = () => replicas.flatMap(({ log }) => log).filter((line) => /QUORLOCK_LEADER/.test(line)).length
    await waitFor(() => (hasLeader ? leaders.size === 1 : countWarnings() === count))
    assert.equal(leaders.size, hasLeader ? 1 : 0)
    if (setting.hasNodes !== false) assert.ok(replicas.every(({ locks }) => locks.stats().oldestHeldFor === undefined))

    await Promise.all([campaigns, ...replicas.map(({ locks }) => locks.close())])
  },

  async jobs({ count, setting, startReplica }) {
    const names = Array.from({ length: count }, () => uniqueKey('report'))
    const runs = []
    const providers = names.map((name) => {
      class Job {
        run() {
          runs.push(name)
        }
      }
      const descriptor = Object.getOwnPropertyDescriptor(Job.prototype, 'run')
      DistributedCron(new Date(), { name, disabled: true, ttl: TTL })(Job.prototype, 'run', descriptor)
      return Job
    })
    const options = { wait: setting.locksFrom === 'the nodes' ? 60_000 : 0, shutdownTimeout: 60_000 }
    const replicas = [
      await startReplica(options, { providers }),
      await startReplica(options, { providers, isRival: true }),
    ]

    for (const { app } of replicas) for (const name of names) app.get(SchedulerRegistry).getCronJob(name).fireOnTick()
    const listErrors = () => replicas.flatMap(({ log }) => log).filter((line) => line.startsWith('error'))
    const errorCount = setting.locksFrom === 'nowhere' ? 2 * count : 0
    await waitFor(() => runs.length >= count || listErrors().length >= Math.max(1, errorCount))

    // The shutdown waits for the ticks that are still running.
    for (const { app } of replicas) await app.close()
    assert.deepEqual(runs.sort(), setting.locksFrom === 'nowhere' ? [] : names.sort())
    assert.deepEqual(
      listErrors().map((line) => /QuorumUnavailableError/.test(line)),
      Array(errorCount).fill(true),
    )
  },

  async 'the health check'({ count, setting, startReplica }) {
    const { app } = await startReplica({}, { providers: [RedlockHealthIndicator] })

    await repeat(count, async () => {
      const { redlock } = await app.get(RedlockHealthIndicator).isHealthy()
      assert.equal(redlock.degraded ? 'degraded' : redlock.status, setting.health)
    })
  },
}

/**
 * Starts an application in a setting, and resolves when it knows the state of its nodes.
 *
 * @param {object} deployment what the setting's `start` has resolved with
 * @param {object} options further options of the module
 * @param {boolean} [extras.isRival] whether it shares no local queue with the other applications, like another process
 */
async function startReplica(t, deployment, options = {}, { providers = [], isRival = false } = {}) {
  const log = []
  const logger = { log() {}, warn: (line) => log.push(`warn ${line}`), error: (line) => log.push(`error ${line}`) }

  const lockModule = deployment.createProvider
    ? { module: class {}, providers: [{ provide: RedlockService, useValue: deployment.createProvider(t) }] }
    : RedlockModule.forRoot({
        ...PATIENT,
        ...deployment.options,
        ...(isRival && AS_OTHER_PROCESS),
        shutdownTimeout: 0,
        ...options,
      })
  class AppModule {}
  Module({ imports: [lockModule, ScheduleModule.forRoot(), TerminusModule], providers })(AppModule)
  const app = await NestFactory.createApplicationContext(AppModule, { logger, abortOnError: false })
  t.after(() => app.close())

  const locks = app.get(RedlockService)
  const getStates = () => locks.stats().nodes.map(({ state }) => state)
  const isSettled = () => getStates().filter((state) => state === 'up').length === deployment.upCount
  if (!deployment.createProvider)
    await waitFor(() => isSettled() && !getStates().includes('connecting'), { deadline: 60_000 })
  return { app, locks, log }
}

/** Tests all features in the setting with this name. */
function describeFeaturesIn(name) {
  const setting = settings[name]

  describe(`with ${name}`, () => {
    const scope = createSuiteScope()
    let deployment

    before(async () => {
      deployment = await setting.start(scope)
    })

    for (const [feature, check] of Object.entries(features)) {
      if (setting.notOffered?.includes(feature)) continue

      for (const count of [1, 10]) {
        test(`${feature}: ${count === 1 ? 'a call gets' : 'ten simultaneous calls get'} what the documentation says`, async (t) => {
          const cell = { t, count, setting, startReplica: (...args) => startReplica(t, deployment, ...args) }

          const refusal = setting.refused?.[feature]
          if (refusal) await assert.rejects(check(cell), refusal)
          else await check(cell)

          await deployment.check?.()
        })
      }
    }
  })
}

module.exports = { describeFeaturesIn }
