'use strict'

// Reads the code samples of the README and the documentation, and creates a project in which they can run. The project
// has this package as npm would install it, and the packages that the samples import.

const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { PATIENT } = require('../../helpers/timeouts')
const { copyPackage } = require('../../../scripts/support/copy-package.mjs')

const root = path.join(__dirname, '../../..')

/** The packages that samples and recipes import, by the folder in which they are installed. */
const installed = {
  '.': ['@types', 'prom-client'],
  'testbed/packages': ['ioredis', 'redis'],
  'testbed/packages/nest-11': [
    '@nestjs',
    '@nestjs-cls',
    '@ts-rest',
    'bullmq',
    'nestjs-cls',
    'reflect-metadata',
    'rxjs',
    'socket.io',
    'socket.io-client',
    'typeorm',
    'typeorm-transactional',
  ],
  'testbed/packages/tools': [
    '@mikro-orm',
    '@opentelemetry',
    'connect-redis',
    'express-session',
    'knex',
    'mysql2',
    'node-cron',
    'pg',
  ],
}

const sections = ['start', 'guide', 'nestjs', 'recipes', 'operations', 'explanation', 'reference']

/** The pages that are written for users, as paths from the root of the repository. */
function listPages() {
  const folders = sections.map((name) => `docs/${name}`).filter((folder) => fs.existsSync(path.join(root, folder)))
  const pagesIn = (folder) => fs.readdirSync(path.join(root, folder)).map((name) => `${folder}/${name}`)
  return ['README.md', ...folders.flatMap(pagesIn).filter((name) => name.endsWith('.md'))]
}

const SAMPLE =
  /^(?: *<!-- sample: (\S+) *(.*?) *-->\n\n?)?( *)```(js|ts|javascript|typescript|mjs)\n([\s\S]*?)^\3```$/gm

/**
 * Each sample has its `page`, `line`, `language` and `code`. `name` is the file name in its first line, if it has one.
 * `directive` and `argument` come from a comment such as `<!-- sample: excerpt path/to/file -->` above it.
 */
function readSamples(pages = listPages()) {
  return pages.flatMap((page) => {
    const text = fs.readFileSync(path.join(root, page), 'utf8')
    return [...text.matchAll(SAMPLE)].map((match) => {
      const [block, directive, argument, indent, language, indented] = match
      const line = text.slice(0, match.index + block.indexOf('```')).split('\n').length + 1
      const code = indented.replaceAll(new RegExp(`^${indent}`, 'gm'), '')
      const name = code.match(/^\/\/ ([\w./-]+\.m?[jt]s)\n/)?.[1]
      return { page, line, language: language.startsWith('t') ? 'ts' : 'js', code, name, directive, argument }
    })
  })
}

/** Creates the project with these `packages`. `missing` names those that are not installed on this machine. */
function makeWorkspace(packages = installed) {
  // A symbolic link in the path of the temporary folder would give one module two names.
  const folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-docs-')))
  process.on('exit', () => fs.rmSync(folder, { recursive: true, force: true }))
  copyPackage(path.relative(root, folder))

  const missing = []
  for (const [prefix, names] of Object.entries(packages)) {
    for (const name of names) {
      const target = path.join(root, prefix, 'node_modules', name)
      if (fs.existsSync(target)) fs.symlinkSync(target, path.join(folder, 'node_modules', name), 'junction')
      else missing.push({ name, prefix })
    }
  }
  fs.writeFileSync(path.join(folder, 'package.json'), '{ "type": "module" }\n')
  return { folder, missing }
}

/** The addresses that samples use: redis-1 to redis-3, and the first three ports on this machine. */
const NODES = /redis-([123]):6379|localhost:63(79|80|81)/g

/** Replaces those addresses with three real ones, each given as `host:port`. */
const withNodes = (code, nodes) => code.replaceAll(NODES, (_, number, port) => nodes[(number ?? port - 78) - 1])

/** Adds the patient timeouts that a sample does not set. It adds no line, so errors still name the line of the page. */
function withPatientTimeouts(code) {
  const missing = Object.entries(PATIENT).filter(([name]) => !code.includes(`${name}:`))
  const options = missing.map(([name, ms]) => ` ${name}: ${ms},`).join('')
  return code.replaceAll(/(new Redlock|RedlockModule\.forRoot)\(\{/g, `$&${options}`)
}

/** Where a sample is saved in the project. Each page has a folder, so that its samples can import each other. */
function getSamplePath({ page, line, language, name, directive }) {
  const isAlone = directive === 'tested-by' || directive === 'excerpt'
  return path.posix.join(page.replace(/\.md$/, ''), name && !isAlone ? name : `line-${line}.${language}`)
}

/** Saves a sample, padded so that the compiler's errors and stack traces name the line of the page. */
function saveSample(folder, sample, code = sample.code) {
  const file = path.join(folder, getSamplePath(sample))
  fs.mkdirSync(path.dirname(file), { recursive: true })
  fs.writeFileSync(file, '\n'.repeat(sample.line - 1) + code, { flag: 'wx' }) // two samples must not share a name
  return file
}

module.exports = {
  root,
  listPages,
  readSamples,
  makeWorkspace,
  withNodes,
  withPatientTimeouts,
  getSamplePath,
  saveSample,
}
