// `quorlock doctor`: whether locks can be granted, which node is ill, and which processes do not exclude the others.

import { isInCluster, parseInfoFields, send } from '../admin/connection'
import { loadNative } from '../load-native'
import { MAX_TTL_MS, parseOptions } from '../options/options'
import { connectNodes, NO_HASH_TAG } from './nodes'
import { clockTime, duration, few, list, plural, print, table } from './print'
import { connectedProcesses, labelOf } from './processes'
import { readRecords } from './records'

/** Clocks further apart are reported, in ms. */
const CLOCKS_APART = 5000
/** A server is reported if slow commands have blocked it for longer than this in the last minute, in ms. */
const BLOCKED = 3000
/** A process that was cut off may report an earlier server for so many seconds after its restart. */
const UNNOTICED = 60
const HIDDEN =
  'does not tell this user its run_id (INFO). If it does not tell your services either, they do not notice when it restarts: one ' +
  'restart without its data can make two holders.'
const STOPPED = 'has a clock that stands still, so its keys never expire.'
const SEVERAL =
  'leads to several servers. Processes that reach different ones can hold one lock at once. Name each server by an address ' +
  'of its own.'
/** How often doctor connects again, in case a load balancer leads to several servers. */
const MORE_CONNECTIONS = 3
/** Older servers do not know all commands that locks need. */
const OLDEST = 6.2

const options = {
  json: { type: 'boolean', text: 'print one JSON object' },
}

const exits = {
  0: 'all is well',
  1: 'a node is away or there are warnings, but no reason was found why locks would be refused',
  2: 'no locks can be granted',
}

async function run(values) {
  const nodes = await connectNodes(values)
  await Promise.all(nodes.map((node) => examine(node, values.prefix ?? '')))
  const reached = nodes.filter(({ admin }) => admin !== undefined)
  const records = await readRecords(reached, values.prefix)
  const rules = rulesOf(nodes.length, records)
  for (const node of nodes) judge(node, rules, records, nodes)

  const voting = nodes.filter(({ state }) => state === 'up').length
  const isLocked = voting < rules.quorum
  const inUse = records.filter(({ isInUse }) => isInUse)
  const warnings = [...warnAboutNodes(nodes, rules), ...warnAboutRecords(inUse, nodes)]
  const notes = noteOthers(inUse, nodes)
  const code = isLocked ? 2 : voting < nodes.length || warnings.length > 0 ? 1 : 0
  if (values.json) print(JSON.stringify({ code, ...rules, nodes: nodes.map(plain), warnings, notes }))
  else {
    // Monitoring systems show the first line alone.
    const [first, ...problems] = verdict(nodes, rules, voting)
    const count = warnings.length > 0 ? ` ${plural(warnings.length, 'warning')}.` : ''
    const outlook = isLocked ? [] : [survival(nodes, voting - rules.quorum)]
    const lists = [...listed('Warnings:', warnings), ...listed('Also on these servers:', notes)]
    print([`${first}${count}`, ...problems, tableOf(nodes), ...lists, ...outlook].join('\n'))
  }
  return code
}

/** The verdict on a node comes from the client's own code. What the server says about itself only adds details and warnings. */
async function examine(node, prefix) {
  if (node.admin === undefined) return
  await describeServer(node)

  try {
    const faults = await node.check(prefix)
    for (const name of ['refusal', 'polling', 'fencing']) node[name] = faults[name] && inServerWords(faults[name])
    // A proxy may have closed the connection on a command that only doctor sends.
    if (node.error !== undefined) {
      const flaws = [
        `grants locks, but did not answer all questions of doctor, so some checks are missing: ${node.error}`,
      ]
      Object.assign(node, { error: undefined, isUndescribed: node.info === undefined, info: node.info ?? {}, flaws })
    }
  } catch ({ message }) {
    const isRefusal = node.info !== undefined && stateOf(message) === 'refusing' && !message.startsWith('CONNECT')
    if (isRefusal) node.refusal = inServerWords(message)
    else node.error = message
  }
}

