'use strict'

// Runs the tests of `quorlock/postgres` on the oldest supported version of Postgres and on the latest, from conda-forge.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { runCommand } = require('../../scripts/support/command.mjs')
const { findProgram } = require('../../testbed/programs.mjs')

const TESTS = path.join(__dirname, '../integration/fallback/postgres*.test.js')

async function run(program, args, env) {
  const { code, output } = await runCommand(program, args, { env })
  assert.equal(code, 0, output)
}

for (const spec of ['postgresql=14', 'postgresql']) {
  test(`the tests of Postgres locks pass with ${spec}`, async (t) => {
    const installer = findProgram('micromamba') ?? findProgram('conda')
    assert.ok(installer, 'Put micromamba or conda on the PATH.')

    const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-postgres-'))
    t.after(() => fs.rmSync(folder, { recursive: true, force: true }))
    fs.chmodSync(folder, 0o755) // The server may run as another user.
    const prefix = path.join(folder, 'installed')
    await run(installer, [
      'create',
      '--yes',
      '--prefix',
      prefix,
      '--override-channels',
      '--channel',
      'conda-forge',
      spec,
    ])

    const PATH = [path.join(prefix, 'bin'), process.env.PATH].join(path.delimiter)
    await run(process.execPath, ['--test', '--test-concurrency=2', TESTS], { PATH, NODE_TEST_CONTEXT: undefined })
  })
}
