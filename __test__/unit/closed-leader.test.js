'use strict'

// A leader keeps its process alive, but only until its instance is closed.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { test } = require('node:test')
const { promisify } = require('node:util')

test('a leader that hangs does not keep its process alive after close()', async () => {
  const program = `
    const { Redlock } = require(${JSON.stringify(require.resolve('../..'))})
    const redlock = new Redlock({ nodes: 'memory' })
    redlock.runAsLeader('leader', 60_000, () => {
      // This timer only fires if the leader keeps the process alive until then.
      setTimeout(() => redlock.close({ timeout: 0 }).then(() => console.log('closed')), 50).unref()
      return new Promise(() => {})
    })`

  const { stdout } = await promisify(execFile)(process.execPath, ['--eval', program], { timeout: 30_000 })
  assert.equal(stdout, 'closed\n')
})