/** Leaves out the client's code for a fault if a more specific one of the server follows, as in `READONLY MISCONF …`. */
const inServerWords = (fault) => fault.replace(/^[A-Z_]+ (?!ERR )(?=[A-Z]{3,} )/, '')

/** Asks a node what it says about itself. */
async function describeServer(node) {
  const sections = ['server', 'replication', 'memory', 'persistence', 'stats', 'keyspace']
  try {
    const sent = performance.now()
    const [time] = await send(node, ['TIME'])
    const answered = performance.now()
    const here = Date.now() - (answered - sent) / 2
    const [clients, ...infos] = await send(node, ['CLIENT', 'LIST'], ...sections.map((section) => ['INFO', section]))
    const rtt = Math.min(answered - sent, performance.now() - answered)
    const [slowlog, later] = await send(node, ['SLOWLOG', 'GET', 128], ['TIME'])
    const info = Object.assign({}, ...infos.map(parseInfoFields))
    const clock = Array.isArray(time) ? Number(time[0]) * 1000 + Number(time[1]) / 1000 - here : undefined
    const blocks = Array.isArray(slowlog) && Array.isArray(time) ? blocksIn(slowlog, Number(time[0])) : []
    const flaws = Array.isArray(time) && String(time) === String(later) ? [STOPPED] : []
    Object.assign(node, { rtt, clock, info, blocks, flaws, processes: connectedProcesses(clients) })
    const others = await Promise.all(Array.from({ length: MORE_CONNECTIONS }, () => isElsewhere(node)))
    // If this server answers after another one, it has not restarted: both are up.
    await send(node, ['TIME'])
    if (others.includes(true)) node.flaws.push(SEVERAL)
  } catch (error) {
    node.error = error.message
    node.admin = undefined
  }
}

/** The slow commands of the last minute, the longest first. Each blocks the server while it runs. */
const blocksIn = (slowlog, now) =>
  slowlog
    .filter(([, at]) => now - at < 60)
    .map(([, , us, [command]]) => ({ command: command.toUpperCase(), ms: us / 1000 }))
    .sort((a, b) => b.ms - a.ms)

/** Whether another connection to the same address reaches another server. */
async function isElsewhere({ connect, info }) {
  try {
    const [server] = await send({ admin: await connect() }, ['INFO', 'server'])
    const { run_id: run } = parseInfoFields(server)
    return run !== undefined && info.run_id !== undefined && run !== info.run_id
  } catch {
    return false
  }
}

/** Whether this process ignores the votes of restarted servers. With quorlock-redlock, whose locks may last a day, it does not. */
const ignoresRestarted = ({ maxTtl }) => maxTtl < MAX_TTL_MS

/** The settings by which locks are granted: those that the processes report, and the defaults. Times in ms. */
function rulesOf(count, records) {
  const quorums = records.filter(({ nodes }) => nodes === count).map(({ quorum }) => quorum)
  const quorum = quorums.length > 0 ? Math.min(...quorums) : Math.floor(count / 2) + 1
  const ignoring = records.filter(ignoresRestarted)
  const reported = ignoring.length > 0 ? Math.max(...ignoring.map(({ maxTtl }) => maxTtl)) : undefined
  // Services without `fencing` wait a little less for the vote of a restarted node.
  const { native } = parseOptions({ nodes: 'memory', maxTtl: reported, fencing: true })
  const { maxTtl, nodeTimeout } = native
  const waits = count >= 3 && (ignoring.length > 0 || records.length === 0)
  return { quorum, maxTtl, nodeTimeout, quarantine: waits ? loadNative().quarantine(native) : 0 }
}

/** The state of a node that has this error. Only one that accepts no connection is down. */
function stateOf(error) {
  if (isUnknown(error)) return 'unknown'
  if (/^(?!TIMEOUT|CONNECT)|: ERR |^CONNECT ERR |Permission denied|\bconnection was closed/.test(error))
    return 'refusing'
  return /^TIMEOUT (no answer|.*: accepted, but)/.test(error) ? 'silent' : 'down'
}

