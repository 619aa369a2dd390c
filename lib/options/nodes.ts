// The addresses of nodes: the option `nodes` as objects or URLs, their TLS options, and nodes from environment
// variables. All become plain values for native code. Errors show an address only as host and port, once it has been
// understood.

import { createPrivateKey, randomUUID, X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { isIP, isIPv6 } from 'node:net'
import { delimiter, join } from 'node:path'
import { resolve } from 'node:path/posix'
import { domainToASCII } from 'node:url'
import {
  invalidArgType,
  invalidArgValue,
  invalidArgRedacted,
  argError,
  describeType,
  validateKnownOptions,
  validateFunction,
  validateBoolean,
  outOfRange,
  validateObject,
  validateInteger,
} from './checks'
import { hasClientOptions, isRedisClient, toNodeOptions, TLS_NAMES } from './redis-clients'
import { parseUrl, splitUrls } from './node-urls'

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
    natives: parsed.map(({ native }) => native),
    names: distinct(parsed.map(({ name }) => name)),
    askers: parsed.map(({ askers }) => askers),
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
  return { native: { memory: name }, name: text, askers: {}, address: text, memory: true }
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

  const askers = {}
  if (typeof secret === 'function') askers.password = secret
  if (typeof node.tls === 'function') askers.tls = node.tls
  if (typeof fields.sentinelPassword === 'function') askers.sentinelPassword = fields.sentinelPassword
  const ids = [idOf(askers.password), idOf(askers.tls), idOf(askers.sentinelPassword)]
  if (node.tls?.ca !== undefined || node.tls?.cert !== undefined) {
    // The user may put new certificates into the object. Instances with equal certificates still share their
    // connections.
    askers.tls = () => node.tls
    ids[1] = 'object'
  }
  if (Object.keys(askers).length > 0) native.askedOf = ids.join()

  const { sentinels } = native
  const place = path === undefined ? (sentinels?.group ?? formatAddress(native)) : native.path
  const known = sentinels === undefined ? place : `${place}@${sentinels.hosts.map(formatAddress).sort()}`
  return {
    native,
    name: node.name === undefined ? place : checkName(`${where}.name`, node.name),
    askers,
    address: `${path === undefined ? known.toLowerCase() : `unix:${place}`}/${native.db}${native.tls?.servername ? `#${native.tls.servername}` : ''}`,
  }
}

const formatAddress = ({ host, port }) => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`)

/**
 * Gives the nodes the hash tag of the key prefix. All keys of a cluster with the same hash tag are on one server.
 *
 * @param {import('../../src/binding/binding').NodeConfig[]} natives
 */
export function tagNodes(natives, keyPrefix) {
  const hashTag = /^[^{]*\{([^}]+)\}/.exec(keyPrefix)?.[1]
  const isTagged = hashTag !== undefined
  if (!isTagged && natives.some(({ others }) => others !== undefined)) {
    const word = /^[^{}]+$/.test(keyPrefix) ? keyPrefix.replace(/:$/, '') : 'locks'
    const wanted = `have a hash tag, since a cluster must have all locks on one server: write keyPrefix: '{${word}}:'`
    throw invalidArgValue('keyPrefix', wanted, keyPrefix)
  }
  return isTagged ? natives.map((native) => ({ ...native, hashTag })) : natives
}

/** Writes IPv6 addresses in their shortest form without brackets, so that equal addresses have equal texts. */
function hostName(where, host) {
  const bare = host.startsWith('[') && host.endsWith(']') ? host.slice(1, -1) : host
  if (isIPv6(bare)) return bare.includes('%') ? bare : new URL(`http://[${bare}]/`).hostname.slice(1, -1)
  if (/^[\w.-]+$/.test(host)) return host
  if (/^[\p{L}\p{M}\p{N}._-]+$/u.test(host)) return domainToASCII(host)
  throw invalidArgRedacted(where, 'have one host name or address, without scheme, port or password')
}

const password = (name, value) =>
  typeof value === 'function' ? value : text(name, value, 'be a string or a function that returns one')

