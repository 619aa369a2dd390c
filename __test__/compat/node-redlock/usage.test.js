'use strict'

// How programs use redlock 4, 5 and @sesamecare-oss/redlock, each with the original and with quorlock-redlock in its place.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { connectIoredis } = require('../../helpers/peers')
const { uniqueKey } = require('../../helpers/quorlock')
const { getStateAfter, waitFor } = require('../../../testbed/wait')
const { classOf, originals, peers, requireRedlock } = require('./project')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const replacement = requireRedlock()

const acquireOrNull = (redlock, keys, ttl) =>
  redlock.acquire(keys, ttl).then(
    (lock) => lock,
    () => null,
  )
const release = (lock) => (lock.release ?? lock.unlock).call(lock)
const NO_RETRIES = { retryCount: 0 }

/** Uses of all three. */
const commonScenarios = {
  async 'acquire() fails while the lock is held, and succeeds after its release'({ createRedlock, key }) {
    const lock = await acquireOrNull(createRedlock({ retryCount: 2, retryDelay: 50, retryJitter: 50 }), [key], 10_000)
    assert.equal(
      await acquireOrNull(createRedlock({ retryCount: 2, retryDelay: 50, retryJitter: 50 }), [key], 10_000),
      null,
    )
    await release(lock)
    assert.ok(await acquireOrNull(createRedlock(NO_RETRIES), [key], 10_000))
  },
  async 'acquire() with several keys locks either all of them or none'({ createRedlock, client, key }) {
    const lock = await acquireOrNull(createRedlock(NO_RETRIES), [key, `${key}:2`], 10_000)
    assert.equal(await acquireOrNull(createRedlock(NO_RETRIES), [`${key}:2`, `${key}:3`], 10_000), null)
    assert.equal(await client.exists(key, `${key}:2`, `${key}:3`), 2)
    await release(lock)
    assert.equal(await client.exists(key, `${key}:2`), 0)
  },
  async 'a ten-minute lock that is not released stays in Redis for that long and blocks other callers'({
    createRedlock,
    client,
    key,
  }) {
    await acquireOrNull(createRedlock(NO_RETRIES), [key], 600_000)
    const left = await client.pttl(key)
    assert.ok(left > 540_000 && left < 602_000, String(left))
    assert.equal(await acquireOrNull(createRedlock(NO_RETRIES), [key], 600_000), null)
  },
  async 'acquire() with retryCount: -1 waits until the lock is released'({ createRedlock, key }) {
    const lock = await acquireOrNull(createRedlock(NO_RETRIES), [key], 10_000)
    const waiting = acquireOrNull(createRedlock({ retryCount: -1, retryDelay: 20, retryJitter: 0 }), [key], 10_000)
    assert.equal(await getStateAfter(100, waiting), 'pending')
    await release(lock)
    assert.ok(await waiting)
  },
  async 'releasing a lock fails if its key has been deleted from Redis'({ createRedlock, client, key }) {
    const lock = await createRedlock(NO_RETRIES).acquire([key], 10_000)
    await client.del(key)
    await assert.rejects(async () => release(lock))
  },
  async 'quit() closes the Redis clients'({ createRedlock, client }) {
    await createRedlock().quit()
    await waitFor(() => client.status === 'end')
  },
}

/** Programs compare these texts. */
async function assertErrorMessages(failures) {
  for (const [text, failing] of Object.entries(failures)) await assert.rejects(async () => failing(), { message: text })
}