/** The name leads nowhere, so nothing is known about the server. Services that are connected go on using it. */
const isUnknown = (error) => /\blook up /.test(error)

/** Processes that use locks report to each node at least so often, in seconds. */
const REPORT_EVERY = 20

/**
 * For how much longer the processes ignore this node's vote, at most, in ms. They do so after its name led them to another server, which
 * may have been up for long.
 */
function ignoredFor(records, run, quarantine) {
  const last = Math.min(...records.map(({ age }) => age))
  const latest = records.filter(({ age }) => age <= last + REPORT_EVERY)
  return latest.some(({ servers }) => servers.includes(run)) ? 0 : Math.max(0, quarantine - last * 1000)
}

/** Servers whose uptimes differ by no more seconds than this have started together. */
const COLD_START = 2

/**
 * Whether a new process could not rule out that this server has restarted: no record lists it as a voter, the records of some node
 * cannot be read, and no quorum has started together with it. `crates/core/src/probation.rs` explains the rule.
 */
function isUnvouched({ info }, records, nodes, quorum) {
  if (info.run_id === undefined || nodes.every(({ error }) => error === undefined)) return false
  if (records.some(({ servers }) => servers.includes(info.run_id.slice(0, 8)))) return false
  const isPeer = (other) => Math.abs(other.info?.uptime_in_seconds - info.uptime_in_seconds) <= COLD_START
  return nodes.filter(isPeer).length < quorum
}

/** Sets the node's `state`, and says in `problem` what is wrong. */
function judge(node, { quarantine, quorum }, records, nodes) {
  const say = (state, problem, votesIn) => Object.assign(node, { state, problem, votesIn })
  if (node.error !== undefined) return say(stateOf(node.error), node.error)
  const { role = 'master', run_id: run } = node.info
  const first = nodes.find(({ info }) => run !== undefined && info?.run_id === run)
  if (first !== undefined && first !== node) {
    const what = isInCluster(node.info) ? 'in the same Redis Cluster' : 'the same server'
    return say('duplicate', `is ${what} as ${first.name}, and votes once`)
  }
  // With a hash tag, any server of a cluster leads to the right primary.
  const isSharded = isInCluster(node.info) || /one of a cluster/.test(node.refusal)
  if (isSharded && !node.hasHashTag) return say('cluster', `is one of a cluster: ${NO_HASH_TAG}`)
  if (role !== 'master') return say('replica', `is a replica${primaryOf(node.info)}, and only a primary can vote`)
  if (node.refusal !== undefined && !isAboutKey(node.refusal)) return say('refusing', `refuses locks: ${node.refusal}`)

  if (node.isOutdated) return say('refusing', 'has locks of a newer version of quorlock, which this one must not meet')

  const uptime = Number(node.info.uptime_in_seconds)
  const [own, others] = [true, false].map((isOwn) => records.filter((record) => (record.node === node.name) === isOwn))
  // Locks were possible before this node started.
  const isYounger = others.some(({ usedFor }) => uptime + 1 <= usedFor)
  const ignored = own.length > 0 ? ignoredFor(own, run.slice(0, 8), quarantine) : 0
  const young = isYounger || ignored > 0 || isUnvouched(node, records, nodes, quorum) ? quarantine - uptime * 1000 : 0
  const votesIn = young > 0 ? young : ignored
  if (votesIn <= 0) return say('up')
  if (node.flaws.includes(STOPPED)) return say('restarted', STOPPED)
  const [state, why] =
    young > 0
      ? ['restarted', `restarted ${duration(uptime * 1000)} ago and may have forgotten locks. Its vote counts again`]
      : ['quarantined', 'is new to your services and may lack held locks. Its vote counts']
  return say(state, `${why} by ${clockTime(votesIn)} (in at most ${duration(votesIn)}).`, votesIn)
}

