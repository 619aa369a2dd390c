// Finds the certificates that Node.js trusts, for a node whose TLS options have no `ca`.

import { X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { basename, delimiter, join } from 'node:path'
import { findPemBlocks, normalizeCertificates, tryOrEmpty } from './pem'

/** Node.js returns the same list until `tls.setDefaultCACertificates()` replaces it, so we convert each list once. */
const pemByCaList = new WeakMap<string[], string>()

export function getDefaultCaCerts(): string {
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
export function loadNodeTls(): typeof import('node:tls') {
  return require('node:tls')
}
