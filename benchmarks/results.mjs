// Writes RESULTS.md and the comparison in the README, and describes the machine on which the figures were measured.

import { readFileSync, writeFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { getPeerVersion } from '../testbed/peers.js'
import { getVersionLine } from '../testbed/redis-server.js'
import { libraries } from './libraries.mjs'
import { thousands } from './measurements.mjs'

const RESULTS = new URL('./RESULTS.md', import.meta.url)
const README = new URL('../README.md', import.meta.url)

const lineOf = (cells) => `| ${cells.join(' | ')} |`.replace('|  |', '| |')

const tableOf = ([header, ...rows]) =>
  [lineOf(header), `|---${'|--:'.repeat(libraries.length)}|`, ...rows.map(lineOf)].join('\n')

export function writeResults({ table, machine, settings, holdMs, many, fenced, roundTripMs }) {
  const { date, cpu, cores, load, redis, versions } = machine
  const { distinct, crowds, competing } = settings
  const sections = [
    '# Benchmarks',
    '`npm run bench` measures everything on this page in one run. Each library locks on three Redis servers with its default ' +
      'retry settings, and the servers and clients all share one machine. Compare the columns with each other, because the ' +
      'absolute numbers depend on that machine.',
    tableOf(table),
    [
      `- **Locks per second:** each call acquires and releases a key of its own, so nobody waits. The numbers are medians of ` +
        `${distinct.rounds} windows of ${distinct.windowMs / 1000} s, interleaved between the libraries. With ${many} calls at ` +
        "once, the other libraries use ioredis's auto-pipelining, which is off by default and makes them faster.",
      `- **With a network delay:** the same, through proxies that make each round trip take ${roundTripMs.toFixed(1)} ms, as it ` +
        'might between availability zones. The proxies use the same cores as the clients.',
      `- **With [fencing tokens](../docs/guide/fencing-tokens.md),** quorlock acquires ${thousands(fenced)} locks per second with ` +
        `${many} calls at once and no delay.`,
      `- **Buyers:** all buyers want the same key at the same moment, and each holds it for ${holdMs} ms. By default, quorlock ` +
        'waits for 25 s, redis-semaphore for 10 s, redlock for about 2 s, and redlock-universal for 0.6 s, so the number of ' +
        `refusals mostly reflects those defaults. A buyer who is refused tries again. The numbers are medians of ${crowds} runs.`,
      `- **Redis commands:** each process locks the same key repeatedly for ${competing.seconds} s, and holds it for ${holdMs} ms ` +
        'each time. `INFO` counts the commands on all three servers, including those that scripts run.',
    ].join('\n'),
    `Measured on ${date}, with ${versions.join(', ')}, Node ${process.version} and Redis ${redis} without persistence, on ${cores} cores ` +
      `(${cpu}, load ${load.toFixed(1)} before the run).`,
  ]
  writeFileSync(RESULTS, `${sections.join('\n\n')}\n`)
}

/** Replaces the table that follows the heading "Performance". */
export function writeReadme(table) {
  const readme = readFileSync(README, 'utf8')
  writeFileSync(README, readme.replace(/(?<=^## Performance\n\n)(\|.*\n)+/m, `${tableOf(table)}\n`))
}

export function describeMachine() {
  const { version: ours } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'))
  return {
    date: new Date().toISOString().slice(0, 10),
    cpu: cpus()[0].model.trim(),
    cores: cpus().length,
    load: loadavg()[0],
    redis: /v=(\S+)/.exec(getVersionLine())[1],
    versions: [`quorlock ${ours}`, ...[...libraries.slice(1), 'ioredis-6'].map(getPeerVersion)],
  }
}