const scenarios = {
  'redlock 4': {
    ...commonScenarios,
    async 'a failed lock(), unlock() or extend() has the error message of redlock 4'({ createRedlock, key }) {
      const lock = await createRedlock().lock(key, 10_000)
      assert.deepEqual(lock.resource, [key])
      await assertErrorMessages({
        [`Exceeded 0 attempts to lock the resource "${key}".`]: () => createRedlock(NO_RETRIES).lock(key, 10_000),
      })
      await lock.unlock()
      await assertErrorMessages({
        [`Unable to fully release the lock on resource "${key}".`]: () => lock.unlock(),
        [`Cannot extend lock on resource "${key}" because the lock has already expired.`]: () => lock.extend(10_000),
      })
    },
    async 'lock() and unlock() accept callbacks in the style of Node.js'({ createRedlock, key }) {
      await new Promise((resolve, reject) => {
        createRedlock().lock(key, 10_000, (error, lock) => {
          if (error) reject(error)
          else lock.unlock((failure) => (failure ? reject(failure) : resolve()))
        })
      })
      assert.ok(await acquireOrNull(createRedlock(NO_RETRIES), [key], 10_000))
    },
    async 'lock() emits no clientError event when the lock is merely held by someone else'({ createRedlock, key }) {
      await createRedlock().lock(key, 10_000)
      const redlock = createRedlock(NO_RETRIES)
      const errors = []
      redlock.on('clientError', (error) => errors.push(error))
      await assert.rejects(async () => redlock.lock(key, 10_000))
      assert.deepEqual(errors, [])
    },
    async 'lock() returns a bluebird promise, which rejects with a LockError if the lock is held'({
      createRedlock,
      key,
      library,
    }) {
      await createRedlock().lock(key, 10_000)
      const answer = createRedlock(NO_RETRIES).lock(key, 10_000)
      assert.equal(await answer.catch(library.LockError, () => 'taken'), 'taken')
    },
  },
  'redlock 5': {
    ...commonScenarios,
    async 'a failed acquire(), extend() or release() has the error message of redlock 5'({
      createRedlock,
      client,
      key,
    }) {
      const noQuorum = 'The operation was unable to achieve a quorum during its retry window.'
      const lock = await createRedlock(NO_RETRIES).acquire([key], 10_000)
      await assertErrorMessages({ [noQuorum]: () => createRedlock(NO_RETRIES).acquire([key], 10_000) })
      await client.del(key)
      await assertErrorMessages({ [noQuorum]: () => lock.extend(10_000) })
      await assertErrorMessages({ [noQuorum]: () => lock.release() })
      await assertErrorMessages({ 'Cannot extend an already-expired lock.': () => lock.extend(10_000) })
    },
    async 'extend() prolongs the lock and returns a lock that can be released'({ createRedlock, client, key }) {
      const first = await createRedlock().acquire([key], 5000)
      const lock = await first.extend(60_000)
      assert.ok((await client.pttl(key)) > 30_000)
      await lock.release()
      assert.equal(await client.exists(key), 0)
    },
    async 'using() on a held lock rejects with an ExecutionError that lists a ResourceLockedError for the server'({
      createRedlock,
      key,
      library,
    }) {
      const { ExecutionError, ResourceLockedError } = library
      await createRedlock().using([key], 10_000, async () => {
        for (const settings of [NO_RETRIES, { retryCount: 2, retryDelay: 100 }]) {
          const error = await createRedlock(settings)
            .using([key], 10_000, async () => {})
            .catch((reason) => reason)
          assert.ok(error instanceof ExecutionError)
          const [{ votesAgainst }] = await Promise.all(error.attempts)
          assert.ok(votesAgainst.size > 0)
          assert.ok([...votesAgainst.values()].every((reason) => reason instanceof ResourceLockedError))
        }
      })
    },
    async 'using() passes on the result or the error of its callback'({ createRedlock, key }) {
      const observable = { subscribe() {}, pipe() {} }
      for (const result of ['done', observable])
        assert.equal(await createRedlock().using([key], 10_000, async () => result), result)
      const failure = new Error('no stock')
      await assert.rejects(
        createRedlock().using([key], 10_000, () => Promise.reject(failure)),
        (error) => error === failure,
      )
    },
    async 'using() aborts its signal and rejects when the lock is deleted from Redis'({ createRedlock, client, key }) {
      let signal
      const lockedCall = createRedlock({ automaticExtensionThreshold: 3500, retryCount: 1 }).using(
        [key],
        4000,
        async (given) => {
          signal = given
          await client.del(key)
          await waitFor(() => signal.aborted)
        },
      )
      await assert.rejects(lockedCall, /unable to achieve a quorum/)
      assert.ok(signal.error instanceof Error)
    },
  },
}
scenarios['@sesamecare-oss/redlock'] = {
  ...scenarios['redlock 5'],
  async 'using() passes the lock to its callback'({ createRedlock, key }) {
    await createRedlock().using([key], 10_000, async (_, { lock }) => assert.deepEqual(lock.resources, [key]))
  },
}

describe('the originals and quorlock-redlock behave alike', SIDE_BY_SIDE, () => {
  const cluster = useCluster(1)
  for (const [version, name] of Object.entries(originals)) {
    const libraries = {
      [version]: require(path.join(peers, name)),
      [`quorlock-redlock in place of ${version}`]: replacement,
    }
    for (const [libraryName, library] of Object.entries(libraries)) {
      for (const [what, scenario] of Object.entries(scenarios[version])) {
        test(`${what} (${libraryName})`, async (t) => {
          const [client] = await connectIoredis(t, cluster.urls)
          const createRedlock = (settings) => new (classOf(library, version))([client], settings)
          await scenario({ createRedlock, client, key: uniqueKey(), version, library })
        })
      }
    }
  }
})
