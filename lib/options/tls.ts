// Converts the TLS options of a node, which follow those of `tls.connect`, into the addon's `TlsConfig`.
//
// The addon opens the connections itself, but it should accept the same input and trust the same authorities as
// Node.js. So Node.js reads the certificates and keys, and is asked for its defaults each time, since a program can
// change them.

import type { TlsConfig } from '../../src/binding/binding'
import { argError, invalidArgRedacted, invalidArgValue } from '../errors/arguments'
import { describeType } from '../errors/describe'
import {
  isObject,
  validateBoolean,
  validateFunction,
  validateKnownOptions,
  validateNonEmptyString,
} from '../errors/validate'
import type { TlsOptions } from '../types'
import { getDefaultCaCerts, loadNodeTls } from './default-authorities'
import { normalizeHostName } from './hosts'
import { parseCertificates, parsePrivateKey } from './pem'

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
