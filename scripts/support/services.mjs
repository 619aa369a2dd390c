// Builds the NestJS services of the examples.

import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { runCommand } from './command.mjs'
import { copyPackage } from './copy-package.mjs'
import { ensurePackages, SetupError } from './install-prerequisites.mjs'

const shared = 'examples/shared/nest'

/** Copies this package and the shared one into the service's node_modules, and compiles TypeScript into `dist`. */
export async function buildService(folder) {
  await ensurePackages(folder)
  process.stderr.write(`Compiling ${folder}.\n`)

  copyPackage(folder)
  const copy = join(folder, 'node_modules', 'shared-nest')
  rmSync(join(copy, 'src'), { recursive: true, force: true })
  cpSync(shared, copy, { recursive: true, preserveTimestamps: true })
  const tsc = join(folder, 'node_modules', 'typescript', 'bin', 'tsc')
  // Given both projects at once, the compiler would build them in parallel.
  for (const project of [copy, folder]) {
    const { code, output } = await runCommand(process.execPath, [tsc, '--build', project])
    if (code !== 0) throw new SetupError(`The build of ${folder} failed:\n${output}`)
  }
}