const primaryOf = ({ master_host: host, master_port: port }) => (host === undefined ? '' : ` of ${host}:${port}`)

/** This user may lock other keys. Servers check the command first. */
const isAboutKey = (refusal) => /^NOPERM .* access /.test(refusal)

function warnAboutNodes(nodes, { nodeTimeout }) {
  return nodes.flatMap((node) => {
    const { name, state, hasSentinels, rtt, clock, info, blocks = [], flaws = [], isUndescribed } = node
    const { refusal, polling, fencing } = node
    const warnings = flaws.map((text) => ({ about: name, text }))
    const slow = blocks.filter(({ ms }) => ms >= nodeTimeout)
    const blocked = slow.reduce((sum, { ms }) => sum + ms, 0)
    if (blocked > BLOCKED) {
      const text = `was blocked for ${duration(blocked)} of the last minute, longest by ${slow[0].command}. SLOWLOG GET shows who sent it.`
      warnings.push({ about: name, text })
    }
    if (rtt >= nodeTimeout && state === 'up') {
      const text = `answers after ${duration(rtt)}. By default, services wait for ${nodeTimeout} ms (nodeTimeout).`
      warnings.push({ about: name, text })
    }
    if (Math.abs(clock) > CLOCKS_APART) {
      const side = clock > 0 ? 'ahead' : 'behind'
      const text = `its clock is ${duration(Math.abs(clock))} ${side}. If a clock jumps forward, locks end too early: let chrony slew it.`
      warnings.push({ about: name, text })
    }
    if (info?.maxmemory_policy !== undefined && info.maxmemory_policy !== 'noeviction' && info.maxmemory !== '0') {
      const evicted = `${info.maxmemory_policy}, ${plural(Number(info.evicted_keys), 'key')} evicted`
      const cure =
        'If it is a cache, give locks another server. Otherwise raise maxmemory, then CONFIG SET maxmemory-policy noeviction. ' +
        'In the other order, a full server refuses locks.'
      warnings.push({ about: name, text: `may evict locks (${evicted}). ${cure}` })
    }
    if (Number.parseFloat(info?.redis_version) < OLDEST)
      warnings.push({ about: name, text: `is Redis ${info.redis_version}. Locks need ${OLDEST} or later.` })
    if (hasSentinels && info?.connected_slaves === '0')
      warnings.push({ about: name, text: 'has no replica that could take over. Bring one back.' })
    const saved = info?.aof_enabled === '1' ? info.aof_last_write_status : info?.rdb_last_bgsave_status
    if (saved === 'err')
      warnings.push({ about: name, text: 'cannot save its data, and would lose it in a restart. Its log says why.' })
    const isBusy = refusal?.startsWith('BUSY') // then it refuses INFO, too
    if (info !== undefined && info.run_id === undefined && !isBusy && !isUndescribed)
      warnings.push({ about: name, text: HIDDEN })
    if (refusal !== undefined && isAboutKey(refusal))
      warnings.push({ about: name, text: `may refuse locks. This user could not try one: ${refusal}` })
    if (polling !== undefined && state === 'up' && refusal === undefined)
      warnings.push({ about: name, text: `does not notify waiters with this login, so they poll: ${polling}` })
    if (fencing !== undefined && state === 'up') {
      const text = `refuses fenced locks with this login. Their scripts call MGET and TIME, and shared locks need TIME too: ${fencing}`
      warnings.push({ about: name, text })
    }
    return warnings
  })
}

