// Builds the optimised addon and `dist/` if they are missing or stale. npm runs this script after `npm install` in a
// clone, and when the package is installed from git or from a folder, but not for an installation from the registry.
//
// npm also runs it before and after `npm pack`, with the arguments `pack` and `packed`. These steps hide the `prepare`
// script from the packed manifest, because it cannot run from the tarball and npm would warn users about it.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './support/addon.mjs'
import { ensureAddon } from './support/ensure-built.mjs'
import { SetupError } from './support/install-prerequisites.mjs'

const [step] = process.argv.slice(2)

try {
  if (step !== 'packed') await ensureAddon({ install: false })
  if (step === 'pack') rename('prepare', '_prepare')
  if (step === 'packed') rename('_prepare', 'prepare')
} catch (error) {
  if (!(error instanceof SetupError)) throw error
  process.stderr.write(`quorlock is installed from its source code, so it must be compiled here.\n${error.message}\n`)
  process.exitCode = 1
}

function rename(script, name) {
  const manifest = join(root, 'package.json')
  writeFileSync(manifest, readFileSync(manifest, 'utf8').replace(`"${script}": "node `, `"${name}": "node `))
}
