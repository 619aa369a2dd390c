'use strict'

// What `throwIfLost` promises on every provider: a loss is thrown if it can be, and is a warning in any case. The warning
// appears once per process, so each test runs in a process of its own.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const path = require('node:path')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')

const SCRIPT = path.join(__dirname, 'fixtures', 'throw-if-lost.js')

/** The scenarios in which the call cannot throw the loss, each with what the caller gets instead. */
const WARNED = {
  throws: 'its own error',
  'returns a generator': 'ERR_INVALID_ARG_VALUE',
  'deferred, throws': 'its own error',
  'deferred, has returned': 'result',
  'deferred, has returned a stream': 'result',
}

/** How a title describes each scenario. */
const SITUATIONS = {
  returns: 'the callback returns',
  throws: 'the callback throws its own error',
  'returns a generator': 'the callback returns a generator',
  'deferred, returns': 'a callback with deferRelease returns',
  'deferred, throws': 'a callback with deferRelease throws its own error',
  'deferred, has returned': 'a callback with deferRelease has already returned',
  'deferred, has returned a stream': 'a callback with deferRelease has already returned a stream',
}

async function runScenario(method, scenario, postgresUrl = '') {
  const args = ['--no-warnings', SCRIPT, method, scenario, postgresUrl]
  return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout)
}

/** @param {{ url: string }} [postgres] */
function describeThrowIfLost(method, postgres) {
  const run = (scenario) => runScenario(method, scenario, postgres?.url)

  describe(`${method} with throwIfLost`, { concurrency: 2 }, () => {
    for (const scenario of ['returns', 'deferred, returns']) {
      test(`${method} with throwIfLost rejects and warns if the lock is lost before ${SITUATIONS[scenario]}`, async () => {
        const { outcome, warnings } = await run(scenario)
        assert.deepEqual([outcome, warnings.length], ['ERR_LOCK_LOST', 1])
      })
    }

    for (const [scenario, expected] of Object.entries(WARNED)) {
      test(`${method} with throwIfLost reports a lost lock as a warning if ${SITUATIONS[scenario]}`, async () => {
        const { outcome, warnings } = await run(scenario)
        assert.deepEqual([outcome, warnings.length], [expected, 1])
        assert.match(warnings[0], /^lost the lock "report:\d+": /)
      })
    }
  })
}

module.exports = { describeThrowIfLost, runScenario }
