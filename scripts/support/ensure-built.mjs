// Builds the addon and `dist/`, unless they are newer than their sources.

import { addonPath, isAddonFresh, isDistFresh } from './addon.mjs'
import { runCommand } from './command.mjs'
import { ensureCompiler, ensurePackages, ensureRust, SetupError } from './install-prerequisites.mjs'

/**
 * @param {object} [options]
 * @param {boolean} [options.release] whether the addon has to be optimised. A debug build takes much less time
 * @param {boolean} [options.install] without it, a missing C compiler is an error that says how to install it
 */
export async function ensureAddon({ release = true, install = true } = {}) {
  if (isAddonFresh({ release })) return ensureDist()

  await ensureRust()
  await ensureCompiler({ install })
  await ensurePackages()

  process.stderr.write('Building the addon. The first time takes a few minutes.\n')
  const args = ['scripts/build.mjs', ...(release ? [] : ['--quick'])]
  const { code } = await runCommand(process.execPath, args, { stream: true })
  if (code !== 0) throw new SetupError(`The build failed; ${addonPath()} is missing or out of date.`)
}

export async function ensureDist() {
  if (isDistFresh()) return

  await ensurePackages()
  process.stderr.write('Compiling the TypeScript sources.\n')
  const { code, output } = await runCommand(process.execPath, ['scripts/compile.mjs'])
  if (code !== 0) throw new SetupError(output)
}
