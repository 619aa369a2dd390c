// Measures quorlock and other libraries on three independent servers. It writes its section of RESULTS.md, and copies the
// locks per second into the README.

import { Cluster } from '../testbed/cluster.js'
import { measureCrowd } from './crowd.mjs'
import { measureDistinct } from './distinct.mjs'
import { FENCED, libraries, OURS, PLAIN, titleOf } from './libraries.mjs'
import { AGAINST_BEST, compareWithBest, median, withQuartiles } from './measurements.mjs'
import { delayNetwork } from './network.mjs'
import { textTable, thousands } from './output.mjs'
import { COMMANDS, compare, shown } from './processes.mjs'
import { describeMachine, describeRun, tableOf, writeReadme, writeSection } from './results.mjs'

const PEERS = libraries.slice(1)
/** The README's call and the plain one differ only where the lock is all that a process does. */
const CONTENDERS = [OURS, PLAIN, ...PEERS]
const MANY = 512
const BUYERS = 200
const SHOPS = 4
const HOLD_MS = 20

export async function benchQuorum({ isQuick }) {
  const settings = isQuick
    ? { distinct: { rounds: 1, windowMs: 200 }, crowds: 1, competing: { counts: [2], seconds: 1 } }
    : { distinct: { rounds: 21, windowMs: 400 }, crowds: 3, competing: { counts: [4, 48], seconds: 6 } }

  const machine = describeMachine(PEERS)
  const cluster = await Cluster.start()
  const single = await measureDistinct(CONTENDERS, cluster.urls, 1, settings.distinct)
  const many = await measureDistinct([...CONTENDERS, FENCED], cluster.urls, MANY, settings.distinct)
  const network = await delayNetwork(cluster)
  const delayedSingle = await measureDistinct(CONTENDERS, network.urls, 1, settings.distinct)
  const delayedMany = await measureDistinct(CONTENDERS, network.urls, MANY, settings.distinct)
  await network.stop()
  await cluster.stop()
  const crowd = await measureCrowd(libraries, settings.crowds, {
    processes: SHOPS,
    callers: BUYERS / SHOPS,
    work: HOLD_MS,
  })
  const { counts, seconds } = settings.competing
  const competing = []
  for (const processes of counts) {
    competing.push(
      await compare(libraries, { kind: 'plain', rounds: 1, callers: 1, work: HOLD_MS, seconds, processes }),
    )
  }

  const row = (title, cellOf) => [title, ...libraries.map(cellOf)]
  const sale = `${BUYERS} buyers, ${SHOPS} processes`
  const delay = `network delay of ${network.roundTripMs.toFixed(1)} ms`
  const tableOfRates = (format) => [
    [
      `locks per second, Node.js ${Number.parseInt(process.versions.node, 10)}`,
      ...CONTENDERS.map(titleOf),
      AGAINST_BEST,
    ],
    ...[
      ['one at a time', single],
      [`${MANY} at once`, many],
      [`one at a time, ${delay}`, delayedSingle],
      [`${MANY} at once, ${delay}`, delayedMany],
    ].map(([title, rates]) => [
      title,
      ...CONTENDERS.map((id) => format(rates.get(id))),
      compareWithBest(
        rates.get(OURS),
        PEERS.map((id) => rates.get(id)),
      ),
    ]),
  ]
  // These rows need the explanations in RESULTS.md, so the README leaves them out.
  const contention = [
    row('one key', titleOf),
    row(`${sale}: refused`, (id) => thousands(crowd.get(id).refused)),
    row(`${sale}: all served after`, (id) => `${crowd.get(id).seconds.toFixed(1)} s`),
    row(`Redis commands per lock, ${counts.join(' and ')} processes`, (id) =>
      competing.map((found) => shown(found.get(id)[COMMANDS])).join(', '),
    ),
  ]
  const tables = [tableOfRates((rates) => withQuartiles(rates, thousands)), contention]
  console.log(
    `\n${tables.map(textTable).join('\n\n')}\nquorlock with fencing, ${MANY} at once: ${thousands(median(many.get(FENCED)))} locks per second`,
  )
  if (!isQuick) {
    writeResults({
      tables,
      machine,
      settings,
      holdMs: HOLD_MS,
      many: MANY,
      fenced: median(many.get(FENCED)),
      roundTripMs: network.roundTripMs,
    })
    writeReadme(
      'Locks per second',
      tableOfRates((rates) => thousands(median(rates))),
    )
    console.log('written: benchmarks/RESULTS.md, the comparison in README.md')
  }
}

function writeResults({ tables, machine, settings, holdMs, many, fenced, roundTripMs }) {
  const { distinct, crowds, competing } = settings
  writeSection('Three independent servers', [
    "Each library locks on three Redis servers with its default retry settings. quorlock runs the README's call, with " +
      '`RedlockService` and a function that checks its `signal`. *Plain* is a `Redlock` whose function ignores the signal.',
    ...tables.map(tableOf),
    [
      `- **Locks per second:** each call acquires and releases a key of its own, so nobody waits. The numbers are medians of ` +
        `${distinct.rounds} windows of ${distinct.windowMs / 1000} s, with their quartiles in brackets. The libraries take turns in rotating order. With ${many} calls at ` +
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
    describeRun(machine),
  ])
}
