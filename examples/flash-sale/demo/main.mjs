// `npm run demo`: many buyers, few items, four processes and three Redis nodes. One node is killed when half of the items
// are sold. The sale runs twice: with the lock, and without it.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Child } from '../../../testbed/child.js'
import { findProgram } from '../../../testbed/programs.mjs'
import { RedisServer } from '../../../testbed/redis-server.js'
import { waitFor } from '../../../testbed/wait.js'
import { readOptions } from '../../shared/command.mjs'
import { percentile } from '../../shared/journal.mjs'
import { bar, paint, startProgress, table } from '../../shared/text.mjs'

const ARRIVALS_MS = 4000
const LIMIT_MS = 600_000 // on the slowest machine
const FAILURES_SHOWN = 5
const HELP = `Usage: npm run demo -- [options]

  --buyers <n>     how many come (default 1000)
  --items <n>      how many items there are (default 100)
  --processes <n>  over how many processes the buyers are spread, on Redis (default 4)
  --memory         one process and no Redis, even where there is one

QUORLOCK_NODES=redis://host:6379,... uses nodes of yours instead of three that the demo starts and stops itself.`

/** The rows of the table. */
const FIGURES = {
  sold: ({ sold }) => sold,
  'refused (sold out)': ({ sold, failures }) => buyers - sold - failures.length,
  oversold: ({ sold }) => verdict(Math.max(0, sold - items)),
  'error in the stock': ({ sold, left }) => verdict(Math.abs(sold + left - items)),
  failed: ({ failures }) => verdict(failures.length),
  'wait p50': ({ waits }) => `${percentile(waits, 0.5).toFixed(1)} ms`,
  'wait p99': ({ waits }) => `${percentile(waits, 0.99).toFixed(1)} ms`,
  'orders/s until sold out': ({ sold, soldAfter }) => (sold && sold / soldAfter).toFixed(0),
  'all answered after': ({ seconds }) => `${seconds.toFixed(1)} s`,
}
const verdict = (count) => ({ text: String(count), style: count === 0 ? 'green' : 'red' })

const MOST = 1_000_000
const numbers = { buyers: [1000, 1, MOST], items: [100, 1, MOST], processes: [4, 1, 100] }
const { buyers, items, memory, ...options } = readOptions(HELP, numbers, ['memory'])
const expected = Math.min(items, buyers)

console.log(paint('bold', `Flash sale: ${buyers} buyers, ${items} items`))
const { nodes, servers = [] } = await chooseNodes()
const processes = nodes.startsWith('memory') ? 1 : options.processes
/** Many buyers come at the opening, then fewer and fewer. */
const arrivals = Array.from({ length: buyers }, (_, buyer) => ARRIVALS_MS * (buyer / buyers) ** 1.5)

const folder = mkdtempSync(join(tmpdir(), 'quorlock-demo-'))
process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
const STOCK = join(folder, 'stock')
const script = join(import.meta.dirname, 'buyers.mjs')
const children = Array.from({ length: processes }, () => new Child(script, { env: { QUORLOCK_NODES: nodes, STOCK } }))
const readStock = () => Number(readFileSync(STOCK, 'utf8'))
await Promise.all(children.map((child) => child.message((said) => said === 'ready', LIMIT_MS)))

const locked = await runSale('with quorlock', servers[1])
const unlocked = await runSale('without a lock')
await Promise.all([...children, ...servers].map((each) => each.stop()))
const rows = Object.entries(FIGURES).map(([name, figure]) => [name, figure(locked), figure(unlocked)])
console.log(`\n${table([['', 'with quorlock', 'without a lock'], ...rows])}\n`)
process.exitCode = conclude()