/** Warns of processes that lock the same keys with other nodes, or another `maxTtl`. */
function warnAboutRecords(records, nodes) {
  const warnings = []
  const infos = nodes.flatMap(({ info }) => (info?.run_id === undefined ? [] : [info]))
  // A server that has started since the report may have taken the place of the reported one.
  const youngest = Math.min(...infos.map(({ uptime_in_seconds: uptime }) => Number(uptime)))
  const isMissing = (server) => !infos.some(({ run_id: run }) => run.startsWith(server))
  const isElsewhere = ({ nodes: count, servers, age }) =>
    count === nodes.length &&
    age + UNNOTICED <= youngest &&
    servers.filter(isMissing).length > nodes.length - infos.length
  for (const prefix of prefixesOf(records)) {
    const own = records.filter((record) => record.prefix === prefix)
    const lists = [...new Set(own.map(({ nodes, quorum }) => `${plural(nodes, 'node')} with quorum ${quorum}`))]
    const hasOthers = lists.length > 1 || own.some((record) => record.nodes < nodes.length)
    if (hasOthers || own.some(isElsewhere)) {
      const given = `${lists.join(' and ')}, and this command has ${plural(nodes.length, 'node')}`
      const used = hasOthers ? given : 'a server that is none of these'
      const text = `in the last 11 minutes, processes used ${used}.${notEverywhere(nodes)} See quorlock/docs/operations.md#changing-the-nodes`
      warnings.push({ about: 'nodes', text })
    }
    const ttls = [...new Set(own.filter(ignoresRestarted).map(({ maxTtl }) => maxTtl))]
    if (ttls.length > 1)
      warnings.push({
        about: 'maxTtl',
        text: `in the last 11 minutes, processes had different ones: ${ttls.join(', ')}. Give all the same.`,
      })
  }
  return warnings
}

const prefixesOf = (records) => [...new Set(records.map(({ prefix }) => prefix))].sort()

/** Names the processes that have connections to some of the nodes, as far as the nodes tell. */
function notEverywhere(nodes) {
  const telling = nodes.filter(({ processes }) => processes !== undefined)
  const here = telling.flatMap(({ processes, db }) =>
    [...processes].filter(([, dbs]) => dbs.has(db)).map(([name]) => name),
  )
  const count = (name) => here.filter((one) => one === name).length
  const some = [...new Set(here)].filter((name) => count(name) < telling.length)
  return some.length === 0 ? '' : ` Not connected to all of these: ${few(some.map(labelOf))}.`
}

/** What others lock on the same servers. It is no fault, unless they should exclude each other. */
function noteOthers(records, nodes) {
  const dbs = new Map()
  for (const { processes = [], db: own } of nodes)
    for (const [name, used] of processes)
      for (const db of used) if (db !== own) dbs.set(db, (dbs.get(db) ?? new Set()).add(labelOf(name)))
  const notes = [...dbs].map(([db, labels]) => ({
    about: `db ${db}`,
    text: `is used by ${few([...labels])}. Locks there and here do not exclude each other.`,
  }))
  const prefixes = prefixesOf(records).map((prefix) => JSON.stringify(prefix))
  if (prefixes.length > 1)
    notes.push({
      about: 'keyPrefix',
      text: `${prefixes.join(', ')} are in use. Locks with different ones do not exclude each other. To check one, give --prefix.`,
    })
  return notes
}

function tableOf(nodes) {
  const head = ['NODE', 'STATE', 'RTT', 'CLOCK', 'UP', 'VERSION', 'POLICY', 'PROCESSES']
  const rows = nodes.map(({ name, state, rtt, clock, info, processes }) => {
    const word = state === 'up' ? 'up' : state.toUpperCase()
    if (info === undefined) return [name, word, '-', '-', '-', '-', '-', '-']
    const sign = clock >= 0 ? '+' : '-'
    const ahead = clock === undefined ? '-' : `${sign}${duration(Math.abs(clock))}`
    const version = info.valkey_version ?? info.redis_version ?? '-'
    const up = info.uptime_in_seconds === undefined ? '-' : duration(Number(info.uptime_in_seconds) * 1000)
    return [
      name,
      word,
      duration(rtt ?? Number.NaN),
      ahead,
      up,
      version,
      info.maxmemory_policy ?? '-',
      processes?.size ?? '-',
    ]
  })
  return table([head, ...rows])
}

