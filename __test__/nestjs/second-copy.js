'use strict'

// Loaded before an application. It replaces all exports for NestJS, except the module and the class that it provides, with
// those of a second copy of the package, as a library in a pnpm workspace gets them.

const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')

const load = createRequire(path.join(process.cwd(), 'app.js'))
const first = path.dirname(load.resolve('quorlock/package.json'))

const second = fs.mkdtempSync(`${first}-copy-`)
for (const name of ['package.json', 'index.js', 'dist']) {
  fs.cpSync(path.join(first, name), path.join(second, name), { recursive: true })
}
fs.symlinkSync(path.join(first, 'native'), path.join(second, 'native'), 'junction')

for (const entry of ['nestjs', 'nestjs/metrics', 'nestjs/schedule', 'nestjs/terminus']) {
  const { RedlockModule: _module, RedlockService: _service, ...others } = load(path.join(second, 'dist', entry))
  Object.assign(load(`quorlock/${entry}`), others)
}
