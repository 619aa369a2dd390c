// The addresses of nodes: the option `nodes` as objects or URLs, their TLS options, and nodes from environment
// variables. All become plain values for native code. Errors show an address only as host and port, once it has been
// understood.

import { randomUUID } from 'node:crypto'
import { isIP, isIPv6 } from 'node:net'
import { resolve } from 'node:path/posix'
import { domainToASCII } from 'node:url'
import { argError, invalidArgRedacted, invalidArgType, invalidArgValue, outOfRange } from '../errors/arguments'
import { describeType } from '../format'
import { parseUrl } from './node-urls'
import { hasClientOptions, isRedisClient, toNodeOptions } from './redis-clients'
import { parseTls } from './tls'
import { validateInteger, validateKnownOptions, validateObject } from './validate'

export const MAX_NODES = 15
const MAX_DB = 65_535
const MAX_NAME_CHARS = 128
const DEFAULT_PORT = 6379
const SENTINEL_PORT = 26_379
/** Both, IPv4, IPv6. */
const FAMILIES = [0, 4, 6]

const OF_SENTINELS = ['group', 'sentinelUsername', 'sentinelPassword', 'sentinelTLS']
const NAMES = [
  ...['url', 'host', 'port', 'path', 'sentinels', 'cluster'],
  ...['family', 'username', 'password', 'db', 'tls', 'natMap', 'name', ...OF_SENTINELS],
]

const NUMBERS = ['port', 'db', 'family']
const MAY_BE_EMPTY = [...NUMBERS, 'username', 'password', 'sentinelUsername', 'sentinelPassword']

/**
 * Ids of the user's functions. Native code compares them: instances with the same functions share their connections.
 */
const ids = new WeakMap()
function idOf(asker) {
  if (asker === undefined) return ''
  if (!ids.has(asker)) ids.set(asker, randomUUID())
  return ids.get(asker)
}

const WANTED =
  "be 'memory', a URL like redis://host:6379, or an array of URLs or objects like { host, port } (there is no default: " +
  'each server that shares a lock must name the same nodes)'

/**
 * `all` names the whole option in error texts, `where(i)` the i-th node.
 *
 * @returns {{ natives: import('../../src/binding/binding').NodeConfig[], names: string[], askers: { password?: Function, tls?: Function, sentinelPassword?: Function }[], addresses: string[] }}
 * one entry for each node, in their order
 */
export function parseNodes(nodes, all = 'nodes', where = (i) => `${all}[${i}]`) {
  const isOne = typeof nodes === 'string' || (typeof nodes === 'object' && nodes !== null && !Array.isArray(nodes))
  const list = isOne ? [nodes] : nodes
  if (!Array.isArray(list)) throw invalidArgType(all, WANTED, nodes)
  if (list.length === 0 || nodes === '') throw invalidArgValue(all, WANTED, nodes)
  if (list.length > MAX_NODES) throw outOfRange(all, `have at most ${MAX_NODES} nodes`, nodes)

  const nameOf = isOne ? () => all : where
  const parsed = list.map((node, i) => parseNode(nameOf(i), node))
  if (parsed.length > 1) refuseMemory(parsed, nameOf)
  refuseRepetition(parsed, nameOf)
  return {
    nodeConfigs: parsed.map(({ native }) => native),
    names: distinct(parsed.map(({ name }) => name)),
    credentialProviders: parsed.map(({ credentialProviders }) => credentialProviders),
    addresses: parsed.map(({ address }) => address),
  }
}

function parseNode(where, node) {
  if (isRedisClient(node) || hasClientOptions(node)) return parseNode(where, toNodeOptions(where, node))
  if (node instanceof URL) return parseNode(where, node.href)
  if (typeof node === 'string')
    return isMemory(node) ? memoryNode(where, node) : buildNodeConfig(where, parseUrl(where, node))
  validateObject(where, node, 'be a URL or an object like { host, port }')
  validateKnownOptions(where, node, NAMES)
  const given = normalizeNode(node)
  const fields = given.url === undefined ? fieldsOf(where, given) : fieldsOfUrl(where, given)
  return buildNodeConfig(where, withCredentials(where, fields, given), given)
}

