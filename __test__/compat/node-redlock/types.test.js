'use strict'

// Strict TypeScript programs that were written for the originals.

const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { compile } = require('../../../testbed/compilers')
const { root } = require('../../e2e/package/packed')
const { makeProject, peers } = require('./project')

for (const [compiler, modules] of [
  ['typescript-5.6', 'node10'],
  ['typescript-latest', 'nodenext'],
]) {
  test(`programs written for redlock 4, redlock 5 and their fork compile against quorlock-redlock (${compiler}, ${modules})`, () => {
    const cwd = makeProject()
    fs.cpSync(path.join(__dirname, 'typed'), cwd, { recursive: true })
    fs.symlinkSync(path.join(root, 'node_modules', '@types'), path.join(cwd, 'node_modules', '@types'), 'junction')
    fs.symlinkSync(path.join(peers, 'ioredis'), path.join(cwd, 'node_modules', 'ioredis'), 'junction')
    compile(compiler, ['four.ts', 'five.ts'], { cwd, modules, flags: ['--esModuleInterop'] })
  })
}
