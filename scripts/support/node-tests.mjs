// Builds the `node --test` command for files in __test__. We list the files ourselves, because `node --test` supports
// no globs in Node 20 and no folders from Node 22 on.

import { existsSync, readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { root } from './addon.mjs'
import { StageError } from './stages.mjs'

/**
 * Test files mostly wait for their servers, so we run several per core, but fewer in CI, where other stages run too.
 */
const defaultConcurrency = (process.env.CI ? 2 : 3) * availableParallelism()
/**
 * testbed/ports.js has port ranges for 20 processes, however many cores there are. This limit leaves some of
 * them to the processes that tests start.
 */
const maxConcurrency = 12
/** The timeout for one file, so that a hanging test cannot block the run. */
const fileTimeoutMs = 10 * 60_000

/** The suites of `npm test`. Those with the slowest tests come first, so that no core is idle at the end. */
export const fastSuites = [
  'compat/clients',
  'integration/cli',
  'faults',
  'property/multi-process',
  'integration/api',
  'integration/lifecycle',
  'property/model',
  'integration/fairness',
  'unit',
]

/** Environment variables that change the options of every instance that a test creates. */
export const modes = {
  fencing: { QUORLOCK_TEST_FENCING: '1' },
}

/**
 * Lists the test files of folders such as `faults`, or of single files such as `faults/clocks`. A file's name says when
 * it runs: `x.test.js` on every change, `x.slow.test.js` in CI, and `x.nightly.test.js` once a night.
 *
 * @param {string[]} names paths below __test__, without the suffix of a file
 * @param {('fast' | 'slow' | 'nightly')[]} [tiers] which files of a folder are listed. A file that is named is always listed.
 */
export function findTestFiles(names, tiers = ['fast', 'slow']) {
  return names.flatMap((name) => {
    const path = `__test__/${name.replace(/^(\.\/)?__test__\//, '').replace(/\.test\.js$|\/$/, '')}`
    const candidates = ['', '.slow', '.nightly'].map((tier) => `${path}${tier}.test.js`)
    const file = candidates.find((candidate) => existsSync(join(root, candidate)))
    if (file) return [file]

    const files = listTestFiles(path)
    // An empty folder is an error: the list of suites is wrong, or a suite got lost.
    if (files.length === 0) throw new StageError(`there are no tests in ${path}, and no file ${path}.test.js`)
    return files.filter((candidate) => tiers.includes(getTier(candidate)))
  })
}

function getTier(file) {
  return file.match(/\.(slow|nightly)\.test\./)?.[1] ?? 'fast'
}

function listTestFiles(folder) {
  if (!existsSync(join(root, folder))) return []
  return readdirSync(join(root, folder), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules')
    .flatMap((entry) => (entry.isDirectory() ? listTestFiles(`${folder}/${entry.name}`) : `${folder}/${entry.name}`))
    .filter((file) => /\.test\.[cm]?js$/.test(file))
    .sort()
}

/**
 * @param {string[]} files as `findTestFiles` lists them
 * @param {object} [options]
 * @param {keyof modes} [options.mode]
 * @param {number} [options.concurrency] how many files run in parallel, up to `maxConcurrency`
 * @param {number} [options.timeoutMs] the timeout for one file
 */
export function nodeTests(files, { mode, concurrency = defaultConcurrency, timeoutMs = fileTimeoutMs } = {}) {
  const limit = Math.min(concurrency, maxConcurrency)
  const options = [`--test-concurrency=${limit}`, `--test-timeout=${timeoutMs}`, '--test-reporter=spec']
  return { command: [process.execPath, '--test', ...options, ...files], env: modes[mode] ?? {} }
}
