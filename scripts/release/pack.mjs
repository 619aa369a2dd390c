// `node scripts/release/pack.mjs <folder with the seven addons>` writes the tarballs of quorlock and quorlock-redlock
// (packages/redlock) to the current folder. It fails if an addon is missing or invalid, or if licences.sh has not
// written its files beside the addons. GITHUB_REPOSITORY must name the repository as owner/name, which it does in every
// GitHub Actions workflow.
//
// One machine cannot build all addons, so with `--rehearsal`, the script packs what the folder has, without validating it.

import { execSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../support/addon.mjs'
import { copyFiles } from '../support/copy-package.mjs'
import { ensureDist } from '../support/ensure-built.mjs'
import { packArguments, parsePackReport } from '../support/npm-pack.cjs'
import { addonNames, validateAddons } from './addons.mjs'

/** The addon for Linux x64 compresses to 2.2 MB. As with `sizeLimitBytes`, each of the seven may take twice that. */
const packedLimitBytes = 7 * 2 * 2_200_000

const licenceFiles = ['THIRD_PARTY_LICENSES', 'crates.cdx.json']

const { values, positionals } = parseArgs({ options: { rehearsal: { type: 'boolean' } }, allowPositionals: true })
const [addons] = positionals
if (addons === undefined) fail(['Name the folder that holds the addons.'])
const { GITHUB_REPOSITORY: repository } = process.env
if (!repository) fail(['Set GITHUB_REPOSITORY to owner/name: on npm, the links of the README lead there.'])
const isPresent = (name) => existsSync(join(addons, name))
const missing = licenceFiles.filter((name) => !isPresent(name))
const problems = [...validateAddons(addons), ...missing.map((name) => `${name} is missing: run licences.sh.`)]
if (problems.length > 0 && !values.rehearsal) fail(problems)

await ensureDist()
const { filename, size } = pack('.', (folder) => {
  mkdirSync(join(root, 'native'), { recursive: true })
  copyFiles(folder)
  rmSync(join(folder, 'native'), { recursive: true })
  for (const name of addonNames.filter(isPresent)) cpSync(join(addons, name), join(folder, 'native', name))
  for (const name of licenceFiles.filter(isPresent)) cpSync(join(addons, name), join(folder, name))
})
if (size > packedLimitBytes) fail([`${filename} has ${size} bytes, the limit is ${packedLimitBytes}.`])
console.log(`${filename}: ${(size / 1e6).toFixed(1)} MB`)
pack('packages/redlock', (folder) => {
  cpSync(join(root, 'packages', 'redlock'), folder, { recursive: true })
  cpSync(join(root, 'LICENSE'), join(folder, 'LICENSE'))
})

/** `source` is the package's folder in the repository. */
function pack(source, fill) {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-release-'))
  try {
    fill(folder)
    adaptManifest(join(folder, 'package.json'))
    const npmPack = (flag) =>
      parsePackReport(execSync(`npm ${packArguments.join(' ')} "${folder}" ${flag}`, { encoding: 'utf8' }))
    rewriteLinks(folder, source, npmPack('--dry-run'))
    return npmPack('')
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/**
 * Removes the scripts, because only clones need them and npm would warn about `prepare` when it installs the tarball.
 * Also adds the repository, which npm needs to resolve the README's links and to accept a provenance statement.
 */
function adaptManifest(path) {
  const { scripts, devDependencies, overrides, ...manifest } = JSON.parse(readFileSync(path, 'utf8'))
  if (manifest.name === 'quorlock') manifest.files.push(...licenceFiles)
  manifest.repository = { ...manifest.repository, type: 'git', url: `git+https://github.com/${repository}.git` }
  writeFileSync(path, `${JSON.stringify(manifest, null, 2)}\n`)
}

/** Rewrites links to files that are not in the package, so that they point to this version's tag in the repository. */
function rewriteLinks(folder, source, { files, version }) {
  const packed = new Set(files.map((file) => file.path))
  for (const page of [...packed].filter((name) => name.endsWith('.md'))) {
    const rewrite = (link, target) => {
      const [file, anchor = ''] = target.split(/(?=#)/)
      const path = posix.join(posix.dirname(page), file)
      const original = posix.join(source, path)
      if (packed.has(path) || !existsSync(join(root, original))) return link
      const kind = /\.(png|svg)$/.test(file) ? 'raw' : 'blob'
      return `](https://github.com/${repository}/${kind}/v${version}/${original}${anchor})`
    }
    const text = readFileSync(join(folder, page), 'utf8')
    writeFileSync(join(folder, page), text.replaceAll(/\]\((?!\w+:|#)([^)\s]+)\)/g, rewrite))
  }
}

function fail(lines) {
  for (const line of lines) console.error(line)
  process.exit(1)
}
