// Compiles lib/ into dist/.

import { execFileSync } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { root } from './support/addon.mjs'

// The sources have no type annotations yet, and the declarations are still written by hand.
const tsc = join(root, 'node_modules', 'typescript-latest', 'bin', 'tsc')
execFileSync(process.execPath, [tsc, '--project', join(root, 'lib'), '--noCheck'], { stdio: 'inherit' })

const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
for (const entry of Object.values(exports).filter((entry) => entry.require && entry !== exports['.'])) {
  cpSync(join(root, entry.require.types.replace('dist', 'lib')), join(root, entry.require.types))
  writeFileSync(join(root, dirname(entry.require.types), 'index.d.mts'), "export * from './index.js'\n")
}
writeFileSync(join(root, 'dist', 'index.d.mts'), "export * from '../index.js'\n")
