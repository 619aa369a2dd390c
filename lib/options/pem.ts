// Lets Node.js read certificates and private keys, and returns them as canonical PEM for the addon.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'

type PemKind = 'CERTIFICATE' | 'PRIVATE KEY'

export function parseCertificates(name: string, value: unknown): string {
  const blocksByInput = [value]
    .flat()
    .map((input, i) => parsePem(Array.isArray(value) ? `${name}[${i}]` : name, input, 'CERTIFICATE'))
  if (blocksByInput.length === 0) throw invalidArgValue(name, 'have at least one certificate', value)

  const certificates = normalizeCertificates(blocksByInput.flat())
  if (certificates.length === 0) throw invalidArgRedacted(name, 'have a certificate that Node.js can read')
  return certificates.join('')
}

/** Node.js reads more kinds of PEM than the addon, so it re-encodes them. Like Node.js, we skip what it cannot read. */
export function normalizeCertificates(blocks: string[]): string[] {
  return blocks.flatMap((block) => tryOrEmpty(() => [new X509Certificate(block).toString()]))
}

export function parsePrivateKey(name: string, value: unknown, passphrase: unknown): string {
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

export function findPemBlocks(pem: string, kind: PemKind): string[] {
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

export function tryOrEmpty<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch {
    return []
  }
}
