'use strict'

// The project of a user, with the test runners that users have. The examples of docs/guide/testing.md are among its tests.
// Cases from other projects: mikro-orm/mikro-orm#4994, gorules/zen#254

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, test } = require('node:test')
const { compile, consumerOf, linkAll, runNode } = require('./consumer')
const { PATIENT } = require('../helpers/timeouts')
const { usePostgres } = require('../integration/fallback/postgres')
const { useCluster } = require('../../testbed/cluster')

const sources = path.join(__dirname, 'runners')
const installed = path.join(__dirname, '../../testbed/packages/tools/node_modules')
const specs = fs.readdirSync(sources).filter((name) => name.endsWith('.spec.ts'))

/** The runners allow a test five seconds by default, which a busy machine can exceed. */
const TEST_TIMEOUT = 60_000

/** A test that ends with a lock error. It is no `.spec` file, so only those run it that ask for it. */
const FAILING_TEST = 'busy.failing.js'
const FULL_TEXT = /could not lock "lock:report": held by this process/

const POSTGRES_TEST = 'postgres.faked.js'

const cluster = useCluster(3)
const pg = usePostgres()
let folder

before(() => {
  folder = consumerOf(11, sources) // Jest 29 cannot require() Nest 12
  linkAll(installed, path.join(folder, 'node_modules'), ['vitest'])
  useFileNames(path.join(folder, 'module'))
  for (const type of ['commonjs', 'module']) compile(folder, type, { skipLibCheck: true })
})

/** ES modules import `./file.js`, and not `./file`. */
function useFileNames(projectDir) {
  for (const name of specs) {
    const file = path.join(projectDir, name)
    fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replaceAll(/from '(\.\/.+)'/g, "from '$1.js'"))
  }
}

function run(args, cwd, env) {
  const QUORLOCK_TEST_OPTIONS = JSON.stringify({ nodes: cluster.urls, ...PATIENT, wait: TEST_TIMEOUT })
  return runNode(args, {
    cwd,
    env: { QUORLOCK_TEST_OPTIONS, QUORLOCK_TEST_POSTGRES: pg.url, CI: '1', NO_COLOR: '1', ...env },
  })
}

function runJest(version, args, settings) {
  const config = { testEnvironment: 'node', transform: {}, testTimeout: TEST_TIMEOUT, ...settings }
  const jest = path.join(installed, `jest-${version}`, 'bin', 'jest.js')
  const all = [jest, '--runInBand', `--config=${JSON.stringify(config)}`, ...args]
  return run(all, path.join(folder, 'commonjs', 'built'), {})
}

function runVitest(names, env, include = ['*.spec.js']) {
  const config = {
    test: {
      globals: true,
      setupFiles: ['./setup.js'],
      maxWorkers: 1,
      testTimeout: TEST_TIMEOUT,
      include,
    },
  }
  const built = path.join(folder, 'module', 'built')
  fs.writeFileSync(path.join(built, 'vitest.config.js'), `export default ${JSON.stringify(config)}\n`)
  const args = [path.join(installed, 'vitest', 'vitest.mjs'), 'run', ...names]
  return run(args, built, { ...env, QUORLOCK_TEST_RUNNER: 'vitest' })
}

for (const version of [29, 30]) {
  test(`the unit tests of an application that uses quorlock pass under Jest ${version}`, async () => {
    assert.match(await runJest(version, []), new RegExp(`Test Suites: ${specs.length} passed`))
  })

  test(`locks work under Jest ${version} when fake timers are enabled before quorlock is loaded`, async () => {
    assert.match(await runJest(version, ['timers'], { fakeTimers: { enableGlobally: true } }), /Test Suites: 1 passed/)
  })

  test(`Jest ${version} prints the full explanation of a lock error that fails a test`, async () => {
    await assert.rejects(runJest(version, [], { testMatch: [`**/${FAILING_TEST}`] }), FULL_TEXT)
  })
}

test('locks in Postgres work under the fake timers of Jest 30, unless those include nextTick', async () => {
  assert.match(await runJest(30, [], { testMatch: [`**/${POSTGRES_TEST}`] }), /Test Suites: 1 passed/)
})

test('locks in Postgres work under Vitest 5 when fake timers are enabled before quorlock is loaded', async () => {
  assert.match(await runVitest([], { QUORLOCK_TEST_FAKED: '1' }, [POSTGRES_TEST]), /Test Files {2}1 passed/)
})

test('Jest 30 finds no open handles after tests that use locks', async () => {
  // Each runs alone, because Jest only reports what has not been garbage-collected with its file.
  for (const name of ['timers', 'handles']) {
    const output = await runJest(30, ['--detectOpenHandles', name])
    assert.match(output, /Test Suites: 1 passed/)
    assert.doesNotMatch(output, /open handle/)
  }
})

test('the unit tests of an application that uses quorlock pass under Vitest 5', async () => {
  assert.match(await runVitest([]), new RegExp(`Test Files {2}${specs.length} passed`))
})

test('locks work under Vitest 5 when fake timers are enabled before quorlock is loaded', async () => {
  assert.match(await runVitest(['timers'], { QUORLOCK_TEST_FAKED: '1' }), /Test Files {2}1 passed/)
})

test('Vitest 5 prints the full explanation of a lock error that fails a test', async () => {
  await assert.rejects(runVitest([], {}, [FAILING_TEST]), FULL_TEXT)
})
