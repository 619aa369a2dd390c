// Turns the plain values that the addon reports into what users see: the errors of failed calls, the results of
// `inspectLock()`, and `stats()`.

import type * as binding from '../../src/binding/binding'
import { LossCode, RecordKind, ReleaseCode } from '../../src/binding/binding'
import { type LockError, markHolder, markUnprovenOutage } from '../errors/classes'
import { setFault } from '../errors/faults'
import {
  closedError,
  connectTimeoutError,
  contendedError,
  noQuorumVotedError,
  notInTimeError,
  ticketLostError,
  unavailableError,
  undecidedError,
} from '../errors/messages'
import { countLiveNodes, countVotes, decodeHolder, decodeVotes } from '../errors/votes'
import type { ReleaseOutcome } from '../lock/lease'
import type { Settings } from '../options/settings'
import { warnInternal } from '../runtime/warnings'
import { parseLockValue } from '../storage/lock-value'
import type { Inspection, LockKey, LostReason, NodeStats, Stats } from '../types'
import type { Call } from './call'

/** The kinds of completion with which a call fails. */
export type FailureKind =
  | RecordKind.Contended
  | RecordKind.Unavailable
  | RecordKind.TimedOut
  | RecordKind.Undecided
  | RecordKind.Cancelled
  | RecordKind.ConnectFailed

/** The kinds of completion with which `connect` and `inspect` succeed. */
export type QueryResultKind = RecordKind.Connected | RecordKind.Inspected

export const OUTCOMES_BY_CODE: Record<ReleaseCode, ReleaseOutcome> = {
  [ReleaseCode.Released]: 'released',
  [ReleaseCode.Expired]: 'expired',
  [ReleaseCode.Unknown]: 'unknown',
  [ReleaseCode.HeldForTtl]: 'heldForTtl',
  [ReleaseCode.Transferred]: 'transferred',
}

export const REASONS_BY_CODE: Record<LossCode, LostReason> = {
  [LossCode.Expired]: 'expired',
  [LossCode.Gone]: 'gone',
  [LossCode.MaxHold]: 'maxHold',
  [LossCode.Stalled]: 'stalled',
  [LossCode.Revoked]: 'revoked',
}

/** What the client knows beyond the addon's report. */
interface ClientView {
  readonly settings: Settings
  readonly names: readonly string[]
  readonly hasQuorum: boolean
  readonly isInMemory: boolean
  findSlot(key: LockKey, id?: string, shared?: boolean): number | undefined
}

/** Stands in for the details of a completion that has none, or whose details cannot be read. */
export const NO_DETAIL: binding.CallDetail = {
  attempts: 0,
  hasYoungVoters: false,
  foreign: false,
  connecting: false,
  votes: [],
  inspections: [],
}

/**
 * Fetches the details that do not fit into a completion, such as the votes. This also frees the slot of a failed call
 * or an inspection, so it must be called even if the call was abandoned.
 *
 * It never throws, so that the call still fails with its own error if the details cannot be read.
 *
 * @param isRefusal whether the call is a try-lock that was refused, which has no use for the votes
 */
export function takeDetail(nativeClient: binding.NativeClient, slot: number, isRefusal = false): binding.CallDetail {
  try {
    return (isRefusal ? nativeClient.takeRefusal(slot) : nativeClient.takeDetail(slot)) ?? NO_DETAIL
  } catch (error) {
    warnInternal('the details of an answer could not be read', error)
    return NO_DETAIL
  }
}

/** Creates the error with which a failed call rejects. */
export function decodeFailure(
  client: ClientView,
  call: Call,
  kind: FailureKind,
  detail: binding.CallDetail,
): LockError {
  const error = createError(client, call, kind, removePrefix(detail, call.request?.primaryPrefix))
  return markHolder(error, decodeHolder(detail.holder, client.isInMemory)?.holder)
}

/** Errors name the keys as the user gave them. */
function removePrefix(detail: binding.CallDetail, prefix: string | undefined): binding.CallDetail {
  if (prefix === undefined) return detail

  const withOwnKey = <T extends { key?: string }>(part: T): T => ({ ...part, key: part.key?.slice(prefix.length) })
  return { ...detail, votes: detail.votes.map(withOwnKey), ...(detail.holder && { holder: withOwnKey(detail.holder) }) }
}

