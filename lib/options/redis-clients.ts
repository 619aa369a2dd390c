// Lets users give a node as a client of ioredis or node-redis. This file translates the client's settings into our own
// node options, which nodes.ts then validates. It never uses the client to send anything, because quorlock opens its
// own connections.
//
// Each library has its own reader, because the same names mean different things in each. A reader arrives where that
// library would, or throws. Whatever the library would hand to Node.js for TLS is passed on whole, so that tls.ts
// refuses the options that we cannot follow. __test__/compat/clients/destinations.test.js compares us with the clients.

import dns from 'node:dns'
import { isDeepStrictEqual } from 'node:util'
import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { quote } from '../errors/describe'
import { isObject, type UnknownObject, validateBoolean, validateKnownOptions, validateObject } from '../errors/validate'
import type { NodeOptions } from '../types'
import { NODE_OPTIONS } from './node-options'
import { parseUrl, type UrlFields } from './node-urls'
import { ACCEPTED_TLS_OPTIONS, SOCKET_TUNING_OPTIONS } from './tls'

/** The properties that we read from a client. We depend on neither library, so we cannot use their types. */
export interface ForeignClient {
  connect(): unknown
  options?: UnknownObject
  /** The first servers of an ioredis cluster. */
  startupNodes?: unknown
}

/** Our own node options, with values that have not been validated yet. */
type TranslatedOptions = { [Name in keyof NodeOptions]?: unknown }

/** A `connect` method is enough to tell a client from options, which have no such method. */
export function isRedisClient(node: unknown): node is ForeignClient {
  return typeof (node as Partial<ForeignClient> | null | undefined)?.connect === 'function'
}

/**
 * Returns the options of the node that a client connects to.
 *
 * A client's `options` also hold whatever a framework has put there, and new versions add defaults of their own. So
 * unknown names are ignored at their top level, as the client ignores them.
 */
export function fromClient(label: string, client: ForeignClient): TranslatedOptions {
  const { options, startupNodes } = client

  if ('getSlotMaster' in client) {
    const example = "{ cluster: [{ host: 'cluster-1', port: 6379 }], username, password, tls }"
    throw invalidArgRedacted(
      label,
      `not come from createCluster() of node-redis, which keeps its settings private (write ${example} instead)`,
    )
  }
  if (options === undefined) {
    const expected =
      'be a client of ioredis, or of node-redis by createClient({ url }) (instead of ' +
      "createSentinel, write { sentinels: [{ host, port }], group: 'mymaster' })"
    throw invalidArgType(label, expected, client)
  }

  if ('isOpen' in client) return fromNodeRedis(label, options)
  if (!('defineCommand' in client)) return fromPlainObject(`${label}.options`, options) // we know only its options
  return startupNodes === undefined ? fromIoredis(label, options) : fromIoredisCluster(label, startupNodes, options)
}

/**
 * Throws if a client among the nodes has a `keyPrefix`, which it puts before each of its keys. We do not adopt it
 * silently, because locks need the same prefix in all processes, and some of them may not use such a client.
 */
export function assertNoClientPrefix(nodes: unknown): void {
  const prefix = findClientPrefix(nodes)
  if (prefix === undefined) return

  const hint = `pass ${quote(prefix)} to share locks with programs that lock through that client, or '' to use no prefix`
  throw invalidArgValue(
    'keyPrefix',
    `be given, because a client in nodes has a keyPrefix of its own (${hint})`,
    undefined,
  )
}

/** The `keyPrefix` of the first client among the nodes that has one. */
export function findClientPrefix(nodes: unknown): string | undefined {
  const prefix = [nodes]
    .flat()
    .map((node) => (isRedisClient(node) ? node.options : (node as UnknownObject))?.keyPrefix)
    .find(Boolean)
  return prefix === undefined ? undefined : String(prefix)
}

// -- ioredis

/**
 * The options of ioredis and BullMQ that we can ignore. Some are for a cluster, but are often copied to other clients.
 */
