// Handles the reports that the engine sends on its own initiative, rather than in response to a call: a node has
// changed its state, there is a warning, a new connection needs the node's password or certificates, or the native code
// has panicked.

import type * as binding from '../../src/binding/binding'
import { describeErrorType, describeType } from '../errors/describe'
import { panicError } from '../errors/messages'
import { NO_VOTES } from '../errors/votes'
import { channels, publishNode } from '../events/diagnostics'
import type { Emitter } from '../events/emitter'
import { IS_RELEASED, internals, type Lock } from '../lock/lock'
import type { CredentialProviders } from '../options/nodes'
import { parseTls } from '../options/tls'
import { warnInternal } from '../runtime/warnings'
import type { NodeMessage, VoteCode } from '../types'
import type { Client } from './client'
import { Completion } from './completion'

/** The shapes that the addon's loosely typed `ReportDetail` can take. src/binding/detail.rs creates them. */
type Report =
  | { type: 'warning'; node: number; code: 'NODE' | 'EVICTION'; message: string }
  | { type: 'broken'; node: number; message: string }
  | { type: 'credentials'; node: number }
  | StateReport

interface StateReport {
  type: NodeMessage['state']
  node: number
  /** Absent if the node is up. */
  failure?: binding.NodeFailure
}

type NodeError = Error & { code: VoteCode }

/**
 * Returns a function that takes all of the client's waiting reports from the addon. They are handled after the current
 * batch of completions, because handling them runs user code.
 */
export function createReportReader(client: Client): () => void {
  const { nativeClient, completionQueue } = client
  const handleReport = createReportHandler(client)

  return () => {
    for (;;) {
      const report = nativeClient.takeReport() as Report | null
      if (report === null) return
      completionQueue.afterBatch(() => handleReport(report))
    }
  }
}

function createReportHandler(client: Client): (report: Report) => void {
  const { settings, emitter, nativeClient } = client
  const warnIfNoServer = createNoServerWarning(emitter)

  return (report) => {
    const name = settings.names[report.node] as string

    switch (report.type) {
      case 'warning':
        emitter.warn(report.code, `${name}: ${report.message}`)
        break
      case 'broken':
        handlePanic(client, report.message)
        break
      case 'credentials':
        supplyCredentials(
          nativeClient,
          settings.credentialProviders[report.node] as CredentialProviders,
          report.node,
          name,
        )
        break
      default:
        warnIfNoServer(name, report.failure)
        emitNodeState(client, name, report.type, report.failure && createNodeError(report.failure))
    }
  }
}

// -- Node states

function createNodeError({ code, message }: binding.NodeFailure): NodeError {
  return Object.assign(new Error(message), { code: code as VoteCode })
}

function emitNodeState(client: Client, node: string, state: StateReport['type'], error: NodeError | undefined): void {
  if (channels.node.hasSubscribers) publishNode(client.redlock, node, state, error)

  // A node with an error is never up.
  if (error === undefined) client.emitter.emit('nodeUp', { node })
  else client.emitter.emit('nodeDown', { node, state: state as Exclude<typeof state, 'up'>, error })
}

/**
 * If the very first connection to a node on this machine is refused or never accepted, a new user probably has no
 * server running yet. The returned function, which must see every state change, then warns once and explains how to
 * start one.
 */
function createNoServerWarning(emitter: Emitter): (node: string, failure: binding.NodeFailure | undefined) => void {
  const seenNodes = new Set<string>()
  let hasWarned = false

  return (node, failure) => {
    const isFirstReport = !seenNodes.has(node)
    seenNodes.add(node)
    if (hasWarned || !isFirstReport || failure === undefined) return

    const warning = formatNoServerWarning(node, failure)
    if (warning === undefined) return

    hasWarned = true
    emitter.warn('NO_SERVER', warning)
  }
}

/** Returns undefined unless the failure suggests that no server is running on this machine. */
export function formatNoServerWarning(node: string, failure: binding.NodeFailure): string | undefined {
  const { symptom, origin, loopbackPort: port } = failure
  if (port === undefined || origin !== 'server') return undefined

  if (symptom === 'refused') return `${node} refused the connection. ${formatStartHint(port)}`
  // Windows takes just over two seconds to refuse a connection, so the default `connectTimeout` expires first.
  if (symptom === 'notAccepted') return `${node} did not accept the connection in time. ${formatStartHint(port)}`
  return undefined
}

function formatStartHint(port: number): string {
  return (
    `To start a server there, run \`docker run -d -p 127.0.0.1:${port}:6379 redis\`, ` +
    `or without Docker \`redis-server --port ${port}\`, ` +
    'which `brew install redis` (macOS) and `sudo apt install redis-server` (Debian, Ubuntu) install'
  )
}

// -- Credentials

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
 * If a provider throws or returns an invalid value, the engine marks the node as down, with that as the reason.
 *
 * A pending provider keeps this function's arguments alive. They must not include the `Client`, or a Redlock that the
 * user has dropped could not be garbage-collected.
 */
async function supplyCredentials(
  nativeClient: Client['nativeClient'],
  providers: CredentialProviders,
  node: number,
  name: string,
): Promise<void> {
  const { credentials, failure } = await requestCredentials(providers, name)

  try {
    if (failure === undefined) nativeClient.provideCredentials(node, ...credentials)
    else nativeClient.failCredentials(node, failure.isTls, failure.reason)
  } catch (error) {
    warnInternal('credentials could not be passed on', error)
  }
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

// -- Panics

/**
 * After a panic, the engine sends no more completions, so this ends all locks and rejects all calls in its place. It
 * runs user code, namely the listeners of the locks' signals and of the `lost` event.
 */
function handlePanic(client: Client, message: string): void {
  const lostLocks: Lock[] = []
  for (const lock of client.locks.splice(0)) {
    if (lock === undefined) continue

    if (!lock[IS_RELEASED] && internals.lose(lock, 'broken', NO_VOTES)) lostLocks.push(lock)
    lock.release()
    internals.released(lock, Completion.UNKNOWN)
  }

  client.rejectCalls(panicError)
  client.calls = []
  client.heldCount = 0
  client.route.pending = 0
  if (client.onProgress !== null) client.onProgress()

  const hint = 'Its locks are lost. Create a new Redlock, and report this with what stderr says of the panic'
  client.emitter.warn('INTERNAL', `native code has panicked, which ends this Redlock: ${message}. ${hint}`)
  for (const lock of lostLocks) client.reportLoss(lock, 'broken')
}
