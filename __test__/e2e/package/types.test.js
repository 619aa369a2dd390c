'use strict'

// The installed package under TypeScript: every version, module setting and strictness a user may have.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { compile, compilers } = require('../../../testbed/compilers')
const { linkAll } = require('../../nestjs/consumer')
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
    test(`programs that use the package compile with ${compiler} for nodenext and run, including a downlevelled "await using"`, () => {
      const outDir = path.join(folder, compiler)
      compile(compiler, [...programs.esm, ...programs.commonjs], { cwd: folder, outDir })
      assert.doesNotMatch(fs.readFileSync(path.join(outDir, 'import.mjs'), 'utf8'), /^\s*await using/m)
      for (const name of ['import.mjs', 'provider.mjs', 'metrics.mjs', 'fallback.mjs', 'require.cjs', 'testing.mjs']) {
        assert.equal(node(folder, path.join(outDir, name)), `${path.parse(name).name}: ok`)
      }
    })

    test(`programs that use the package compile with ${compiler} and node16 module resolution`, () => {
      compile(compiler, [...programs.esm, ...programs.commonjs], { cwd: folder, modules: 'node16' })
    })

    // A bundler has no settings for CommonJS files.
    test(`programs that use the package compile with ${compiler} and bundler module resolution`, () =>
      compile(compiler, programs.esm, { cwd: folder, modules: 'bundler' }))

    test(`a program that uses the package together with the types of pg compiles with ${compiler}`, () => {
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
    test(`a project without @types/node compiles against the package with ${compiler} and skipLibCheck`, () => {
      compile(compiler, ['plain.mts'], { cwd: folder, skipLibCheck: true, types: [] })
    })
  }
})

describe('the types beside those of prom-client, OpenTelemetry and Nest', () => {
  let folder

  before(() => {
    folder = installed()
    fs.cpSync(path.join(__dirname, 'consumer'), folder, { recursive: true })
    const modules = path.join(folder, 'node_modules')
    linkAll(path.join(root, 'node_modules'), modules, ['@nestjs', '@types', 'prom-client', 'rxjs'])
    linkAll(path.join(root, 'testbed/packages/tools/node_modules'), modules, ['@opentelemetry'])
  })

  for (const compiler of compilers) {
    test(`the package's types are compatible with those of prom-client, OpenTelemetry and Nest under ${compiler}`, () => {
      compile(compiler, ['observability.mts'], { cwd: folder, skipLibCheck: true, flags: ['--experimentalDecorators'] })
    })
  }
})
