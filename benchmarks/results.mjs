// Writes RESULTS.md and the comparison in the README, and describes the machine on which the figures were measured.

import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { getPeerVersion } from '../testbed/peers.js'
import { getVersionLine } from '../testbed/redis-server.js'

const RESULTS = new URL('./RESULTS.md', import.meta.url)
const README = new URL('../README.md', import.meta.url)

const lineOf = (cells) => `| ${cells.join(' | ')} |`.replace('|  |', '| |')

export const tableOf = ([header, ...rows]) =>
  [lineOf(header), `|---${'|--:'.repeat(header.length - 1)}|`, ...rows.map(lineOf)].join('\n')

/** Replaces what follows this heading of RESULTS.md, and keeps the other sections. */
export function writeSection(heading, paragraphs) {
  const replace = (section) =>
    section.startsWith(`## ${heading}\n`) ? `## ${heading}\n\n${paragraphs.join('\n\n')}\n` : section
  const sections = readFileSync(RESULTS, 'utf8').split(/\n(?=## )/)
  writeFileSync(RESULTS, sections.map(replace).join('\n'))
}

/** Replaces the table that follows this heading of the README. */
export function writeReadme(heading, table) {
  const oldTable = new RegExp(`(?<=^#+ ${heading}\\n\\n)(\\|.*\\n)+`, 'm')
  const readme = readFileSync(README, 'utf8')
  if (!oldTable.test(readme)) throw new Error(`README.md has no table right below the heading "${heading}"`)
  writeFileSync(README, readme.replace(oldTable, `${tableOf(table)}\n`))
}

/** Pages and charts do not count as changes, because an earlier section of the same run has rewritten them. */
function describeCommit() {
  const git = (...args) => execFileSync('git', args, { cwd: new URL('..', import.meta.url), encoding: 'utf8' }).trim()
  const commit = git('rev-parse', '--short=8', 'HEAD')
  const changes = git('status', '--porcelain', '--untracked-files=no', '--', ':!*.md', ':!*.svg')
  return changes ? `${commit} plus uncommitted changes` : commit
}

/** `others` are the libraries that quorlock is compared with. */
export function describeMachine(others) {
  const { version: ours } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'))
  return {
    date: new Date().toISOString().slice(0, 10),
    commit: describeCommit(),
    cpu: cpus()[0].model.trim(),
    cores: cpus().length,
    load: loadavg()[0],
    node: `Node.js ${process.versions.node}`,
    redis: /v=(\S+)/.exec(getVersionLine())[1],
    versions: [`quorlock ${ours}`, ...[...others, 'ioredis-6'].map(getPeerVersion)],
  }
}

export const describeRun = ({ date, commit, cpu, cores, load, node, redis, versions }) =>
  `Measured on ${date} at commit ${commit}, with ${versions.join(', ')}, ${node} and Redis ${redis} without persistence, on ${cores} cores ` +
  `(${cpu}, load ${load.toFixed(1)} before the run).`
