// Compiles lib/ into dist/, with source maps, and generates the declarations of each entry point. Then compiles
// packages/redlock against those declarations. With `--if-stale`, it does nothing if both are up to date.
//
// The declarations of the main entry point are the top-level index.d.ts. That file is committed, because it is the
// readable description of the API and shows reviewers what a change means for users. This script updates it, except in
// CI, where a stale file is an error.

import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDistFresh, root } from './support/addon.mjs'
import { bundleDeclarations, removePrivateMarker } from './support/declarations.mjs'

if (process.argv.includes('--if-stale') && isDistFresh()) process.exit(0)

const dist = join(root, 'dist')
const declarationDir = mkdtempSync(join(tmpdir(), 'quorlock-declarations-'))
process.on('exit', () => rmSync(declarationDir, { recursive: true }))

compile(join(root, 'lib'), dist, ['--declaration', '--declarationDir', declarationDir])
for (const folder of ['.', ...listSecondaryEntries()]) makeExportsWritable(folder)
for (const folder of listSecondaryEntries()) await writeSecondaryEntry(folder)
await writeMainEntry()
compileRedlockPackage()

// This file comes last, because its age tells `isDistFresh` that the compilation has succeeded.
writeFileSync(join(dist, 'index.d.mts'), "export * from '../index.js'\n")

function compile(project, outDir, flags = []) {
  rmSync(outDir, { recursive: true, force: true })

  const tsc = join(root, 'node_modules', 'typescript-latest', 'bin', 'tsc')
  const args = ['--project', project, ...flags]
  const { status } = spawnSync(process.execPath, [tsc, ...args], { cwd: root, stdio: 'inherit' })
  if (status !== 0) process.exit(1)
}

function compileRedlockPackage() {
  const outDir = join(root, 'packages', 'redlock', 'dist')
  compile(join(root, 'packages', 'redlock', 'src'), outDir)

  for (const name of readdirSync(outDir).filter((name) => name.endsWith('.d.ts'))) {
    const file = join(outDir, name)
    writeFileSync(file, removePrivateMarker(readFileSync(file, 'utf8')))
  }
}

/** The folders of `quorlock/nestjs` and the other entries beside the main one, as package.json lists them. */
function listSecondaryEntries() {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const subpaths = Object.keys(exports).filter((subpath) => subpath !== '.' && subpath !== './package.json')
  return subpaths.map((subpath) => subpath.slice('./'.length))
}

/**
 * The compiler re-exports through read-only getters. This turns those of an entry into ordinary properties, which
 * `jest.spyOn()` and instrumentation can replace. Each stays on its line, so the source map remains valid.
 */
function makeExportsWritable(folder) {
  const file = join(dist, folder, 'index.js')
  const getter = /^Object\.defineProperty\(exports, "(\w+)", \{ enumerable: true, get: .* return ([\w.]+); \} \}\);/gm
  writeFileSync(file, readFileSync(file, 'utf8').replace(getter, 'exports.$1 = $2;'))
}

async function writeSecondaryEntry(folder) {
  writeFileSync(join(dist, folder, 'index.d.ts'), format(await bundleDeclarations(declarationDir, folder)))
  writeFileSync(join(dist, folder, 'index.d.mts'), "export * from './index.js'\n")
}

async function writeMainEntry() {
  const file = join(root, 'index.d.ts')
  const generated = format(await bundleDeclarations(declarationDir, '.'))

  if (generated !== readFileSync(file, 'utf8').replaceAll('\r\n', '\n')) {
    if (process.env.CI) {
      console.error('index.d.ts does not match the sources in lib/. Run "npm run compile" and commit the result.')
      process.exit(1)
    }
    writeFileSync(file, generated)
  }
}

function format(source) {
  const biome = join(root, 'node_modules', '@biomejs', 'biome', 'bin', 'biome')
  // A checkout that npm makes for an installation from git need not be a repository.
  const args = ['format', '--vcs-enabled=false', '--stdin-file-path=index.d.ts']
  return execFileSync(process.execPath, [biome, ...args], { cwd: root, input: source, encoding: 'utf8' })
}
