// The URLs of nodes. An error says what is wrong with a URL, and never shows it: what could not be understood may be a
// password.

import { readFileSync } from 'node:fs'
import { invalidArgRedacted } from '../errors/arguments'

/** What a URL with this scheme says about TLS, for the servers and for the Sentinels. */
const SCHEMES = new Map([
  ['redis', { tls: false }],
  ['valkey', { tls: false }],
  ['rediss', { tls: true }],
  ['valkeys', { tls: true }],
  ['redis+sentinel', {}],
  ['rediss+sentinel', { tls: true, sentinelTLS: true }],
])

const LIKE = 'like redis://host:6379, or rediss://:password@host:6380 with TLS'
const SEVERAL_WANTED =
  `be one URL, ${LIKE} (write several as ['redis://a', 'redis://b'], or in QUORLOCK_NODES, REDIS_URL and --nodes as ` +
  'redis://a,redis://b)'

/** `localhost:6379`, `[::1]:6379`, `redis.example`. A single word may be anything. */
const HOST = /^(([a-z0-9_.-]+|\[[0-9a-f:.]+\]):\d+|[a-z0-9_-]+(\.[a-z0-9_-]+)+)$/i

const UNIX = /^(?:redis\+)?unix:\/\/(?:([^@/]*)@)?([^?#]*)(?:\?([^#]*))?(?:#.*)?$/is

/** `scheme://login@hosts/path?search#hash`. The login ends at the last `@`. */
const PARTS = /^([a-z+]+):\/\/(?:(.*)@)?([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?(?:#.*)?$/is

/** Something follows a comma, semicolon or space: another URL, or anything if there is no scheme. */
const SEVERAL = /[,;\s][a-z+]+:\/\/|^[^/@'"]*[,;\s]/i

/** `redis+sentinel://user:password@host:26379,host2:26379/mymaster/0`, as several Python clients write it */
const GROUP_AND_DB = /^([^/]+)(?:\/(\d+))?$/

/**
 * The URLs in a text with commas between them. Passwords and the hosts of Sentinels may have commas, too. So only those count that a
 * scheme follows, unless there is none.
 */
export const splitUrls = (text) =>
  text.split(text.includes('://') ? /,(?=\s*[a-z+]+:\/\/)/i : ',').map((url) => url.trim())

/** @returns {Record<string, any>} the options of a node, as a user would write them in an object */
export function parseUrl(name, given) {
  const text = HOST.test(given) ? `redis://${given}` : given.trim().replace(/^\/\//, 'redis://')
  const fail = (wanted) => invalidArgRedacted(name, wanted)
  if (/^\/[^,;]*$/.test(text)) return { path: text }
  if (SEVERAL.test(text)) throw fail(SEVERAL_WANTED)
  const unix = UNIX.exec(text)
  if (unix !== null) return parseUnix(unix, fail)
  const parts = PARTS.exec(text)
  if (parts === null) throw fail(/^['"]/.test(text) ? 'have no quotation marks around it' : `be a URL ${LIKE}`)

  const [, scheme, login, hosts, path = '', search] = parts
  const tls = SCHEMES.get(scheme.toLowerCase())
  if (tls === undefined) throw fail(`have one of the schemes ${[...SCHEMES.keys()].join(', ')} and unix`)
  if (/[/?#]/.test(login)) {
    throw fail('have a percent-encoded password ("/" as %2F, "?" as %3F, "#" as %23), and no "@" after its host')
  }
  // Only in forms does a plus sign mean a space. Secrets in base64 often contain one.
  const parameters = new URLSearchParams(search?.replaceAll('+', '%2B'))
  const isGroup = /sentinel$/i.test(scheme)
  const place = isGroup ? groupOf(hosts, path, parameters, fail) : serverOf(hosts, path, parameters, fail)
  const security = tlsOf(tls, isGroup, parameters, fail)
  const natMap = natMapOf(parameters, fail)

  const hasTls = Boolean(security.tls || security.sentinelTLS)
  const others = [...(isGroup ? OF_SENTINELS : ['addr']), 'nat_map', ...(hasTls ? Object.keys(TLS_PARAMETERS) : [])]
  const options = query(parameters, fail, others)
  if ((place.db ?? options.db) !== (options.db ?? place.db)) throw fail('give the database once, as path or as ?db=')
  return { ...security, ...place, ...natMap, ...options, ...credentialsOf(login, fail) }
}

/** Removes a parameter that may be given once, and returns its value. */
function take(parameters, name, fail) {
  const values = takeAll(parameters, name)
  if (values.length > 1) throw fail(`give ?${name}= once`)
  return values[0]
}

function takeAll(parameters, name) {
  const values = parameters.getAll(name)
  parameters.delete(name)
  return values
}

/** As in go-redis, each `?addr=host:port` names another server of the same cluster. */
function serverOf(host, path, parameters, fail) {
  if (/[,;\s]/.test(host)) throw fail(SEVERAL_WANTED)
  if (!/^\d*$/.test(path)) throw fail('have a database number as its path, like redis://host:6379/2')

  const servers = [host, ...takeAll(parameters, 'addr')].map((one) => hostOf(one, fail))
  const address = servers.length > 1 ? { cluster: servers } : servers[0]
  return { ...address, ...(path !== '' && { db: Number(path) }) }
}

const OF_SENTINELS = ['sentinel_username', 'sentinel_password', 'sentinel_ssl']

function groupOf(hosts, path, parameters, fail) {
  const match = GROUP_AND_DB.exec(path)
  if (match === null) throw fail('have the form redis+sentinel://host:26379,host2:26379/mymaster/0')
  const [, group, db] = match
  return {
    sentinels: hosts.split(',').map((one) => hostOf(one, fail)),
    group: decode(group, fail),
    sentinelUsername: take(parameters, 'sentinel_username', fail),
    sentinelPassword: take(parameters, 'sentinel_password', fail),
    ...(db !== undefined && { db: Number(db) }),
  }
}

/** Each `?nat_map=10.0.0.1:6379=host:port` translates one address that Sentinels or a cluster announce. */
function natMapOf(parameters, fail) {
  const entries = takeAll(parameters, 'nat_map').map((pair) => {
    const [, announced, reachable] = /^([^=]+:\d+)=([^=]+)$/.exec(pair) ?? []
    if (announced === undefined) throw fail('have a nat_map of the form 10.0.0.1:6379=host:6379')
    return [announced, hostOf(reachable, fail)]
  })
  return entries.length > 0 ? { natMap: Object.fromEntries(entries) } : {}
}

/** What Python clients read from the same URL. For a client, Python's `optional` means `required`. */
const CERTIFICATE_CHECK = /^(?:cert_)?(?:(none)|optional|required)$/i

/**
 * The TLS option for which each parameter stands. All but `ssl_servername` have the names that redis-py gives them.
 *
 * @type {Record<string, (value: string, name: string, fail: (wanted: string) => Error) => object>}
 */
const TLS_PARAMETERS = {
  ssl_ca_certs: (file, name, fail) => ({ ca: readFile(file, name, fail) }),
  ssl_certfile: (file, name, fail) => ({ cert: readFile(file, name, fail) }),
  ssl_keyfile: (file, name, fail) => ({ key: readFile(file, name, fail) }),
  ssl_password: (passphrase) => ({ passphrase }),
  ssl_servername: (servername) => ({ servername }),
  ssl_check_hostname: (value, name, fail) =>
    isTrue(value, name, fail) ? {} : { checkServerIdentity: () => undefined },
  ssl_cert_reqs(value, _, fail) {
    const check = CERTIFICATE_CHECK.exec(value)
    if (check === null) throw fail('have none, optional or required as its ssl_cert_reqs')
    return { rejectUnauthorized: check[1] === undefined }
  },
}

/** Whether the servers and the Sentinels use TLS, and with which options. */
function tlsOf(scheme, isGroup, parameters, fail) {
  const forSentinels = isGroup ? take(parameters, 'sentinel_ssl', fail) : undefined
  const sentinelsUseTls = forSentinels === undefined ? scheme.sentinelTLS : isTrue(forSentinels, 'sentinel_ssl', fail)
  if (!scheme.tls && !sentinelsUseTls) {
    const unused = Object.keys(TLS_PARAMETERS).find((name) => parameters.has(name))
    if (unused !== undefined) throw fail(`begin with rediss to use TLS, or else have no ${unused}`)
    return scheme
  }

  const options = {}
  for (const [name, parse] of Object.entries(TLS_PARAMETERS)) {
    const value = take(parameters, name, fail)
    if (value !== undefined) Object.assign(options, parse(value, name, fail))
  }

  if ('cert' in options !== 'key' in options)
    throw fail('have both ssl_certfile and ssl_keyfile, which may name the same file')

  const tls = Object.keys(options).length > 0 ? options : true
  if (!scheme.tls) return { sentinelTLS: tls }
  return sentinelsUseTls ? { tls, sentinelTLS: true } : { tls }
}

function isTrue(value, name, fail) {
  if (!/^(true|false)$/i.test(value)) throw fail(`have true or false as its ${name}`)
  return value.toLowerCase() === 'true'
}

function readFile(file, name, fail) {
  try {
    return readFileSync(file)
  } catch (error) {
    throw fail(`name a file that can be read as its ${name} (${error.code})`) // perhaps the key itself
  }
}

function hostOf(text, fail) {
  const [, host, port] = /^(\[.*\]|[^:]*)(?::(.*))?$/.exec(text) ?? []
  if (!host) throw fail('name a host')
  if (!port) return { host: zoned(host) }
  const number = /^\d+$/.test(port) ? Number(port) : 0
  if (number < 1 || number > 65_535) throw fail('have a port between 1 and 65535')
  return { host: zoned(host), port: number }
}

/** `[fe80::1%25eth0]`: in a URL, the `%` before the zone of an IPv6 address is encoded. */
const zoned = (host) => host.replace(/%25(?!\])/, '%')

function parseUnix(match, fail) {
  const [, credentials, path, search] = match
  if (!path.startsWith('/') || path === '/') throw fail('name an absolute socket path, like unix:///run/redis.sock')
  const fields = { path: decode(path, fail), tls: false, ...credentialsOf(credentials, fail) }
  return Object.assign(fields, query(new URLSearchParams(search), fail))
}

function credentialsOf(text = '', fail) {
  const colon = text.indexOf(':')
  const username = colon === -1 ? text : text.slice(0, colon)
  const fields = {}
  if (username !== '') fields.username = decode(username, fail)
  if (colon !== -1 && colon < text.length - 1) fields.password = decode(text.slice(colon + 1), fail)
  return fields
}

/** Refuses other parameters. An ignored one could be what the user needs to keep locks apart. `others` have been taken already. */
function query(parameters, fail, others = []) {
  const found = {}
  for (const [key, value] of parameters) {
    if (key !== 'db' && key !== 'family')
      throw fail(`have no query parameter but ${[...others, 'db'].join(', ')} and family`)
    if (found[key] !== undefined) throw fail(`give ?${key}= once`)
    if (!/^\d+$/.test(value)) throw fail(`have a number as its ${key}`)
    found[key] = Number(value)
  }
  return found
}

function decode(text, fail) {
  try {
    return decodeURIComponent(text)
  } catch {
    throw fail('be percent-encoded correctly')
  }
}