/** Settings often come from environment variables, in which numbers are texts. As in ioredis, an empty one counts as not set. */
function normalizeNode(node) {
  const entries = Object.entries(node).filter(
    ([name, value]) => value !== null && (value !== '' || !MAY_BE_EMPTY.includes(name)),
  )
  const isNumber = (name, value) => NUMBERS.includes(name) && typeof value === 'string' && /^\d+$/.test(value)
  return Object.fromEntries(entries.map(([name, value]) => [name, isNumber(name, value) ? Number(value) : value]))
}

const isMemory = (text) => text === 'memory' || text.startsWith('memory:')

function memoryNode(where, text) {
  const name = text.slice('memory:'.length)
  if (text !== 'memory' && name === '') throw invalidArgValue(where, "have a name after 'memory:'", text)
  checkName(where, text)
  return { native: { memory: name }, name: text, credentialProviders: {}, address: text, memory: true }
}

function fieldsOf(where, node) {
  const { sentinels, cluster } = node
  if (sentinels !== undefined || cluster !== undefined) {
    if ([node.host, node.path, sentinels && cluster].some((other) => other !== undefined))
      throw invalidArgValue(where, 'have either sentinels, a cluster, a host or a path', node)
    return { sentinels, cluster }
  }
  if (node.path !== undefined) {
    if (node.host !== undefined || node.port !== undefined)
      throw invalidArgValue(where, 'have either a path or a host and port, not both', node)
    return { path: text(`${where}.path`, node.path, 'be a socket path') }
  }
  const host = text(`${where}.host`, node.host, 'be a host name or address')
  const port =
    node.port === undefined ? undefined : validateInteger(`${where}.port`, node.port, 1, 65_535, { unit: '' })
  return { host, port }
}

/** `tls`: the options for the servers, which `sentinelTLS: true` also means. */
function sentinelsOf(where, { sentinels, group, sentinelUsername, sentinelPassword, sentinelTLS }, tls) {
  const wanted = 'be the name by which the Sentinels know the primary, like mymaster'
  const made = {
    hosts: hostsOf(`${where}.sentinels`, sentinels, SENTINEL_PORT),
    group: text(`${where}.group`, group, wanted),
  }
  if (sentinelUsername !== undefined)
    made.username = text(`${where}.sentinelUsername`, sentinelUsername, 'be a user name')
  const secret = sentinelPassword === undefined ? undefined : password(`${where}.sentinelPassword`, sentinelPassword)
  if (typeof secret === 'string') made.password = secret
  const isSame = sentinelTLS === true && typeof tls === 'object'
  if (sentinelTLS !== undefined) made.tls = parseTls(`${where}.sentinelTLS`, isSame ? tls : sentinelTLS)
  return made
}

function hostsOf(where, hosts, defaultPort) {
  const wanted = 'be a list like [{ host, port }]'
  if (!Array.isArray(hosts)) throw invalidArgType(where, wanted, hosts)
  if (hosts.length === 0) throw invalidArgValue(where, wanted, hosts)
  return hosts.map((one, i) => hostOf(`${where}[${i}]`, one, defaultPort))
}

function hostOf(where, one, defaultPort = DEFAULT_PORT) {
  validateObject(where, one, 'be an object like { host, port }')
  validateKnownOptions(where, one, ['host', 'port'])
  const host = hostName(where, text(`${where}.host`, one.host, 'be a host name or address'))
  const port =
    one.port === undefined ? defaultPort : validateInteger(`${where}.port`, one.port, 1, 65_535, { unit: '' })
  return { host, port }
}

/** @returns {{ [address: string]: { host: string, port: number } }} */
function natMapOf(where, map) {
  validateObject(where, map, "be an object like { '10.0.0.1:6379': { host, port } }")
  return Object.fromEntries(Object.entries(map).map(([from, to], i) => [from, hostOf(`${where} (entry ${i + 1})`, to)]))
}

