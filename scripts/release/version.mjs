// `npm run release:version -- 0.2.0` sets the version wherever it appears, and dates the changelog. A prerelease such as
// 0.2.0-rc.1 works too. The first release also removes the paragraphs that begin with "Until it is on npm".

import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/addon.mjs'
import { runCommand } from '../support/command.mjs'

const [requested] = process.argv.slice(2)
if (requested === undefined) fail('Name the version, as in: npm run release:version -- 0.2.0')

// npm validates the version, and writes it into package.json and package-lock.json.
const previous = readVersion()
const flags = ['--no-git-tag-version', '--allow-same-version', '--loglevel=error']
const { code, output } = await runCommand('npm', ['version', requested, ...flags])
if (code !== 0) fail(output)
const version = readVersion()

for (const file of listFiles(
  '*Cargo.toml',
  'Cargo.lock',
  'packages/redlock/package.json',
  'scripts/Dockerfile',
  '*.md',
)) {
  edit(file, replaceVersion)
}
for (const file of listFiles('*.md')) edit(file, (text) => text.replaceAll(/^Until it is on npm(?:.+\n)+\n/gm, ''))
edit('CHANGELOG.md', dateUnreleasedEntries)

console.log(`The version is now ${version}.`)

/** The ways in which files name the current version. Others, such as that of a measurement, record the past. */
function listMentions(number) {
  return [
    `name = "quorlock"\nversion = "${number}"`,
    `name = "quorlock-redis"\nversion = "${number}"`,
    `"version": "${number}"`,
    `"quorlock": "^${number}"`,
    `quorlock-redlock@^${number}"`,
    `quorlock-${number}.tgz`,
    `quorlock-redlock-${number}.tgz`,
  ]
}

function replaceVersion(text) {
  const replacements = listMentions(version)
  return listMentions(previous).reduce((result, mention, i) => result.replaceAll(mention, replacements[i]), text)
}

/** The entries stay unreleased during prereleases, so that the release lists all of them. */
function dateUnreleasedEntries(text) {
  if (version.includes('-') || text.includes(`## [${version}]`)) return text

  const today = new Date().toISOString().slice(0, 10)
  return text.replace('## [Unreleased]', `$&\n\n## [${version}] - ${today}`)
}

function readVersion() {
  return JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).version
}

function listFiles(...patterns) {
  return execFileSync('git', ['ls-files', ...patterns], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n')
}

function edit(file, change) {
  const text = readFileSync(join(root, file), 'utf8')
  const changed = change(text)
  if (changed !== text) writeFileSync(join(root, file), changed)
}

function fail(message) {
  console.error(message)
  process.exit(1)
}
