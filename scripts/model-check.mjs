// Builds and runs the model checker, which explores every execution within a bounded scope:
//   npm run model-check                                checks the scopes that run in CI
//   npm run model-check -- --nightly                   checks the larger, nightly scopes
//   npm run model-check -- "late=2 timeout=25/400" …   checks custom scopes (`help` lists their parameters)
//   npm run model-check -- --mutants                   checks that each mutant is caught in its scope

import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { mutantScopes, nightly, scopes } from '../crates/model/scopes.mjs'
import { root } from './support/addon.mjs'
import { runCommand } from './support/command.mjs'
import { buildMutants } from './support/mutants.mjs'

const flag = { type: 'boolean', default: false }
const { values: options, positionals } = parseArgs({
  options: { nightly: flag, mutants: flag },
  allowPositionals: true,
})

process.exitCode = await (options.mutants ? checkMutants() : checkScopes())

async function checkScopes() {
  const args = ['build', '--quiet', '--package', 'quorlock-model', '--profile', 'search']
  const { code } = await runCommand('cargo', args, { stream: true })
  if (code !== 0) return code
  const selected = positionals.length > 0 ? positionals : options.nightly ? nightly : scopes
  return (await runCommand(join(root, 'target', 'search', 'model-check'), selected, { stream: true })).code
}

/** Prints the invariant that each mutant violates. The exit code is 1 if any mutant survives. */
async function checkMutants() {
  const program = await buildMutants('model')
  let survivors = 0
  for (const [name, scope] of Object.entries(mutantScopes)) {
    const { code, output } = await runCommand(program, [scope], { env: { QUORLOCK_MUTANT: name } })
    const [, rule = 'survived'] = output.match(/breaks the rule (".*")/) ?? []
    process.stdout.write(`${name}\t${rule}\t${scope}\n`)
    survivors += code === 1 && rule !== 'survived' ? 0 : 1
  }
  return survivors === 0 ? 0 : 1
}
