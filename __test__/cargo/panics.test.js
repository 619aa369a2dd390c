'use strict'

// Native code panics on purpose, in each of its tasks and on the JavaScript thread. Every call must settle, every
// signal must abort, and the process must get a warning. Only the debug build of the addon can trigger these panics.

const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../testbed/cluster')
const { Child } = require('../../testbed/child')
const { connectRedlock, uniqueKey } = require('../helpers/quorlock')
const { withTimeout } = require('../../testbed/wait')

const ROOT = path.join(__dirname, '..', '..')
const LIBRARY = { darwin: 'libquorlock.dylib', win32: 'quorlock.dll' }[process.platform] ?? 'libquorlock.so'
const SCRIPT = path.join(__dirname, 'fixtures', 'panic.js')
const CLOSED = 'ERR_REDLOCK_CLOSED'

describe('a panic in native code', () => {
  const cluster = useCluster(3)

  async function run(t, location) {
    const key = uniqueKey()
    const redlock = await connectRedlock(t, cluster.urls)
    for (const name of ['taken', 'too']) await redlock.acquire(`${key}:${name}`, 60_000)
    const child = new Child(SCRIPT, {
      args: [location, cluster.urls.join(','), key],
      execArgv: ['--require', path.join(ROOT, 'scripts/support/preload-addon.cjs')],
      env: { QUORLOCK_CHECKED_ADDON: path.join(ROOT, 'target', 'debug', LIBRARY) },
    })
    t.after(() => child.stop())
    const { code, signal, stdout, stderr } = await withTimeout(60_000, child.ended, 'the process')
    assert.deepEqual({ code, signal }, { code: 0, signal: null }, stderr)
    return { ...JSON.parse(stdout), stderr }
  }

  const locations = { 'the timer': false, 'a supervisor': false, 'a call': true }
  for (const [location, isAtOnce] of Object.entries(locations)) {
    test(`a Rust panic in ${location} rejects all pending calls, aborts all locks and emits a warning`, async (t) => {
      const seen = await run(t, location)
      assert.match(seen.stderr, new RegExp(`panicked at .*\\n.*on purpose, in ${location}`))
      assert.equal(seen.warnings.length, 2, 'one for each instance')
      for (const warning of seen.warnings)
        assert.match(warning, new RegExp(`^QUORLOCK_INTERNAL .*on purpose, in ${location}`))

      for (const { code, detail } of seen.calls) {
        assert.equal(code, CLOSED)
        assert.match(detail, /^could not lock ".*": a bug in quorlock has stopped this Redlock\. Create a new one/)
      }
      assert.deepEqual(
        [seen.reasons, seen.isHeld],
        [
          ['broken', 'broken'],
          [false, false],
        ],
      )
      assert.deepEqual(seen.lost, ['broken', 'broken', 'broken'])
      assert.equal(seen.withLockOutcome, 'stopped')
      // A request that was made just before the panic may still have been answered.
      if (isAtOnce) assert.deepEqual([seen.release, seen.extension.reason], ['unknown', 'broken'])

      assert.deepEqual([seen.states, seen.locks], [['closed', 'closed', 'closed'], []])
      assert.equal(seen.acquired, 2, 'the counters stay')
      assert.deepEqual(
        seen.later.map(({ code }) => code),
        [CLOSED, CLOSED, CLOSED, 'ERR_LOCK_LOST'],
      )
      assert.equal(seen.laterRelease, 'unknown')
      assert.equal(seen.fresh, 'works')
    })
  }
})
