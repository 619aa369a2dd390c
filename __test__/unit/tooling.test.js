'use strict'

// How `npm test` adapts to a terminal and to a machine without redis-server or /proc, and that no test file or documented
// command is left out of the npm scripts.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const { scripts } = require('../../package.json')
const { plantMutants } = require('../../scripts/support/mutants.mjs')

const ROOT = path.join(__dirname, '..', '..')
const read = (file) => fs.readFileSync(path.join(ROOT, file), 'utf8')

/** Runs Node.js outside CI and with no program on the PATH, unless `env` says otherwise. */
function run(args, env = {}) {
  return spawnSync(process.execPath, args, {
    cwd: ROOT,
    env: { ...process.env, CI: '', PATH: __dirname, QUORLOCK_TEST_REDIS_SERVER: '', ...env },
    encoding: 'utf8',
  })
}

function evaluate(source, env) {
  const { status, stdout, stderr } = run(['--input-type=module', '--eval', source], env)
  assert.equal(status, 0, stderr)
  return stdout.trim()
}

/** The paths of the files below a folder, without installed packages and build outputs. */
function listFiles(folder) {
  return fs
    .readdirSync(path.join(ROOT, folder), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules' && name !== 'dist')
    .flatMap((entry) => (entry.isDirectory() ? listFiles(`${folder}/${entry.name}`) : `${folder}/${entry.name}`))
}

/** The names of the npm scripts that a text calls. */
const findScripts = (text) =>
  Array.from(text.matchAll(/npm (?:run ([\w:-]*\w)|(test)\b)/g), ([, name, test]) => name ?? test)

describe('npm test', { skip: process.platform === 'win32' && 'on Windows, contributors use WSL' }, () => {
  test('the set-up says how to install a missing redis-server and carries on, except in CI', () => {
    const setUp = (env) => run(['scripts/setup.mjs', 'redis-if-possible'], env)

    const { status, stderr } = setUp()
    assert.equal(status, 0, stderr)
    assert.match(stderr, /will be skipped.*apt-get install redis-server/s)

    assert.equal(setUp({ CI: 'true' }).status, 1)
    assert.equal(setUp({ QUORLOCK_TEST_REDIS_SERVER: 'valkey-server' }).stderr, '')
  })

  test('a test skips itself for lack of redis-server, except in CI', () => {
    const source = `
      import { getRedisSkipReason } from './testbed/redis-server.js'
      console.log(String(getRedisSkipReason()))`
    assert.match(evaluate(source), /^redis-server was not found/)
    assert.equal(evaluate(source, { CI: 'true' }), 'false')
  })

  test('a test skips itself for lack of /proc, except in CI on Linux', () => {
    const on = (platform) => `
      import fs from 'node:fs'
      fs.existsSync = () => false
      Object.defineProperty(process, 'platform', { value: '${platform}' })
      const { procSkipReason } = await import('./__test__/helpers/proc.js')
      console.log(procSkipReason ? 'skipped' : 'run')`
    assert.equal(evaluate(on('linux')), 'skipped')
    assert.equal(evaluate(on('linux'), { CI: 'true' }), 'run')
    assert.equal(evaluate(on('darwin'), { CI: 'true' }), 'skipped')
  })

  test("a test's child process prints no colours under FORCE_COLOR, which the runner sets in a terminal", () => {
    const [, ...args] = scripts['test:files'].split(' ')
    // Without NODE_TEST_CONTEXT, that runner prints its own report instead of reporting to ours.
    const env = { FORCE_COLOR: '1', NODE_TEST_CONTEXT: undefined }
    const { status, stdout, stderr } = run([...args, '__test__/unit/fixtures/child-output.js'], env)

    assert.equal(status, 0, stdout + stderr)
    assert.match(stdout, /a child process prints a plain number/)
  })
})

test('.ci/run reaches every test file through the npm scripts, and .ci/nightly those in __test__/nightly', () => {
  const findUnreached = (start, files) => {
    // A set visits the entries that are added while it is iterated.
    const reached = new Set(findScripts(read(start)))
    for (const name of reached) for (const next of findScripts(scripts[name])) reached.add(next)

    const globs = [...reached].flatMap((name) => scripts[name].match(/__test__\/\S+/g) ?? [])
    const patterns = globs.map((glob) => new RegExp(`^${glob.split('*').map(RegExp.escape).join('[^/]+')}$`))
    return files.filter((file) => !patterns.some((pattern) => pattern.test(file)))
  }

  const files = listFiles('__test__').filter((file) => /\.test\.[cm]?js$/.test(file))
  const nightly = files.filter((file) => file.startsWith('__test__/nightly/'))
  assert.deepEqual(findUnreached('.ci/run', files), nightly)
  assert.deepEqual(findUnreached('.ci/nightly', nightly), [])
})

test('`npm run example -- inventory` leads to the README of that example', () => {
  const { status, stderr } = run(['scripts/example.mjs', 'inventory'])
  assert.equal(status, 2)
  assert.match(stderr, /see examples\/inventory\/README\.md/)
  assert.match(read('examples/inventory/README.md'), /^## Run it/m)
})

test('every npm script that a page about this repository or a workflow names exists', () => {
  const pages = ['README.md', 'CONTRIBUTING.md', 'docs/explanation/verification.md', 'benchmarks/RESULTS.md']
  const examples = ['flash-sale', 'game'].map((name) => `examples/${name}/README.md`)

  for (const file of [...pages, ...examples, ...listFiles('.ci'), ...listFiles('.github')]) {
    for (const name of findScripts(read(file))) assert.ok(Object.hasOwn(scripts, name), `${file}: npm run ${name}`)
  }
})

// Each build rewrites binding.d.ts from the addon, and compiles lib/ against it. So `#[cfg]` may only stand on what napi does
// not see: private items and statements. Only debug builds, which do not write that file, may export more.
test('the addon declares the same functions and types on every platform', () => {
  const condition = /^ *#!?\[cfg(?:_attr)?\((?!debug_assertions\)|test\b).*\n((?: *(?:#\[|\/\/).*\n)*) *(.*)/gm
  const isPrivate = /^(use |const |static |fn |let |\w+\(.*\);$)/

  for (const file of listFiles('src').filter((name) => name.endsWith('.rs'))) {
    for (const [text, attributes, item] of read(file).matchAll(condition)) {
      assert.ok(isPrivate.test(item) && !/\bnapi\b/.test(attributes), `${file} has a conditional export:\n${text}`)
    }
  }
})

test('every mutant still fits the code that it changes, so the nightly run can plant it', () => {
  assert.doesNotThrow(plantMutants)
})
