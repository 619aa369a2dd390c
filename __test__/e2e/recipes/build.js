'use strict'

// Compiles the services of service/ with the code that users copy: the files of examples/recipes, and
// partner.service.ts of docs/guide/semaphores.md.

const fs = require('node:fs')
const path = require('node:path')
const { makeWorkspace, readSamples, root } = require('../docs/samples')
const { compile } = require('../../../testbed/compilers')

const copied = path.join(root, 'examples/recipes')

/** Resolves with the folder of the compiled files. */
async function buildService(files) {
  const { folder } = await makeWorkspace()
  for (const code of [path.join(__dirname, 'service'), copied]) fs.cpSync(code, folder, { recursive: true })
  const partner = readSamples(['docs/guide/semaphores.md']).find(({ name }) => name === 'partner.service.ts')
  fs.writeFileSync(path.join(folder, partner.name), partner.code)
  const flags = ['--experimentalDecorators', '--emitDecoratorMetadata']
  compile('typescript-latest', files, { cwd: folder, skipLibCheck: true, flags, outDir: 'built' })
  return path.join(folder, 'built')
}

module.exports = { buildService, copied }
