// The votes of the nodes, which explain why a call failed or a lock was lost. This file decodes the addon's votes into
// the public `Vote`s that errors carry, counts them, and formats them for messages.

import type { HolderDetail, VoteDetail } from '../../src/binding/binding'
import { parseLockValue, REVOKED_ID } from '../storage/lock-value'
import type { Vote, VoteCode } from '../types'
import { formatFault } from './faults'

/** Who holds a key, as a vote names them. */
export type Holder = Pick<Vote, 'heldBy' | 'key' | 'shared' | 'inTransit'> & { readonly holder: string }

export const NO_VOTES: readonly Vote[] = Object.freeze([])

/** Indexed by `VoteDetail.vote`. */
const VOTE_KINDS: readonly Vote['vote'][] = ['granted', 'refused', 'faulted', 'pending']

/** An id begins with its timestamp, so its end is the distinctive part. This much is enough to search logs for it. */
const SHOWN_ID_CHARS = 8

// -- Decoding

/**
 * Converts the addon's votes to public ones. A value that quorlock has not written is left out, since it may be
 * confidential.
 *
 * @param names the names of the nodes
 * @param isInMemory see `parseLockValue`
 */
export function decodeVotes(
  details: readonly VoteDetail[],
  names: readonly string[],
  isInMemory = false,
): readonly Vote[] {
  return Object.freeze(details.map((detail) => decodeVote(detail, names, isInMemory)))
}

export function decodeHolder(detail: HolderDetail | undefined, isInMemory: boolean): Holder | undefined {
  const fields = detail && decodeHolderFields(detail, isInMemory)
  return fields?.holder === undefined ? undefined : { ...fields, holder: fields.holder }
}

type Writable<T> = { -readonly [Field in keyof T]: T[Field] }

function decodeVote(detail: VoteDetail, names: readonly string[], isInMemory: boolean): Vote {
  const { code, message, remaining } = detail

  // The casts rely on the addon, which reports only valid indexes and known codes.
  const vote: Writable<Vote> = { node: names[detail.node] as string, vote: VOTE_KINDS[detail.vote] as Vote['vote'] }
  if (code != null) vote.code = code as VoteCode
  if (message != null) vote.message = message
  Object.assign(vote, decodeHolderFields(detail, isInMemory))
  if (remaining != null) vote.remaining = remaining

  return Object.freeze(vote)
}

function decodeHolderFields(detail: Pick<VoteDetail, 'holder' | 'key'>, isInMemory: boolean): Partial<Holder> {
  const value = parseLockValue(detail.holder, isInMemory)

  const holder: Writable<Partial<Holder>> = {}
  if (detail.key != null) holder.key = detail.key
  if (value !== null) holder.holder = value.id
  if (value?.heldBy !== undefined) holder.heldBy = value.heldBy
  if (value !== null) holder.shared = value.shared ?? false
  if (value?.inTransit) holder.inTransit = true
  return holder
}

// -- Counting

/** Counts the votes of one kind, or only those among them that have the given code. */
export function countVotes(votes: readonly Vote[], kind: Vote['vote'], code?: VoteCode): number {
  return votes.filter((vote) => vote.vote === kind && (code === undefined || vote.code === code)).length
}

/**
 * Counts the nodes that are no reason to fall back. That includes a server whose cluster is down, because it keeps its
 * locks while another shard fails over, and a fallback would give them second holders.
 */
export function countLiveNodes(votes: readonly Vote[]): number {
  return votes.filter(({ vote, code }) => vote !== 'faulted' || code === 'CLUSTERDOWN').length
}

/** Whether an operator has force-released the lock. An id that a process wrote would have its name beside it. */
export function isRevoked({ holder, heldBy }: Partial<Holder>): boolean {
  return holder === REVOKED_ID && heldBy === undefined
}

// -- Formatting

/**
 * For example: `redis-1 refused, held by orders@pod-7f9c:17 for another 1840 ms; redis-2 granted; redis-3 failed:
 * CONNECT connection refused`.
 *
 * @param mentioned a holder whom the message has named already, and whom the list need not repeat
 */
export function formatVotes(votes: readonly Vote[], mentioned?: Holder): string {
  return votes.map((vote) => formatVote(vote, mentioned?.heldBy)).join('; ')
}

function formatVote(vote: Vote, mentionedHeldBy: string | undefined): string {
  const { node, holder, heldBy, remaining } = vote
  const fault = formatFault(vote)
  const verb = vote.vote === 'faulted' ? 'failed' : vote.vote
  const summary = `${node} ${verb}${fault && `: ${fault}`}`

  const hasHolder = holder !== undefined && !isRevoked(vote) && !vote.inTransit
  const showsHolder = hasHolder && (heldBy === undefined || heldBy !== mentionedHeldBy)
  const byHolder = showsHolder ? ` by ${heldBy ?? holder.slice(-SHOWN_ID_CHARS)}` : ''
  const forTime = remaining === undefined ? '' : ` for another ${Math.ceil(remaining)} ms`
  if (byHolder === '' && forTime === '') return summary

  return `${summary}, ${formatMode(vote)}${byHolder}${forTime}`
}

/** What each code means, in words that reveal nothing about the node. */
const CAUSES: Record<VoteCode, string> = {
  TIMEOUT: 'no reply in time',
  CONNECT: 'connection refused or lost',
  TLS: 'no trusted TLS connection',
  AUTH: 'authentication failed, for example because of a wrong password',
  NOPERM: 'permission denied',
  OOM: 'out of memory',
  READONLY: 'writes are not accepted',
  LOADING: 'still starting or busy',
  CLUSTERDOWN: 'the cluster is down',
  DUPLICATE: 'the same server is listed twice',
  NOT_MASTER: 'connected to a replica',
  QUARANTINED: 'restarted or replaced recently',
  OUTDATED: 'a newer version of quorlock is in use',
  NOT_A_LOCK: 'the key holds other data',
  GONE: 'the key is gone',
  PROTOCOL: 'unexpected reply',
}

/** Why nodes could not vote, for a `message`: ` (OOM out of memory; TIMEOUT no reply in time)`. Empty if all could. */
export function formatCauses(votes: readonly Vote[]): string {
  const codes = new Set(votes.flatMap(({ vote, code }) => (vote === 'faulted' && code !== undefined ? [code] : [])))
  const causes = [...codes].map((code) => `${code} ${CAUSES[code]}`)
  return causes.length === 0 ? '' : ` (${causes.join('; ')})`
}

export function formatMode(vote: Partial<Holder> | undefined): 'shared' | 'held' | 'in transit' {
  if (vote?.inTransit) return 'in transit'
  return vote?.shared ? 'shared' : 'held'
}
