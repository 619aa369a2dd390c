// The first step of `quorlock doctor`: collects facts about a node, by querying the server and by trying a lock on it.

import type { NodeFailure, ServerWarning } from '../../../src/binding/binding'
import {
  getFailure,
  getFailureMessage,
  type InfoFields,
  isInCluster,
  parseInfoFields,
  parseTimeReply,
  send,
} from '../../admin/connection'
import type { MembershipNode } from '../membership'
import { type ConnectedProcesses, parseConnectedProcesses } from '../processes'
import { type DeniedCommand, findDeniedCommands } from './permissions'

const INFO_SECTIONS = ['server', 'memory']

/** How many more connections we open to find out whether the address is a load balancer in front of several servers. */
const EXTRA_CONNECTIONS = 3

const SEVERAL_SERVERS_MESSAGE =
  'leads to several servers. Processes that reach different ones can hold one lock at once. Give each server its ' +
  'own address.'

/**
 * A node with the facts that `examineNode` has collected about it.
 *
 * Every fact is optional, because a node can fail at any point of the examination, and because proxies and ACLs reject
 * some of our commands. If `error` is undefined afterwards, the node has at least `info`.
 */
export interface ExaminedNode extends MembershipNode {
  /** Empty if the server rejects `INFO`. */
  info?: InfoFields
  isInCluster?: boolean
  rttMs?: number
  /** How far the server's clock is ahead of ours. Negative if it is behind. */
  clockOffsetMs?: number | undefined
  processes?: ConnectedProcesses | undefined
  /** The warnings that came up during the examination. */
  warnings?: string[]
  /** What a client warns of when it connects. */
  clientWarnings?: ServerWarning[]
  /** Why a lock could not be acquired, extended or released. */
  lockError?: NodeFailure | undefined
  /** The commands that this user may not run, although a plain lock on a free key works. */
  deniedCommands?: DeniedCommand[]
  /** Why waiters would get no notifications, and would have to poll. */
  notifyError?: NodeFailure | undefined
  /** Why a lock with a fencing token could not be acquired. */
  fencingError?: NodeFailure | undefined
}

/** The state of a node that we could not use. */
export type ErrorState = 'unknown' | 'refusing' | 'silent' | 'down'

/**
 * Adds the facts to `node`. Whether the node grants locks is decided by the same code that clients run. What the server
 * says about itself only adds details and warnings.
 *
 * @param prefixes those of the node's place. Each gets a test lock, because a shard may refuse a single slot.
 */
export async function examineNode(node: ExaminedNode, prefixes: string[]): Promise<void> {
  if (node.admin === undefined) return
  await queryServer(node)

  try {
    for (const prefix of prefixes) {
      const { refusal, polling, fencing, warnings } = await node.check(prefix)
      node.clientWarnings = warnings
      node.lockError = refusal
      node.notifyError ??= polling
      node.fencingError ??= fencing
      if (refusal !== undefined) break
      if (!node.deniedCommands?.length) node.deniedCommands = await findDeniedCommands(node, prefix)
    }

    // The queries failed although a client can use the node. A proxy may have closed the connection because of a
    // command that only doctor sends.
    if (node.error !== undefined) {
      node.warnings = [`grants locks, but some diagnostic commands failed, so checks were skipped: ${node.error}`]
      node.error = undefined
      node.failure = undefined
      node.info ??= {}
    }
  } catch (error) {
    const failure = getFailure(error)
    if (node.info !== undefined && failure !== undefined && !isConnectionFailure(failure)) {
      node.lockError = failure
    } else {
      node.error = getFailureMessage(error)
      node.failure = failure
    }
  }
}

/** NaN if the server does not report its uptime. */
export function getUptimeMs({ info }: ExaminedNode): number {
  return Number(info?.uptime_in_seconds) * 1000
}

function isConnectionFailure({ code }: NodeFailure): boolean {
  return code === 'CONNECT' || code === 'TIMEOUT'
}

/** Derives a node's state from its failure. Only a node that accepts no connection at all counts as down. */
export function classifyFailure(failure: NodeFailure | undefined): ErrorState {
  if (failure === undefined || !isConnectionFailure(failure)) return 'refusing'

  switch (failure.symptom) {
    // If the host name does not resolve, we know nothing about the server. Services that are connected keep using it.
    case 'unresolved':
      return 'unknown'
    case 'closed':
    case 'notAllowed':
    case 'tooManyClients':
      return 'refusing'
    case 'silent':
      return 'silent'
    default:
      return 'down'
  }
}

/** Adds what the server says about itself to `node`. */
async function queryServer(node: ExaminedNode): Promise<void> {
  try {
    const sentAt = performance.now()
    const [time] = await send(node, ['TIME'])
    const repliedAt = performance.now()
    // Assume that the server read its clock halfway through the round trip.
    const localTimeMs = Date.now() - (repliedAt - sentAt) / 2

    const [clients, ...sections] = await send(
      node,
      ['CLIENT', 'LIST'],
      ...INFO_SECTIONS.map((section) => ['INFO', section]),
    )
    node.rttMs = Math.min(repliedAt - sentAt, performance.now() - repliedAt)

    const serverTimeMs = parseTimeReply(time)
    if (serverTimeMs !== undefined) node.clockOffsetMs = serverTimeMs - localTimeMs
    node.info = Object.fromEntries(sections.flatMap((section) => Object.entries(parseInfoFields(section))))
    node.processes = parseConnectedProcesses(clients)
    node.isInCluster = await isInCluster(node)

    const probes = await Promise.all(Array.from({ length: EXTRA_CONNECTIONS }, () => reachesOtherServer(node)))
    // A restart would also explain another run_id. But if the first connection still works, both servers are up.
    await send(node, ['TIME'])
    if (probes.includes(true)) node.warnings = [SEVERAL_SERVERS_MESSAGE]
  } catch (error) {
    node.error = getFailureMessage(error)
    node.failure = getFailure(error)
    node.admin = undefined
  }
}

/** Whether a new connection to the node's address leads to a different server than the first one did. */
async function reachesOtherServer(node: ExaminedNode): Promise<boolean> {
  try {
    const [section] = await send({ admin: await node.connect() }, ['INFO', 'server'])

    const firstRunId = node.info?.run_id
    const runId = parseInfoFields(section).run_id
    return runId !== undefined && firstRunId !== undefined && runId !== firstRunId
  } catch {
    return false
  }
}
