'use strict'

// Without renewal, an extension to less than the remaining time ends the lock sooner, for its holder and for rivals.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { AS_OTHER_PROCESS, connectRedlock, enableRestartGuard, uniqueKey } = require('../../helpers/quorlock')

const ORIGINAL_TTL_MS = 60_000
const SHORTER_TTL_MS = 3000
/** Ten times the shorter TTL, but too short for a key that stays for the original one. */
const RIVAL_WAIT_MS = 30_000

enableRestartGuard()

describe('a lock without renewal', () => {
  const cluster = useCluster(3)

  test('after a shorter extend(), the signal aborts, and then a rival gets the key, long before the original TTL', async (t) => {
    const holder = await connectRedlock(t, cluster.urls)
    const rival = await connectRedlock(t, cluster.urls, AS_OTHER_PROCESS)
    const key = uniqueKey()
    const lock = await holder.acquire(key, ORIGINAL_TTL_MS, { wait: 60_000 })

    const extendedAt = performance.now()
    await lock.extend(SHORTER_TTL_MS)
    await rival.acquire(key, ORIGINAL_TTL_MS, { wait: RIVAL_WAIT_MS })

    assert.equal(lock.signal.aborted, true, "the holder's signal has aborted by the time the rival has the key")
    assert.equal(lock.signal.reason.reason, 'expired')
    assert.ok(performance.now() - extendedAt > 0.9 * SHORTER_TTL_MS, 'the lock lasts for the new TTL, less the drift')
  })
})
