// `npm run coverage` runs the tests of `npm test` once, and reports which lines of both languages they executed: c8
// measures lib/, and cargo-llvm-cov measures the Rust code, under its own tests and as the addon of the JavaScript tests.
//   npm run coverage -- __test__/faults/*.test.js     other test files
// It prints a summary for each language, and writes the annotated sources to coverage/. Run `npm test` once before, so
// that Redis and the packages are installed. The suites `nestjs` and `e2e` install a copy of the package, which is not
// measured.

import { join } from 'node:path'
import { root } from './support/addon.mjs'
import { runCommand } from './support/command.mjs'
import { ensureDist } from './support/ensure-built.mjs'

/** A build directory of its own keeps the instrumented crates away from the ordinary build. */
const targetDir = join(root, 'target', 'coverage')
const addon = join(targetDir, 'debug', process.platform === 'darwin' ? 'libquorlock.dylib' : 'libquorlock.so')
const shippedCrates = ['quorlock', 'quorlock-client', 'quorlock-core', 'quorlock-redis']

// This file tests that a second installation finds the loaded addon by its file name, which the instrumented one lacks.
const files = process.argv.slice(2).filter((file) => !file.endsWith('lifecycle/modules.test.js'))
const tests = files.length > 0 ? ['test:files', '--', ...files] : ['test:js']
const cargoEnv = await readCargoEnv()

await ensureDist()
await run(['cargo', 'llvm-cov', 'clean', '--workspace'], cargoEnv)
await run(['cargo', 'test', '--tests', '--quiet'], cargoEnv)
await run(['cargo', 'build', '--lib'], cargoEnv)

const c8 = ['npx', '--no-install', 'c8', '--include=dist/**', '--reports-dir=coverage/typescript']
// A failed test does not stop the reports, because the instrumentation slows the code down and can cause it.
const { code } = await runCommand(
  c8[0],
  [...c8.slice(1), '--reporter=text', '--reporter=html', 'npm', 'run', ...tests],
  {
    stream: true,
    env: {
      LLVM_PROFILE_FILE: cargoEnv.LLVM_PROFILE_FILE,
      NODE_OPTIONS: `--require ${JSON.stringify(join(root, 'scripts/support/preload-addon.cjs'))}`,
      QUORLOCK_CHECKED_ADDON: addon,
    },
  },
)

const report = ['cargo', 'llvm-cov', 'report', ...shippedCrates.map((name) => `--package=${name}`)]
await run(report, cargoEnv)
await run([...report, '--html', '--output-dir=coverage/rust'], cargoEnv)
process.exitCode = code

/** The environment in which cargo builds with instrumentation. */
async function readCargoEnv() {
  const env = { CARGO_TARGET_DIR: targetDir }
  const { code, output } = await runCommand('cargo', ['llvm-cov', 'show-env'], { env })
  if (code !== 0) {
    console.error(`${output}\nCoverage needs cargo-llvm-cov and LLVM's tools. Install them with:`)
    console.error('  rustup component add llvm-tools\n  cargo install cargo-llvm-cov --locked')
    process.exit(2)
  }

  for (const [, name, value] of output.matchAll(/^(\w+)='?(.*?)'?$/gm)) env[name] = value
  // The tests start hundreds of processes. They merge their counts into a few files, instead of writing one each.
  env.LLVM_PROFILE_FILE = join(targetDir, 'quorlock-%4m.profraw')
  return env
}

async function run([program, ...args], env) {
  const { code } = await runCommand(program, args, { stream: true, env })
  if (code !== 0) process.exit(code)
}
