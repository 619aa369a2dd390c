'use strict'

// A lock is lost while its callback runs. If nothing else would report the loss, the process gets one warning.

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

  test('when locks are lost and no code watches for that, one process warning explains how to detect a loss', async () => {
    const [warning, ...more] = await run('nobody')
    assert.match(warning, /^QUORLOCK_LOST lost the lock "report": .* the event "lost"$/)
    assert.deepEqual(more, [])
  })

  for (const [how, when] of Object.entries({
    'end of the function': 'just before a withLock() callback returns',
    'deferred release': 'while their release is deferred',
    disposal: 'before `await using` disposes of them',
    'disposal after close': 'to close() before `await using` disposes of them',
    'reusable lock': 'after they were acquired through createLock()',
    'signal checked first': 'after their callbacks have checked the signal',
    'signal checked first, deferred release': 'after their callbacks have checked the signal, with deferRelease,',
    'release in finally': 'before release() is called',
  })) {
    test(`locks that are lost unnoticed ${when} cause one process warning`, async () => {
      const codes = (await run(how)).map((warning) => warning.split(' ')[0])
      assert.deepEqual(codes, ['QUORLOCK_LOST'])
    })
  }

  for (const [who, when] of Object.entries({
    signal: 'the callback throws the reason of lock.signal',
    'signal, deferred release': 'the callback throws the reason of lock.signal, with deferRelease',
    leader: 'a leader returns because its signal has aborted',
    'event and release': "a listener of 'lost' has heard of it before release() is called",
    'reusable lock again': 'an object from createLock() is acquired again without a release',
    event: "the 'lost' event has a listener",
    channel: 'the quorlock:lost channel has a subscriber',
    release: 'it was left to expire and is never released',
  }))
    test(`a lost lock causes no process warning if ${when}`, async () => assert.deepEqual(await run(who), []))
})

for (const method of ['withLock', 'tryWithLock', 'FallbackLock on its nodes', 'FallbackLock on its fallback']) {
  describeThrowIfLost(method)
}

for (const method of ['withLock', 'FallbackLock on its nodes', 'FallbackLock on its fallback']) {
  for (const scenario of ['goes on', 'deferred, goes on']) {
    test(`${method} with throwIfLost warns while a callback keeps running after its lock is lost${scenario === 'goes on' ? '' : ', also with deferRelease'}`, async () => {
      const { outcome, warnings } = await runScenario(method, scenario)
      assert.deepEqual([outcome, warnings.length], ['ERR_LOCK_LOST', 1])
    })
  }
}
