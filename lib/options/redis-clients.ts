// Clients of ioredis and node-redis as nodes, and options of ioredis, as BullMQ has them. Only settings are read: quorlock opens
// connections of its own.

import dns from 'node:dns'
import { argError, invalidArgValue } from '../errors/arguments'
import { describeType, quote } from '../format'
import { parseUrl } from './node-urls'

/** Options of a node have no methods. */
export const isRedisClient = (node) => typeof node?.connect === 'function'

/** Options of ioredis that concern only the client. An object with one of them has the options of ioredis. */
const ONLY_IOREDIS = [
  ...['autoResendUnfulfilledCommands', 'autoResubscribe', 'blockingTimeout', 'clientInfoTag', 'commandQueue'],
  ...['commandTimeout', 'connectTimeout', 'connectionName', 'disableClientInfo', 'dnsLookup', 'enableAutoPipelining'],
  ...['enableOfflineQueue', 'enableReadyCheck', 'enableTLSForSentinelMode', 'keepAlive', 'keyPrefix', 'lazyConnect'],
  ...['maxLoadingRetryTime', 'maxRetriesPerRequest', 'monitor', 'noDelay', 'preferredSlaves', 'protocol', 'readOnly'],
  ...['reconnectOnError', 'retryStrategy', 'role', 'scripts', 'sentinelCommandTimeout', 'sentinelRetryStrategy'],
  ...['showFriendlyErrorStack', 'socketTimeout', 'stringNumbers'],
]

export const hasClientOptions = (node) =>
  node !== null && typeof node === 'object' && ONLY_IOREDIS.some((name) => Object.hasOwn(node, name))

/** Those options of `tls.connect` that quorlock has, too. */
export const TLS_NAMES = [
  ...['ca', 'cert', 'key', 'passphrase', 'servername', 'rejectUnauthorized', 'checkServerIdentity'],
]

/** Options that decide where or how a client connects and logs in, and that quorlock does not have. Each with a way out. */
const REFUSED = {
  pfx: 'give tls.cert and tls.key',
  credentialsProvider: 'name the node { host, port, username, password }, where password can be a function',
  useSRVRecords: 'name some servers of the cluster',
  dnsLookup: 'leave it out, or let it return the name itself',
}
for (const name of ['Connector', 'crl', 'localAddress', 'lookup', 'pskCallback', 'secureContext'])
  REFUSED[name] = 'name the node { host, port }'

const refusal = (where, wanted, given) =>
  argError(TypeError, 'ERR_INVALID_ARG_VALUE', where, wanted, describeType(given))

function refuseOthers(where, options) {
  for (const [name, cure] of Object.entries(REFUSED)) {
    if (options[name]) throw refusal(where, `have no option ${name} (${cure})`, options[name])
  }
}

/** @returns {object} the options of the node that a client uses, or to which these options of ioredis lead */
export function toNodeOptions(where, given) {
  const { options, isCluster, startupNodes, _options } = isRedisClient(given) ? given : { options: given }
  if (isCluster) return inCluster(where, startupNodes, options.redisOptions, 'natMap', options)
  if (_options?.rootNodes) return inCluster(where, _options.rootNodes, _options.defaults, 'nodeAddressMap', _options)
  if (options === undefined) {
    const wanted =
      'be a client of ioredis, or of node-redis by createClient or createCluster (instead of createSentinel, write ' +
      "{ sentinels: [{ host, port }], group: 'mymaster' })"
    throw refusal(where, wanted, given)
  }
  return options.sentinels ? behindSentinels(where, options) : alone(where, options)
}

/**
 * Options of one server, as ioredis has them: its URL overrides all others but `tls`. node-redis has the address in `socket`, and the
 * options for TLS beside it.
 */
