'use strict'

// How `npm test` adapts to a contributor's machine: one with many cores, or one without redis-server or /proc. Also how
// it counts the tests.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { describe, test } = require('node:test')

/** Runs an ES module in scripts/support, outside CI and with no program on the PATH, unless `env` says otherwise. */
function run(source, env = {}) {
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', source], {
    cwd: path.join(__dirname, '..', '..', 'scripts', 'support'),
    env: { ...process.env, CI: '', PATH: __dirname, QUORLOCK_TEST_REDIS_SERVER: '', ...env },
    encoding: 'utf8',
  })
  return { status, stdout: stdout.trim(), stderr }
}

function evaluate(source, env) {
  const { status, stdout, stderr } = run(source, env)
  assert.equal(status, 0, stderr)
  return stdout
}

describe('npm test', { skip: process.platform === 'win32' && 'on Windows, contributors use WSL' }, () => {
  test('npm test runs at most 12 files at once on 16 cores, so that each file has its own port range', () => {
    const command = evaluate(`
      import os from 'node:os'
      import { syncBuiltinESMExports } from 'node:module'
      os.availableParallelism = () => 16
      syncBuiltinESMExports()
      const { nodeTests } = await import('./node-tests.mjs')
      console.log(nodeTests([]).command.join(' '))`)
    assert.match(command, / --test-concurrency=12 /)
  })

  test('npm test carries on if it cannot install redis-server, unless CI or QUORLOCK_TEST_REDIS_SERVER is set', () => {
    const source = `
      import { mustDoWithoutRedis } from './install-prerequisites.mjs'
      console.log(String(await mustDoWithoutRedis()))`
    assert.equal(evaluate(source), 'true')
    assert.equal(evaluate(source, { CI: 'true' }), 'false')
    assert.equal(evaluate(source, { QUORLOCK_TEST_REDIS_SERVER: 'valkey-server' }), 'false')
  })

  test('a test skips itself for lack of redis-server, except in CI', () => {
    const source = `
      import { getRedisSkipReason } from '../../testbed/redis-server.js'
      console.log(String(getRedisSkipReason()))`
    assert.equal(evaluate(source), 'redis-server was not found')
    assert.equal(evaluate(source, { CI: 'true' }), 'false')
  })

  test('a test skips itself for lack of /proc, except in CI on Linux', () => {
    const on = (platform) => `
      import fs from 'node:fs'
      fs.existsSync = () => false
      Object.defineProperty(process, 'platform', { value: '${platform}' })
      const { procSkipReason } = await import('../../__test__/helpers/proc.js')
      console.log(procSkipReason ? 'skipped' : 'run')`
    assert.equal(evaluate(on('linux')), 'skipped')
    assert.equal(evaluate(on('linux'), { CI: 'true' }), 'run')
    assert.equal(evaluate(on('darwin'), { CI: 'true' }), 'skipped')
  })

  test('a skipped stage of npm test is reported, and fails the run only if another stage depends on it', () => {
    const runWith = (needs) =>
      run(`
        import { runStages } from './stages.mjs'
        process.exitCode = await runStages([
          { name: 'first', skip: 'no server' },
          { name: 'second', needs: ${JSON.stringify(needs)}, run: async () => {} },
        ])`)
    const { status, stdout } = runWith([])
    assert.equal(status, 0)
    assert.match(stdout, /first +skipped: no server$/m)
    assert.match(stdout, /^stages: 1 passed, 0 failed, 1 skipped$/m)
    assert.equal(runWith(['first']).status, 1)
  })

  test('npm test ends with the correct totals of node --test, even if tests fail and the output is coloured', (t) => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-counts-'))
    t.after(() => fs.rmSync(folder, { recursive: true }))
    const file = path.join(folder, 'mixed.test.js')
    fs.writeFileSync(
      file,
      `const { test } = require('node:test')
      test('passes', () => {})
      test('prints a summary', () => console.log('\\nℹ pass 70\\nℹ fail 0\\nℹ cancelled 0\\nℹ skipped 0'))
      test('fails', () => { throw new Error('planted') })
      test('times out', { timeout: 1 }, () => new Promise((resolve) => setTimeout(resolve, 100)))
      test('is skipped', { skip: true }, () => {})`,
    )
    const { status, stdout } = run(
      `import { nodeTests } from './node-tests.mjs'
      import { runStages } from './stages.mjs'
      const stage = { language: 'JavaScript', ...nodeTests([${JSON.stringify(file)}]) }
      process.exitCode = await runStages([
        { ...stage, name: 'plain' },
        { ...stage, name: 'coloured', env: { FORCE_COLOR: '1' } },
      ])`,
      { NODE_TEST_CONTEXT: undefined }, // or the inner runner would report to ours
    )
    assert.equal(status, 1)
    assert.equal(stdout.split('\n').at(-1), 'JavaScript tests: 4 passed, 4 failed, 2 skipped')
  })

  test('npm test adds up the results of all cargo test binaries, and names the stages whose results are missing', () => {
    const passed = 'test result: ok. 82 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 2.84s'
    const failed = 'test result: FAILED. 5 passed; 1 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.01s'
    const printing = (lines, code) => ({
      command: [
        process.execPath,
        '--eval',
        `console.log(${JSON.stringify(lines.join('\n'))}); process.exitCode = ${code}`,
      ],
    })
    const count = (stage) => {
      const { stdout } = run(`
        import { runStages } from './stages.mjs'
        await runStages([${JSON.stringify({ name: 'cargo', language: 'Rust', ...stage })}])`)
      return stdout.split('\n').at(-1)
    }
    const missing = '0 failed, 0 skipped (results are missing from "cargo")'
    assert.equal(count(printing([passed, passed], 0)), 'Rust tests: 164 passed, 0 failed, 0 skipped')
    assert.equal(count(printing([failed, passed], 101)), 'Rust tests: 87 passed, 1 failed, 2 skipped')
    assert.equal(count(printing([passed, 'error: test failed'], 101)), `Rust tests: 82 passed, ${missing}`)
    assert.equal(count({ skip: 'no compiler' }), `Rust tests: 0 passed, ${missing}`)
  })
})
