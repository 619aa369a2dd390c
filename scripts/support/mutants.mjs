// Builds the simulator or the model checker against a copy of the core that contains the mutants of
// `crates/sim/mutants.mjs`. A build per mutant would take minutes, so one program contains them all, and the environment
// variable QUORLOCK_MUTANT selects one at run time.

import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { mutants } from '../../crates/sim/mutants.mjs'
import { root } from './addon.mjs'
import { runCommand } from './command.mjs'

const copy = join(root, 'target', 'mutants')
const core = 'crates/core/src'
const sources = ['Cargo.toml', 'Cargo.lock', 'src', 'crates']
const mutantSwitch = `
extern crate std;

/// Whether QUORLOCK_MUTANT selects this mutant.
fn is_mutant_active(name: &str) -> bool {
    static ACTIVE: std::sync::LazyLock<Option<std::ffi::OsString>> =
        std::sync::LazyLock::new(|| std::env::var_os("QUORLOCK_MUTANT"));
    ACTIVE.as_ref().is_some_and(|active| active == name)
}
`

// The mutants exist to show that the invariants of the simulator and the model checker catch each bug. The core's
// debug assertions would often panic before an invariant gets to see it, so the copy is built without them.
const withoutCoreAssertions = `
[profile.search.package.quorlock-core]
debug-assertions = false
`

/** Builds `crates/<crate>` with the mutants, and returns the program's path. Exits this process if the build fails. */
export async function buildMutants(crate) {
  const files = new Map(plantMutants().map(([path, text]) => [join(copy, path), text]))
  for (const [path, text] of files) writeIfChanged(path, text)
  // A file that has since been moved would clash with its successor.
  for (const path of listFiles(join(copy, 'crates'))) if (!files.has(path)) rmSync(path)

  const args = ['build', '--quiet', '--package', `quorlock-${crate}`, '--profile', 'search']
  args.push('--target-dir', join(root, 'target'))
  const { code } = await runCommand('cargo', args, { cwd: copy, stream: true })
  if (code !== 0) process.exit(code)
  return join(root, 'target', 'search', 'mutants')
}

/** Whether a test of the core with `filter` in its name fails for this mutant. Call `buildMutants` first. */
export async function isCaughtByTest(name, filter) {
  const args = ['test', '--quiet', '--package', 'quorlock-core', '--lib', filter]
  const env = { QUORLOCK_MUTANT: name, CARGO_PROFILE_DEV_OPT_LEVEL: '0' }
  const { output } = await runCommand('cargo', args, { cwd: copy, env })
  return output.includes('test result: FAILED')
}

/** Returns the path and the text of each file of the copy. Throws if a mutant's quote no longer fits the code. */
export function plantMutants() {
  const paths = sources.flatMap((name) => listFiles(join(root, name))).map((path) => relative(root, path))
  const files = Object.values(mutants).flatMap(([, ...edits]) => edits.map(([file]) => join(core, file)))
  const missing = files.find((file) => !paths.includes(file))
  if (missing !== undefined) throw new Error(`a mutant quotes ${missing}, which does not exist`)

  return paths.map((path) => [path, transform(path, readFileSync(join(root, path), 'utf8'))])
}

const listFiles = (path) =>
  statSync(path).isDirectory() ? readdirSync(path).flatMap((name) => listFiles(join(path, name))) : [path]

/** Leaves an unchanged file alone, because Cargo rebuilds whatever has a new modification time. */
function writeIfChanged(path, text) {
  try {
    if (readFileSync(path, 'utf8') === text) return
  } catch {
    mkdirSync(dirname(path), { recursive: true })
  }
  writeFileSync(path, text)
}

function transform(path, text) {
  if (path === 'Cargo.toml') return text + withoutCoreAssertions
  if (/^crates\/(sim|model)\/Cargo.toml$/.test(path)) {
    return text.replace(/(?<=\[\[bin\]\]\n)name = .*/, 'name = "mutants"')
  }
  if (path === 'crates/core/Cargo.toml') return text.replace('[lints]\nworkspace = true', '')
  if (!path.startsWith(core)) return text
  const mutations = Object.entries(mutants).flatMap(([name, [, ...edits]]) =>
    edits.filter(([file]) => path === join(core, file)).map(([, code, replacement]) => [name, code, replacement]),
  )
  const mutated = mutations.reduce((current, edit) => applyMutation(path, text, current, edit), text)
  return path === join(core, 'lib.rs') ? `#![allow(warnings)]\n${mutated}${mutantSwitch}` : mutated
}

/** Several mutants may quote the same code. The last occurrence is then the original, in the innermost `else`. */
function applyMutation(path, original, current, [name, code, replacement]) {
  const pattern = new RegExp(code.split(/\s+/).map(RegExp.escape).join('\\s+'), 'g')
  const count = [...original.matchAll(pattern)].length
  if (count !== 1)
    throw new Error(`${path} has this code ${count} times, and the mutant ${name} needs it once: ${code}`)
  const { index, 0: found } = [...current.matchAll(pattern)].at(-1)
  const choice = `if crate::is_mutant_active("${name}") { ${replacement} } else { ${found} }`
  const isStatement = /[;}]$/.test(code)
  return current.slice(0, index) + (isStatement ? choice : `(${choice})`) + current.slice(index + found.length)
}
