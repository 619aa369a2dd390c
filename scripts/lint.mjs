// Runs all static checks, and continues after a failure so that one run reports every problem. `--quick` skips the
// checks that compile Rust, and those that rarely find anything new.

import { styleText } from 'node:util'
import { runCommand } from './support/command.mjs'
import { ensurePackages } from './support/install-prerequisites.mjs'
import { ensureDist } from './support/start.mjs'

const quick = {
  'JS, TS, JSON, YAML': 'npx --no-install biome check --error-on-warnings .',
  'lock files': 'node scripts/lock-files.mjs',
  'published types': 'node scripts/types.mjs --quick',
  'cargo fmt': 'cargo fmt --check',
}

const thorough = {
  'published types, all compilers': 'node scripts/types.mjs',
  licences: 'node scripts/licences.mjs --check',
  'clippy, simulator': 'cargo clippy --package quorlock-sim -- -D warnings',
  'clippy, model checker': 'cargo clippy --package quorlock-model -- -D warnings',
  clippy: 'cargo clippy --all-targets -- -D warnings',
}

const checks = { ...quick, ...(process.argv.includes('--quick') ? {} : thorough) }

await ensurePackages()
await ensureDist() // the compiler checks the types of lib/ and packages/redlock
for (const [name, command] of Object.entries(checks)) {
  const [program, ...args] = command.split(' ')
  const { code, output } = await runCommand(program, args)
  const mark = code === 0 ? styleText('green', '✔') : styleText('red', '✖')
  console.log(` ${mark} ${name}${code === 0 ? '' : `\n${output.trimEnd()}`}`)
  if (code !== 0) process.exitCode = 1
}
