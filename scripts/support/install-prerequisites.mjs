// Installs what a fresh clone needs to build and test. Each step returns immediately if its prerequisite is present.
// This file uses only built-in modules, because it runs before any package is installed.

import { existsSync, lstatSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { findProgram, isRabbitmqInstalled, RABBITMQ_FOLDER } from '../../testbed/programs.mjs'
import { root } from './addon.mjs'
import { runCommand } from './command.mjs'

/** A failure whose message says what to do. It is printed without a stack. */
export class SetupError extends Error {}

const minimumVersions = {
  node: [26, 0],
  cargo: [1, 100],
  redis: [6, 2],
  postgres: [12, 0],
  mariadb: [10, 6],
  pgbouncer: [1, 12],
}
const services = new Set(['redis-server', 'postgresql', 'pgbouncer', 'prometheus'])
const installTimeoutMs = 15 * 60_000
/** Debian runs this file, if it exists, before it starts the service of a new package. */
const policyPath = '/usr/sbin/policy-rc.d'

export function ensureNode() {
  if (isOlder(process.versions.node, minimumVersions.node)) {
    throw new SetupError(`Node.js ${process.versions.node} is too old: quorlock needs 26 or later.`)
  }
}

/**
 * `rust-version` in Cargo.toml and this check pin the toolchain. There is no rust-toolchain file, because rustup would
 * download the named channel even if the same version is installed under another name.
 */
export async function ensureRust() {
  const cargo = await readVersion('cargo', ['--version'])
  if (!cargo) {
    throw new SetupError(
      'cargo was not found. Install Rust 1.100 or later from https://rustup.rs, and open a new terminal.',
    )
  }
  if (isOlder(cargo, minimumVersions.cargo)) {
    throw new SetupError(`cargo ${cargo} is too old: run "rustup update stable" for Rust 1.100 or later.`)
  }
}

export async function ensureRustLints() {
  for (const [tool, component] of [
    ['cargo-fmt', 'rustfmt'],
    ['cargo-clippy', 'clippy'],
  ]) {
    if (await readVersion(tool, ['--version'])) continue
    const added = await runCommand('rustup', ['component', 'add', component], { timeoutMs: installTimeoutMs })
    if (added.code !== 0) throw new SetupError(`${component} is missing: run "rustup component add ${component}".`)
  }
}

/**
 * Rust links with the C compiler's driver, and the crate `ring` compiles C. On Windows, the compiler is not on the PATH, and
 * cargo says itself if it cannot find one.
 */
export async function ensureCompiler({ install = true } = {}) {
  if (process.platform === 'win32' || (await readVersion('cc', ['--version']))) return
  if (process.platform === 'darwin') {
    throw new SetupError('A C compiler is needed and was not found: run "xcode-select --install".')
  }

  const packages = ['gcc', 'libc6-dev']
  if (!install) throw notFoundError(packages, 'a C compiler')
  await installDebian(packages, 'a C compiler')
}

/** The TLS tests make their certificates with openssl. */
export async function ensureOpenssl() {
  if (await readVersion('openssl', ['version'])) return
  await installDebian(['openssl'], 'openssl')
}

/** A nightly test runs the alerting rules with promtool. */
export async function ensurePromtool() {
  if (!findProgram('promtool')) await installDebian(['prometheus'], 'promtool')
}

/**
 * A nightly test runs the RabbitMQ recipe on a real broker. Debian's package is older and adds a service, whereas that of
 * conda-forge stays in one folder.
 */
export async function ensureRabbitmq() {
  if (isRabbitmqInstalled()) return

  const installer = findProgram('micromamba') ?? findProgram('conda')
  if (!installer) {
    throw new SetupError('RabbitMQ comes from conda-forge. Put micromamba or conda on the PATH, and run this again.')
  }

  logProgress('Installing RabbitMQ from conda-forge')
  const options = ['--yes', '--prefix', RABBITMQ_FOLDER, '--override-channels', '--channel', 'conda-forge']
  await runOrThrow(installer, ['create', ...options, 'rabbitmq-server=4.2'])
}

const WITHOUT_REDIS = `The tests that need it will be skipped, and the demo will run in memory. To install Redis 6.2 or later:
  Debian, Ubuntu, WSL:  sudo apt-get install redis-server
  macOS:                brew install redis
  elsewhere:            put redis-server on the PATH, or name it in QUORLOCK_TEST_REDIS_SERVER`

/** Like `ensureRedis`, but it only reports a server that is missing or too old, except in CI. */
export async function ensureRedisIfPossible() {
  try {
    await ensureRedis()
  } catch (error) {
    if (process.env.CI || !(error instanceof SetupError)) throw error
    const isMissing = findProgram('redis-server') === null
    const notice = isMissing
      ? `redis-server was not found, and could not be installed.\n${WITHOUT_REDIS}`
      : error.message
    process.stderr.write(`${notice}\n`)
  }
}

export async function ensureRedis() {
  if (process.env.QUORLOCK_TEST_REDIS_SERVER) return // the tests use that server
  let found = await readVersion('redis-server', ['--version'])
  if (!found) {
    await installDebian(['redis-server'], 'redis-server 6.2 or later')
    found = await readVersion('redis-server', ['--version'])
  }
  if (!found || isOlder(found, minimumVersions.redis)) {
    throw new SetupError(`redis-server ${found ?? ''} is too old: the tests need 6.2 or later on the PATH.`)
  }
}

/** PostgreSQL brings both programs: `initdb` makes an empty database, and `postgres` serves it. */
export async function ensurePostgres() {
  await ensureServer('postgres', ['postgres', 'initdb'], ['postgresql'], 'PostgreSQL 12 or later')
}

export async function ensurePgbouncer() {
  await ensureServer('pgbouncer', ['pgbouncer'], ['pgbouncer'], 'PgBouncer 1.12 or later')
}

/** Installs only the server binary, because `mariadb-server` would also add a service, an account and a database. */
export async function ensureMariadb() {
  if (!findProgram('mariadbd')) assertNoMysql()
  await ensureServer('mariadb', ['mariadbd'], ['mariadb-server-core'], 'MariaDB 10.6 or later')
}

/**
 * Debian installs either MySQL or MariaDB, never both, and MariaDB's package replaces /etc/mysql/my.cnf. If `mariadbd`
 * exists, `mysqld` is another name for it.
 */
function assertNoMysql() {
  const mysqld = findProgram('mysqld')
  if (!mysqld) return
  throw new SetupError(
    `MariaDB 10.6 or later is needed and was not found, and beside ${mysqld} it is not installed from here: that may replace it.\n` +
      '  Put the folder of a mariadbd on the PATH (that of an archive from mariadb.org will do), or do without:\n' +
      '  only some tests of __test__/e2e need it.',
  )
}

async function ensureServer(name, programs, packages, what) {
  if (!programs.every(findProgram)) await installDebian(packages, what)
  const missing = programs.find((program) => !findProgram(program))
  if (missing) throw new SetupError(`${missing} was not found, though ${packages.join(' ')} is installed.`)
  const found = await readVersion(findProgram(programs[0]), ['--version'])
  if (!found || isOlder(found, minimumVersions[name])) {
    throw new SetupError(`${programs[0]} ${found ?? ''} is too old: ${what} is needed.`)
  }
}

/**
 * Runs `npm ci` in `folder`, unless the installed packages are newer than the lock file. Install scripts do not run:
 * that of this package builds the addon, and the others are not needed here.
 */
export async function ensurePackages(folder = '.') {
  const installed = statSync(join(root, folder, 'node_modules', '.package-lock.json'), { throwIfNoEntry: false })
  const lockFile = statSync(join(root, folder, 'package-lock.json'))
  if (installed && installed.mtimeMs >= lockFile.mtimeMs) return
  logProgress(`Installing the packages of ${folder === '.' ? 'this repository' : folder}`)
  const options = ['--include=dev', '--ignore-scripts', '--no-global', '--no-audit', '--no-fund']
  await runOrThrow('npm', ['ci', '--prefix', folder, ...options])
}

function notFoundError(packages, what) {
  return new SetupError(
    `${what} is needed and was not found.\n` +
      `  Debian, Ubuntu:  sudo apt-get install ${packages.join(' ')}\n` +
      '  elsewhere:       install it with your package manager and run this again',
  )
}

const isRoot = () => process.getuid?.() === 0

async function canInstall() {
  return isRoot() && (await runCommand('apt-get', ['--version'])).code === 0
}

async function installDebian(packages, what) {
  if (!(await canInstall())) throw notFoundError(packages, what)
  logProgress(`Installing ${what} with apt-get`)
  await withoutServices(async (policyEnv) => {
    const env = { ...policyEnv, DEBIAN_FRONTEND: 'noninteractive' }
    await runOrThrow('apt-get', ['update', '-q'], { env })
    // apt-get must not remove any package. If it would have to, it changes nothing and says what is in the way.
    await runOrThrow('apt-get', ['install', '-y', '-q', '--no-install-recommends', '--no-remove', ...packages], { env })
  })
  // These packages enable their services for the next boot. The tests start their own servers.
  for (const service of packages.filter((name) => services.has(name))) {
    await runCommand('update-rc.d', [service, 'disable'])
    await runCommand('systemctl', ['disable', service])
  }
}

/**
 * The policy only stops the services of our own apt-get, which it knows by a variable. So other packages still start
 * theirs, even if this process is killed before it can remove the file.
 */
async function withoutServices(install) {
  removeAbandonedPolicy()
  try {
    writeFileSync(policyPath, describePolicy(process.pid), { mode: 0o755, flag: 'wx' })
  } catch (error) {
    if (error.code !== 'EEXIST') throw error
  }

  const removePolicy = () => {
    if (readPolicyOwner() === process.pid) rmSync(policyPath)
  }
  // After Ctrl-C, the process exits without running the `finally`.
  process.on('exit', removePolicy)
  try {
    await install({ QUORLOCK_SETUP: '1' })
  } finally {
    process.off('exit', removePolicy)
    removePolicy()
  }
}

/** Exit code 101 forbids an action. Debian puts one in parentheses if it would not take it without a policy either. */
const describePolicy = (pid) => `#!/bin/sh
# Written by the set-up of quorlock, process ${pid}. If that has ended, this file can be removed.
case "$*" in *'('*) exit 101 ;; esac
[ -z "$QUORLOCK_SETUP" ] || exit 101
`

/** The set-up that has written the policy. Null if there is none, or if anybody else has written or changed it. */
function readPolicyOwner() {
  if (!lstatSync(policyPath, { throwIfNoEntry: false })?.isFile()) return null

  const text = readFileSync(policyPath, 'utf8')
  const pid = Number(/process (\d+)/.exec(text)?.[1])
  return text === describePolicy(pid) ? pid : null
}

/** Removes the policy of a set-up that was killed. In a container, the next set-up may well have the same process id. */
export function removeAbandonedPolicy() {
  const owner = isRoot() ? readPolicyOwner() : null
  const isAbandoned = owner !== null && (owner === process.pid || !existsSync(`/proc/${owner}`))
  if (isAbandoned) rmSync(policyPath, { force: true })
}

/** Installations print no output, so we tell the user what they are waiting for. */
const logProgress = (work) => process.stderr.write(`${work}. This can take a minute.\n`)

async function runOrThrow(program, args, options) {
  const { code, output, timedOut } = await runCommand(program, args, { timeoutMs: installTimeoutMs, ...options })
  if (code !== 0 || timedOut) throw new SetupError(`${program} ${args.join(' ')} failed\n${output}`)
}

/** The first x.y or x.y.z that a program prints, or null if it cannot run. */
async function readVersion(program, args) {
  const { code, output } = await runCommand(program, args)
  return code === 0 ? (output.match(/\d+\.\d+(\.\d+)?/)?.[0] ?? null) : null
}

function isOlder(found, [major, minor]) {
  const [foundMajor, foundMinor] = found.split('.').map(Number)
  return foundMajor < major || (foundMajor === major && foundMinor < minor)
}