const IOREDIS_TUNING_OPTIONS = [
  'autoPipeliningIgnoredCommands',
  'autoResendUnfulfilledCommands',
  'autoResubscribe',
  'blockingTimeout',
  'blockingTimeoutGrace',
  'clientInfoTag',
  'clusterRetryStrategy',
  'commandQueue',
  'commandTimeout',
  'connectTimeout',
  'connectionName',
  'disableClientInfo',
  'disconnectTimeout',
  'dropBufferSupport',
  'enableAutoPipelining',
  'enableOfflineQueue',
  'enableReadyCheck',
  'failoverDetector',
  'himportFieldsets',
  'keepAlive',
  'keyPrefix',
  'lazyConnect',
  'maintEndpointType',
  'maintNotifications',
  'maintRelaxedCommandTimeout',
  'maintRelaxedSocketTimeout',
  'maxLoadingRetryTime',
  'maxRedirections',
  'maxRetriesPerRequest',
  'maxScriptsCachingTime',
  'monitor',
  'noDelay',
  'offlineQueue',
  'preferredSlaves',
  'protocol',
  'readOnly',
  'reconnectOnError',
  'replyMapping',
  'retryDelayOnClusterDown',
  'retryDelayOnFailover',
  'retryDelayOnMoved',
  'retryDelayOnTryAgain',
  'retryStrategy',
  'scaleReads',
  'scripts',
  'sentinelCommandTimeout',
  'sentinelMaxConnections',
  'sentinelReconnectStrategy',
  'sentinelRetryStrategy',
  'showFriendlyErrorStack',
  'skipVersionCheck',
  'slotsRefreshInterval',
  'slotsRefreshTimeout',
  'socketTimeout',
  'stringNumbers',
]

/** The URLs that ioredis reads as we do: a socket path, `host:port`, or a Redis URL with at most these parameters. */
const IOREDIS_URL = /^(\/[^?]*|[^/?]*|rediss?:\/\/[^?]*(\?((db|family)=\d+&?)*)?)$/

/**
 * A plain object always means what our own options mean. So that it can double as BullMQ's `connection`, this allows
 * the options of ioredis that only tune a client, or that ask for what we do anyway, and refuses those that do not.
 */
export function fromPlainObject(label: string, node: UnknownObject): TranslatedOptions {
  assertSupported(label, node)
  if (node.sentinels && node.tls && node.enableTLSForSentinelMode === false) {
    throw invalidArgRedacted(`${label}.tls`, 'be absent with enableTLSForSentinelMode: false')
  }

  const ignored = [...TUNING_OPTIONS, 'Connector', 'enableTLSForSentinelMode', 'role', 'updateSentinels']
  validateKnownOptions(label, omit(node, ignored), NODE_OPTIONS)
  return node
}

/** Refuses the options by which ioredis would connect to other servers than we do. */
function assertSupported(label: string, { Connector, sentinels, role, updateSentinels }: UnknownObject): void {
  if (Connector) throw unsupportedError(label, 'Connector', 'name the node { host, port }')
  if (!sentinels) return

  if (role != null && role !== 'master') {
    throw invalidArgRedacted(`${label}.role`, "be 'master', since a replica grants no locks")
  }
  if (updateSentinels === false) {
    throw unsupportedError(label, 'updateSentinels: false', 'quorlock also asks the Sentinels that yours report')
  }
}

function parseIoredisUrl(label: string, url: unknown): UrlFields {
  if (typeof url !== 'string' || !IOREDIS_URL.test(url)) {
    const expected = 'be a URL that ioredis reads as quorlock does, like redis://host:6379, with no parameter'
    throw invalidArgRedacted(label, `${expected} but db and family (or give the URL alone as the node)`)
  }

  // Either part of a login in the URL replaces both parts beside it.
  const fields = parseUrl(label, url)
  return fields.username || fields.password ? { username: '', password: '', ...fields } : fields
}

function fromIoredis(label: string, options: UnknownObject): TranslatedOptions {
  assertSupported(label, options)
  if (options.sentinels) return fromIoredisSentinel(label, options)

  // ioredis lets `tls` override the address.
  const tls = readIoredisTls(`${label}.tls`, options.tls)
  const { host, port, path, family } = { ...options, ...tls }
  return {
    ...(path ? { path } : { host, port, family }),
    ...readLogin(options),
    tls: tls && omit(tls, ADDRESS_OPTIONS),
  }
}

