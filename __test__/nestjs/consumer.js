'use strict'

// The folder of an application: the installed package beside one version of Nest, and sources that are compiled there as CommonJS
// and as ES modules. `recipes` has the code that users copy from the package.

const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { installed, root } = require('../e2e/package/packed')
const { runCommand } = require('../../scripts/support/command.mjs')

const sources = path.join(__dirname, 'app')
const tsc = path.join(root, 'node_modules', 'typescript-latest', 'bin', 'tsc')

/** Those of `nest new`, and stricter. */
const compilerOptions = {
  target: 'es2022',
  module: 'nodenext',
  strict: true,
  exactOptionalPropertyTypes: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  types: ['node'],
  outDir: 'built',
  rootDir: '.',
}

/** The project that has Nest and the packages beside it. A variable may name another one than that with the pinned versions. */
function findPackages(version) {
  return process.env.QUORLOCK_TEST_NEST_PACKAGES ?? path.join(root, 'testbed/packages', `nest-${version}`)
}

/** @param {10 | 11 | 12} version */
function projectOf(version) {
  const folder = installed()
  const modules = path.join(folder, 'node_modules')
  const nest = path.join(findPackages(version), 'node_modules')
  linkAll(path.join(root, 'node_modules', '@types'), path.join(modules, '@types'))
  for (const scope of ['@nestjs', '@types']) linkAll(path.join(nest, scope), path.join(modules, scope))
  linkAll(nest, modules)
  linkAll(path.join(root, 'node_modules'), modules, ['prom-client'])
  return folder
}

/**
 * @param {10 | 11 | 12} version
 * @param {string} [from] the folder of the sources
 */
function consumerOf(version, from = sources) {
  const folder = projectOf(version)
  const modules = path.join(folder, 'node_modules')
  for (const type of ['commonjs', 'module']) {
    const projectDir = path.join(folder, type)
    fs.cpSync(from, projectDir, { recursive: true })
    fs.cpSync(path.join(modules, 'quorlock/examples/recipes'), path.join(projectDir, 'recipes'), { recursive: true })
    writeJson(path.join(projectDir, 'package.json'), { type })
  }
  return folder
}

/** Links each package by itself, because quorlock is among them. */
function linkAll(from, to, names = fs.readdirSync(from)) {
  fs.mkdirSync(to, { recursive: true })
  for (const name of names) {
    if (name.startsWith('.') || fs.existsSync(path.join(to, name))) continue
    fs.symlinkSync(path.join(from, name), path.join(to, name), 'junction')
  }
}

function writeJson(file, value) {
  fs.writeFileSync(file, `${JSON.stringify(value)}\n`)
}

/** Throws what tsc printed. */
function compile(folder, type, { skipLibCheck, files = ['*.ts'], noEmit = false, declaration = false }) {
  const projectDir = path.join(folder, type)
  const options = { ...compilerOptions, skipLibCheck, noEmit, declaration }
  writeJson(path.join(projectDir, 'tsconfig.json'), { compilerOptions: options, include: files })
  try {
    execFileSync(process.execPath, [tsc, '--project', projectDir], { cwd: projectDir, encoding: 'utf8', stdio: 'pipe' })
  } catch (error) {
    throw new Error(`${type}, skipLibCheck ${skipLibCheck}:\n${error.stdout}${error.stderr}`)
  }
}

/** A program that hangs is killed after this time. The test file may take longer, so its error can show the program's output. */
const LIMIT_MS = 270_000

/** Runs a program that has its own tests, and returns its output. If the program fails or hangs, the error shows that output. */
async function runNode(args, { cwd, env }) {
  // Without NODE_TEST_CONTEXT the program does not report its tests to the runner of this test.
  const given = { ...env, NODE_TEST_CONTEXT: undefined }
  const { code, output, timedOut } = await runCommand(process.execPath, args, { cwd, env: given, timeoutMs: LIMIT_MS })
  const ended = timedOut ? `did not end within ${LIMIT_MS / 1000} s` : `ended with ${code}`
  if (timedOut || code !== 0) throw new Error(`node ${args.join(' ')} ${ended}\n${output}`)
  return output
}

module.exports = { compile, findPackages, projectOf, consumerOf, linkAll, runNode, sources }
