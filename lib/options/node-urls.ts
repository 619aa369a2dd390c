// Parses the URL of a node into the options that a user could also have written as an object. nodes.ts validates them
// further.
//
// An error says what is wrong with a URL but never shows it, because the part that we could not parse may be a
// password.

import { readFileSync } from 'node:fs'
import { type ArgError, invalidArgRedacted } from '../errors/arguments'
import type { TlsOptions } from '../types'
import { MAX_PORT } from './hosts'

/** What a URL says about a node. Exactly one of `host`, `path`, `sentinels` and `cluster` is set. */
export type UrlFields = {
  host?: string
  port?: number
  path?: string
  cluster?: UrlHost[]
  sentinels?: UrlHost[]
  group?: string
  natMap?: Record<string, UrlHost>
  family?: number
  db?: number
  username?: string
  password?: string
  sentinelUsername?: string | undefined
  sentinelPassword?: string | undefined
  tls?: boolean | TlsOptions
  sentinelTLS?: true | TlsOptions
}

export type UrlHost = { host: string; port?: number }

type TlsFields = Pick<UrlFields, 'tls' | 'sentinelTLS'>

/** Creates the error "<name of the URL> must <expected>". */
type ErrorFactory = (expected: string) => ArgError

/** What each scheme says about TLS, for the Redis servers and for the Sentinels. */
const SCHEMES = new Map<string, TlsFields>([
  ['redis', { tls: false }],
  ['valkey', { tls: false }],
  ['rediss', { tls: true }],
  ['valkeys', { tls: true }],
  ['redis+sentinel', {}],
  ['rediss+sentinel', { tls: true, sentinelTLS: true }],
])

const URL_EXAMPLES = 'like redis://host:6379, or rediss://:password@host:6380 with TLS'
const EXPECTED_SINGLE_URL =
  `be one URL, ${URL_EXAMPLES} (write several as ['redis://a', 'redis://b'], or in QUORLOCK_NODES and ` +
  '--nodes as redis://a,redis://b)'
/** Dropping an empty entry would shrink the quorum. */
const EXPECTED_NOT_EMPTY = 'not be empty. Look for a stray comma, or a variable that is not set'
const EXPECTED_SENTINEL_URL = 'have the form redis+sentinel://host:26379,host2:26379/mymaster/0'

/** `localhost:6379`, `[::1]:6379` or `redis.example`. A single word does not match, because it could be anything. */
const BARE_HOST = /^(([a-z0-9_.-]+|\[[0-9a-f:.]+\]):\d+|[a-z0-9_-]+(\.[a-z0-9_-]+)+)$/i

