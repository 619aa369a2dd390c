// Installs and builds whatever is missing, and says so. `npm test` and `npm run demo` call it for the parts that they need.
//   npm run setup                    everything that the test suites need
//   npm run setup -- redis postgres  only these parts
// This file and its imports use only Node's own modules, because it installs the others.

import { ensureAddon, ensureDist } from './support/ensure-built.mjs'
import {
  ensureCompiler,
  ensureMariadb,
  ensureNode,
  ensureOpenssl,
  ensurePackages,
  ensurePgbouncer,
  ensurePostgres,
  ensurePromtool,
  ensureRabbitmq,
  ensureRedis,
  ensureRedisIfPossible,
  ensureRust,
  ensureRustLints,
  removeAbandonedPolicy,
  SetupError,
} from './support/install-prerequisites.mjs'
import { buildService } from './support/services.mjs'
import { workspaces } from './support/workspaces.mjs'

/** Only the documentation site and a nightly test need these, so they are not part of everything. */
const rarelyNeeded = ['docs', 'testbed/packages/vendure']

const parts = {
  rust: [ensureRust, ensureCompiler],
  linters: [ensureRust, ensureCompiler, ensureRustLints, ensurePackages, ensureDist],
  addon: [ensurePackages, ensureAddon],
  'any-addon': [ensurePackages, () => ensureAddon({ release: false })],
  redis: [ensureRedis],
  'redis-if-possible': [ensureRedisIfPossible],
  openssl: [ensureOpenssl],
  postgres: [ensurePostgres, ensurePgbouncer],
  mariadb: [ensureMariadb],
  promtool: [ensurePromtool],
  rabbitmq: [ensureRabbitmq],
  peers: [() => ensurePackages('testbed/packages')],
  tools: [() => ensurePackages('testbed/packages/tools')],
  packages: workspaces.filter((folder) => !rarelyNeeded.includes(folder)).map((folder) => () => ensurePackages(folder)),
  vendure: [() => ensurePackages('testbed/packages/vendure')],
  'flash-sale': [ensureAddon, ensureRedis, ensurePostgres, () => buildService('examples/flash-sale')],
  game: [ensureAddon, ensureRedis, ensurePostgres, () => buildService('examples/game')],
}

// The first failure ends the set-up, so the servers that the fewest tests need come last.
const everything = ['rust', 'addon', 'packages', 'redis', 'openssl', 'postgres', 'flash-sale', 'game', 'mariadb']
const names = process.argv.length > 2 ? process.argv.slice(2) : everything

try {
  const unknown = names.find((name) => !Object.hasOwn(parts, name))
  if (unknown) throw new SetupError(`There is no part "${unknown}". Choose from: ${Object.keys(parts).join(', ')}.`)

  ensureNode()
  removeAbandonedPolicy()
  for (const step of names.flatMap((name) => parts[name])) await step()
} catch (error) {
  if (!(error instanceof SetupError)) throw error
  process.stderr.write(`${error.message}\n`)
  process.exitCode = 1
}