function normal(given) {
  if (typeof given === 'number') return { port: given }
  if (typeof given === 'string') return parseUrl('nodes', given)
  const { url, socket, database, ...options } = given ?? {}
  if (socket !== undefined) return { ...options, ...socket, db: database, tls: socket.tls ? socket : undefined }
  if (url === undefined) return options
  const fields = parseUrl('nodes', url)
  return { ...options, ...fields, tls: options.tls ?? fields.tls }
}

function alone(where, given) {
  const options = normal(given)
  const { host = 'localhost', port, path, family, db } = { ...options, ...options.tls }
  const { cluster, sentinels, group, sentinelUsername, sentinelPassword, sentinelTLS, natMap } = given.url
    ? options
    : {}
  const common = { db: db || undefined, ...access(where, options) }

  // Only a URL can say these things here.
  if (cluster) return { cluster, natMap, family: family || undefined, ...common }
  if (sentinels) return { sentinels, group, sentinelUsername, sentinelPassword, sentinelTLS, natMap, ...common }
  return { ...(path ? { path } : { host, port, natMap, family: family || undefined }), ...common }
}

function behindSentinels(where, options) {
  const { sentinels, name, role, family, db, tls, natMap, sentinelUsername, sentinelPassword, sentinelTLS } = options
  if (role === 'slave') throw refusal(`${where}.role`, "be 'master', since a replica grants no locks", role)
  return {
    sentinels: sentinels.map(hostOf),
    group: options.group ?? name,
    family: family || undefined,
    db,
    natMap: natMap ?? undefined,
    sentinelUsername: sentinelUsername || undefined,
    sentinelPassword: sentinelPassword || undefined,
    sentinelTLS: access(where, { tls: sentinelTLS }).tls,
    ...access(where, { ...options, tls: options.enableTLSForSentinelMode ? tls : undefined }),
  }
}

function inCluster(where, hosts, defaults, mapName, options) {
  const known = hosts.map(normal)
  const common = normal(defaults)
  const { username, password } = common.password ? common : known[0]
  const { [mapName]: natMap, dnsLookup } = options
  if (typeof natMap === 'function') throw refusal(where, `have an object as its ${mapName}`, natMap)
  refuseOthers(where, { ...options, dnsLookup: keepsNames(dnsLookup) ? undefined : dnsLookup })
  return {
    cluster: known.map(hostOf),
    family: common.family || undefined,
    natMap: natMap ?? undefined,
    ...access(where, { ...common, username, password, tls: common.tls || known[0].tls }),
  }
}

/** For ElastiCache with TLS, users set a `dnsLookup` that returns each name, so that the certificate fits. */
function keepsNames(dnsLookup = dns.lookup) {
  let found
  if (dnsLookup !== dns.lookup) dnsLookup('redis.invalid', (_, address) => (found = address))
  return dnsLookup === dns.lookup || found === 'redis.invalid'
}

const hostOf = ({ host = 'localhost', port }) => ({ host, port: port == null ? undefined : Number(port) })

/** How to log in, and the options for TLS. */
function access(where, options) {
  const { username, password, tls, credentialsProvider } = options
  const others = { dnsLookup: undefined, credentialsProvider: password ? undefined : credentialsProvider }
  refuseOthers(where, { ...options, ...tls, ...others })
  const made = { username: username || undefined, password: password || undefined }
  return tls ? { ...made, tls: pick(tls) } : made
}

const pick = (options) =>
  Object.fromEntries(TLS_NAMES.flatMap((name) => (options[name] === undefined ? [] : [[name, options[name]]])))

/**
 * ioredis puts its own prefix before each key. Locks need the same one in all processes, and some may have no such client. So the user
 * has to say it.
 */
export function expectPrefix(nodes) {
  const prefixes = [nodes].flat().map((node) => (isRedisClient(node) ? node.options : node)?.keyPrefix)
  const prefix = prefixes.find(Boolean)
  if (prefix === undefined) return
  const choice = `${quote(prefix)} shares locks with programs that lock through that client, '' does not`
  const wanted = `be given, since a client in nodes has one (${choice})`
  throw invalidArgValue('keyPrefix', wanted, undefined)
}