function fromIoredisSentinel(label: string, options: UnknownObject): TranslatedOptions {
  const { name, family, natMap, sentinelUsername, sentinelPassword } = options

  const sentinels = readList(`${label}.sentinels`, options.sentinels).map((entry, i) => {
    const sentinel = validateObject(`${label}.sentinels[${i}]`, entry, 'be an object like { host, port }')
    if (sentinel.family) throw unsupportedError(`${label}.sentinels[${i}]`, 'family', 'give it beside sentinels')
    return readHostAndPort(sentinel, 'localhost')
  })

  return {
    sentinels,
    group: name,
    family,
    natMap,
    ...readLogin(options),
    tls: options.enableTLSForSentinelMode ? readIoredisTls(`${label}.tls`, options.tls) : undefined,
    sentinelUsername,
    sentinelPassword,
    sentinelTLS: readIoredisTls(`${label}.sentinelTLS`, options.sentinelTLS),
  }
}

function fromIoredisCluster(label: string, startupNodes: unknown, options: UnknownObject): TranslatedOptions {
  if (options.useSRVRecords) throw unsupportedError(label, 'useSRVRecords', 'name some servers of the cluster')

  const defaults = omitUnset(options.redisOptions)
  const seeds = readList(`${label}.startupNodes`, startupNodes).map((seed, i) =>
    readIoredisSeed(`${label}.startupNodes[${i}]`, seed, defaults),
  )

  const hosts = ['redis.invalid', ...seeds.map(({ host }) => host).filter((host) => typeof host === 'string')]
  if (!hosts.every((host) => isHarmlessLookup(host, options.dnsLookup as DnsLookup | undefined))) {
    throw unsupportedError(label, 'dnsLookup', 'leave it out, or let it return the name itself')
  }

  // A seed's own options override the defaults, but the servers that the client discovers get the defaults.
  const servers = [...seeds.map((seed) => ({ ...defaults, ...seed })), { ...seeds[0], ...defaults }]
  const settings = servers.map((server) => {
    const detour = ['Connector', 'sentinels', 'path'].find((name) => server[name])
    if (detour !== undefined) throw unsupportedError(label, detour, 'name some servers of the cluster')
    return { family: server.family, ...readLogin(server), tls: readIoredisTls(`${label}.tls`, server.tls) }
  })

  return {
    cluster: seeds.map((seed) => readHostAndPort(seed, '127.0.0.1')),
    natMap: options.natMap,
    ...getCommonSettings(label, settings),
  }
}

/** We connect to all servers of a cluster in the same way, so the client must do so too. */
function getCommonSettings(label: string, settings: UnknownObject[]): TranslatedOptions {
  const [first = {}, ...others] = settings
  for (const other of others) {
    const name = Object.keys({ ...first, ...other }).find((name) => !isDeepStrictEqual(first[name], other[name]))
    if (name !== undefined) {
      throw invalidArgRedacted(label, `have the same ${name} for all servers of the cluster (give it in redisOptions)`)
    }
  }
  return first
}

/** A seed is a port, a URL or options. ioredis ignores its database, and takes no TLS from the scheme of its URL. */
function readIoredisSeed(label: string, seed: unknown, defaults: UnknownObject): UnknownObject {
  if (typeof seed === 'number') return { port: seed }
  if (typeof seed !== 'string') {
    const { db, ...options } = omitUnset(seed)
    return options
  }

  const { db, tls, ...fields } = parseIoredisUrl(label, seed)
  if (tls && !defaults.tls) {
    throw invalidArgRedacted(label, 'come with redisOptions.tls, since ioredis ignores rediss:// in a cluster')
  }
  return fields
}

function readIoredisTls(label: string, tls: unknown): UnknownObject | undefined {
  if (!tls) return undefined
  return tls === true ? {} : readTlsOptions(validateObject(label, tls, 'be true or an object'))
}

type DnsLookup = (hostname: string, callback: (error: unknown, address: unknown) => void) => void

/**
 * Whether a `dnsLookup` is the default, or returns this name unchanged. Users of ElastiCache with TLS set the latter so
 * that the certificate matches the name.
 */
function isHarmlessLookup(hostname: string, dnsLookup: DnsLookup = dns.lookup): boolean {
  if (dnsLookup === dns.lookup) return true

  let result: unknown
  try {
    dnsLookup(hostname, (_error, address) => {
      result = address
    })
  } catch {
    return false
  }
  return result === hostname
}

// -- node-redis

