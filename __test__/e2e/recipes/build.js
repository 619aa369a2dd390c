'use strict'

// Compiles the services of service/ with the code that users copy: the files of examples/recipes, and samples of the
// documentation.

const fs = require('node:fs')
const path = require('node:path')
const { makeWorkspace, readSamples, root } = require('../docs/samples')
const { compile } = require('../../../testbed/compilers')

const copied = path.join(root, 'examples/recipes')

/**
 * Returns the folder of the compiled `files`, which may be, or import, the named samples of `pages`. `packages`
 * replaces the packages that `makeWorkspace` installs.
 */
function buildService(files, pages = [], packages = undefined) {
  const { folder } = makeWorkspace(packages)
  for (const code of [path.join(__dirname, 'service'), copied]) fs.cpSync(code, folder, { recursive: true })
  for (const { name, code } of readSamples(pages)) {
    if (name) fs.writeFileSync(path.join(folder, name), code)
  }
  const flags = ['--experimentalDecorators', '--emitDecoratorMetadata']
  compile('typescript-latest', files, { cwd: folder, skipLibCheck: true, flags, outDir: 'built' })
  return path.join(folder, 'built')
}

module.exports = { buildService, copied }
