// Converts the TLS options of a node, which follow those of `tls.connect`, into the addon's `TlsConfig`.
//
// The addon opens the connections itself, but it should accept the same input and trust the same authorities as
// Node.js. So this file lets Node.js read the certificates and keys, passes them on as canonical PEM, and asks it
// for its defaults each time, since a program can change them.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { basename, delimiter, join } from 'node:path'
import type { TlsConfig } from '../../src/binding/binding'
import { argError, invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { describeType } from '../errors/describe'
import {
  isObject,
  validateBoolean,
  validateFunction,
  validateKnownOptions,
  validateNonEmptyString,
} from '../errors/validate'
import type { TlsOptions } from '../types'
import { normalizeHostName } from './hosts'

/** The options of `tls.connect` that quorlock supports. */
const TLS_OPTIONS: readonly (keyof TlsOptions)[] = [
  'ca',
  'cert',
  'key',
  'passphrase',
  'servername',
  'rejectUnauthorized',
  'checkServerIdentity',
  'minVersion',
]

/** The options of a socket of Node.js that change neither where it connects nor how it is encrypted. */
export const SOCKET_TUNING_OPTIONS = [
  'allowHalfOpen',
  'autoSelectFamily',
  'autoSelectFamilyAttemptTimeout',
  'certificateCompression',
  'enableTrace',
  'highWaterMark',
  'hints',
  'keepAlive',
  'keepAliveInitialDelay',
  'noDelay',
  'onread',
  'readable',
  'requestOCSP',
  'session',
  'signal',
  'timeout',
  'typeOfService',
  'writable',
]

/**
 * The options of a TLS server, which often come along in shared settings, and which a client of Node.js ignores too.
 */
const SERVER_OPTIONS = [
  'ALPNCallback',
  'SNICallback',
  'dhparam',
  'handshakeTimeout',
  'honorCipherOrder',
  'pauseOnConnect',
  'pskIdentityHint',
  'requestCert',
  'sessionIdContext',
  'sessionTimeout',
  'ticketKeys',
]

/**
 * Options of `tls.connect` that are accepted but have no effect. The address is given beside the TLS options, and the
 * addon supports no weak protocol versions or ciphers.
 */
const IGNORED_TLS_OPTIONS = [
  ...SOCKET_TUNING_OPTIONS,
  ...SERVER_OPTIONS,
  'ALPNProtocols',
  'agent',
  'ciphers',
  'host',
  'maxVersion',
  'minDHSize',
  'port',
  'secureProtocol',
]

export const ACCEPTED_TLS_OPTIONS = [...TLS_OPTIONS, ...IGNORED_TLS_OPTIONS]

type PemKind = 'CERTIFICATE' | 'PRIVATE KEY'

const TLS_VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3']

/** Parses `true` or an object with TLS options, and applies the defaults of Node.js. */
export function parseTls(name: string, value: unknown): TlsConfig {
  const explicit = parseTlsOptions(name, value === true ? {} : value)
  const config: TlsConfig = { rejectUnauthorized: process.env.NODE_TLS_REJECT_UNAUTHORIZED !== '0', ...explicit }
  if (config.rejectUnauthorized) config.ca ??= getDefaultCaCerts()
  return config
}

function parseTlsOptions(name: string, value: unknown): Partial<TlsConfig> {
  if (!isObject(value)) {
    // The error shows only the type, because a string may be a private key.
    const expected = 'be true, an object or a function that returns one (leave it out for a connection without TLS)'
    throw argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, describeType(value))
  }

  const { ca, cert, key, passphrase, servername, rejectUnauthorized, checkServerIdentity, minVersion, ...rest } = value
  const others = Object.fromEntries(Object.entries(rest).filter(([, option]) => option != null))
  if (others.pfx) throw invalidArgRedacted(name, 'have no option pfx (give tls.cert and tls.key)')
  for (const ignored of IGNORED_TLS_OPTIONS) delete others[ignored]
  validateKnownOptions(name, others, TLS_OPTIONS)

  const config: Partial<TlsConfig> = {}
  if (requiresTls13(name, minVersion, rest.secureProtocol)) config.tls13Only = true
  if (rejectUnauthorized !== undefined) {
    config.rejectUnauthorized = validateBoolean(`${name}.rejectUnauthorized`, rejectUnauthorized)
  }
  if (isSet(servername)) {
    const host = validateNonEmptyString(`${name}.servername`, servername, 'be a host name')
    config.servername = normalizeHostName(`${name}.servername`, host)
  }
  if (checkServerIdentity != null) {
    assertAcceptsAnyName(`${name}.checkServerIdentity`, checkServerIdentity)
    config.anyName = true
  }
  if (isSet(ca)) config.ca = parseCertificates(`${name}.ca`, ca)
  if (isSet(cert)) config.cert = parseCertificates(`${name}.cert`, cert)
  if (isSet(key)) config.key = parsePrivateKey(`${name}.key`, key, passphrase)

  if (config.cert !== undefined && config.key === undefined) {
    throw invalidArgValue(name, 'have a key when it has a cert', value)
  }
  if (config.key !== undefined && config.cert === undefined) {
    throw invalidArgValue(name, 'have a cert when it has a key', value)
  }
  return config
}