function fromNodeRedis(label: string, options: UnknownObject): TranslatedOptions {
  const url = parseNodeRedisUrl(`${label}.url`, options.url)
  const { tls, ...socket } = omitUnset(options.socket)
  const usesTls = validateBoolean(`${label}.socket.tls`, tls || false) || url.tls

  // A client copies its URL into `socket`, so they can differ if clients share that object. Versions disagree then.
  for (const name of ['host', 'port'] as const) {
    if (url[name] !== undefined && socket[name] !== undefined && url[name] !== socket[name]) {
      throw invalidArgRedacted(label, `have the same ${name} in its url and in its socket`)
    }
  }

  const { host, port, path, family } = { ...socket, ...url }
  const tlsOptions = omit(readTlsOptions(socket), ADDRESS_OPTIONS)
  if (!usesTls) validateKnownOptions(`${label}.socket`, tlsOptions, ACCEPTED_TLS_OPTIONS)

  const node: TranslatedOptions = {
    ...(path ? { path } : { ...readHostAndPort({ host, port }, 'localhost'), family }),
    ...readNodeRedisLogin(label, options, url),
    tls: usesTls ? tlsOptions : undefined,
  }
  if (!node.host && !node.path) {
    throw invalidArgRedacted(label, 'be a client that names its server, as in createClient({ url })')
  }
  return node
}

function parseNodeRedisUrl(label: string, url: unknown): UrlFields {
  if (!url) return {}
  if (typeof url !== 'string' || !/^(rediss?|unix):\/\//i.test(url)) {
    throw invalidArgRedacted(label, 'be a URL that node-redis reads, like redis://host:6379')
  }

  // node-redis ignores the query, except for the database of a socket.
  const fields = parseUrl(label, url.startsWith('unix:') ? url : url.replace(/\?.*/s, ''))
  return fields.host === undefined ? fields : { ...fields, host: fields.host.replace(/^\[(.*)\]$/, '$1') }
}

function readNodeRedisLogin(label: string, options: UnknownObject, url: UrlFields): TranslatedOptions {
  const login = readLogin({ ...options, db: options.database, ...url })

  // Version 4 combines the two, while later versions use only what is in the URL.
  if ((url.username || url.password) && (login.username !== url.username || login.password !== url.password)) {
    throw invalidArgRedacted(label, 'have its username and password both in the url, or both beside it')
  }

  // From version 5 on, the client itself wraps a login in a provider of this type.
  const provider = options.credentialsProvider
  const hasLogin = login.username || login.password
  if (isObject(provider) && !(hasLogin && provider.type === 'async-credentials-provider')) {
    const hint = 'name the node { host, port, username, password }, where password can be a function'
    throw unsupportedError(label, 'credentialsProvider', hint)
  }
  return login
}

// -- Both libraries

const ADDRESS_OPTIONS = ['host', 'port', 'path', 'family']

/** The options that only tune a connection. Each library ignores those of the other, so they are often left over. */
const TUNING_OPTIONS = [...SOCKET_TUNING_OPTIONS, ...IOREDIS_TUNING_OPTIONS, 'reconnectStrategy']

/** Reads TLS options as Node.js does, for which an empty value is not set, and only `false` skips the verification. */
function readTlsOptions(options: UnknownObject): UnknownObject {
  const { rejectUnauthorized, ...others } = omit(options, TUNING_OPTIONS)
  const set = Object.fromEntries(Object.entries(others).filter(([, value]) => value != null && value !== ''))
  return rejectUnauthorized === undefined ? set : { ...set, rejectUnauthorized: rejectUnauthorized !== false }
}

/** Both libraries treat an empty value as not set. */
function readLogin({ username, password, db }: UnknownObject): TranslatedOptions {
  return { username: username || undefined, password: password || undefined, db: db || undefined }
}

/** The library's default host applies only beside a port. Without either, we have not found the address. */
function readHostAndPort({ host, port }: UnknownObject, defaultHost: string): TranslatedOptions {
  return port ? { host: host ?? defaultHost, port: Number(port) } : { host }
}

function readList(label: string, value: unknown): unknown[] {
  if (!Array.isArray(value)) throw invalidArgType(label, 'be a list of servers', value)
  return value
}

/** Copies an object without its undefined properties. Anything else gives an empty object. */
function omitUnset(value: unknown): UnknownObject {
  return isObject(value) ? Object.fromEntries(Object.entries(value).filter(([, one]) => one !== undefined)) : {}
}

function omit(object: UnknownObject, names: string[]): UnknownObject {
  return Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)))
}

function unsupportedError(label: string, option: string, hint: string): Error {
  return invalidArgRedacted(label, `have no option ${option} (${hint})`)
}