function verdict(nodes, { quorum }, voting) {
  const ill = nodes.filter(({ problem }) => problem !== undefined)
  if (ill.length === 0) {
    if (nodes.filter(({ refusal }) => refusal === undefined).length < quorum) {
      return [
        'The nodes can vote, but this login could not try a lock. Does it have the rights and the --prefix of your services?',
      ]
    }
    const isUnused = nodes.every(({ processes }) => processes?.size === 0)
    return [`Locks are granted.${isUnused ? ' No service is connected.' : ''}`]
  }
  // The services may have another login, certificate or version, or may have connected earlier.
  const isUnseen = ({ state, problem }) => state !== 'down' && /^(TLS|CONNECT)|\bDENIED |newer version/.test(problem)
  const isCutOff = nodes.every(({ state }) => state === 'down' || state === 'silent') // perhaps only this command is
  const how = ill.some(({ problem }) => /^(AUTH (?!.*\bDENIED )|refuses locks: NOPERM)/.test(problem))
    ? ' with this login'
    : isCutOff || ill.some(isUnseen)
      ? ' from here'
      : ''
  const head =
    voting < quorum
      ? `NO LOCKS${how}: ${voting} of ${nodes.length} nodes can vote, and ${quorum} are needed.`
      : `Locks are granted by ${voting} of ${nodes.length} nodes, and ${quorum} are needed.`
  return [head, ...list(ill.map(({ name, problem }) => [name, problem])), ...adviceFor(ill, nodes.length)]
}

/** Which failures the locks survive. `spare` nodes are more than needed. */
function survival(nodes, spare) {
  if (nodes.length < 3) {
    const limits = 'See quorlock/docs/topologies.md#one-server'
    return `Locks survive a restart or failover that takes less time than their ttl. Meanwhile there are no new ones. ${limits}`
  }
  if (spare === 0) return 'Locks do not survive the loss of one more server.'
  return `Locks survive the loss of ${spare === 1 ? 'one server' : `${spare} servers`}, but not of one more.`
}

/** What helps against some problems. The others say it themselves. `of` names the servers, `count` is that of all nodes. */
const CURES = [
  { pattern: /^AUTH (?!Sentinel |.*\bDENIED )/, cure: (of) => `use a login that works on ${of}` },
  {
    pattern: /^AUTH Sentinel (?!.*\bDENIED )/,
    cure: (of) => `use a login that works on ${of} (in a URL: ?sentinel_username=NAME&sentinel_password=TEXT)`,
  },
  {
    pattern: /^TLS .*: the certificate.* tls\.ca\b/,
    cure: () => 'give that certificate to services that log this, and to this command with --ca',
  },
  { pattern: /^TLS .*: Expired/, cure: (of) => `renew the certificate of ${of}` },
  { pattern: /^TLS .* write rediss:/, cure: (of) => `write rediss:// for ${of}` },
  { pattern: /^TLS .* write redis:/, cure: (of) => `write redis:// for ${of}, without TLS settings such as --ca` },
  {
    pattern: /^TIMEOUT (no answer|.*: accepted, but)/,
    cure: (of) =>
      `find out why there is no answer from ${of}: look at the load and the log, and at any proxy on the way`,
  },
  {
    pattern: /^CONNECT .*\bconnection was closed/,
    cure: (of) => `read in the log of ${of}, or of a proxy before it, why it closes connections`,
  },
  { pattern: /\blook up /, cure: () => 'check the name server, and whether these servers run' },
  {
    pattern: /^CONNECT .*\bmax number of clients/,
    cure: () => 'end some connections, then raise maxclients',
    isSetting: true,
  },
  {
    pattern: /^AUTH .*\bDENIED /,
    cure: (of) => `set requirepass on ${of}, and give all its clients that password`,
    isSetting: true,
  },
  { pattern: /^refuses locks: LOADING/, cure: () => 'wait until the data is loaded' },
  { pattern: /^refuses locks: OOM/, cure: () => 'raise maxmemory, or delete other keys', isSetting: true },
  { pattern: /No space left on device/, cure: (of) => `free disk space on ${of}` },
  {
    pattern: /stop-writes-on-bgsave-error/,
    cure: (of) =>
      `read in the log of ${of} why it cannot save its data. Until that is mended, CONFIG SET stop-writes-on-bgsave-error no ` +
      'brings locks back, but a restart loses what was not saved',
  },
  { pattern: /^refuses locks: NOPERM/, cure: () => 'grant the rights in quorlock/SECURITY.md' },
  { pattern: /newer version of quorlock/, cure: () => 'update quorlock, here and in services that log this' },
  { pattern: /^is in the same Redis Cluster/, cure: () => 'list only one URL of the cluster in nodes' },
  { pattern: /^is the same server/, cure: () => 'give each server a name or address of its own in nodes' },
  {
    pattern: /^is a replica/,
    // The only server may be the replica of one that other processes use.
    cure: (_, count) =>
      `name primaries in nodes${count > 1 ? ', or run REPLICAOF NO ONE on servers that must be independent' : ''}`,
    isSetting: true,
  },
]

