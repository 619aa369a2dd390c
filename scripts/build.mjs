// Builds the addon into native/, and compiles lib/ into dist/ if it has changed.
//
// `--quick` makes a debug build for the tests, which takes only seconds after a change. All other arguments, such as
// `--target x` or `--cross-compile`, are passed to the napi CLI.

import { copyFileSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { addonPath, root } from './support/addon.mjs'
import { runCommand } from './support/command.mjs'
import { ensureDist } from './support/ensure-built.mjs'
import { ensurePackages } from './support/install-prerequisites.mjs'

const argv = process.argv.slice(2)
// In CI, a Cargo.lock that does not match Cargo.toml is an error. Elsewhere cargo updates it.
const locked = process.env.CI ? ['--locked'] : []

if (argv.includes('--quick')) {
  await run('cargo', ['build', '--lib', ...locked])
  install(join(root, 'target', 'debug', libraryName()), addonPath())
} else {
  await ensurePackages()
  const output = join('target', 'addon')
  rmSync(join(root, output), { recursive: true, force: true })
  // On Alpine for arm64, the napi CLI would link with a cross compiler that Alpine does not have.
  if (!argv.includes('--target')) process.env.CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER ??= 'cc'
  await run('npx', [
    ...['--no-install', 'napi', 'build', '--platform', '--release', '--strip', `--output-dir=${output}`],
    // We skip the generated loader, so that index.js is the only entry point and nobody can depend on the private
    // binding. Our own loader also gives a better error when the addon is missing.
    '--no-js',
    // The types of the private binding, against which lib/ is compiled. They are not shipped.
    '--dts=../../src/binding/binding.d.ts',
    ...argv,
    ...(locked.length > 0 ? ['--', ...locked] : []),
  ])
  const built = readdirSync(join(root, output)).filter((name) => name.endsWith('.node'))
  for (const name of built) install(join(root, output, name), join(root, 'native', name))
}

await ensureDist()

async function run(program, args) {
  const { code, output } = await runCommand(program, args, { stream: true })
  if (code === 0) return
  if (code === 127) process.stderr.write(output) // the program was not found
  process.exit(code)
}

/** Replaces the file atomically, so that a process that has loaded the old addon is not affected. */
function install(from, to) {
  mkdirSync(join(root, 'native'), { recursive: true })
  copyFileSync(from, `${to}.new`)
  renameSync(`${to}.new`, to)
}

function libraryName() {
  if (process.platform === 'win32') return 'quorlock.dll'
  return process.platform === 'darwin' ? 'libquorlock.dylib' : 'libquorlock.so'
}
