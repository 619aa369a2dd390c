// Parses the option `nodes` into plain configuration objects for the addon. A node can be given as an object, as a URL
// (see node-urls.ts), or as the client of another library (see redis-clients.ts). Each form is first reduced to
// `NodeFields`, from which `buildNodeConfig` makes the result.
//
// Any part of a node's input may be a password, so an error shows an address only after it has been parsed, and then
// only as host and port. Throughout this file, `label` is what errors call the value, such as "nodes[1]".

import { randomUUID } from 'node:crypto'
import { isIP } from 'node:net'
import { resolve } from 'node:path/posix'
import type { HostConfig, NodeConfig, SentinelConfig } from '../../src/binding/binding'
import { invalidArgPrivate, invalidArgRedacted, invalidArgType, invalidArgValue, outOfRange } from '../errors/arguments'
import {
  isObject,
  type UnknownObject,
  validateInteger,
  validateNonEmptyString,
  validateObject,
} from '../errors/validate'
import { loadNative } from '../runtime/load-native'
import { findHashTag } from '../storage/partitions'
import type { NodeOptions, TlsOptions } from '../types'
import {
  DEFAULT_PORT,
  formatAddress,
  normalizeHostName,
  parseHost,
  parseHostList,
  validateHostName,
  validatePort,
} from './hosts'
import { ADDRESS_OPTIONS, NODE_OPTIONS, SENTINEL_OPTIONS } from './node-options'
import { parseUrl } from './node-urls'
import { type ForeignClient, fromClient, fromPlainObject, isRedisClient } from './redis-clients'
import { parseTls } from './tls'

/** Each list has one entry for each node, in the order in which the user gave the nodes. */
export interface ParsedNodes {
  nodeConfigs: NodeConfig[]
  /** Unique names for votes, events and statistics. */
  names: string[]
  credentialProviders: CredentialProviders[]
  /** Canonical addresses, including the database, by which two nodes can be compared. */
  addresses: string[]
}

/** The functions that supply the credentials of one node for each new connection. */
export interface CredentialProviders {
  password?: CredentialProvider
  tls?: CredentialProvider
  sentinelPassword?: CredentialProvider
}

/** Usually a function of the user, so it may throw, and its result must be awaited and validated. */
export type CredentialProvider = () => unknown

interface ParsedNode {
  config: NodeConfig
  name: string
  credentialProviders: CredentialProviders
  address: string
}

type NodeOptionName = keyof NodeOptions

/** A node given as an object. Its names have been validated, but its values have not. */
type NodeInput = { [Name in NodeOptionName]?: unknown }

/**
 * What the URL and the options of a node say together. Exactly one of `host`, `path`, `sentinels` and `cluster` is set.
 * The fields that have no type here are validated by `buildNodeConfig`.
 */
interface NodeFields extends NodeInput {
  host?: string
  port?: number | undefined
  path?: string
  username?: string
  password?: string | CredentialProvider
}

const MAX_DB = 65_535
const MAX_NAME_CHARS = 128
const DEFAULT_SENTINEL_PORT = 26_379

const CREDENTIAL_OPTIONS = ['password', 'tls', 'sentinelPassword'] as const

/** The options that may be given either in a URL or beside it, but not in both places. */
const URL_OR_OBJECT_OPTIONS: readonly NodeOptionName[] = [
  'family',
  'username',
  'password',
  'db',
  'natMap',
  'group',
  'sentinelUsername',
  'sentinelPassword',
]

const NUMERIC_OPTIONS = ['port', 'db', 'family']

const EXPECTED_NODES =
  "be 'memory', a URL like redis://host:6379, or an array of URLs or objects like { host, port } (there is no " +
  'default: each process that shares a lock must name the same nodes)'

/** Parses one node or an array of nodes. Errors call the whole option `label`, and an element `getElementLabel(i)`. */
export function parseNodes(
  nodes: unknown,
  label = 'nodes',
  getElementLabel = (index: number): string => `${label}[${index}]`,
): ParsedNodes {
  const isSingle = typeof nodes === 'string' || isObject(nodes)
  const list = isSingle ? [nodes] : nodes
  if (!Array.isArray(list)) throw invalidArgType(label, EXPECTED_NODES, nodes)
  if (list.length === 0 || nodes === '') throw invalidArgValue(label, EXPECTED_NODES, nodes)
  const { MAX_NODES } = loadNative()
  if (list.length > MAX_NODES) throw outOfRange(label, `have at most ${MAX_NODES} nodes`, nodes)

  const getLabel = isSingle ? () => label : getElementLabel
  const parsed = list.map((node, i) => parseNode(getLabel(i), node))
  if (parsed.length > 1) assertNoMemoryNode(parsed, getLabel)
  assertDistinctAddresses(parsed, getLabel)

  return {
    nodeConfigs: parsed.map(({ config }) => config),
    names: makeNamesUnique(parsed.map(({ name }) => name)),
    credentialProviders: parsed.map(({ credentialProviders }) => credentialProviders),
    addresses: parsed.map(({ address }) => address),
  }
}

