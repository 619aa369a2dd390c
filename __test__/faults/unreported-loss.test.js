'use strict'

// Tries to lose a lock without anybody hearing of it, by combining each kind of loss with each way in which a callback
// can end. A loss must reach the listener of `lost` if there is one, and otherwise cause a warning.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const runtimeWarnings = require('../../dist/runtime/warnings')
const { connectRedlock, uniqueKey } = require('../helpers/quorlock')
const { captureWarnings } = require('../helpers/warnings')
const { useCluster } = require('../../testbed/cluster')
const { blockEventLoop, waitFor } = require('../../testbed/wait')

const cluster = useCluster(1)

const LOSSES = {
  'close() revokes it': (redlock) => redlock.close({ timeout: 0 }),
  'it expires while the event loop is blocked': async (_redlock, lock) => {
    await lock.extend(100).catch(() => {})
    blockEventLoop(150)
  },
  'its key is deleted': (_redlock, lock) => cluster.all('DEL', lock.key),
}

const ENDINGS = {
  returns: () => {},
  throws: () => Promise.reject(new Error('its own error')),
  'releases the lock': (lock) => lock.release(),
  'reads the signal only after its release': (lock) => lock.release().then(() => lock.signal),
  'transfers the lock': (lock) => lock.transfer(1000),
  'fails to extend the lock, and hangs': (lock) => lock.extend().catch(() => new Promise(() => {})),
}

const OPTIONS = {
  'no options': {},
  throwIfLost: { throwIfLost: true },
  holdForTtl: { holdForTtl: true },
  'throwIfLost and deferRelease': {
    throwIfLost: true,
    maxHold: Infinity,
    deferRelease: (release, result) => result.then(release, release),
  },
}

for (const [loss, lose] of Object.entries(LOSSES)) {
  for (const [ending, end] of Object.entries(ENDINGS)) {
    test(`the loss of a lock is reported if ${loss}, and the callback then ${ending}`, async (t) => {
      t.mock.method(runtimeWarnings, 'isFirstWarning', () => true)
      const warnings = captureWarnings(t, 'LOST')

      for (const [name, options] of Object.entries(OPTIONS)) {
        // Only a request discovers a deleted key, and a lock that is held for its TTL ends without a release.
        if (options.holdForTtl && loss === 'its key is deleted') continue

        for (const hasListener of [false, true]) {
          const redlock = await connectRedlock(t, cluster.urls)
          const key = uniqueKey()
          const events = []
          if (hasListener) redlock.on('lost', (event) => events.push(event))

          const work = (lock) => lose(redlock, lock).then(() => end(lock))
          redlock.withLock(key, 60_000, work, { renew: false, ...options }).catch(() => {})

          const isReported = () => (hasListener ? events.length > 0 : warnings.join().includes(`"${key}"`))
          await waitFor(isReported, { deadline: 10_000, what: `a report, with ${name} (listener: ${hasListener})` })
          assert.ok(events.length <= 1)
        }
      }
    })
  }
}