/** The value is not empty. */
function text(name, value, wanted) {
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

/** Options of `tls.connect` that have no effect here: the address stands beside them, and no weak versions and ciphers are supported. */
const NEEDLESS_TLS_NAMES = [
  ...['ALPNProtocols', 'agent', 'ciphers', 'host', 'maxVersion', 'minVersion', 'port', 'requestCert', 'secureProtocol'],
]

export function parseTls(name, value) {
  const given = value === true ? {} : checkTls(name, value)
  /** @type {import('../../src/binding/binding').TlsConfig} */
  const tls = { rejectUnauthorized: process.env.NODE_TLS_REJECT_UNAUTHORIZED !== '0', ...given }
  if (tls.rejectUnauthorized) tls.ca ??= defaultCaCerts()
  return tls
}

let known

/** What Node.js trusts. Node.js itself warns of a file that it cannot read. */
function defaultCaCerts() {
  if (known !== undefined) return known
  /** @type {any} the types of Node.js 20 do not have all of it */
  const tls = require('node:tls')
  const { getCACertificates = () => tls.rootCertificates } = tls
  const own = usesOpenSslStore() ? openSslStore() : getCACertificates('default')
  // Node.js before 22.15 does not tell those of this file.
  known = [...own, ...certificatesIn(process.env.NODE_EXTRA_CA_CERTS)].join('\n')
  return known
}

/** Debian's Node.js does so by default. */
function usesOpenSslStore() {
  const given = [process.env.NODE_OPTIONS, ...process.execArgv].join(' ')
  const { defines = [] } = /** @type {any} */ (process.config.target_defaults)
  const isDefault = defines.includes('NODE_OPENSSL_CERT_STORE') && !given.includes('--use-bundled-ca')
  return isDefault || given.includes('--use-openssl-ca')
}

function openSslStore() {
  const { SSL_CERT_FILE = '/etc/ssl/cert.pem', SSL_CERT_DIR = '/etc/ssl/certs' } = process.env
  const folders = SSL_CERT_DIR.split(delimiter)
  const files = folders.flatMap((folder) => tryOrEmpty(() => readdirSync(folder).map((file) => join(folder, file))))
  // OpenSSL finds a certificate by its hash, which is the name of its file.
  return [SSL_CERT_FILE, ...files.filter((file) => /[\da-f]{8}\.\d+$/.test(file))].flatMap(certificatesIn)
}

const certificatesIn = (file) => tryOrEmpty(() => readable(blocks(readFileSync(file, 'utf8'), 'CERTIFICATE')))

function tryOrEmpty(read) {
  try {
    return read()
  } catch {
    return []
  }
}

function checkTls(name, value) {
  if (value === null || typeof value !== 'object' || Array.isArray(value)) {
    const wanted = 'be true, an object or a function that gives one (leave it out for a connection without TLS)'
    throw argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, wanted, describeType(value)) // a string may be a private key
  }
  const { ca, cert, key, passphrase, servername, rejectUnauthorized, checkServerIdentity, ...others } = value
  for (const needless of NEEDLESS_TLS_NAMES) delete others[needless]
  validateKnownOptions(name, others, TLS_NAMES)

  const tls = {}
  if (rejectUnauthorized !== undefined)
    tls.rejectUnauthorized = validateBoolean(`${name}.rejectUnauthorized`, rejectUnauthorized)
  if (servername !== undefined && servername !== '')
    tls.servername = hostName(`${name}.servername`, text(`${name}.servername`, servername, 'be a host name'))
  if (checkServerIdentity !== undefined)
    tls.anyName = acceptsAnyName(`${name}.checkServerIdentity`, checkServerIdentity)
  if (ca != null) tls.ca = certificates(`${name}.ca`, ca)
  if (cert != null) tls.cert = certificates(`${name}.cert`, cert)
  if (key != null) tls.key = privateKey(`${name}.key`, key, passphrase)
  if (tls.cert !== undefined && tls.key === undefined)
    throw invalidArgValue(name, 'have a key when it has a cert', value)
  if (tls.key !== undefined && tls.cert === undefined)
    throw invalidArgValue(name, 'have a cert when it has a key', value)
  return tls
}

/** Connections are made while the event loop may be blocked. So the function is asked once, about a certificate that says nothing. */
function acceptsAnyName(name, check) {
  validateFunction(name, check)
  if (tryOrEmpty(() => check('quorlock.invalid', {})) === undefined) return true
  throw invalidArgRedacted(
    name,
    'accept each certificate, like () => undefined (to expect another name, give servername)',
  )
}

/** Node.js reads more kinds of PEM than native code, and skips what it cannot read. */
function certificates(name, value) {
  const found = [value].flat().map((one, i) => pem(Array.isArray(value) ? `${name}[${i}]` : name, one, 'CERTIFICATE'))
  if (found.length === 0) throw invalidArgValue(name, 'have at least one certificate', value)
  const certificates = readable(found.flat())
  if (certificates.length === 0) throw invalidArgRedacted(name, 'have a certificate that Node.js can read')
  return certificates.join('')
}

const readable = (list) => list.flatMap((one) => tryOrEmpty(() => [new X509Certificate(one).toString()]))

function privateKey(name, value, passphrase) {
  const [key] = pem(name, [value].flat()[0], 'PRIVATE KEY')
  try {
    return createPrivateKey({ key, passphrase }).export({ type: 'pkcs8', format: 'pem' })
  } catch {
    throw invalidArgRedacted(name, 'be a private key that Node.js can read (an encrypted one needs its tls.passphrase)')
  }
}