function createError(client: ClientView, call: Call, kind: FailureKind, detail: binding.CallDetail): LockError {
  if (kind === RecordKind.Cancelled) return closedError('lock', call.key)

  const { names } = client
  const { native } = client.settings
  const { attempts, waitCause, hasYoungVoters, foreign, idTime } = detail
  const retryAfter = detail.retryAfter == null ? undefined : Math.ceil(detail.retryAfter)
  const votes = decodeVotes(detail.votes, names, client.isInMemory)
  const failure = { attempts, retryAfter, waitCause, hasYoungVoters, foreign, votes }

  if (kind === RecordKind.ConnectFailed) return connectTimeoutError(call.ttl, failure, names.length, native.quorum)

  // The remaining kinds belong to calls for a lock, which have a key.
  const key = call.key as LockKey

  if (kind === RecordKind.Unavailable) {
    const error = unavailableError(key, failure, names.length, native.quorum)
    const isClusterDown = countVotes(votes, 'faulted', 'CLUSTERDOWN') > 0 && countLiveNodes(votes) >= native.quorum
    // Nodes that still grant locks have only denied this call's key, which other processes may be allowed.
    const isKeyDenied = countVotes(votes, 'faulted', 'NOPERM') > 0 && client.hasQuorum
    return detail.connecting || isClusterDown || isKeyDenied ? markUnprovenOutage(error) : error
  }

  const behind = detail.blocker
  const waited = client.settings.clock.now() - call.startedAt
  if (kind === RecordKind.TimedOut) {
    return behind === 'failing waiter' ? noQuorumVotedError(key, failure, waited) : notInTimeError(key, failure)
  }

  const hasTicket = call.request?.holdOptions.ticket !== undefined
  if (kind === RecordKind.Undecided && (hasTicket || !foreign)) return undecidedError(key, failure, hasTicket)
  if (hasTicket) return ticketLostError(key, failure)

  const holder = decodeHolder(detail.holder, client.isInMemory)
  const keys = call.request?.keys ?? key
  const isOwn = client.findSlot(keys, holder?.shared ? undefined : holder?.holder, holder?.shared) !== undefined

  const contention = { ...failure, behind, holder, isOwn, idTime, waited }
  return contendedError(key, contention, names.length, native.nodes[0]?.memory, call.request?.holdOptions)
}

export function decodeInspections(
  details: binding.InspectionDetail[],
  { names, isInMemory }: ClientView,
): Inspection[] {
  return details.map(({ node, held, value, remaining, notALock, failure }) => {
    const inspection: Inspection = { node: names[node] as string, isHeld: held, shared: false }
    Object.assign(inspection, parseLockValue(value, isInMemory))
    if (remaining != null) inspection.remaining = remaining
    if (notALock != null) inspection.error = `NOT_A_LOCK ${notALock}`
    if (failure != null) setFault(inspection, failure)
    return inspection
  })
}

export function decodeStats(detail: binding.StatsDetail, { names, settings }: ClientView): Stats {
  const stats: Stats = {
    held: detail.held,
    waiting: detail.waiting,
    acquired: detail.acquired,
    contended: detail.contended,
    timedOut: detail.timedOut,
    aborted: detail.aborted,
    lost: detail.lost,
    extended: detail.extended,
    renewedLate: detail.renewedLate,
    released: detail.released,
    degraded: false,
    quorum: settings.native.quorum,
    hasQuorum: detail.hasQuorum,
    nodes: detail.nodes.map((node, index) => decodeNodeStats(node, names[index] as string)),
    otherNodes: detail.otherNodes,
  }
  if (detail.oldest != null) stats.oldestHeldFor = detail.oldest
  return stats
}

function decodeNodeStats({ state, code, message, p50, p99 }: binding.NodeDetail, name: string): NodeStats {
  const stats: NodeStats = { name, state: state as NodeStats['state'], rtt: { p50, p99 } }
  if (code != null && message != null) setFault(stats, { code, message })
  return stats
}

/** Returns what `stats()` reports after `close()`. The counters keep their last values. */
export function toClosedStats(stats: Stats): Stats {
  return {
    ...stats,
    held: 0,
    waiting: 0,
    hasQuorum: false,
    nodes: stats.nodes.map(({ name, rtt }) => ({ name, state: 'closed', rtt })),
  }
}
