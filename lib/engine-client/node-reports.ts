// Handles the reports that the engine sends on its own initiative, rather than in response to a call: a node has
// changed its state, there is a warning, a new connection needs the node's password or certificates, or the native code
// has panicked.

import type * as binding from '../../src/binding/binding'
import { channels, publishNode } from '../events/diagnostics'
import type { Emitter } from '../events/emitter'
import type { NodeMessage } from '../events/types'
import { requestCredentials } from '../options/credentials'
import type { CredentialProviders } from '../options/nodes'
import type { Settings } from '../options/settings'
import { warnInternal } from '../runtime/warnings'
import type { VoteCode } from '../types'

/** The shapes that the addon's loosely typed `ReportDetail` can take. src/binding/detail.rs creates them. */
export type Report =
  | WarningReport
  | { type: 'moved'; node: number; shard: string }
  | { type: 'broken'; node: number; message: string }
  | { type: 'credentials'; node: number }
  | StateReport

interface WarningReport {
  type: 'warning'
  node: number
  code: 'NODE' | 'EVICTION'
  topic: number
  message: string
}

interface StateReport {
  type: NodeMessage['state']
  node: number
  /** Absent if the node is up. */
  failure?: binding.NodeFailure
}

export interface NodeStatus {
  node: string
  state: StateReport['type']
  failure: StateReport['failure']
}

/** Receives what a client learns about its nodes. */
export interface NodeListener {
  onStatus(status: NodeStatus): void
  onWarning(node: string, warning: WarningReport): void
  /** The client's partition is now on the server with this address. */
  onMove?(node: string): void
}

type NodeError = Error & { code: VoteCode }

/** The reports that concern the client itself. */
interface ClientListener {
  onStateChange(): void
  onPanic(message: string): void
}

/** Returns the function that handles each report of one native client. It runs user code. */
export function createReportHandler(
  settings: Settings,
  nativeClient: binding.NativeClient,
  listener: NodeListener,
  client: ClientListener,
): (report: Report) => void {
  // Unlike `client.names`, these are the names that the nodes had at the time of the report.
  const names = [...settings.names]

  return (report) => {
    const name = names[report.node] as string

    switch (report.type) {
      case 'warning':
        listener.onWarning(name, report)
        break
      case 'moved':
        names[report.node] = report.shard
        listener.onMove?.(report.shard)
        break
      case 'broken':
        client.onPanic(report.message)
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
        client.onStateChange()
        listener.onStatus({ node: name, state: report.type, failure: report.failure })
    }
  }
}

// -- Node states

function createNodeError({ code, message }: binding.NodeFailure): NodeError {
  return Object.assign(new Error(message), { code: code as VoteCode })
}

/** Tells the user about the nodes, through events, the diagnostics channel and warnings. */
export class NodeAnnouncer implements NodeListener {
  readonly #emitter: Emitter
  readonly #warnIfNoServer: ReturnType<typeof createNoServerWarning>

  constructor(emitter: Emitter) {
    this.#emitter = emitter
    this.#warnIfNoServer = createNoServerWarning(emitter)
  }

  onStatus({ node, state, failure }: NodeStatus): void {
    this.#warnIfNoServer(node, failure)

    const error = failure && createNodeError(failure)
    if (channels.node.hasSubscribers) publishNode(this.#emitter.subject, { node, state, error })

    // A node with an error is never up.
    if (error === undefined) this.#emitter.emit('nodeUp', { node })
    else this.#emitter.emit('nodeDown', { node, state: state as Exclude<typeof state, 'up'>, error })
  }

  onWarning(node: string, { code, message }: WarningReport): void {
    this.#emitter.warn(code, `${node}: ${message}`)
  }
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
  const { symptom, loopbackPort: port } = failure
  if (port === undefined) return undefined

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

/**
 * If a provider throws or returns an invalid value, the engine marks the node as down, with that as the reason.
 *
 * A pending provider keeps this function's arguments alive. They must not include the `Client`, or a Redlock that the
 * user has dropped could not be garbage-collected.
 */
async function supplyCredentials(
  nativeClient: binding.NativeClient,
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