/**
 * Adds the hash tag of the key prefix to each node. A Redis Cluster needs one, because it stores keys with the same
 * hash tag on the same server.
 */
export function tagNodes(nodeConfigs: NodeConfig[], keyPrefix: string): NodeConfig[] {
  const hashTag = findHashTag(keyPrefix)
  if (hashTag !== undefined) return nodeConfigs.map((config) => ({ ...config, hashTag }))

  const hasCluster = nodeConfigs.some(({ seeds }) => seeds !== undefined)
  if (hasCluster) {
    const tag = /^[^{}]+$/.test(keyPrefix) ? keyPrefix.replace(/:$/, '') : 'locks'
    const expected =
      `have a hash tag on a cluster. To have all locks on one shard, write keyPrefix: '{${tag}}:'. To spread them ` +
      'over all shards, set sharded: true instead. Either choice renames the keys, so processes that use redlock or ' +
      'another keyPrefix are not excluded, even during a rolling deployment'
    throw invalidArgValue('keyPrefix', expected, keyPrefix)
  }
  return nodeConfigs
}

/**
 * Rejects what is known not to go with `sharded: true`. Whether a single address belongs to a cluster shows only in the
 * handshake. Nodes in memory pass, so that tests can have the options of production.
 *
 * @param labels what the errors call the three options
 */
export function validateSharded(
  nodeConfigs: readonly NodeConfig[],
  keyPrefix: string,
  labels = { nodes: 'nodes', keyPrefix: 'keyPrefix', sharded: 'sharded: true' },
): void {
  if (/[{}]/.test(keyPrefix)) {
    throw invalidArgPrivate(
      labels.keyPrefix,
      `have no braces with ${labels.sharded}, which adds its own hash tags`,
      keyPrefix,
    )
  }

  const servers = nodeConfigs.filter(({ memory }) => memory === undefined)
  const refuse = (reason: string) =>
    invalidArgRedacted(labels.nodes, `be one Redis Cluster with ${labels.sharded}, ${reason}`)

  if (servers.length > 1) {
    throw refuse(`but it has ${servers.length} nodes. Give several servers of a cluster as redis://a:6379?addr=b:6379`)
  }
  if (servers[0]?.sentinels !== undefined) throw refuse('but it names Sentinels')
  if (servers[0]?.path !== undefined) throw refuse('but it names a Unix socket')
}

// -- From the input to its fields

function parseNode(label: string, node: unknown): ParsedNode {
  if (isRedisClient(node)) return parseNodeOptions(label, fromClient(label, node), node)
  if (node instanceof URL) return parseNode(label, node.href)
  if (typeof node === 'string') {
    return isMemoryNode(node) ? parseMemoryNode(label, node) : buildNodeConfig(label, parseUrl(label, node))
  }

  const object = validateObject(label, node, 'be a URL or an object like { host, port }')
  return parseNodeOptions(label, fromPlainObject(label, object))
}

function parseNodeOptions(label: string, object: UnknownObject, client?: ForeignClient): ParsedNode {
  const input = normalizeNode(object)
  const fields = input.url === undefined ? parseAddressOptions(label, input) : parseUrlOption(label, input)
  return buildNodeConfig(label, mergeOptions(label, fields, input), input, client)
}

function isMemoryNode(node: string): boolean {
  return node === 'memory' || node.startsWith('memory:')
}

function parseMemoryNode(label: string, node: string): ParsedNode {
  const memory = node.slice('memory:'.length)
  if (node !== 'memory' && memory === '') throw invalidArgValue(label, "have a name after 'memory:'", node)
  validateNodeName(label, node)

  return { config: { memory }, name: node, credentialProviders: {}, address: node }
}

/**
 * Options often come from environment variables, so this converts numeric strings to numbers. It also drops null and,
 * as ioredis does, treats an empty string as not set, or in the case of `tls` as switched off.
 */