function fieldsOfUrl(where, node) {
  for (const name of ['host', 'port', 'path', 'sentinels', 'cluster']) {
    if (node[name] !== undefined) throw invalidArgValue(where, `have either a url or a ${name}, not both`, node)
  }
  if (typeof node.url !== 'string') throw invalidArgType(`${where}.url`, 'be a URL like redis://host:6379', node.url)
  if (isMemory(node.url))
    throw invalidArgValue(`${where}.url`, "be a URL ('memory' stands alone, as a string)", node.url)
  const fields = parseUrl(`${where}.url`, node.url)
  for (const name of [
    'family',
    'username',
    'password',
    'db',
    'natMap',
    'group',
    'sentinelUsername',
    'sentinelPassword',
  ]) {
    if (node[name] !== undefined && fields[name] !== undefined) {
      throw invalidArgValue(where, `have its ${name} once, in the url or beside it`, node)
    }
  }
  return fields
}

function withCredentials(where, fields, node) {
  const made = { ...fields }
  if (node.username !== undefined) made.username = text(`${where}.username`, node.username, 'be a user name')
  if (node.password !== undefined) made.password = password(`${where}.password`, node.password)
  if (node.db !== undefined) made.db = node.db
  if (node.family !== undefined) made.family = node.family
  for (const name of OF_SENTINELS) {
    if (node[name] === undefined) continue
    if (fields.sentinels === undefined) throw invalidArgRedacted(`${where}.${name}`, 'be absent without sentinels')
    made[name] = node[name]
  }
  return made
}

/** Checks the fields of a URL or an object, and makes native code's form. */
function buildNodeConfig(where, fields, node = {}) {
  const { host, port = DEFAULT_PORT, family, path, username, password: secret, db = 0, tls } = fields
  const natMap = node.natMap ?? fields.natMap
  const native = {}
  if (path === undefined) {
    if (fields.sentinels !== undefined) {
      // As in ioredis, `name` can be the group's.
      native.sentinels = sentinelsOf(where, { ...fields, group: fields.group ?? node.name }, node.tls ?? tls)
    } else if (fields.cluster !== undefined) {
      const [first, ...others] = hostsOf(`${where}.cluster`, fields.cluster, DEFAULT_PORT)
      Object.assign(native, first, { others })
    } else {
      native.host = hostName(where, host)
      native.port = port
    }
    if (family !== undefined && !FAMILIES.includes(family))
      throw invalidArgType(`${where}.family`, 'be 4, 6 or 0 (both)', family)
    // The family chooses between the addresses of a host name. It has no meaning for an IP address.
    if (family && isIP(native.host ?? '') === 0) native.family = family
  } else {
    if (family !== undefined) throw invalidArgRedacted(`${where}.family`, 'be absent for a socket path')
    // ioredis takes a part of some wrong URLs for a path.
    if (!/^(\.{0,2}\/|\0)[^@\0]*$/.test(path))
      throw invalidArgRedacted(where, 'name a socket path, like /run/redis.sock')
    native.path = path.startsWith('\0') ? path : resolve(path)
  }
  native.db = validateInteger(`${where}.db`, db, 0, MAX_DB, { unit: '' })
  if (natMap !== undefined) native.natMap = natMapOf(`${where}.natMap`, natMap)

  if (username !== undefined) native.username = username
  if (typeof secret === 'string') native.password = secret
  // A user may need no password, but has to log in.
  else if (username !== undefined && secret === undefined) native.password = ''

  if (node.tls !== undefined) {
    if (path !== undefined) throw invalidArgRedacted(`${where}.tls`, 'be absent for a socket path')
    native.tls = parseTls(`${where}.tls`, typeof node.tls === 'function' ? true : node.tls)
  } else if (tls) {
    native.tls = parseTls(`${where}.tls`, tls)
  }

  const credentialProviders = {}
  if (typeof secret === 'function') credentialProviders.password = secret
  if (typeof node.tls === 'function') credentialProviders.tls = node.tls
  if (typeof fields.sentinelPassword === 'function') credentialProviders.sentinelPassword = fields.sentinelPassword
  const ids = [
    idOf(credentialProviders.password),
    idOf(credentialProviders.tls),
    idOf(credentialProviders.sentinelPassword),
  ]
  if (node.tls?.ca !== undefined || node.tls?.cert !== undefined) {
    // The user may put new certificates into the object. Instances with equal certificates still share their
    // connections.
    credentialProviders.tls = () => node.tls
    ids[1] = 'object'
  }
  if (Object.keys(credentialProviders).length > 0) native.askedOf = ids.join()

  const { sentinels } = native
  const place = path === undefined ? (sentinels?.group ?? formatAddress(native)) : native.path
  const known = sentinels === undefined ? place : `${place}@${sentinels.hosts.map(formatAddress).sort()}`
  return {
    native,
    name: node.name === undefined ? place : checkName(`${where}.name`, node.name),
    credentialProviders,
    address: `${path === undefined ? known.toLowerCase() : `unix:${place}`}/${native.db}${native.tls?.servername ? `#${native.tls.servername}` : ''}`,
  }
}