/** As in Node.js, the options of a connection override the process's default. */
function requiresTls13(name: string, minVersion: unknown, secureProtocol: unknown): boolean {
  if (!isSet(minVersion)) return !secureProtocol && loadNodeTls().DEFAULT_MIN_VERSION === 'TLSv1.3'

  if (!TLS_VERSIONS.includes(minVersion as string)) {
    throw invalidArgRedacted(`${name}.minVersion`, "be 'TLSv1.3', 'TLSv1.2', 'TLSv1.1' or 'TLSv1'")
  }
  return minVersion === 'TLSv1.3'
}

/**
 * As in Node.js, an empty string means "not set", because that is what an unused environment variable often holds. An
 * empty array or Buffer is a list without certificates, which must not select the default ones.
 */
function isSet(value: unknown): boolean {
  return value != null && value !== ''
}

/**
 * The addon must be able to connect while the event loop is blocked, so it cannot call `checkServerIdentity`. We only
 * support a function that accepts everything, and recognize it by calling it once with an empty certificate.
 */
function assertAcceptsAnyName(name: string, value: unknown): void {
  const checkServerIdentity = validateFunction(name, value) as (host: string, certificate: object) => unknown
  try {
    if (checkServerIdentity('quorlock.invalid', {}) === undefined) return
  } catch {
    // A function that throws has not accepted the certificate either.
  }

  const expected = 'accept each certificate, like () => undefined (to expect another name, give servername)'
  throw invalidArgRedacted(name, expected)
}

// -- PEM

function parseCertificates(name: string, value: unknown): string {
  const blocksByInput = [value]
    .flat()
    .map((input, i) => parsePem(Array.isArray(value) ? `${name}[${i}]` : name, input, 'CERTIFICATE'))
  if (blocksByInput.length === 0) throw invalidArgValue(name, 'have at least one certificate', value)

  const certificates = normalizeCertificates(blocksByInput.flat())
  if (certificates.length === 0) throw invalidArgRedacted(name, 'have a certificate that Node.js can read')
  return certificates.join('')
}

/** Node.js reads more kinds of PEM than the addon, so it re-encodes them. Like Node.js, we skip what it cannot read. */
function normalizeCertificates(blocks: string[]): string[] {
  return blocks.flatMap((block) => tryOrEmpty(() => [new X509Certificate(block).toString()]))
}

function parsePrivateKey(name: string, value: unknown, passphrase: unknown): string {
  const [key] = parsePem(name, [value].flat()[0], 'PRIVATE KEY')
  try {
    // Node.js validates the passphrase.
    const privateKey = createPrivateKey({ key, passphrase: passphrase as string | undefined })
    return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
  } catch {
    throw invalidArgRedacted(name, 'be a private key that Node.js can read (an encrypted one needs its tls.passphrase)')
  }
}

/** Returns the blocks of one kind in a string or a buffer, and throws if there are none. */
function parsePem(name: string, value: unknown, kind: PemKind): [string, ...string[]] {
  const expected = `be PEM text ("-----BEGIN ... ${kind}-----" to "-----END ... ${kind}-----"), as a string or Buffer`
  if (typeof value !== 'string' && !ArrayBuffer.isView(value)) throw invalidArgType(name, expected, value)

  const [first, ...others] = findPemBlocks(typeof value === 'string' ? value : decodeUtf8(value), kind)
  if (first === undefined) throw invalidArgRedacted(name, expected)
  return [first, ...others]
}

function findPemBlocks(pem: string, kind: PemKind): string[] {
  const label = `[A-Z0-9 ]*${kind}-----`
  const matches = [...pem.matchAll(new RegExp(`(-----BEGIN ${label})(.*?)(-----END ${label})`, 'gs'))]
  return matches.map(([, begin, body = '', end]) => `${begin}${restoreLineBreaks(body)}${end}\n`)
}

/** Environment variables and secret stores often turn line breaks into spaces, or into a backslash and an `n`. */
function restoreLineBreaks(body: string): string {
  // Some encrypted keys begin with headers such as `DEK-Info: AES-256-CBC`, which must keep their spaces.
  const hasHeaders = body.includes(':')
  return hasHeaders ? body : body.replace(/(\\[nr]|\s)+/g, '\n')
}

function decodeUtf8(view: ArrayBufferView): string {
  return Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString('utf8')
}

// -- The certificates that Node.js trusts

/** Node.js returns the same list until `tls.setDefaultCACertificates()` replaces it, so we convert each list once. */
const pemByCaList = new WeakMap<string[], string>()