function normalizeNode(node: UnknownObject): NodeInput {
  const normalized: UnknownObject = {}
  for (const name of NODE_OPTIONS) {
    const value = node[name] // which may be inherited, like a getter of a class
    if (value == null || (value === '' && name !== 'tls')) continue

    const isNumeric = NUMERIC_OPTIONS.includes(name) && typeof value === 'string' && /^\d+$/.test(value)
    normalized[name] = isNumeric ? Number(value) : value
  }
  return normalized
}

function parseAddressOptions(label: string, input: NodeInput): NodeFields {
  const { host, port, path, sentinels, cluster } = input

  if (sentinels !== undefined || cluster !== undefined) {
    if ([host, path, sentinels && cluster].some((conflicting) => conflicting !== undefined)) {
      throw invalidArgValue(label, 'have either sentinels, a cluster, a host or a path', input)
    }
    if (port !== undefined) throw invalidArgRedacted(`${label}.port`, 'be given with each host of the list instead')
    return { sentinels, cluster }
  }

  if (path !== undefined) {
    if (host !== undefined || port !== undefined) {
      throw invalidArgValue(label, 'have either a path or a host and port, not both', input)
    }
    return { path: validateNonEmptyString(`${label}.path`, path, 'be a socket path') }
  }

  return {
    host: validateHostName(`${label}.host`, host),
    port: port === undefined ? undefined : validatePort(`${label}.port`, port),
  }
}

function parseUrlOption(label: string, input: NodeInput): NodeFields {
  for (const name of ADDRESS_OPTIONS) {
    if (input[name] !== undefined) throw invalidArgValue(label, `have either a url or a ${name}, not both`, input)
  }

  const { url } = input
  if (typeof url !== 'string') throw invalidArgType(`${label}.url`, 'be a URL like redis://host:6379', url)
  if (isMemoryNode(url))
    throw invalidArgValue(`${label}.url`, "be a URL (for locks in memory, write nodes: 'memory')", url)

  const fields: NodeFields = parseUrl(`${label}.url`, url)
  for (const name of URL_OR_OBJECT_OPTIONS) {
    if (input[name] !== undefined && fields[name] !== undefined) {
      throw invalidArgValue(label, `specify ${name} either in the url or as an option, not both`, input)
    }
  }
  return fields
}

/** Adds the options that were given beside the address or the URL. */
function mergeOptions(label: string, fields: NodeFields, input: NodeInput): NodeFields {
  const merged = { ...fields }
  if (input.username !== undefined) merged.username = validateUsername(`${label}.username`, input.username)
  if (input.password !== undefined) merged.password = validatePassword(`${label}.password`, input.password)
  if (input.db !== undefined) merged.db = input.db
  if (input.family !== undefined) merged.family = input.family

  for (const name of SENTINEL_OPTIONS) {
    const isOffAnyway = name === 'sentinelTLS' && input[name] === false && !fields.sentinelTLS
    if (input[name] === undefined || isOffAnyway) continue
    if (fields.sentinels === undefined) throw invalidArgRedacted(`${label}.${name}`, 'be absent without sentinels')
    merged[name] = input[name]
  }
  return merged
}

// -- From the fields to the configuration

/** Validates the remaining fields, and builds the addon's configuration. `input` is empty for a plain URL. */
function buildNodeConfig(label: string, fields: NodeFields, input: NodeInput = {}, client?: ForeignClient): ParsedNode {
  const { path, username, password, db = 0, tls } = fields
  const { config, location } =
    path === undefined ? parseTcpEndpoint(label, fields, input) : parseSocketEndpoint(label, path)

  config.db = validateInteger(`${label}.db`, db, 0, MAX_DB, { unit: '' })

  const natMap = input.natMap ?? fields.natMap
  if (natMap !== undefined) config.natMap = parseNatMap(`${label}.natMap`, natMap)

  Object.assign(config, toLogin(username, password))

  if (input.tls === false || input.tls === '') {
    if (tls) throw invalidArgRedacted(`${label}.tls`, 'not disable TLS for a rediss:// URL')
  } else if (input.tls !== undefined) {
    if (path !== undefined) throw invalidArgRedacted(`${label}.tls`, 'be absent for a socket path')
    assertNoOtherAddress(`${label}.tls`, input.tls, fields)
    config.tls = parseTls(`${label}.tls`, typeof input.tls === 'function' ? true : input.tls)
  } else if (tls) {
    config.tls = parseTls(`${label}.tls`, tls)
  }

  const credentials = { ...fields, tls: input.tls }
  const functions = findUserFunctions(credentials)
  const credentialProviders = { ...createRereaders(label, credentials, client), ...functions }
  if (Object.keys(credentialProviders).length > 0) {
    // The addon lets instances share their connections if their fixed settings and this id are equal.
    config.providerId = [client, ...CREDENTIAL_OPTIONS.map((name) => functions[name])].map(getProviderId).join()
    if (Object.keys(functions).length === 0) config.isProviderLazy = true
  }

  return {
    config,
    name: input.name === undefined ? location : validateNodeName(`${label}.name`, input.name),
    credentialProviders,
    address: formatCanonicalAddress(config, location),
  }
}

