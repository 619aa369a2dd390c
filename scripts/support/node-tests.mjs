// The command that runs test files of __test__ with `node --test`.
// It lists the files itself, because `node --test` knows no patterns in Node 20 and takes no folders from Node 22 on.

import { existsSync, readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { root } from './addon.mjs'
import { StageError } from './stages.mjs'

/** Each file starts its own servers and mostly waits. In CI, more work runs beside the tests. */
const filesAtOnce = (process.env.CI ? 2 : 3) * availableParallelism()
/**
 * __test__/support/ports.js has port ranges for 20 processes, however many cores there are. This limit leaves some of
 * them to the processes that tests start.
 */
const mostFilesAtOnce = 12
/** Time limit for one file. A test that hangs must end the run. */
const fileLimitMs = 10 * 60_000

/** Settings for every instance that a test opens. */
export const modes = {
  fencing: { QUORLOCK_TEST_FENCING: '1' },
}

/**
 * @param {string[]} names folders of __test__ such as `faults`, or files such as `faults/clocks`
 * @param {object} [options]
 * @param {keyof modes} [options.mode]
 * @param {number} [options.atOnce] how many files, up to `mostFilesAtOnce`
 * @param {string[]} [options.except] files of these folders that do not run
 */
export function nodeTests(names, { mode, atOnce = filesAtOnce, except = [] } = {}) {
  const left = except.flatMap(testFiles)
  const files = names.flatMap(testFiles).filter((file) => !left.includes(file))
  const concurrency = Math.min(atOnce, mostFilesAtOnce)
  const options = [`--test-concurrency=${concurrency}`, `--test-timeout=${fileLimitMs}`, '--test-reporter=spec']
  return { command: [process.execPath, '--test', ...options, ...files], env: modes[mode] ?? {} }
}

function testFiles(name) {
  const path = join('__test__', name.replace(/^__test__\//, '').replace(/\.test\.js$/, ''))
  if (existsSync(join(root, `${path}.test.js`))) return [`${path}.test.js`]
  const files = existsSync(join(root, path)) ? readdirSync(join(root, path), { recursive: true }) : []
  const tests = files.filter((file) => /\.test\.[cm]?js$/.test(file) && !file.includes('node_modules')).sort()
  // An empty folder is an error: the list of suites is wrong, or a suite got lost.
  if (tests.length === 0) throw new StageError(`there are no tests in ${path}, and no file ${path}.test.js`)
  return tests.map((file) => join(path, file))
}
