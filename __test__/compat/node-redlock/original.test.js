'use strict'

// The tests of redlock 4.2.0, from its npm package, run on quorlock-redlock. Only those named here fail, each for its reason.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const { Cluster } = require('../../../testbed/cluster')
const { SIDE_BY_SIDE } = require('../../helpers/suite')
const { makeProject, PATIENT_QUORLOCK, peers } = require('./project')

const failures = {
  // There is one event for each server that has said what the key is when the call ends, not for each attempt.
  'emits a clientError event when a client error occurs': /^expected (1 to equal 3|[1-3] to equal 9)$/,
  'supports custom script functions in options': /^quorlock-redlock has no scripts to change$/,
  // They use `lock.attemptsRemaining` and `redlock._lock`, which the types do not have.
  'should lock a resource with additional options': /^expected undefined to equal 9$/,
  'should be backwards compatible': /^redlock\._lock is not a function$/,
  // It changes `lock.resource`, and expects that the release then fails.
  'should call unlockErrorHandler when unable to fully release a resource': /^expected \+0 to equal 1$/,
}

const source = fs.readFileSync(path.join(peers, 'redlock-4', 'test.js'), 'utf8')
/** The lines that run the whole suite for one set of clients, each with the name of that set. */
const CLIENT_SETS = /^test\('(.+?)', .*$/gm
/** All durations in the suite, in ms. Locks as short as these need a quiet machine, so each is made ten times as long. */
const DURATIONS = /\b(50|100|150|200|800)\b/g

/** Runs the tests that `filter` selects for the clients of `line`, on servers of their own. Resolves with their results. */
async function runSuite(t, line, filter) {
  const cluster = await Cluster.start(line.includes('multi-server') ? 3 : 1)
  t.after(() => cluster.stop())
  const { ports } = cluster

  const project = makeProject({
    ...PATIENT_QUORLOCK,
    'test.js': source.replace(CLIENT_SETS, (each) => (each === line ? each : '')).replace(DURATIONS, (ms) => ms * 10),
    'redlock.js': "module.exports = require('redlock')",
    // The tests expect a server on port 6379. They take three of its databases for three servers.
    'node_modules/redis.js': `const redis = require(${JSON.stringify(path.join(peers, 'redis-3'))})
      exports.createClient = (options) => redis.createClient({ ...options, port: ${ports[0]} })`,
    'node_modules/ioredis.js': `const { Redis } = require(${JSON.stringify(path.join(peers, 'ioredis'))})
      module.exports = function ({ db = 1 } = {}) { return new Redis(${JSON.stringify(ports)}[db - 1]) }`,
    // When a check fails, \`done\` of bluebird would end the process.
    'node_modules/bluebird.js': `const Bluebird = module.exports = require(${JSON.stringify(path.join(peers, 'bluebird'))})
      const fail = (error) => setImmediate(() => { throw error })
      Bluebird.prototype.done = function (...handlers) { this.then(...handlers).catch(fail) }`,
  })
  const args = ['--exit', '--timeout', '60000', '--reporter', 'json', ...filter, 'test.js']
  const output = await new Promise((resolve) => {
    execFile(path.join(peers, '.bin', 'mocha'), args, { cwd: project }, (_, stdout) => resolve(stdout))
  })
  return JSON.parse(output).tests
}

const isExpected = ({ title, err }) => (failures[title] ?? /^passed$/).test(err.message ?? 'passed')

describe('the test suite of redlock 4', SIDE_BY_SIDE, () => {
  const clientSets = [...source.matchAll(CLIENT_SETS)]
  assert.equal(clientSets.length, 4)

  for (const [line, name] of clientSets) {
    test(`the tests of redlock 4 pass on quorlock-redlock, except for the known differences (${name})`, async (t) => {
      // The suite mostly waits for locks to expire, so its tests of one key and of several keys run side by side.
      const severalKeys = ['--fgrep', ' - multi']
      const halves = await Promise.all(
        [severalKeys, [...severalKeys, '--invert']].map((filter) => runSuite(t, line, filter)),
      )
      const tests = halves.flat()

      assert.equal(tests.length, 56)
      assert.deepEqual(
        tests
          .filter((each) => !isExpected(each))
          .map(({ fullTitle, err }) => `${fullTitle}: ${err.message ?? 'passed'}`),
        [],
      )
    })
  }
})