interface Endpoint {
  /** So far, only the part of the configuration that says where to connect. */
  config: NodeConfig
  /** Host and port, the Sentinel group, or the socket path. It is the default name of the node. */
  location: string
}

function parseTcpEndpoint(label: string, fields: NodeFields, input: NodeInput): Endpoint {
  const endpoint = parseServers(label, fields, input)

  // The family chooses between the addresses of a host name, so it has no meaning for an IP address.
  const { family = 0 } = fields
  if (family !== 0 && family !== 4 && family !== 6) {
    throw invalidArgType(`${label}.family`, 'be 4, 6 or 0 (both)', family)
  }
  if (family !== 0 && isIP(endpoint.config.host ?? '') === 0) endpoint.config.family = family

  return endpoint
}

function parseServers(label: string, fields: NodeFields, input: NodeInput): Endpoint {
  const { host, port = DEFAULT_PORT } = fields
  if (host !== undefined) {
    const server = { host: normalizeHostName(label, host), port }
    return { config: server, location: formatAddress(server) }
  }

  if (fields.sentinels !== undefined) {
    // As in ioredis, `name` can give the name of the group.
    const sentinels = parseSentinels(label, { ...fields, group: fields.group ?? input.name }, input.tls ?? fields.tls)
    return { config: { sentinels }, location: sentinels.group }
  }

  const [first, ...seeds] = parseHostList(`${label}.cluster`, fields.cluster, DEFAULT_PORT)
  return { config: { ...first, seeds }, location: formatAddress(first) }
}

function parseSocketEndpoint(label: string, path: string): Endpoint {
  // ioredis mistakes a part of some malformed URLs for a path.
  if (!/^(\.{0,2}\/|\0)[^@\0]*$/.test(path)) throw invalidArgRedacted(label, 'name a socket path, like /run/redis.sock')

  const isAbstractSocket = path.startsWith('\0')
  const location = isAbstractSocket ? path : resolve(path)
  return { config: { path: location }, location }
}

/** `serverTls` is the TLS option of the Redis servers, which `sentinelTLS: true` reuses for the Sentinels. */
function parseSentinels(label: string, fields: NodeFields, serverTls: unknown): SentinelConfig {
  const { sentinels, group, sentinelUsername, sentinelPassword, sentinelTLS } = fields
  const expectedGroup = 'be the name by which the Sentinels know the primary, like mymaster'
  const config: SentinelConfig = {
    hosts: parseHostList(`${label}.sentinels`, sentinels, DEFAULT_SENTINEL_PORT),
    group: validateNonEmptyString(`${label}.group`, group, expectedGroup),
  }

  const username =
    sentinelUsername === undefined ? undefined : validateUsername(`${label}.sentinelUsername`, sentinelUsername)
  const password =
    sentinelPassword === undefined ? undefined : validatePassword(`${label}.sentinelPassword`, sentinelPassword)
  Object.assign(config, toLogin(username, password))

  if (sentinelTLS !== undefined) {
    assertNoOtherAddress(`${label}.sentinelTLS`, sentinelTLS, fields)
    const reusesServerTls = sentinelTLS === true && typeof serverTls === 'object'
    config.tls = parseTls(`${label}.sentinelTLS`, reusesServerTls ? serverTls : sentinelTLS)
  }
  return config
}

/** The fixed part of a login. An ACL user that needs no password still has to log in, and does so with an empty one. */
function toLogin(
  username: string | undefined,
  password: string | CredentialProvider | undefined,
): Pick<NodeConfig, 'username' | 'password'> {
  const login = username === undefined ? {} : { username }
  if (typeof password === 'string') return { ...login, password }
  return username !== undefined && password === undefined ? { ...login, password: '' } : login
}

/** In Node.js and ioredis, TLS options can hold the address. Here they may only repeat that of a single server. */
function assertNoOtherAddress(label: string, tls: unknown, { host, port = DEFAULT_PORT }: NodeFields): void {
  if (!isObject(tls)) return

  const expected = 'be left out, or repeat the address of a single server'
  if (tls.host != null && tls.host !== host) throw invalidArgRedacted(`${label}.host`, expected)
  if (tls.port != null && (host === undefined || Number(tls.port) !== port)) {
    throw invalidArgRedacted(`${label}.port`, expected)
  }
}

