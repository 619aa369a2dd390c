// Measures what a lock costs the busiest shard of a Redis Cluster. It writes its section of RESULTS.md, and the chart of
// docs/operations/scaling.md.
//
// One machine cannot show that six shards serve more locks than one, because they share its cores. But a cluster is full
// when its busiest shard is, so that shard's CPU time per lock says how many locks servers with their own cores could serve.

import { startRedisCluster } from '../testbed/redis-cluster.js'
import { writeShardChart } from './chart.mjs'
import { startProcess } from './forked.mjs'
import { cpuSecondsOf, figureOf, infoOf, mapValues, medians, sum } from './measurements.mjs'
import { showProgress, textTable } from './output.mjs'
import { describeMachine, describeRun, tableOf, writeSection } from './results.mjs'
import { CLIENT_FILE, clients, PEER, SHARDED } from './shard-client.mjs'

const SHARD_COUNTS = [1, 3, 6]
const FLEET = { processes: 12, callers: 1, isPipelined: false }
/** With one hash tag, even two calls are sent together, which takes away much of the gain. */
const PAIRS = { ...FLEET, callers: 2 }
const BUSY = { processes: 1, callers: 256, isPipelined: true }
const LOADS = [FLEET, PAIRS, BUSY]
const WARM_UP_MS = 300
/** The most that one of six shards may get of the commands. */
const MAX_SHARE = 0.25

const names = Object.keys(clients)

export async function benchShards({ isQuick }) {
  const settings = isQuick ? { rounds: 1, windowMs: 200 } : { rounds: 5, windowMs: 700 }
  const machine = describeMachine([PEER])
  const getFigures = await measureAll(settings)

  const rows = (title, load, format) =>
    SHARD_COUNTS.map((shards) => [
      `${title}, ${describeShards(shards)}`,
      ...names.map((name) => format(getFigures(load, shards, name))),
    ])
  const table = [
    ['', ...names],
    ...LOADS.flatMap((load) => rows(`µs per lock, ${describeLoad(load)}`, load, ({ cpuUs }) => cpuUs.toFixed(1))),
    ...rows('share of the commands', FLEET, ({ share }) => `${Math.round(share * 100)}%`),
    ...rows('connections per process', FLEET, ({ connections }) => connections.toFixed(0)),
  ]
  console.log(`\n${textTable(table)}`)

  const share = Math.max(...LOADS.map((load) => getFigures(load, 6, SHARDED).share))
  if (share > MAX_SHARE) throw new Error(`one of six shards got ${share} of the commands, and may get ${MAX_SHARE}`)
  if (isQuick) return

  const panels = LOADS.map((load) => ({
    title: describeLoad(load),
    groups: SHARD_COUNTS.map((shards) => ({
      title: describeShards(shards),
      values: names.map((name) => getFigures(load, shards, name).cpuUs),
    })),
  }))
  writeResults({ table, machine, settings })
  writeShardChart({ names, panels, machine })
  console.log('written: benchmarks/RESULTS.md, docs/shards.svg')
}

const describeShards = (count) => (count === 1 ? '1 shard' : `${count} shards`)

const describeLoad = ({ processes, callers }) =>
  `${processes} ${processes === 1 ? 'process' : 'processes'} × ${callers} ${callers === 1 ? 'call' : 'calls'}`

/**
 * Measures all combinations in turns, so a slow minute of the machine affects all of them. Resolves with a function that
 * returns the medians of a combination.
 */
async function measureAll({ rounds, windowMs }) {
  // A server that is alone in its cluster does not know its own address, which ioredis needs.
  const args = ['--cluster-announce-ip', '127.0.0.1']
  const clusters = await Promise.all(SHARD_COUNTS.map((shards) => startRedisCluster({ shards }, { args })))
  const processes = await Promise.all(Array.from({ length: FLEET.processes }, () => startProcess(CLIENT_FILE, [])))
  const combinations = LOADS.flatMap((load) =>
    clusters.flatMap((cluster) => names.map((name) => ({ load, cluster, name }))),
  )
  const describe = (load, shards, name) => `${name}, ${describeLoad(load)}, ${describeShards(shards)}`

  const windows = new Map()
  for (let round = 0; round < rounds; round++) {
    for (const combination of combinations) {
      const title = describe(combination.load, combination.cluster.servers.length, combination.name)
      const figures = await measure(combination, processes, windowMs)
      windows.getOrInsert(title, []).push(figures)
      showProgress(`${title}: ${figures.cpuUs.toFixed(1)} µs per lock`)
    }
  }

  for (const run of processes) run.kill()
  await Promise.all(clusters.map((cluster) => cluster.stop()))
  const results = mapValues(windows, medians)
  return (load, shards, name) => results.get(describe(load, shards, name))
}

/** The clients connect anew for each window, so that the servers do no work for the idle connections of another one. */
async function measure({ load, cluster, name }, processes, windowMs) {
  const all = (...task) => Promise.all(processes.slice(0, load.processes).map((run) => run(...task)))
  await all('open', name, { url: cluster.urls[0], isPipelined: load.isPipelined })
  await all('lock', load.callers, WARM_UP_MS)

  const before = await cluster.all('INFO')
  const locks = sum(await all('lock', load.callers, windowMs))
  const after = await cluster.all('INFO')
  // Each server also counts the connection that asks it.
  const connections = (await infoOf(cluster, 'connected_clients')) - cluster.servers.length
  await all('close')

  const getIncreases = (read) => after.map((info, shard) => read(info) - read(before[shard]))
  const cpuSeconds = getIncreases(cpuSecondsOf)
  const commands = getIncreases((info) => figureOf(info, 'total_commands_processed'))
  return {
    cpuUs: (Math.max(...cpuSeconds) * 1e6) / locks,
    share: Math.max(...commands) / sum(commands),
    connections: connections / load.processes,
  }
}

function writeResults({ table, machine, settings }) {
  writeSection('Redis Cluster', [
    'A cluster is full when its busiest shard is, so this table shows what a lock costs that shard, and lower is better. ' +
      '[Scaling](../docs/operations/scaling.md) explains what follows from it. `npm run bench -- shards` measures only this section.',
    tableOf(table),
    [
      '- **µs per lock:** the CPU time of the busiest shard, as `INFO` reports it, divided by the locks of the whole cluster. Each ' +
        'process keeps the given number of calls in flight. A call acquires and releases a new key, so nobody waits. The numbers are medians of ' +
        `${settings.rounds} interleaved windows of ${settings.windowMs / 1000} s. The shards have no replicas.`,
      "- **quorlock** is a plain `Redlock` here, and not the README's `RedlockService`. Both send the same commands.",
      `- **redlock** uses ioredis's cluster client. With ${BUSY.callers} calls at once, it uses auto-pipelining, which is off by default.`,
      `- **Share of the commands:** what the busiest shard executed, with ${describeLoad(FLEET)}. Commands that scripts run count too.`,
      '- **Connections:** those to all shards together, while nobody waits for a lock.',
    ].join('\n'),
    describeRun(machine),
  ])
}