function getDefaultCaCerts(): string {
  const listed = loadNodeTls().getCACertificates()

  const pem = pemByCaList.get(listed) ?? [...listed, ...findUnlistedCaCerts(listed)].join('\n')
  pemByCaList.set(listed, pem)
  return pem
}

/**
 * With `--use-openssl-ca`, which is the default of Debian's build, Node.js trusts OpenSSL's store, but lists only the
 * certificates of `NODE_EXTRA_CA_CERTS`. The list looks the same if a program has chosen to trust just those, or none.
 * So we collect what may be in that store, and let Node.js confirm each certificate.
 */
function findUnlistedCaCerts(listed: string[]): string[] {
  const { createSecureContext, getCACertificates } = loadNodeTls()
  const extra = getCACertificates('extra')
  if (!listed.every((pem) => extra.includes(pem))) return []

  // On Linux, 'system' covers OpenSSL's store, even if `--permission` keeps us from reading its files.
  const bundles = readOpenSslStore()
  const { context } = createSecureContext()
  const pems = new Set([...extra, ...getCACertificates('system'), ...bundles.flatMap(normalizeCertificates)])
  const candidates = [...pems].flatMap((pem) => tryOrEmpty(() => findIssuer(context, pem)))

  const listedPems = normalizeCertificates(listed)
  const isStoreInUse = candidates.some(({ issuer }) => !listedPems.includes(issuer.toString()))
  const isTrusted = (candidate: Candidate) => isConfirmed(candidate) || (isStoreInUse && isNamesake(candidate, bundles))
  return candidates.flatMap((candidate) => tryOrEmpty(() => (isTrusted(candidate) ? [candidate.pem] : [])))
}

/** A certificate that Node.js may trust, and the trusted authority that has the name of its issuer. */
interface Candidate {
  pem: string
  certificate: X509Certificate
  issuer: X509Certificate
}

/** The native part of a `SecureContext`. Its methods are undocumented, so without them, nothing is confirmed. */
interface NativeSecureContext {
  /** Also looks for the certificate's issuer among the authorities that the context trusts. */
  setCert(pem: string): void
  getIssuer(): Buffer | null
}

function findIssuer(context: NativeSecureContext, pem: string): Candidate[] {
  context.setCert(pem)
  const issuer = context.getIssuer()
  return issuer === null ? [] : [{ pem, certificate: new X509Certificate(pem), issuer: new X509Certificate(issuer) }]
}

/** Whether Node.js trusts this very certificate, or has an authority that signed it as another authority. */
function isConfirmed({ certificate, issuer }: Candidate): boolean {
  return issuer.raw.equals(certificate.raw) || (certificate.ca && certificate.verify(issuer.publicKey))
}

/**
 * Of several roots with one name, as during a rotation, Node.js only ever shows the first. That vouches for the others in
 * its bundle, unless they come with trust settings, which may reject them.
 */
function isNamesake({ certificate, issuer }: Candidate, bundles: string[][]): boolean {
  const hasBoth = (blocks: string[]) => {
    const plain = normalizeCertificates(blocks.filter((block) => !block.includes('TRUSTED CERTIFICATE')))
    return plain.includes(certificate.toString()) && plain.includes(issuer.toString())
  }
  return certificate.subject === issuer.subject && bundles.some(hasBoth)
}

/**
 * Returns the PEM blocks of each bundle that OpenSSL loads as a whole: its file, and in its folders, each series of files
 * that is named after the hash of a subject. Files that cannot be read are skipped silently, as OpenSSL does.
 */
function readOpenSslStore(): string[][] {
  const { SSL_CERT_FILE = '/etc/ssl/cert.pem', SSL_CERT_DIR = '/etc/ssl/certs' } = process.env
  const series = SSL_CERT_DIR.split(delimiter).flatMap((folder) => {
    const firstFiles = tryOrEmpty(() => readdirSync(folder)).filter((file) => /^[\da-f]{8}\.0$/.test(file))
    return firstFiles.map((file) => readSeries(join(folder, basename(file, '.0'))))
  })
  return [readCertificateFile(SSL_CERT_FILE), ...series]
}

/** Reads `path.0`, `path.1` and so on, up to the first gap. */
function readSeries(path: string, index = 0): string[] {
  const blocks = readCertificateFile(`${path}.${index}`)
  return blocks.length === 0 ? [] : [...blocks, ...readSeries(path, index + 1)]
}

function readCertificateFile(file: string): string[] {
  return tryOrEmpty(() => findPemBlocks(readFileSync(file, 'utf8'), 'CERTIFICATE'))
}

/** Programs without TLS should not pay for loading this module. */
function loadNodeTls(): typeof import('node:tls') {
  return require('node:tls')
}

function tryOrEmpty<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch {
    return []
  }
}