const formatAddress = ({ host, port }) => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`)

/**
 * Gives the nodes the hash tag of the key prefix. All keys of a cluster with the same hash tag are on one server.
 *
 * @param {import('../../src/binding/binding').NodeConfig[]} natives
 */
export function tagNodes(nodeConfigs, keyPrefix) {
  const hashTag = /^[^{]*\{([^}]+)\}/.exec(keyPrefix)?.[1]
  const isTagged = hashTag !== undefined
  if (!isTagged && nodeConfigs.some(({ others }) => others !== undefined)) {
    const word = /^[^{}]+$/.test(keyPrefix) ? keyPrefix.replace(/:$/, '') : 'locks'
    const wanted = `have a hash tag, since a cluster must have all locks on one server: write keyPrefix: '{${word}}:'`
    throw invalidArgValue('keyPrefix', wanted, keyPrefix)
  }
  return isTagged ? nodeConfigs.map((native) => ({ ...native, hashTag })) : nodeConfigs
}

/** Writes IPv6 addresses in their shortest form without brackets, so that equal addresses have equal texts. */
export function hostName(where, host) {
  const bare = host.startsWith('[') && host.endsWith(']') ? host.slice(1, -1) : host
  if (isIPv6(bare)) return bare.includes('%') ? bare : new URL(`http://[${bare}]/`).hostname.slice(1, -1)
  if (/^[\w.-]+$/.test(host)) return host
  if (/^[\p{L}\p{M}\p{N}._-]+$/u.test(host)) return domainToASCII(host)
  throw invalidArgRedacted(where, 'have one host name or address, without scheme, port or password')
}

const password = (name, value) =>
  typeof value === 'function' ? value : text(name, value, 'be a string or a function that returns one')

/** The value is not empty. */
export function text(name, value, wanted) {
  if (typeof value === 'string' && value !== '') return value
  throw argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, wanted, describeType(value))
}

function checkName(name, value) {
  if (typeof value !== 'string') throw invalidArgType(name, `be a string of 1 to ${MAX_NAME_CHARS} characters`, value)
  if (value === '' || value.length > MAX_NAME_CHARS || /\p{Cc}|:\/\//u.test(value) || !value.isWellFormed()) {
    throw invalidArgRedacted(name, `be a string of 1 to ${MAX_NAME_CHARS} printable characters, and no URL`)
  }
  return value
}

function refuseMemory(parsed, where) {
  const at = parsed.findIndex(({ memory }) => memory)
  if (at !== -1) throw invalidArgValue(where(at), "be a URL or an object: 'memory' stands alone", parsed[at].name)
}

function refuseRepetition(parsed, where) {
  const seen = new Map()
  parsed.forEach(({ address }, i) => {
    const first = seen.get(address)
    if (first !== undefined) {
      throw outOfRange(where(i), `differ from ${where(first)} in host, port or db (a server votes once)`, address)
    }
    seen.set(address, i)
  })
}

/** `a`, `a`, `b` -> `a`, `a#2`, `b` */
function distinct(names) {
  const taken = new Set(names)
  const seen = new Set()
  return names.map((name) => {
    let unique = name
    for (let n = 2; seen.has(unique) || (unique !== name && taken.has(unique)); n += 1) unique = `${name}#${n}`
    seen.add(unique)
    return unique
  })
}
