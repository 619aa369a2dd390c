'use strict'

// How programs use redlock 4, 5 and @sesamecare-oss/redlock, each with the original and with quorlock-redlock in its place.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { connectIoredis } = require('../../../testbed/peers')
const { uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')
const { classOf, originals, peers, requireRedlock } = require('./project')

const replacement = requireRedlock()

const take = (redlock, keys, ttl) =>
  redlock.acquire(keys, ttl).then(
    (lock) => lock,
    () => null,
  )
const release = (lock) => (lock.release ?? lock.unlock).call(lock)
const taken = { retryCount: 0 }

/** Uses of all three. */
const common = {
  async 'a service skips its work while the lock is taken'({ open, key }) {
    const lock = await take(open({ retryCount: 2, retryDelay: 50, retryJitter: 50 }), [key], 10_000)
    assert.equal(await take(open({ retryCount: 2, retryDelay: 50, retryJitter: 50 }), [key], 10_000), null)
    await release(lock)
    assert.ok(await take(open(taken), [key], 10_000))
  },
  async 'a lock has all its keys or none'({ open, client, key }) {
    const lock = await take(open(taken), [key, `${key}:2`], 10_000)
    assert.equal(await take(open(taken), [`${key}:2`, `${key}:3`], 10_000), null)
    assert.equal(await client.exists(key, `${key}:2`, `${key}:3`), 2)
    await release(lock)
    assert.equal(await client.exists(key, `${key}:2`), 0)
  },
  async 'a cron job takes a lock for ten minutes, and never releases it'({ open, client, key }) {
    await take(open(taken), [key], 600_000)
    const left = await client.pttl(key)
    assert.ok(left > 540_000 && left < 602_000, String(left))
    assert.equal(await take(open(taken), [key], 600_000), null)
  },
  async 'a call waits for ever with retryCount: -1'({ open, key }) {
    const lock = await take(open(taken), [key], 10_000)
    const waiting = take(open({ retryCount: -1, retryDelay: 20, retryJitter: 0 }), [key], 10_000)
    await sleep(100)
    await release(lock)
    assert.ok(await waiting)
  },
  async 'releasing a lost lock fails'({ open, client, key }) {
    const fails = async () => {
      const lock = await take(open(taken), [key], 10_000)
      await client.del(key)
      return Promise.resolve(release(lock)).then(
        () => false, // a busy server has not said in time that the lock was lost
        () => true,
      )
    }
    await waitFor(fails)
  },
  async 'quit() ends the clients'({ open, client }) {
    await open().quit()
    await waitFor(() => client.status === 'end')
  },
}

/** Programs compare these texts. */
async function haveTexts(failures) {
  for (const [text, failing] of Object.entries(failures)) await assert.rejects(async () => failing(), { message: text })
}

const uses = {
  'redlock 4': {
    ...common,
    async 'the texts of errors'({ open, key }) {
      const lock = await open().lock(key, 10_000)
      assert.deepEqual(lock.resource, [key])
      await haveTexts({ [`Exceeded 0 attempts to lock the resource "${key}".`]: () => open(taken).lock(key, 10_000) })
      await lock.unlock()
      await haveTexts({
        [`Unable to fully release the lock on resource "${key}".`]: () => lock.unlock(),
        [`Cannot extend lock on resource "${key}" because the lock has already expired.`]: () => lock.extend(10_000),
      })
    },
    async callbacks({ open, key }) {
      await new Promise((resolve, reject) => {
        open().lock(key, 10_000, (error, lock) => {
          if (error) reject(error)
          else lock.unlock((failure) => (failure ? reject(failure) : resolve()))
        })
      })
      assert.ok(await take(open(taken), [key], 10_000))
    },
    async 'a taken lock is no clientError, which programs log as a fault of Redis'({ open, key }) {
      await open().lock(key, 10_000)
      const redlock = open(taken)
      const errors = []
      redlock.on('clientError', (error) => errors.push(error))
      await assert.rejects(async () => redlock.lock(key, 10_000))
      assert.deepEqual(errors, [])
    },
    async 'promises of bluebird, and the class of the error'({ open, key, library }) {
      await open().lock(key, 10_000)
      const answer = open(taken).lock(key, 10_000)
      assert.equal(await answer.catch(library.LockError, () => 'taken'), 'taken')
    },
  },
  'redlock 5': {
    ...common,
    async 'the texts of errors'({ open, client, key }) {
      const noQuorum = 'The operation was unable to achieve a quorum during its retry window.'
      const lock = await open(taken).acquire([key], 10_000)
      await haveTexts({ [noQuorum]: () => open(taken).acquire([key], 10_000) })
      await client.del(key)
      await haveTexts({ [noQuorum]: () => lock.extend(10_000) })
      await haveTexts({ [noQuorum]: () => lock.release() })
      await haveTexts({ 'Cannot extend an already-expired lock.': () => lock.extend(10_000) })
    },
    async 'extend() gives the lock to go on with'({ open, client, key }) {
      const first = await open().acquire([key], 5000)
      const lock = await first.extend(60_000)
      assert.ok((await client.pttl(key)) > 30_000)
      await lock.release()
      assert.equal(await client.exists(key), 0)
    },
    async 'a second request is a conflict, and the votes say why'({ open, key, library }) {
      const { ExecutionError, ResourceLockedError } = library
      await open().using([key], 10_000, async () => {
        for (const settings of [taken, { retryCount: 2, retryDelay: 100 }]) {
          const error = await open(settings)
            .using([key], 10_000, async () => {})
            .catch((reason) => reason)
          assert.ok(error instanceof ExecutionError)
          const [{ votesAgainst }] = await Promise.all(error.attempts)
          assert.ok(votesAgainst.size > 0)
          assert.ok([...votesAgainst.values()].every((reason) => reason instanceof ResourceLockedError))
        }
      })
    },
    async 'using() gives the result, or the error of the routine'({ open, key }) {
      const observable = { subscribe() {}, pipe() {} }
      for (const result of ['done', observable])
        assert.equal(await open().using([key], 10_000, async () => result), result)
      const failure = new Error('no stock')
      await assert.rejects(
        open().using([key], 10_000, () => Promise.reject(failure)),
        (error) => error === failure,
      )
    },
    async 'the signal aborts when the lock is gone, and using() fails'({ open, client, key }) {
      let signal
      const lockedCall = open({ automaticExtensionThreshold: 100, retryCount: 1 }).using([key], 600, async (given) => {
        signal = given
        await client.del(key)
        await waitFor(() => signal.aborted)
      })
      await assert.rejects(lockedCall, /unable to achieve a quorum/)
      assert.ok(signal.error instanceof Error)
    },
  },
}
uses['the fork'] = {
  ...uses['redlock 5'],
  async 'using() gives the lock, too'({ open, key }) {
    await open().using([key], 10_000, async (_, { lock }) => assert.deepEqual(lock.resources, [key]))
  },
}

describe('uses', { concurrency: true }, () => {
  const cluster = useCluster(1)
  for (const [version, name] of Object.entries(originals)) {
    for (const [whose, library] of Object.entries({ original: require(path.join(peers, name)), replacement })) {
      for (const [what, use] of Object.entries(uses[version])) {
        test(`${version}, ${whose}: ${what}`, async (t) => {
          const [client] = await connectIoredis(t, cluster.urls)
          const open = (settings) => new (classOf(library, version))([client], settings)
          await use({ open, client, key: uniqueKey(), version, library })
        })
      }
    }
  }
})
