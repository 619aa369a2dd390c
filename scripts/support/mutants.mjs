// Builds the simulator or the model checker against a copy of the core that contains the mutants of
// `crates/sim/mutants.mjs`. A build per mutant would take minutes, so one program contains them all, and the environment
// variable QUORLOCK_MUTANT selects one at run time.

import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { mutants } from '../../crates/sim/mutants.mjs'
import { root } from './addon.mjs'
import { runCommand } from './command.mjs'

const core = 'crates/core/src'
const sources = ['Cargo.toml', 'Cargo.lock', 'src', 'crates']
const makes = `
extern crate std;

/// Whether this program makes the mistake.
fn makes(mistake: &str) -> bool {
    static MADE: std::sync::LazyLock<Option<std::ffi::OsString>> =
        std::sync::LazyLock::new(|| std::env::var_os("QUORLOCK_MUTANT"));
    MADE.as_ref().is_some_and(|made| made == mistake)
}
`

// The mutants exist to show that the invariants of the simulator and the model checker catch each mistake. The core's
// debug assertions would often panic before an invariant gets to see it, so the copy is built without them.
const withoutCoreAssertions = `
[profile.dev.package.quorlock-core]
debug-assertions = false

[profile.search.package.quorlock-core]
debug-assertions = false
`

/** Builds `crates/<crate>` with the mutants, and returns the program's path. Exits this process if the build fails. */
export async function buildMutants(crate = 'sim', profile = 'dev') {
  const copy = join(root, 'target', 'mutants')
  for (const path of sources.flatMap((name) => files(join(root, name)))) {
    write(join(copy, relative(root, path)), changed(relative(root, path), readFileSync(path, 'utf8')))
  }
  const args = ['build', '--quiet', '--package', `quorlock-${crate}`, '--profile', profile]
  args.push('--target-dir', join(root, 'target'))
  const { code } = await runCommand('cargo', args, { cwd: copy, stream: true })
  if (code !== 0) process.exit(code)
  return join(root, 'target', profile === 'dev' ? 'debug' : profile, 'mutants')
}

const files = (path) =>
  statSync(path).isDirectory() ? readdirSync(path).flatMap((name) => files(join(path, name))) : [path]

/** Leaves an unchanged file alone, because Cargo rebuilds whatever has a new modification time. */
function write(path, text) {
  try {
    if (readFileSync(path, 'utf8') === text) return
  } catch {
    mkdirSync(dirname(path), { recursive: true })
  }
  writeFileSync(path, text)
}

function changed(path, text) {
  if (path === 'Cargo.toml') return text + withoutCoreAssertions
  if (/^crates\/(sim|model)\/Cargo.toml$/.test(path)) {
    return text.replace(/(?<=\[\[bin\]\]\n)name = .*/, 'name = "mutants"')
  }
  if (path === 'crates/core/Cargo.toml') return text.replace('[lints]\nworkspace = true', '')
  if (!path.startsWith(core)) return text
  const own = Object.entries(mutants).flatMap(([name, [, ...edits]]) =>
    edits.filter(([file]) => path === join(core, file)).map(([, code, mistake]) => [name, code, mistake]),
  )
  const mutated = own.reduce((present, edit) => withMistake(path, text, present, edit), text)
  return path === join(core, 'lib.rs') ? `#![allow(warnings)]\n${mutated}${makes}` : mutated
}

/** Several mutants may quote the same code. The last occurrence is then the original, in the innermost `else`. */
function withMistake(path, original, present, [name, code, mistake]) {
  const pattern = new RegExp(code.split(/\s+/).map(escaped).join('\\s+'), 'g')
  const count = [...original.matchAll(pattern)].length
  if (count !== 1)
    throw new Error(`${path} has this code ${count} times, and the mutant ${name} needs it once: ${code}`)
  const { index, 0: found } = [...present.matchAll(pattern)].at(-1)
  const choice = `if crate::makes("${name}") { ${mistake} } else { ${found} }`
  const isStatement = /[;}]$/.test(code)
  return present.slice(0, index) + (isStatement ? choice : `(${choice})`) + present.slice(index + found.length)
}

const escaped = (text) => text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')
