'use strict'

// Everything that the packed package promises to an application of one version of Nest.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { compile, consumerOf, findPackages, runNode, sources } = require('./consumer')
const matrix = require('../../testbed/compilers')

/**
 * Other compilers and module settings that applications have: a compiler, the type of the folder, and how it resolves. node10
 * ignores `exports`, and the newest compiler does not know it. Nest 12 is ES modules, which CommonJS can read by these only.
 */
const settings = [
  ['typescript-5.6', 'commonjs', 'node10'],
  ['typescript', 'commonjs', 'bundler'],
  ['typescript-5.6', 'commonjs', 'bundler'],
  ['typescript-5.6', 'module', 'nodenext'],
  ['typescript', 'module', 'node16'],
  ['typescript-latest', 'module', 'bundler'],
]

/** How applications load the packages. Both are tested with the newest version, and each with an older one. */
const types = { 10: ['commonjs'], 11: ['module'], 12: ['commonjs', 'module'] }

/** `nest new` makes ES modules with tracing, unless it is told otherwise. */
const isTraced = (version, type) => version === 12 && type === 'module'

/** In this run, the module comes from one copy of the package, and the decorators from another. */
const hasTwoCopies = (version, type) => version === 12 && type === 'commonjs'

/** Loading Nest takes much of the time, and the tests mostly wait, so the files share a few processes. */
const PROCESSES = 3

/** A regular expression that selects files of ./app. The checks of the types are then left out. */
const filter = process.env.QUORLOCK_TEST_NEST_FILES

const files = fs.readdirSync(sources).filter((name) => name.endsWith('.test.ts') && new RegExp(filter ?? '').test(name))
assert.ok(files.length > 0, `QUORLOCK_TEST_NEST_FILES matches no test file in ${sources}`)

/**
 * This file runs once for each storage driver of typeorm-transactional, whose default is cls-hooked. Each run needs a
 * process of its own, because a second `initializeTransactionalContext()` silently keeps the first driver.
 */
const TRANSACTIONS_FILE = 'transactions.test.ts'
const storageDrivers = files.includes(TRANSACTIONS_FILE) ? ['default', 'ASYNC_LOCAL_STORAGE'] : []
const sharedFiles = files.filter((file) => file !== TRANSACTIONS_FILE)

const toCompiledName = (file) => file.replace(/\.ts$/, '.js')

function suite(version) {
  describe(`Nest ${version}`, () => {
    let folder

    before(() => {
      folder = consumerOf(version)
    })

    for (const [compiler, type, modules] of filter ? [] : settings) {
      test(`the types of quorlock/nestjs compile in a Nest ${version} project (${compiler}, ${type}, ${modules})`, () => {
        const flags = ['--experimentalDecorators', '--emitDecoratorMetadata']
        matrix.compile(compiler, ['types.ts'], { cwd: path.join(folder, type), modules, skipLibCheck: true, flags })
      })
    }

    for (const type of types[version]) {
      const copies = hasTwoCopies(version, type) ? ' and two copies of quorlock' : ''
      const project = `Nest ${version} with ${type === 'module' ? 'ES modules' : 'CommonJS'}${copies}`

      test(`the test applications compile on ${project}`, () => {
        compile(folder, type, { skipLibCheck: true })
      })

      if (!filter) {
        test(`the declarations of quorlock and Nest compile without skipLibCheck on ${project}`, () => {
          compile(folder, type, { skipLibCheck: false, files: ['types.ts'], noEmit: true, declaration: true })
        })
      }

      // The test of the first file starts all processes, and each test then waits for the one that runs its file.
      let runs
      for (const [index, file] of sharedFiles.entries()) {
        test(`the tests in ${file} pass on ${project}`, async () => {
          runs ??= splitFiles().map((share, part) => runFiles(share, { folder, version, type, part }))
          assertPassed(file, await runs[index % PROCESSES])
        })
      }

      describe(`the tests in ${TRANSACTIONS_FILE} on ${project}`, { concurrency: true }, () => {
        for (const driver of storageDrivers) {
          test(`they pass with the ${driver} driver of typeorm-transactional`, async () => {
            const run = await runFiles([TRANSACTIONS_FILE], { folder, version, type, part: driver, driver })
            assertPassed(TRANSACTIONS_FILE, run)
          })
        }
      })
    }
  })
}

function splitFiles() {
  const length = Math.min(PROCESSES, sharedFiles.length)
  return Array.from({ length }, (_, part) => sharedFiles.filter((_, index) => index % PROCESSES === part))
}

/** Runs the files in one process. Resolves with the results of their tests, and with the error if the process failed. */
async function runFiles(share, { folder, version, type, part, driver }) {
  const main = path.join(folder, type, 'built', `part-${part}.js`)
  const load = type === 'module' ? (name) => `import './${name}'\n` : (name) => `require('./${name}')\n`
  fs.writeFileSync(main, share.map(toCompiledName).map(load).join(''))

  const resultsFile = `${main}.jsonl`
  fs.writeFileSync(resultsFile, '')

  const args = [
    ...(isTraced(version, type) ? ['--require', path.join(__dirname, 'traced.js')] : []),
    ...(hasTwoCopies(version, type) ? ['--require', path.join(__dirname, 'second-copy.js')] : []),
    ...['--test-reporter=tap', '--test-reporter-destination=stdout'],
    ...[`--test-reporter=${require.resolve('./results-reporter')}`, `--test-reporter-destination=${resultsFile}`],
    main,
  ]
  const env = {
    QUORLOCK_TEST_TESTBED: path.join(__dirname, '../../testbed'),
    QUORLOCK_TEST_NEST: String(version),
    QUORLOCK_TEST_NEST_PACKAGES: findPackages(version),
    QUORLOCK_TEST_STORAGE_DRIVER: driver,
  }

  let error
  try {
    // A process that ends before its tests do prints no summary.
    assert.match(await runNode(args, { cwd: folder, env }), /^# fail 0\n# cancelled 0\n# skipped 0$/m)
  } catch (thrown) {
    error = thrown
  }

  const lines = fs.readFileSync(resultsFile, 'utf8').split('\n').slice(0, -1)
  return { results: lines.map((line) => JSON.parse(line)), error }
}

function assertPassed(file, { results, error }) {
  const own = results.filter((result) => result.file === toCompiledName(file))
  const problems = own.filter(({ problem }) => problem).map(({ title, problem }) => `✖ ${title}\n${problem}`)
  if (problems.length > 0) assert.fail(problems.join('\n\n'))

  // If no test explains why the process failed, as after a crash or a hang, any of its files may be the cause.
  const hasFinished = /^# duration_ms /m.test(error?.message ?? '')
  const isExplained = results.some((result) => result.problem && files.map(toCompiledName).includes(result.file))
  if (error && !(hasFinished && isExplained)) throw error

  assert.ok(own.length > 0, `no test of ${file} has run`)
}

module.exports = { suite }