function parseNatMap(label: string, value: unknown): Record<string, HostConfig> {
  const natMap = validateObject(label, value, "be an object like { '10.0.0.1:6379': { host, port } }")
  return Object.fromEntries(
    Object.entries(natMap).map(([announced, reachable], i) => [
      announced,
      parseHost(`${label} (entry ${i + 1})`, reachable),
    ]),
  )
}

function findUserFunctions(input: NodeInput): CredentialProviders {
  const providers: CredentialProviders = {}
  for (const name of CREDENTIAL_OPTIONS) {
    const value = input[name]
    if (isCredentialProvider(value)) providers[name] = value
  }
  return providers
}

/**
 * Users renew certificates inside their TLS object, and tokens inside the options of their client. These providers read
 * such settings again, which the addon asks for once a server has refused the old ones.
 */
function createRereaders(label: string, input: NodeInput, client: ForeignClient | undefined): CredentialProviders {
  const providers: CredentialProviders = {}
  const read = () => (client === undefined ? input : fromClient(label, client))

  const tls = input.tls as TlsOptions | undefined
  if (tls?.ca !== undefined || tls?.cert !== undefined) providers.tls = () => read().tls

  for (const name of ['password', 'sentinelPassword'] as const) {
    if (client !== undefined && input[name] !== undefined) providers[name] = () => read()[name]
  }
  return providers
}

const idsByProvider = new WeakMap<object, string>()

function getProviderId(provider: CredentialProvider | ForeignClient | undefined): string {
  return provider === undefined ? '' : idsByProvider.getOrInsertComputed(provider, () => randomUUID())
}

function isCredentialProvider(value: unknown): value is CredentialProvider {
  return typeof value === 'function'
}

/** Nodes count as different if they differ in their location, their database or their TLS server name. */
function formatCanonicalAddress({ path, sentinels, db, tls }: NodeConfig, location: string): string {
  const suffix = tls?.servername ? `/${db}#${tls.servername}` : `/${db}`
  if (path !== undefined) return `unix:${path}${suffix}`

  const server = sentinels === undefined ? location : `${location}@${sentinels.hosts.map(formatAddress).sort()}`
  return `${server.toLowerCase()}${suffix}`
}

function validateUsername(label: string, value: unknown): string {
  return validateNonEmptyString(label, value, 'be a user name')
}

function validatePassword(label: string, value: unknown): string | CredentialProvider {
  if (isCredentialProvider(value)) return value
  return validateNonEmptyString(label, value, 'be a string or a function that returns one')
}

function validateNodeName(label: string, value: unknown): string {
  if (typeof value !== 'string') throw invalidArgType(label, `be a string of 1 to ${MAX_NAME_CHARS} characters`, value)
  if (value === '' || value.length > MAX_NAME_CHARS || /\p{Cc}|:\/\//u.test(value) || !value.isWellFormed()) {
    throw invalidArgRedacted(label, `be a string of 1 to ${MAX_NAME_CHARS} printable characters, and no URL`)
  }
  return value
}

// -- Rules for the list as a whole

function assertNoMemoryNode(nodes: ParsedNode[], getLabel: (index: number) => string): void {
  nodes.forEach(({ config, name }, i) => {
    if (config.memory !== undefined) {
      throw invalidArgValue(getLabel(i), "be a URL or an object: 'memory' cannot be combined with other nodes", name)
    }
  })
}

function assertDistinctAddresses(nodes: ParsedNode[], getLabel: (index: number) => string): void {
  const indexByAddress = new Map<string, number>()
  nodes.forEach(({ address }, i) => {
    const first = indexByAddress.get(address)
    if (first !== undefined) {
      throw outOfRange(getLabel(i), `differ from ${getLabel(first)} in host, port or db (a server votes once)`, address)
    }
    indexByAddress.set(address, i)
  })
}

/** Numbers the duplicates, so that `a`, `a`, `b` become `a`, `a#2`, `b`. It skips names that another node has. */
function makeNamesUnique(names: string[]): string[] {
  const original = new Set(names)
  const assigned = new Set<string>()

  return names.map((name) => {
    let unique = name
    for (let n = 2; assigned.has(unique) || (unique !== name && original.has(unique)); n += 1) unique = `${name}#${n}`
    assigned.add(unique)
    return unique
  })
}
