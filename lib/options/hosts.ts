// Validates host names and ports, and brings them into a canonical form, so that equal addresses compare as equal.

import { isIPv6 } from 'node:net'
import { domainToASCII } from 'node:url'
import type { HostConfig } from '../../src/binding/binding'
import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { validateInteger, validateKnownOptions, validateNonEmptyString, validateObject } from '../errors/validate'

export const DEFAULT_PORT = 6379
export const MAX_PORT = 65_535

/** Never empty. */
type HostList = [HostConfig, ...HostConfig[]]

export function parseHostList(name: string, hosts: unknown, defaultPort: number): HostList {
  const expected = 'be a list like [{ host, port }]'
  if (!Array.isArray(hosts)) throw invalidArgType(name, expected, hosts)
  if (hosts.length === 0) throw invalidArgValue(name, expected, hosts)

  return hosts.map((host, i) => parseHost(`${name}[${i}]`, host, defaultPort)) as HostList
}

export function parseHost(name: string, value: unknown, defaultPort = DEFAULT_PORT): HostConfig {
  const options = validateObject(name, value, 'be an object like { host, port }')
  validateKnownOptions(name, options, ['host', 'port'])

  const host = normalizeHostName(name, validateHostName(`${name}.host`, options.host))
  const port = options.port === undefined ? defaultPort : validatePort(`${name}.port`, options.port)
  return { host, port }
}

export function validateHostName(name: string, value: unknown): string {
  return validateNonEmptyString(name, value, 'be a host name or address')
}

export function validatePort(name: string, value: unknown): number {
  return validateInteger(name, value, 1, MAX_PORT, { unit: '' })
}

/** Writes an IPv6 address in its shortest form and without brackets, and an international domain name in Punycode. */
export function normalizeHostName(name: string, host: string): string {
  const bare = host.startsWith('[') && host.endsWith(']') ? host.slice(1, -1) : host
  if (isIPv6(bare)) {
    const hasZone = bare.includes('%') // which `URL` cannot parse
    return hasZone ? bare : new URL(`http://[${bare}]/`).hostname.slice(1, -1)
  }

  if (/^[\w.-]+$/.test(host)) return host

  // Node.js returns an empty string for a name that it cannot convert.
  const ascii = /^[\p{L}\p{M}\p{N}._-]+$/u.test(host) ? domainToASCII(host) : ''
  if (ascii !== '') return ascii
  throw invalidArgRedacted(name, 'have one host name or address, without scheme, port or password')
}

export function formatAddress({ host, port }: HostConfig): string {
  return isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`
}
