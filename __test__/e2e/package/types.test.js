'use strict'

// The installed package under TypeScript: every version, module setting and strictness a user may have.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { compile, compilers } = require('../../../testbed/compilers')
const { installed, node, root } = require('./packed')

const programs = {
  esm: ['import.mts', 'provider.mts', 'metrics.mts', 'testing.mts', 'fallback.mts'],
  commonjs: ['require.cts'],
  besideOthers: ['postgres.mts'], // imports types of other packages, which may have mistakes
}

describe('the types of the installed package', () => {
  let folder

  before(() => {
    folder = installed()
    fs.cpSync(path.join(__dirname, 'consumer'), folder, { recursive: true })
    fs.symlinkSync(path.join(root, 'node_modules/@types'), path.join(folder, 'node_modules/@types'), 'junction')
  })

  for (const compiler of compilers) {
    test(`${compiler}, nodenext: the compiled programs run, also where it has replaced \`await using\``, () => {
      const outDir = path.join(folder, compiler)
      compile(compiler, [...programs.esm, ...programs.commonjs], { cwd: folder, outDir })
      assert.doesNotMatch(fs.readFileSync(path.join(outDir, 'import.mjs'), 'utf8'), /^\s*await using/m)
      for (const name of ['import.mjs', 'provider.mjs', 'metrics.mjs', 'fallback.mjs', 'require.cjs', 'testing.mjs']) {
        assert.equal(node(folder, path.join(outDir, name)), `${path.parse(name).name}: ok`)
      }
    })

    test(`${compiler}, node16`, () => {
      compile(compiler, [...programs.esm, ...programs.commonjs], { cwd: folder, modules: 'node16' })
    })

    // A bundler has no settings for CommonJS files.
    test(`${compiler}, bundler`, () => compile(compiler, programs.esm, { cwd: folder, modules: 'bundler' }))

    test(`${compiler}, skipLibCheck, beside the types of pg`, () => {
      compile(compiler, programs.besideOthers, { cwd: folder, skipLibCheck: true })
    })
  }
})

describe('the types in a project without @types/node', () => {
  let folder

  before(() => {
    folder = installed()
    fs.writeFileSync(
      path.join(folder, 'plain.mts'),
      `import { Redlock } from 'quorlock'
       const redlock = new Redlock({ nodes: 'memory' })
       export const one: number = await redlock.withLock('key', 1000, () => 1)`,
    )
  })

  for (const compiler of compilers) {
    test(`${compiler}, with skipLibCheck`, () => {
      compile(compiler, ['plain.mts'], { cwd: folder, skipLibCheck: true, types: [] })
    })
  }
})

describe('the types beside those of prom-client, OpenTelemetry and Nest', () => {
  for (const compiler of compilers) {
    test(compiler, () => {
      const cwd = path.join(root, '__test__/integration/metrics')
      compile(compiler, ['typed.mts'], { cwd, skipLibCheck: true, flags: ['--experimentalDecorators'] })
    })
  }
})
