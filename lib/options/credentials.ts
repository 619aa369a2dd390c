// Calls the functions by which a user supplies a node's passwords and TLS options, which happens for each connection.

import type * as binding from '../../src/binding/binding'
import { describeErrorType, describeType } from '../errors/describe'
import type { Clock } from '../runtime/clock'
import type { CredentialProviders } from './nodes'
import { parseTls } from './tls'

/** The results of a node's credential providers. An entry is undefined if its provider is missing or has failed. */
export type Credentials = [
  password: string | undefined,
  tls: binding.TlsConfig | undefined,
  sentinelPassword: string | undefined,
]

export interface CredentialsFailure {
  /** Whether the `tls` function failed, as opposed to a password function. */
  isTls: boolean
  reason: string
}

/**
 * Calls the functions that the user has configured for the passwords and the TLS options of the node `name`. It never
 * rejects, and reports the first function that failed as `failure`.
 */
export async function requestCredentials(
  { password, tls, sentinelPassword }: CredentialProviders,
  name: string,
): Promise<{ credentials: Credentials; failure: CredentialsFailure | undefined }> {
  let failure: CredentialsFailure | undefined

  async function request<T>(
    option: keyof CredentialProviders,
    provider: (() => unknown) | undefined,
    parse: (value: unknown) => T,
  ): Promise<T | undefined> {
    if (provider === undefined) return undefined

    try {
      return parse(await callProvider(provider))
    } catch (error) {
      const reason = `the ${option} function of ${name} failed: ${(error as Error).message}`
      failure ??= { isTls: option === 'tls', reason }
      return undefined
    }
  }

  const credentials = await Promise.all([
    request('password', password, validatePassword),
    request('tls', tls, (value) => parseTls('tls', value)),
    request('sentinelPassword', sentinelPassword, validatePassword),
  ])
  return { credentials, failure }
}

/** For how long the partitions that connect at about the same time share one call of a provider. */
const SHARING_PERIOD_MS = 1000

/**
 * Returns a function that creates the providers of one partition, so that the user's functions are not called for each
 * partition at once. No partition gets the same result twice, since it may be asking again because that has failed.
 */
export function shareProviders(providers: CredentialProviders, clock: Clock): () => CredentialProviders {
  const shared = Object.entries(providers).map(([name, provider]) => ({
    name,
    request: provider && shareProvider(provider, clock),
  }))

  return () => {
    const partition = Symbol('partition')
    return Object.fromEntries(shared.map(({ name, request }) => [name, request && (() => request(partition))]))
  }
}

function shareProvider(provider: () => unknown, clock: Clock): (partition: symbol) => Promise<unknown> {
  let latest: { result: Promise<unknown>; served: Set<symbol>; cancelExpiry: () => void } | undefined
  const call = async () => provider()
  const forget = () => {
    latest = undefined
  }

  return (partition) => {
    if (latest === undefined || latest.served.has(partition)) {
      latest?.cancelExpiry()
      const cancelExpiry = clock.after(SHARING_PERIOD_MS, forget, { unref: true })
      latest = { result: call(), served: new Set(), cancelExpiry }
    }

    latest.served.add(partition)
    return latest.result
  }
}

/**
 * Replaces a provider's error with one that names only its type. The original message might contain the secret, as the
 * errors of `JSON.parse` do.
 */
async function callProvider(provider: () => unknown): Promise<unknown> {
  try {
    return await provider()
  } catch (error) {
    throw new Error(describeErrorType(error))
  }
}

function validatePassword(value: unknown): string {
  if (typeof value === 'string' && value !== '') return value

  const actual = value === '' ? 'an empty string' : describeType(value)
  throw new TypeError(`it must return a non-empty string; got ${actual}`)
}
