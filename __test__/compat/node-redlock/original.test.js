'use strict'

// The tests of redlock 4.2.0, from its npm package, run on quorlock-redlock. Only those named here fail, each for its reason.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { makeProject, peers } = require('./project')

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

const cluster = useCluster(3)

test('the test suite of redlock 4 passes on quorlock-redlock, except for the known differences', async () => {
  const { ports } = cluster
  const project = makeProject({
    'test.js': fs.readFileSync(path.join(peers, 'redlock-4', 'test.js'), 'utf8'),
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
  const args = ['--exit', '--timeout', '20000', '--reporter', 'json', 'test.js']
  const isExpected = ({ title, err }) => (failures[title] ?? /^passed$/).test(err.message ?? 'passed')
  const run = async () => {
    const output = await new Promise((resolve) => {
      execFile(path.join(peers, '.bin', 'mocha'), args, { cwd: project }, (_, stdout) => resolve(stdout))
    })
    const { tests } = JSON.parse(output)
    assert.equal(tests.length, 224)
    return tests.filter((each) => !isExpected(each))
  }
  // Some of the tests use locks of 200 ms, which may be too short on a busy machine. So each has five chances.
  let surprising = await run()
  for (let more = 4; more > 0 && surprising.length > 0; more--) {
    const again = new Set((await run()).map(({ fullTitle }) => fullTitle))
    surprising = surprising.filter(({ fullTitle }) => again.has(fullTitle))
  }
  assert.deepEqual(
    surprising.map(({ fullTitle, err }) => `${fullTitle}: ${err.message ?? 'passed'}`),
    [],
  )
})