async function chooseNodes() {
  const given = process.env.QUORLOCK_NODES
  if (given && !memory) {
    console.log('On the nodes in QUORLOCK_NODES. They are yours, so the demo kills none.')
    return { nodes: given }
  }
  if (!memory && (process.env.QUORLOCK_TEST_REDIS_SERVER || findProgram('redis-server'))) {
    const servers = await Promise.all([1, 2, 3].map(() => RedisServer.start()))
    const nodes = servers.map(({ url }) => url)
    console.log(`In ${options.processes} processes, on three Redis nodes started for this: ${nodes.join(', ')}`)
    console.log('(QUORLOCK_NODES=redis://... uses nodes of yours; --memory needs no Redis.)')
    return { nodes: nodes.join(), servers }
  }
  console.log(`In one process, on memory${memory ? '.' : ': there is no redis-server on this machine.'}`)
  console.log(
    'For four processes on three Redis nodes, install redis-server (apt-get install redis-server, brew install redis),\n' +
      'or: docker compose -f examples/three-redis/docker-compose.yml up -d, then QUORLOCK_NODES=redis://localhost:6379,redis://localhost:6380,redis://localhost:6381',
  )
  return { nodes: 'memory' }
}

/** `victim` is the Redis node to kill in the middle of the sale, if any. */
async function runSale(name, victim) {
  writeFileSync(STOCK, String(items))
  const openedAt = performance.now()
  const seconds = () => (performance.now() - openedAt) / 1000
  const [waits, failures] = [[], []]
  let [sold, soldAfter, isNodeDown] = [0, 0, false]
  const progress = startProgress(
    () => `${name.padEnd(14)}  ${bar(waits.length / buyers)}  ${waits.length}/${buyers} answered, ${sold} sold`,
  )
  const hear = ({ sold: one, failure, ms, nodeDown }) => {
    if (nodeDown) {
      if (!isNodeDown) progress.note(paint('gray', `nodeDown: ${nodeDown}`))
      isNodeDown = true
    }
    if (ms !== undefined) waits.push(ms)
    if (failure) failures.push(failure)
    if (one) {
      soldAfter = seconds()
      sold++
    }
  }
  const answered = (count) => waitFor(() => waits.length >= count, { deadline: LIMIT_MS, what: `${count} answers` })
  const killVictim = async () => {
    await answered(Math.floor(expected / 2))
    await victim.kill()
    progress.note(paint('yellow', `Redis node 2 of 3 killed, with ${readStock()} items left`))
  }
  const sendBuyers = async () => {
    const killed = victim && killVictim()
    for (const [buyer, arrival] of arrivals.entries()) {
      const earlyMs = openedAt + arrival - performance.now()
      if (earlyMs > 0) await sleep(earlyMs)
      // However slow this process is, the last item must not be sold before the node is dead.
      if (buyer === expected - 1) await killed
      // A message only fails if the process has ended, and rejectOnExit() then says why.
      children[buyer % processes].process.send({ isLocked: name === 'with quorlock' }, () => {})
    }
    await answered(buyers)
  }

  for (const child of children) child.process.on('message', hear)
  await Promise.race([sendBuyers(), ...children.map(rejectOnExit)])
  for (const child of children) child.process.off('message', hear)
  progress.end()
  return { sold, left: readStock(), soldAfter, waits, failures, seconds: seconds() }
}

async function rejectOnExit(child) {
  const { code, signal, stderr } = await child.ended
  throw new Error(`A process of the demo ended with ${code ?? signal} during the sale.\n${stderr}`)
}

function conclude() {
  const { sold, left, failures } = locked
  for (const { stderr } of children) process.stderr.write(stderr)
  for (const failure of failures.slice(0, FAILURES_SHOWN)) console.error(paint('red', failure))
  // With fewer buyers than items nothing can be oversold, so only the stock shows that an update was lost.
  if (sold !== expected || left !== items - expected || failures.length > 0) {
    const found = `${sold} sold, ${expected} expected, ${left} of ${items} left, ${failures.length} failed.`
    console.error(paint('red', `The sale with the lock went wrong: ${found}`))
    return 1
  }
  const oversold = unlocked.sold - items
  const harm =
    oversold > 0 ? `${oversold} people paid for something that is not there` : 'nothing was oversold this time'
  console.log(
    `${paint('green', `With the lock exactly ${sold} were sold.`)} Without it ${unlocked.sold} were: ${harm}.`,
  )
  return 0
}