/** `CONFIG SET` and `REPLICAOF` change one server until it restarts. */
const LASTING =
  'Then  change the configuration files, too, also of replicas. Otherwise the next restart or failover undoes it.'

/** Which server has the problem. If the Sentinels or a cluster answer, it is the one that they name. */
function serverOf({ name, hasSentinels, problem }) {
  if (hasSentinels) return `${/^\w+ Sentinel /.test(problem) ? 'the Sentinels' : 'the primary'} of ${name}`
  return / The cluster names this address/.test(problem) ? `the server that ${name} names` : name
}

function adviceFor(ill, count) {
  const found = CURES.flatMap(({ pattern, cure, isSetting }) => {
    const having = ill.filter(({ problem }) => pattern.test(problem))
    return having.length > 0 ? [{ text: cure(few(having.map(serverOf)), count), isSetting }] : []
  })
  const cures = found.map(({ text }) => text)
  const waits = ill.flatMap(({ votesIn }) => votesIn ?? [])
  if (waits.length > 0) cures.push(`wait ${duration(Math.min(...waits))}`)
  const down = ill.filter(({ state }) => state === 'down').map(serverOf)
  if (down.length > 0) cures.push(`bring ${down.join(' or ')} back if your services cannot connect either`)
  if (ill.some(({ problem }) => /^(CONNECT|TIMEOUT) .* names? this address$/.test(problem)))
    cures.push(
      'translate that address if it is only valid in another network, with ?nat_map=ADDRESS=HOST:PORT in the URL',
    )
  const lines = cures.length > 0 ? [`Do    ${cures.join(', or ')}.`] : []
  if (found.some(({ isSetting }) => isSetting)) lines.push(LASTING)
  // A restart ends a script that cannot be killed.
  const answersNothing = ({ state }) => state === 'down' || state === 'silent'
  if (ill.every(answersNothing) || ill.some(({ problem }) => / BUSY /.test(problem))) return lines
  // Without names, only running services can use their locks.
  const mustRun = waits.length > 0 || ill.some(({ state }) => state === 'unknown')
  return [...lines, `Don't restart ${mustRun ? 'your services, or ' : ''}servers that answer: it does not help.`]
}

const listed = (head, items) =>
  items.length === 0 ? [] : [head, ...list(items.map(({ about, text }) => [about, text]))]

/** @type {(node: import('../servers/connection').Node) => object} */
const plain = ({ name, state, problem, votesIn, rtt, clock, info, processes }) => ({
  name,
  state,
  problem,
  votesIn,
  rtt,
  clock,
  uptime: info && Number(info.uptime_in_seconds) * 1000,
  version: info && (info.valkey_version ?? info.redis_version),
  policy: info?.maxmemory_policy,
  processes: processes && [...processes.keys()].map(labelOf),
})

export const command = { words: [], options, exits, run }
