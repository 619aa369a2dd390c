'use strict'

// A lock is lost while its function is running. If nobody would hear of it, the process is warned once.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const path = require('node:path')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')
const { describeThrowIfLost, runScenario } = require('./throw-if-lost')

const SCRIPT = path.join(__dirname, 'fixtures', 'lost.js')

describe('two locks are lost', { concurrency: 2 }, () => {
  const run = async (who) => {
    const { stdout } = await promisify(execFile)(process.execPath, ['--no-warnings', SCRIPT, who])
    return JSON.parse(stdout)
  }

  test('nobody listens: one process warning says how to hear of it', async () => {
    const [warning, ...more] = await run('nobody')
    assert.match(warning, /^QUORLOCK_LOST lost the lock "report": .* use lock\.signal, .*"lost", or throwIfLost: true$/)
    assert.deepEqual(more, [])
  })

  for (const how of ['end of the function', 'deferred release', 'disposal', 'reusable lock']) {
    test(`${how}: no result shows the loss, so there is one warning`, async () => {
      const codes = (await run(how)).map((warning) => warning.split(' ')[0])
      assert.deepEqual(codes, ['QUORLOCK_LOST'])
    })
  }

  for (const who of ['signal', 'event', 'channel', 'caller', 'release'])
    test(`the ${who} tells: no warning`, async () => assert.deepEqual(await run(who), []))
})

for (const method of ['withLock', 'tryWithLock', 'FallbackLock on its nodes', 'FallbackLock on its fallback']) {
  describeThrowIfLost(method)
}

for (const method of ['withLock', 'FallbackLock on its nodes', 'FallbackLock on its fallback']) {
  for (const scenario of ['goes on', 'deferred, goes on']) {
    test(`${method} with throwIfLost warns while a callback outlives its lock (callback: ${scenario})`, async () => {
      const { outcome, warnings } = await runScenario(method, scenario)
      assert.deepEqual([outcome, warnings.length], ['ERR_LOCK_LOST', 1])
    })
  }
}
