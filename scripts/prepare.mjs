// Builds the optimised addon and `dist/` if they are missing or older than their sources. npm runs this after `npm install` in a
// clone, and when the package is installed from git or from a folder. An installation from the registry does not run it.
//
// Before and after `npm pack` in a clone, npm runs it with `pack` and `packed`. They hide the script `prepare` from those who install
// the tarball: it cannot run there, but npm would warn of it.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isAddonFresh, root } from './support/addon.mjs'
import { StageError } from './support/stages.mjs'
import { buildAddon, ensureDist } from './support/start.mjs'

const [step] = process.argv.slice(2)

try {
  if (step !== 'packed' && !isAddonFresh()) await buildAddon({ install: false })
  if (step !== 'packed') await ensureDist()
  if (step === 'pack') rename('prepare', '_prepare')
  if (step === 'packed') rename('_prepare', 'prepare')
} catch (error) {
  if (!(error instanceof StageError)) throw error
  process.stderr.write(`quorlock is installed from its source code, so it must be compiled here.\n${error.message}\n`)
  process.exitCode = 1
}

function rename(script, name) {
  const manifest = join(root, 'package.json')
  writeFileSync(manifest, readFileSync(manifest, 'utf8').replace(`"${script}": "node `, `"${name}": "node `))
}