/** The blocks of this kind. */
function pem(name, value, kind) {
  const wanted = `be PEM text ("-----BEGIN ... ${kind}-----" to "-----END ... ${kind}-----"), as a string or Buffer`
  if (typeof value !== 'string' && !ArrayBuffer.isView(value)) throw invalidArgType(name, wanted, value)
  const found = blocks(typeof value === 'string' ? value : bytesOf(value).toString('utf8'), kind)
  if (found.length === 0) throw invalidArgRedacted(name, wanted)
  return found
}

/** In variables and secret stores, their line breaks often are `\n`, which are two characters, or spaces. */
function blocks(text, kind) {
  const label = `[A-Z0-9 ]*${kind}-----`
  const found = [...text.matchAll(new RegExp(`(-----BEGIN ${label})(.*?)(-----END ${label})`, 'gs'))]
  // Some encrypted keys begin with headers like `DEK-Info: AES-256-CBC`, which keep their spaces.
  const broken = (lines) => (lines.includes(':') ? lines : lines.replace(/(\\[nr]|\s)+/g, '\n'))
  return found.map(([, begin, lines, end]) => `${begin}${broken(lines)}${end}\n`)
}

const bytesOf = (view) => Buffer.from(view.buffer, view.byteOffset, view.byteLength)

/**
 * Kubernetes sets REDIS_NODE1_PORT=tcp://10.0.0.1:6379 in each container for a Service named redis-node1. So do
 * Docker's links. If the user names a host, only nodes with a host count, so that a new Service does not add a node.
 */
const SERVICE_LINK = /^tcp:\/\/(?<host>.+):(?<port>\d+)$/

/**
 * Reads QUORLOCK_NODES, or else REDIS_NODE1_HOST, REDIS_NODE1_PORT, and so on, or else REDIS_URL, which hosting
 * environments set. An empty variable counts as not set, since compose files make empty variables of missing ones. Errors
 * name the variable.
 *
 * @returns {string | object[]} the option `nodes`
 */
export function nodesFromEnv(env) {
  if (env === null || typeof env !== 'object') throw invalidArgType('env', 'be an object like process.env', env)
  const nodes = findNodes(env)
  if (nodes !== undefined) return nodes
  const wanted =
    "be URLs separated by commas, or 'memory' (or set REDIS_URL, or REDIS_NODE1_HOST, REDIS_NODE1_PORT, and so on)"
  throw invalidArgType('QUORLOCK_NODES', wanted, undefined)
}

/** Undefined if no variable names a node. */
export const findNodes = (env) => fromList(env, 'QUORLOCK_NODES') ?? fromNumbered(env) ?? fromList(env, 'REDIS_URL')

function fromList(env, name) {
  const list = read(env, name)?.trim()
  if (list === undefined) return undefined
  const urls = splitUrls(list)
  const nodes = urls.length === 1 ? urls[0] : urls
  parseNodes(nodes, name, (i) => `${name} (URL ${i + 1})`)
  return nodes
}

function fromNumbered(env) {
  const nodes = []
  const password = read(env, 'REDIS_PASSWORD')
  const hosts = Array.from({ length: MAX_NODES }, (_, i) => read(env, `REDIS_NODE${i + 1}_HOST`)?.trim())
  const isNamed = hosts.some((host) => host !== undefined)
  for (let n = 1; n <= MAX_NODES; n += 1) {
    const text = read(env, `REDIS_NODE${n}_PORT`)?.trim()
    const link = SERVICE_LINK.exec(text)?.groups
    const host = hosts[n - 1] ?? (isNamed ? undefined : link?.host)
    const port = link?.port ?? text
    if (host === undefined) {
      if (port !== undefined && link === undefined) throw unset(`REDIS_NODE${n}_HOST`, `REDIS_NODE${n}_PORT`)
      continue
    }
    if (nodes.length < n - 1) {
      throw unset(`REDIS_NODE${nodes.length + 1}_HOST`, `REDIS_NODE${n}_${isNamed ? 'HOST' : 'PORT'}`)
    }
    const node = { host, port: port === undefined ? 6379 : portOf(`REDIS_NODE${n}_PORT`, port) }
    if (password !== undefined) node.password = password
    nodes.push(node)
  }
  if (nodes.length === 0) return undefined
  parseNodes(nodes, 'REDIS_NODE*', (i) => `REDIS_NODE${i + 1}_HOST`)
  return nodes
}

function portOf(name, text) {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0
  if (port < 1 || port > 65_535) throw invalidArgRedacted(name, 'be a port between 1 and 65535')
  return port
}

const read = (env, name) => {
  const value = env[name]
  if (value === undefined || value === null) return undefined
  if (typeof value !== 'string') throw invalidArgType(name, 'be a string', value)
  return value.trim() === '' ? undefined : value
}

/** A gap means a forgotten variable. This process would ask other nodes than its peers. */
const unset = (name, because) => invalidArgValue(name, `be set, since ${because} is`, undefined)
