// Builds and runs the deterministic simulator:
//   npm run sim -- --seeds 20000 [--first 0] [--mutant Name]   runs a range of seeds (`--first any` starts at random)
//   npm run sim -- --seed 4711 [--mutant Name]                 runs one seed, and shrinks and traces a failure
//   npm run sim -- --mutants                                   checks that CI's seeds or a fixed test catch each mutant
//   npm run sim -- --rules                                     lists the invariants, each with its kind
//
// `--mutants` skips the mutants that `npm run model-check -- --mutants` covers.
//
// `--tolerate-rare` lets a range of seeds go on after rare violations of the service rules, and lists them. It is meant
// for the nightly search: see `crates/sim/src/strictness.rs`. `--seed` stops at such a violation, so to replay a
// history that breaks a safety rule after it, use `--first 4711 --seeds 1 --tolerate-rare`.

import { spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { mutantScopes } from '../crates/model/scopes.mjs'
import { mutants, mutantTests } from '../crates/sim/mutants.mjs'
import { root } from './support/addon.mjs'
import { runCommand } from './support/command.mjs'
import { buildMutants, isCaughtByTest } from './support/mutants.mjs'

const defaultSeeds = 20_000
/** `.ci/run` runs the seeds below this. A mutant that only a later seed exposes would have passed it. */
const ciSeeds = 24_000
const seedMax = 2 ** 53 - 1
const threads = String(availableParallelism())

const { values: options } = parseArgs({
  options: {
    seeds: { type: 'string' },
    first: { type: 'string', default: '0' },
    seed: { type: 'string' },
    mutant: { type: 'string' },
    mutants: { type: 'boolean', default: false },
    'tolerate-rare': { type: 'boolean', default: false },
    rules: { type: 'boolean', default: false },
  },
})

if (options['tolerate-rare'] && (options.seed !== undefined || options.mutants)) {
  process.stderr.write('--tolerate-rare cannot be combined with --seed or --mutants, which are always strict\n')
  process.exit(2)
}

options.seeds ??= String(options.mutants ? ciSeeds : defaultSeeds)

const isMutant = options.mutants || options.mutant !== undefined
if (options.mutant !== undefined && !Object.hasOwn(mutants, options.mutant)) {
  exitWithUsageError('mutant', options.mutant, `one of ${Object.keys(mutants).join(', ')}`)
}
const program = isMutant ? await buildMutants('sim') : await build()
process.exitCode = await (options.mutants ? checkMutants() : simulate(buildArgs(), options.mutant))

/** The optimised build is twice as fast, which is only worth its compilation for a long search. */
async function build() {
  const [profile, folder] = Number(options.seeds) > ciSeeds ? ['search', 'search'] : ['dev', 'debug']
  const { code } = await runCommand('cargo', ['build', '--quiet', '--package', 'quorlock-sim', '--profile', profile], {
    stream: true,
    env: process.env.CI ? { CARGO_TERM_COLOR: 'never' } : {},
  })
  if (code !== 0) process.exit(code)
  return join(root, 'target', folder, 'simulator')
}

/** Prints what has caught each mutant: an invariant and a seed, or a test. Returns 1 if any mutant survives. */
async function checkMutants() {
  let survivors = 0
  for (const [name, [description]] of Object.entries(mutants)) {
    if (Object.hasOwn(mutantScopes, name)) continue

    const catcher = await findCatcher(name)
    process.stdout.write(`${name}\t${catcher ?? 'survived'}\t${description}\n`)
    if (catcher === undefined) survivors += 1
  }
  return survivors === 0 ? 0 : 1
}

async function findCatcher(name) {
  const test = mutantTests[name]
  if (test !== undefined) return (await isCaughtByTest(name, test)) ? test : undefined

  const args = ['find', '0', readInteger('seeds'), threads]
  const { code, output } = await runCommand(program, args, { env: { QUORLOCK_MUTANT: name } })
  return code === 0 && !output.startsWith('survived') ? output.trim() : undefined
}

function buildArgs() {
  if (options.rules) return ['rules']
  if (options.seed !== undefined) return ['seed', readInteger('seed')]
  const command = options['tolerate-rare'] ? 'tolerant-seeds' : 'seeds'
  return [command, chooseFirstSeed(), readInteger('seeds'), threads]
}

function chooseFirstSeed() {
  if (options.first !== 'any') return readInteger('first')
  const seed = String(randomInt(2 ** 47))
  process.stdout.write(`from seed ${seed} on\n`)
  return seed
}

function readInteger(name) {
  const text = options[name]
  const value = Number(text)
  if (/^\d+$/.test(text) && value <= seedMax) return text
  return exitWithUsageError(name, text, `a whole number from 0 to ${seedMax}`)
}

function exitWithUsageError(name, actual, expected) {
  process.stderr.write(`--${name} must be ${expected}, not ${actual}\n`)
  process.exit(2)
}

/** Identifies the current commit, because a seed reproduces a run only with the same code. */
function describeCommit() {
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--abbrev=12', '--dirty=-changed'], {
    cwd: root,
    encoding: 'utf8',
  })
  return status === 0 ? stdout.trim() : 'no commit'
}

function simulate(args, mutant = '') {
  const env = { ...process.env, QUORLOCK_COMMIT: describeCommit(), QUORLOCK_MUTANT: mutant }
  const child = spawn(program, args, { env, stdio: 'inherit' })
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code) => resolve(code ?? 1))
  })
}