/** `unix://userinfo@/path?search#hash`, also with the scheme `redis+unix`. */
const UNIX_URL = /^(?:redis\+)?unix:\/\/(?:([^@/]*)@)?([^?#]*)(?:\?([^#]*))?(?:#.*)?$/is

/** `scheme://userinfo@hosts/path?search#hash`. The user name and password end at the last `@`. */
const TCP_URL = /^([a-z+]+):\/\/(?:(.*)@)?([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?(?:#.*)?$/is

/** A comma, semicolon or space that is followed by another URL, or by anything if there is no scheme. */
const MULTIPLE_URLS = /[,;\s][a-z+]+:\/\/|^[^/@'"]*[,;\s]/i

/** How other clients write a socket, a Sentinel group, a cluster or TLS, and how to write the same here. */
const OTHER_FORMS: [form: RegExp, expected: string][] = [
  [
    /^(unix:(?!\/\/)|([a-z]+[+-])?socket:\/|(?!redis\+)[a-z]+[+-]unix:|(redis|valkey)s?:\/\/([^/]*@)?\/[^\d?#])/i,
    'name a socket like unix:///run/redis.sock',
  ],
  [
    /^(?!rediss?\+sentinel:\/\/)([a-z]+[+-])?sentinels?:\/\//i,
    `${EXPECTED_SENTINEL_URL}, or rediss+sentinel:// with TLS`,
  ],
  [/^([a-z]+[+-])?cluster:\/\//i, 'name a cluster like redis://host:6379?addr=host2:6379, or rediss:// with TLS'],
  [/^([a-z]+[+-])?(tls|ssl):\/\//i, 'ask for TLS like rediss://host:6379'],
]

/** The path of `redis+sentinel://user:password@host:26379,host2:26379/mymaster/0`, a form that Python clients use. */
const GROUP_AND_DB = /^([^/]+)(?:\/(\d+))?$/

const SENTINEL_PARAMETERS = ['sentinel_username', 'sentinel_password', 'sentinel_ssl']

/**
 * Splits a comma-separated list of URLs. Passwords and lists of Sentinels can contain commas too, so a comma only
 * separates URLs if a scheme or the end follows it, unless the list has no scheme at all. Empty entries are kept.
 */
export function splitUrls(list: string): string[] {
  const separator = list.includes('://') ? /,(?=[\s,]*(?:[a-z+]+:\/\/|$))/i : ','
  return list.split(separator).map((url) => url.trim())
}

/** Parses a URL, a `host:port` or an absolute socket path. `name` is what errors call it. */
export function parseUrl(name: string, input: string): UrlFields {
  const url = BARE_HOST.test(input) ? `redis://${input}` : input.trim().replace(/^\/\//, 'redis://')
  const invalid: ErrorFactory = (expected) => invalidArgRedacted(name, expected)

  if (url === '') throw invalid(EXPECTED_NOT_EMPTY)
  if (/^\/[^,;]*$/.test(url)) return { path: url }
  for (const [form, expected] of OTHER_FORMS) {
    if (form.test(url)) throw invalid(expected)
  }
  if (MULTIPLE_URLS.test(url)) throw invalid(EXPECTED_SINGLE_URL)

  const unixMatch = UNIX_URL.exec(url)
  if (unixMatch !== null) return parseUnixUrl(unixMatch, invalid)

  const tcpMatch = TCP_URL.exec(url)
  if (tcpMatch !== null) return parseTcpUrl(tcpMatch, invalid)

  throw invalid(/^['"]/.test(url) ? 'have no quotation marks around it' : `be a URL ${URL_EXAMPLES}`)
}

function parseUnixUrl(match: RegExpExecArray, invalid: ErrorFactory): UrlFields {
  const [, userinfo = '', path = '', search] = match
  if (!path.startsWith('/') || path === '/') throw invalid('name an absolute socket path, like unix:///run/redis.sock')

  return {
    path: percentDecode(path, invalid),
    tls: false,
    ...parseUserinfo(userinfo, invalid),
    ...parseRemainingParameters(new URLSearchParams(search), invalid),
  }
}

function parseTcpUrl(match: RegExpExecArray, invalid: ErrorFactory): UrlFields {
  const [, scheme = '', userinfo = '', hosts = '', path = '', search = ''] = match
  const schemeTls = SCHEMES.get(scheme.toLowerCase())
  if (schemeTls === undefined) throw invalid(`have one of the schemes ${[...SCHEMES.keys()].join(', ')} and unix`)
  if (/[/?#]/.test(userinfo)) {
    throw invalid('have a percent-encoded password ("/" as %2F, "?" as %3F, "#" as %23), and no "@" after its host')
  }

  // A plus sign means a space only in HTML forms, and secrets in Base64 often contain one.
  const parameters = new URLSearchParams(search.replaceAll('+', '%2B'))

  // Each of these steps removes the parameters that it understands.
  const isSentinel = /sentinel$/i.test(scheme)
  const address = isSentinel
    ? parseSentinelAddress(hosts, path, parameters, invalid)
    : parseServerAddress(hosts, path, parameters, invalid)
  const tls = parseTlsParameters(schemeTls, isSentinel, parameters, invalid)
  const natMap = parseNatMap(parameters, invalid)

  const hasTls = Boolean(tls.tls || tls.sentinelTLS)
  const alreadyHandled = [
    ...(isSentinel ? SENTINEL_PARAMETERS : ['addr']),
    'nat_map',
    ...(hasTls ? Object.keys(TLS_PARAMETERS) : []),
  ]
  const remaining = parseRemainingParameters(parameters, invalid, alreadyHandled)
  if (address.db !== undefined && remaining.db !== undefined && address.db !== remaining.db) {
    throw invalid('give the database once, as path or as ?db=')
  }

  return { ...tls, ...address, ...natMap, ...remaining, ...parseUserinfo(userinfo, invalid) }
}

// -- Addresses and credentials

/** As in go-redis, each `?addr=host:port` names another server of the same cluster. */
function parseServerAddress(host: string, path: string, parameters: URLSearchParams, invalid: ErrorFactory): UrlFields {
  if (/[,;\s]/.test(host)) throw invalid(EXPECTED_SINGLE_URL)
  if (!/^\d*$/.test(path)) throw invalid('have a database number as its path, like redis://host:6379/2')

  const first = parseHostAndPort(host, invalid)
  const others = takeAll(parameters, 'addr').map((other) => parseHostAndPort(other, invalid))

  const fields: UrlFields = others.length > 0 ? { cluster: [first, ...others] } : first
  if (path !== '') fields.db = Number(path)
  return fields
}

function parseSentinelAddress(
  hosts: string,
  path: string,
  parameters: URLSearchParams,
  invalid: ErrorFactory,
): UrlFields {
  const [, group, db] = GROUP_AND_DB.exec(path) ?? []
  if (group === undefined) throw invalid(EXPECTED_SENTINEL_URL)

  const fields: UrlFields = {
    sentinels: hosts.split(',').map((host) => parseHostAndPort(host, invalid)),
    group: percentDecode(group, invalid),
    sentinelUsername: takeOne(parameters, 'sentinel_username', invalid),
    sentinelPassword: takeOne(parameters, 'sentinel_password', invalid),
  }
  if (db !== undefined) fields.db = Number(db)
  return fields
}

/** Each `?nat_map=10.0.0.1:6379=host:port` translates one address that Sentinels or a cluster announce. */
function parseNatMap(parameters: URLSearchParams, invalid: ErrorFactory): Pick<UrlFields, 'natMap'> {
  const entries = takeAll(parameters, 'nat_map').map((pair): [string, UrlHost] => {
    const [, announced, reachable = ''] = /^([^=]+:\d+)=([^=]+)$/.exec(pair) ?? []
    if (announced === undefined) throw invalid('have a nat_map of the form 10.0.0.1:6379=host:6379')
    return [announced, parseHostAndPort(reachable, invalid)]
  })
  return entries.length > 0 ? { natMap: Object.fromEntries(entries) } : {}
}

function parseHostAndPort(address: string, invalid: ErrorFactory): UrlHost {
  const [, encodedHost, digits] = /^(\[.*\]|[^:]*)(?::(.*))?$/.exec(address) ?? []
  if (!encodedHost) throw invalid('name a host')

  // A URL encodes the `%` before the zone of an IPv6 address, as in `[fe80::1%25eth0]`.
  const host = encodedHost.replace(/%25(?!\])/, '%')
  if (!digits) return { host }

  const port = /^\d+$/.test(digits) ? Number(digits) : 0
  if (port < 1 || port > MAX_PORT) throw invalid(`have a port between 1 and ${MAX_PORT}`)
  return { host, port }
}

/** Parses `user:password`, in which either part may be missing. */
function parseUserinfo(userinfo: string, invalid: ErrorFactory): Pick<UrlFields, 'username' | 'password'> {
  const colon = userinfo.indexOf(':')
  const username = colon === -1 ? userinfo : userinfo.slice(0, colon)
  const password = colon === -1 ? '' : userinfo.slice(colon + 1)

  const fields: UrlFields = {}
  if (username !== '') fields.username = percentDecode(username, invalid)
  if (password !== '') fields.password = percentDecode(password, invalid)
  return fields
}

function percentDecode(encoded: string, invalid: ErrorFactory): string {
  try {
    return decodeURIComponent(encoded)
  } catch {
    throw invalid('be percent-encoded correctly')
  }
}

// -- TLS

/** The values of `ssl_cert_reqs` that Python clients accept. For a client, Python treats `optional` as `required`. */
const CERT_REQS = /^(?:cert_)?(?:(none)|optional|required)$/i

/** Converts each TLS parameter to its option. All names except `ssl_servername` are those of redis-py. */
const TLS_PARAMETERS: Record<string, (value: string, name: string, invalid: ErrorFactory) => TlsOptions> = {
  ssl_ca_certs: (file, name, invalid) => ({ ca: readFile(file, name, invalid) }),
  ssl_certfile: (file, name, invalid) => ({ cert: readFile(file, name, invalid) }),
  ssl_keyfile: (file, name, invalid) => ({ key: readFile(file, name, invalid) }),
  ssl_password: (passphrase) => ({ passphrase }),
  ssl_servername: (servername) => ({ servername }),
  ssl_check_hostname: (value, name, invalid) =>
    parseBoolean(value, name, invalid) ? {} : { checkServerIdentity: () => undefined },
  ssl_cert_reqs(value, _name, invalid) {
    const match = CERT_REQS.exec(value)
    if (match === null) throw invalid('have none, optional or required as its ssl_cert_reqs')
    return { rejectUnauthorized: match[1] === undefined }
  },
}

/** Decides whether the Redis servers and the Sentinels use TLS, and with which options. */
function parseTlsParameters(
  schemeTls: TlsFields,
  isSentinel: boolean,
  parameters: URLSearchParams,
  invalid: ErrorFactory,
): TlsFields {
  const sentinelSsl = isSentinel ? takeOne(parameters, 'sentinel_ssl', invalid) : undefined
  const sentinelsUseTls =
    sentinelSsl === undefined ? schemeTls.sentinelTLS : parseBoolean(sentinelSsl, 'sentinel_ssl', invalid)

  if (!schemeTls.tls && !sentinelsUseTls) {
    const unused = Object.keys(TLS_PARAMETERS).find((name) => parameters.has(name))
    if (unused !== undefined) throw invalid(`begin with rediss to use TLS, or else have no ${unused}`)
    return schemeTls
  }

  const options: TlsOptions = {}
  for (const [name, parse] of Object.entries(TLS_PARAMETERS)) {
    const value = takeOne(parameters, name, invalid)
    if (value !== undefined) Object.assign(options, parse(value, name, invalid))
  }
  if ('cert' in options !== 'key' in options) {
    throw invalid('have both ssl_certfile and ssl_keyfile, which may name the same file')
  }

  const tls = Object.keys(options).length > 0 ? options : true
  if (!schemeTls.tls) return { sentinelTLS: tls }
  return sentinelsUseTls ? { tls, sentinelTLS: true } : { tls }
}

function readFile(file: string, name: string, invalid: ErrorFactory): Buffer {
  try {
    return readFileSync(file)
  } catch (error) {
    // The error's own message quotes the path, and the user may have put the private key itself there.
    throw invalid(`name a file that can be read as its ${name} (${(error as NodeJS.ErrnoException).code})`)
  }
}

// -- Query parameters

/**
 * Parses `db` and `family`, and rejects any other parameter, because one that we ignored might be what the user relies
 * on to keep locks apart. The error also lists `alreadyHandled`, the valid parameters that earlier steps have removed.
 */
function parseRemainingParameters(
  parameters: URLSearchParams,
  invalid: ErrorFactory,
  alreadyHandled: string[] = [],
): Pick<UrlFields, 'db' | 'family'> {
  const fields: UrlFields = {}
  for (const [name, value] of parameters) {
    if (name !== 'db' && name !== 'family') {
      throw invalid(`have no query parameter but ${[...alreadyHandled, 'db'].join(', ')} and family`)
    }
    if (fields[name] !== undefined) throw invalid(`give ?${name}= once`)
    if (!/^\d+$/.test(value)) throw invalid(`have a number as its ${name}`)
    fields[name] = Number(value)
  }
  return fields
}

/** Removes a parameter that may be given only once, and returns its value. */
function takeOne(parameters: URLSearchParams, name: string, invalid: ErrorFactory): string | undefined {
  const values = takeAll(parameters, name)
  if (values.length > 1) throw invalid(`give ?${name}= once`)
  return values[0]
}

/** Removes a parameter that may be repeated, and returns its values. */
function takeAll(parameters: URLSearchParams, name: string): string[] {
  const values = parameters.getAll(name)
  parameters.delete(name)
  return values
}

function parseBoolean(value: string, name: string, invalid: ErrorFactory): boolean {
  if (!/^(true|false)$/i.test(value)) throw invalid(`have true or false as its ${name}`)
  return value.toLowerCase() === 'true'
}
