import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { argError, invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { describeType } from '../format'
import { hostName, text } from './nodes'
import { TLS_NAMES } from './redis-clients'
import { validateBoolean, validateFunction, validateKnownOptions } from './validate'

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
