'use strict'

// The same properties for every library:
//   take(key, ttl)          resolves with a lock, or null
//   extend(lock, ttl)       resolves with whether it could
//   release(lock)           the same
//   valueOf(lock)           the value of its key on the nodes
//   adopt(key, value, ttl)  makes a lock object for a lock with this value; not for quorlock

const { peers, createUniversalAdapters } = require('../../../testbed/peers')
const { connectIoredis } = require('../../helpers/peers')
const { connectAllNodes } = require('../../helpers/quorlock')

const yes = (promise) =>
  Promise.resolve(promise).then(
    () => true,
    () => false,
  )

async function quorlock(t, urls) {
  const redlock = await connectAllNodes(t, urls)
  return {
    take: (key, ttl) => redlock.tryAcquire(key, ttl),
    extend: (lock, ttl) => yes(lock.extend(ttl)),
    release: async (lock) => (await lock.release()) === 'released',
    valueOf: (lock) => lock.id,
  }
}

async function redlock4(t, urls) {
  const { Redlock } = peers.redlock4
  const redlock = new Redlock(await connectIoredis(t, urls), { retryCount: 0 })
  return {
    take: (key, ttl) =>
      redlock.lock(key, ttl).then(
        (lock) => lock,
        () => null,
      ),
    extend: (lock, ttl) => yes(redlock.extend(lock, ttl)),
    release: (lock) => yes(redlock.unlock(lock)),
    valueOf: (lock) => lock.value,
    adopt: (key, value, ttl) => new Redlock.Lock(redlock, [key], value, Date.now() + ttl, 1, 0),
  }
}

const likeFive =
  (peer, connection = {}) =>
  async (t, urls) => {
    const redlock = new peer.Redlock(await connectIoredis(t, urls, connection), { retryCount: 0 })
    const { Lock } = peer.api
    return {
      take: (key, ttl) => redlock.acquire([key], ttl).catch(() => null),
      extend: (lock, ttl) => yes(redlock.extend(lock, ttl)),
      release: (lock) => yes(redlock.release(lock)),
      valueOf: (lock) => lock.value,
      adopt: (key, value, ttl) => new Lock(redlock, [key], value, [], Date.now() + ttl),
    }
  }

async function universal(t, urls) {
  const { createRedlock: createUniversalLock } = peers.universal.api
  const adapters = createUniversalAdapters(await connectIoredis(t, urls))
  const locks = new Map()
  const lockOf = (key, ttl) => createUniversalLock({ adapters, key, ttl, retryAttempts: 0 })
  return {
    async take(key, ttl) {
      const lock = lockOf(key, ttl)
      const handle = await lock.acquire().catch(() => null)
      if (handle) locks.set(handle, lock)
      return handle
    },
    extend: (handle, ttl) =>
      locks
        .get(handle)
        .extend(handle, ttl)
        .catch(() => false),
    release: (handle) =>
      locks
        .get(handle)
        .release(handle)
        .catch(() => false),
    valueOf: (handle) => handle.value,
    adopt(key, value, ttl) {
      const handle = {
        id: 'adopted',
        key,
        value,
        acquiredAt: Date.now(),
        ttl,
        metadata: { attempts: 1, acquisitionTime: 0, strategy: 'redlock' },
      }
      locks.set(handle, lockOf(key, ttl))
      return handle
    },
  }
}

const others = {
  'redlock 4.2': redlock4,
  'redlock 5 beta': likeFive(peers.redlock5),
  'sesamecare redlock': likeFive(peers.sesamecare),
  'redlock-universal': universal,
}

module.exports = { quorlock, others, likeFive }
