// Creates the errors about locks, with their messages. The addon creates none of them: it reports plain values, such as
// the nodes' votes, and this file puts them into words. The classes are in `classes.ts`, and the errors about invalid
// arguments in `arguments.ts`.
//
// Each error has two texts. Its `detail` says first what went wrong, then what to do about it, and ends with the votes.
// It names a cause only if the cause is known, and gives advice only if it fits every call that can get the error. Users
// search their logs for the prefixes `could not lock "key": ` and `lost the lock "key"`, so those have to stay as they
// are.
//
// Many frameworks send an error's `message` to their clients. It therefore consists of our own words alone, and never
// contains a key, the name of a process or a node, or what a server has said.

import type { CallDetail } from '../../src/binding/binding'
import { getErrorMessage } from '../runtime/warnings'
import { computeHeldFor } from '../storage/lock-value'
import type { LockKey, LostReason, Vote, VoteCode } from '../types'
import { type ArgError, invalidArgRedacted } from './arguments'
import {
  getHolderId,
  LockContendedError,
  type LockError,
  LockLostError,
  markHolder,
  markUnprovenOutage,
  QuorumUnavailableError,
  RedlockClosedError,
} from './classes'
import { quote } from './describe'
import { withDetail } from './detail'
import { type Fault, formatFault } from './faults'
import { countVotes, formatCauses, formatMode, formatVotes, type Holder, isRevoked } from './votes'

const MAX_SHOWN_KEYS = 3

/** A shorter wait is not worth mentioning in a message. */
const MIN_SHOWN_WAIT_MS = 50

const PANIC_HINT = 'Create a new one, and report the warning that describes the bug'

/** Explains why a call has failed although a quorum may have voted for it. */
const YOUNG_VOTERS_HINT = '. While quarantined nodes vote, a lock needs more than a quorum'

const WAIT_HINTS = {
  ttl: '. While nodes are quarantined, a lock with a shorter ttl is granted sooner',
  maxTtl: '. A smaller maxTtl shortens the quarantine',
}

/** The two texts of an error. */
export interface Wording {
  message: string
  detail: string
}

/** What is known about any call that the nodes did not grant. */
export interface FailureDetails {
  attempts: number
  /** See `LockError.retryAfter`. */
  retryAfter?: number | undefined
  /** The setting that would shorten `retryAfter`. */
  waitCause?: CallDetail['waitCause']
  /** Whether quarantined nodes have voted in the last attempt. */
  hasYoungVoters?: boolean | undefined
  votes: readonly Vote[]
}

// -- Contention

export interface ContentionDetails extends FailureDetails {
  /** Whether a key of the call holds data that is not a lock. */
  foreign?: boolean | undefined
  /** How long the call has waited, in milliseconds. */
  waited?: number | undefined
  /** Set if the call gave up behind another call of this process, without asking the nodes. */
  behind?: CallDetail['blocker']
  /** The lock that was in the call's way. */
  holder?: Holder | undefined
  /**
   * Whether the holder is a lock of the caller's own client. The holder's name cannot prove that, because a container
   * keeps its host name and process id when it restarts.
   */
  isOwn?: boolean | undefined
  /** The current time by the servers' clocks, if it is known. See `computeHeldFor`. */
  idTime?: number | null | undefined
}

/** The options of a call that decide who can block it. */
interface LockMode {
  limit?: number | undefined
  shared?: boolean | undefined
}

/** @param memoryName for in-memory nodes, the name after `'memory:'`, which is empty for plain `'memory'` */
export function contendedError(
  key: LockKey,
  details: ContentionDetails,
  nodeCount: number,
  memoryName?: string,
  { limit = 1, shared = false }: LockMode = {},
): LockContendedError {
  const { attempts, foreign, votes, waited, behind, isOwn, idTime, hasYoungVoters } = details
  const refusals = countVotes(votes, 'refused')
  const holder = limit > 1 || foreign ? undefined : details.holder
  const holdsData = foreign || (refusals > 0 && countVotes(votes, 'refused', 'NOT_A_LOCK') === refusals)

  let obstacle: Wording
  if (holdsData) obstacle = { message: 'it already holds other data', detail: formatForeignValue(votes) }
  else if (limit > 1) obstacle = { message: 'all permits are held', detail: `all ${limit} permits are held` }
  // Nodes also refuse a shared lock on a key that nobody holds, while an exclusive waiter is queued for it.
  else if (shared && holder === undefined && !votes.some(isExplainedRefusal))
    obstacle = say('a shared lock was refused')
  else obstacle = { message: formatUnnamedHolder(holder, isOwn), detail: formatHolder(holder, idTime, isOwn) }

  const onNodes = nodeCount === 1 ? '' : ` on ${refusals} of ${nodeCount} nodes`
  let problem: Wording
  if (refusals > 0) problem = { ...obstacle, detail: obstacle.detail + onNodes }
  else if (behind === 'holder') problem = obstacle
  else if (behind === 'writer') problem = say('new readers must queue behind a writer of this process')
  else if (behind === 'waiter') problem = say('earlier calls of this process were still waiting for it')
  else problem = say('the lock was not granted in time')

  let hint = holdsData ? FOREIGN_VALUE_HINT : getHolderHint(holder, isOwn, memoryName)
  if (limit > 1 && !holdsData) hint = PERMIT_HOLDERS_HINT[memoryName === undefined ? 'nodes' : 'memory']
  if (hasYoungVoters && refusals <= nodeCount / 2) hint = YOUNG_VOTERS_HINT + hint

  // The votes on a semaphore concern one permit that was chosen at random, whose holder is no more to blame than the others.
  const voteList = formatVoteList(limit > 1 ? votes.map(withoutHolder) : votes, holder)
  const explanation = `${problem.detail}${formatAttempts(attempts, waited)}${hint}${voteList}`
  const { message, detail } = couldNotLock(key, problem.message, explanation)
  return new LockContendedError(message, { detail, key, attempts, votes, foreign })
}

function withoutHolder({ holder, heldBy, remaining, ...vote }: Vote): Vote {
  return vote
}

function isExplainedRefusal({ vote, code, holder, remaining }: Vote): boolean {
  return vote === 'refused' && (code ?? holder ?? remaining) !== undefined
}

function formatForeignValue(votes: readonly Vote[]): string {
  const key = votes.find(({ code }) => code === 'NOT_A_LOCK')?.key
  return `${key === undefined ? 'the key' : formatKeys(key)} already holds other data`
}

function formatUnnamedHolder(vote: Holder | undefined, isOwn = false): string {
  if (vote === undefined) return `held by ${UNKNOWN_HOLDER}`
  if (isRevoked(vote)) return `it ${FORCE_RELEASED}`
  if (vote.inTransit) return IN_TRANSIT
  return `${formatMode(vote)} by ${isOwn ? 'another call of this process' : UNKNOWN_HOLDER}`
}

function formatHolder(vote: Holder | undefined, idTime: number | null | undefined, isOwn = false): string {
  if (vote === undefined) return `held by ${UNKNOWN_HOLDER}`

  const key = vote.key === undefined ? undefined : formatKeys(vote.key)
  if (isRevoked(vote)) return `${key ?? 'the lock'} ${FORCE_RELEASED}`

  const subject = key === undefined ? '' : `${key} is `
  if (vote.inTransit) return subject + IN_TRANSIT

  const heldForMs = computeHeldFor(vote.holder, vote.heldBy, idTime)
  const duration = heldForMs === undefined ? '' : ` for ${formatSeconds(heldForMs)}`
  return `${subject}${formatMode(vote)} by ${formatHolderName(vote, isOwn)}${duration}`
}

function formatHolderName({ heldBy, shared }: Holder, isOwn: boolean): string {
  // A vote names only one of the holders of a shared lock, which need not be the one in this process.
  if (!isOwn || shared) return heldBy ?? UNKNOWN_HOLDER
  return heldBy === undefined ? 'this process' : `${heldBy} (this process)`
}

const UNKNOWN_HOLDER = 'another caller'
const FORCE_RELEASED = 'was force-released by an operator, but has not expired yet'
const IN_TRANSIT = 'in transit to whoever has its ticket'

const FOREIGN_VALUE_HINT = '. Give the lock a key of its own'

const PERMIT_HOLDERS_HINT = {
  nodes: '. To see their holders and ages, pass the key to npx quorlock inspect',
  memory: '. heldLocks() shows their holders and ages',
}

/** Tests that each create their own Redlock on plain `'memory'` share their locks by mistake. */
const UNNAMED_MEMORY_HINT =
  ". All instances on 'memory' in this process share their locks. To isolate tests, use 'memory:<unique name>' or a TestRedlock"

function getHolderHint(holder: Holder | undefined, isOwn: boolean | undefined, memoryName: string | undefined): string {
  if (holder === undefined) return ''
  if (isOwn) return holder.shared ? '. This process is one of the holders' : ''

  return memoryName === '' ? UNNAMED_MEMORY_HINT : ''
}

/** A `DistributedLock` holds at most one lock at a time. */
export function alreadyAcquiredError(
  key: LockKey,
  state: 'is being acquired' | 'holds it already',
): LockContendedError {
  const problem = `this DistributedLock ${state === 'holds it already' ? 'already holds it' : 'is already acquiring it'}`
  const hint = "Give each caller its own, or use withLock(), because it cannot tell whose release() is the holder's"
  const { message, detail } = couldNotLock(key, problem, `${problem}. ${hint}`)
  return new LockContendedError(message, { detail, key, reentrant: true })
}

/** Replaces the error of a call that timed out while its own caller held the lock. */
export function selfDeadlockError({ key, attempts, votes }: LockError, explanation: string): LockContendedError {
  const cause = 'the call was made from within its own lock. Locks are not reentrant'
  const { message, detail } = couldNotLock(key ?? [], cause, explanation)
  return new LockContendedError(message, { detail, key, attempts, votes, reentrant: true })
}

// -- Unavailable nodes

export function unavailableError(
  key: LockKey,
  details: FailureDetails,
  nodeCount: number,
  quorum: number,
): QuorumUnavailableError {
  const { attempts, retryAfter, votes } = details
  const explanation = formatOutage(details, nodeCount, quorum, formatAttempts(attempts))
  const { message, detail } = couldNotLock(key, summarizeOutage(votes, nodeCount), explanation)
  return new QuorumUnavailableError(message, { detail, key, attempts, retryAfter, votes })
}

export function connectTimeoutError(
  timeoutMs: number,
  details: FailureDetails,
  nodeCount: number,
  quorum: number,
): QuorumUnavailableError {
  const { attempts, retryAfter, votes } = details
  const failure = `could not connect within ${timeoutMs} ms`
  const message = `${failure}: ${summarizeOutage(votes, nodeCount)}`
  const detail = `${failure}: ${formatOutage(details, nodeCount, quorum)}`
  return new QuorumUnavailableError(message, { detail, attempts, retryAfter, votes })
}

function summarizeOutage(votes: readonly Vote[], nodeCount: number): string {
  return `${nodeCount === 1 ? 'Redis is unavailable' : 'too few nodes are available'}${formatCauses(votes)}`
}

function formatOutage(details: FailureDetails, nodeCount: number, quorum: number, afterAttempts = ''): string {
  const { retryAfter, waitCause, hasYoungVoters, votes } = details

  let hint = hasYoungVoters ? YOUNG_VOTERS_HINT : ''
  if (waitCause !== undefined) hint += WAIT_HINTS[waitCause]
  if (retryAfter !== undefined) hint += `. Try again in ${retryAfter} ms`

  // With a single node, a count of votes would only hide the reason.
  const [first] = votes
  if (nodeCount === 1 && first?.vote === 'faulted') {
    return `Redis at ${first.node} is unavailable${afterAttempts}: ${formatFault(first)}${hint}`
  }

  const voters = nodeCount - countVotes(votes, 'faulted')
  const tally = `${voters} of ${nodeCount} can vote, and the quorum is ${quorum}`
  return `too few nodes are available${afterAttempts}: ${tally}${hint}${formatVoteList(votes)}`
}

/**
 * The call has only waited behind another one, for which too few nodes have voted. They may just be slower than this
 * call's `wait`, so the error proves no outage and triggers no fallback.
 */
export function noQuorumVotedError(
  key: LockKey,
  { attempts, votes }: FailureDetails,
  waitedMs: number,
): QuorumUnavailableError {
  const problem = `no quorum voted within ${Math.round(waitedMs)} ms`
  const { message, detail } = couldNotLock(key, problem + formatCauses(votes), problem + formatVoteList(votes))
  return markUnprovenOutage(new QuorumUnavailableError(message, { detail, key, attempts, votes }))
}

/** No rival was in the way and no node has failed, so the error proves neither contention nor an outage. */
export function notInTimeError(key: LockKey, { attempts, votes }: FailureDetails): QuorumUnavailableError {
  const problem = `the lock was not granted in time${formatAttempts(attempts)}, although no node refused it`
  const { message, detail } = couldNotLock(key, problem, problem + formatVoteList(votes))
  return markUnprovenOutage(new QuorumUnavailableError(message, { detail, key, attempts, votes }))
}

/** Some nodes have refused, but too few for a try-lock to skip its work, or for a ticket to count as lost. */
export function undecidedError(key: LockKey, details: FailureDetails, hasTicket: boolean): QuorumUnavailableError {
  const { attempts, hasYoungVoters, votes } = details
  const conclusion = hasTicket ? 'so the ticket may still be good' : 'and no quorum has named a holder'
  const problem = `the votes were split${formatAttempts(attempts)}, ${conclusion}`
  const explanation = problem + (hasYoungVoters ? YOUNG_VOTERS_HINT : '') + formatVoteList(votes)
  const { message, detail } = couldNotLock(key, problem, explanation)
  return markUnprovenOutage(new QuorumUnavailableError(message, { detail, key, attempts, votes }))
}

/** The lock was lost before its callback started, for example to a blocked event loop, and no time is left to retry. */
export function lostBeforeUseError(key: LockKey, attempts: number): QuorumUnavailableError {
  const problem = `the lock was granted${formatAttempts(attempts)}, but lost before the callback could start`
  const { message, detail } = couldNotLock(key, problem)
  return markUnprovenOutage(new QuorumUnavailableError(message, { detail, key, attempts }))
}

export interface FailedNode {
  name: string
  fault: Fault
}

/**
 * For operations that need replies from a majority of the nodes, and have no votes from the addon to report.
 *
 * @param operation completes "could not …"
 */
export function noMajorityError(
  failedNodes: readonly FailedNode[],
  nodeCount: number,
  operation: Wording = say('list the locks'),
): QuorumUnavailableError {
  const votes = failedNodes.map(toFaultedVote)
  const [first] = votes

  const explanation =
    nodeCount === 1 && first !== undefined
      ? `Redis at ${first.node} is unavailable: ${formatFault(first)}`
      : `a majority of the nodes is needed, but ${votes.length} of ${nodeCount} failed${formatVoteList(votes)}`
  const message = `could not ${operation.message}: ${summarizeOutage(votes, nodeCount)}`
  return new QuorumUnavailableError(message, { detail: `could not ${operation.detail}: ${explanation}`, votes })
}

function toFaultedVote({ name, fault }: FailedNode): Vote {
  return Object.freeze({ node: name, vote: 'faulted', code: fault.code as VoteCode, message: fault.message })
}

/** The system has run out of file descriptors or threads, so no node can be reached. */
export function startupError(message: string, names: readonly string[]): QuorumUnavailableError {
  const votes = names.map((node): Vote => Object.freeze({ node, vote: 'faulted', code: 'CONNECT', message }))
  return new QuorumUnavailableError(`could not start the Redlock: ${message}`, { votes })
}

/**
 * @param outage why the call went to the fallback
 * @param cause what the fallback rejected with
 */
export function fallbackFailedError(key: LockKey, outage: LockError, cause: Error): QuorumUnavailableError {
  const { attempts, votes } = outage
  const problem = 'too few nodes are available, and the fallback has failed'
  const { message, detail } = couldNotLock(key, problem, `${problem}: ${getErrorMessage(cause)}`)
  const error = new QuorumUnavailableError(message, { detail, key, attempts, votes, cause })
  return markHolder(error, getHolderId(outage))
}

// -- Lost locks

/** Explains each reason for a loss. A backend other than Redis brings its own, for the reasons that it can report. */
export type LossMessages = Readonly<Partial<Record<LostReason, string>>>

const LOSS_MESSAGES: Required<LossMessages> = {
  expired: 'it expired because it was not renewed in time',
  gone: 'its key is gone, or belongs to another holder, on too many nodes',
  maxHold: 'it reached maxHold, the time limit that was set for its renewal',
  stalled: 'automatic renewal stopped because the event loop was blocked for a minute',
  revoked: 'an operator force-released it with "npx quorlock unlock"',
  closed: 'its Redlock was closed while the lock was still held',
  broken: `a bug in quorlock has stopped its Redlock. ${PANIC_HINT}`,
  released: 'it has already been released',
  ticket: 'its ticket has been used, has expired or was lost',
}

/** What is known about the loss of a lock. */
export interface Loss {
  key: LockKey
  reason: LostReason
  attempts: number
  votes: readonly Vote[]
  messages?: LossMessages | undefined
  /** The lock's TTL, if nobody tried to renew or extend the lock while it was held. */
  unrenewedTtlMs?: number | undefined
  /** Whether the holder has exchanged the lock for a ticket. */
  isTransferred?: boolean | undefined
}

export function lostError(loss: Loss): LockLostError {
  return createLossError(loss, (lock) => `lost ${lock}`)
}

export function lostBeforeReleaseError(loss: Loss, result: unknown): LockLostError {
  return createLossError(loss, (lock) => `lost ${lock} before its release`, { result })
}

export function extendFailedError(loss: Loss): LockLostError {
  return createLossError(loss, (lock) => `could not extend ${lock}`)
}

/** @param describeFailure gets the words for the lock, with or without its key */
function createLossError(
  loss: Loss,
  describeFailure: (lock: string) => string,
  outcome: { result?: unknown } = {},
): LockLostError {
  const { key, reason, attempts, votes } = loss
  const explanation = explainLoss(loss)
  const message = `${describeFailure('the lock')}: ${explanation.message}`
  const detail = `${describeFailure(`the lock ${formatKeys(key)}`)}: ${explanation.detail}`
  return new LockLostError(message, { detail, key, reason, attempts, votes, ...outcome })
}

/** Lists the votes only if the nodes may be to blame, which is not so if all granted or none was asked to renew. */
function explainLoss({ reason, votes, messages = LOSS_MESSAGES, unrenewedTtlMs, isTransferred }: Loss): Wording {
  if (reason === 'released' && isTransferred) return say('transfer() has already ended it')
  if (reason === 'expired' && unrenewedTtlMs !== undefined) {
    return say(
      `it expired after its ttl of ${unrenewedTtlMs} ms. To have it renewed, pass renew: true to acquire or withLock`,
    )
  }

  const allGranted = countVotes(votes, 'granted') === votes.length
  return { message: `${messages[reason]}`, detail: `${messages[reason]}${allGranted ? '' : formatVoteList(votes)}` }
}

/** Copies the error from a lost lock's signal, and adds the result of the callback that held the lock. */
export function withResult(loss: LockLostError, result: unknown): LockLostError {
  const { message, detail, key, reason, attempts, votes } = loss
  return new LockLostError(message, { detail, key, reason, attempts, votes, result })
}

// -- Transfers

/** The nodes cannot tell why they lack a ticket, so the message does not choose among the reasons. */
export function ticketLostError(key: LockKey, { attempts, votes }: FailureDetails): LockLostError {
  const { message, detail } = couldNotLock(key, LOSS_MESSAGES.ticket, LOSS_MESSAGES.ticket + formatVoteList(votes))
  return new LockLostError(message, { detail, key, reason: 'ticket', attempts, votes })
}

/** Replaces {@link lostBeforeUseError} for a call with a ticket, which cannot try again. */
export function ticketWastedError(key: LockKey, attempts: number): LockLostError {
  const problem = 'its ticket was redeemed, but the lock was lost before the callback could start'
  const { message, detail } = couldNotLock(key, problem)
  return new LockLostError(message, { detail, key, reason: 'ticket', attempts })
}

export function wrongTicketError(key: LockKey): ArgError {
  const expected = (ownKey: string) => `be for ${ownKey}, but it is for another key, keyPrefix or setting of sharded`
  const error = invalidArgRedacted('ticket', expected('the key of the call'))
  return withDetail(error, `ticket must ${expected(`the key ${formatKeys(key)}`)}`)
}

export function lostBeforeTransferError(loss: Loss): LockLostError {
  return createLossError(loss, (lock) => `could not transfer ${lock}`)
}

export function transferUnconfirmedError(key: LockKey, votes: readonly Vote[]): QuorumUnavailableError {
  const problem = 'too few nodes confirmed the ticket, so the lock is being released instead'
  const message = `could not transfer the lock: ${problem}${formatCauses(votes)}`
  const detail = couldNotTransfer(key, problem + formatVoteList(votes))
  return new QuorumUnavailableError(message, { detail, key, attempts: 1, votes })
}

/** A mistake in the caller's code, which leaves the lock as it is. */
export function notTransferableError(key: LockKey, explanation: string): TypeError {
  const error = new TypeError(`could not transfer the lock: ${explanation}`)
  return withDetail(Object.assign(error, { code: 'ERR_INVALID_STATE' }), couldNotTransfer(key, explanation))
}

// -- Fencing

export function noFencingError(): TypeError {
  const hint = 'Pass fencing: true to the Redlock or to RedlockModule. A PostgresLockProvider has no tokens'
  return Object.assign(new TypeError(`this lock has no fencingToken. ${hint}`), { code: 'ERR_INVALID_STATE' })
}

// -- Closed instances
//
// These errors end calls that will never get a reply. `operation` completes "could not …", as in `lock` or `connect`.

export function closedError(operation: string, key?: LockKey): RedlockClosedError {
  return createClosedError(operation, key, 'this Redlock is closed or shutting down')
}

export function waitLimitError(key: LockKey | undefined): RedlockClosedError {
  return createClosedError('lock', key, 'the application is shutting down, and the call has waited for shutdownTimeout')
}

/** After a panic in the addon. */
export function panicError(operation: string, key?: LockKey): RedlockClosedError {
  return createClosedError(operation, key, `a bug in quorlock has stopped this Redlock. ${PANIC_HINT}`)
}

/** After `reset()` of a TestRedlock. */
export function resetError(operation: string, key?: LockKey): RedlockClosedError {
  return createClosedError(operation, key, 'the TestRedlock was reset while this call was pending')
}

function createClosedError(operation: string, key: LockKey | undefined, problem: string): RedlockClosedError {
  if (key === undefined) return new RedlockClosedError(`could not ${operation}: ${problem}`)

  const detail = `could not ${operation} ${formatKeys(key)}: ${problem}`
  return new RedlockClosedError(`could not ${operation} the key: ${problem}`, { detail, key })
}

// -- Parts of messages

/** For a text that reveals nothing, and so serves as both. */
export function say(text: string): Wording {
  return { message: text, detail: text }
}

/**
 * @param problem for the message
 * @param explanation takes its place in the detail
 */
export function couldNotLock(key: LockKey, problem: string, explanation = problem): Wording {
  return { message: `could not lock the key: ${problem}`, detail: `could not lock ${formatKeys(key)}: ${explanation}` }
}

function couldNotTransfer(key: LockKey, explanation: string): string {
  return `could not transfer the lock ${formatKeys(key)}: ${explanation}`
}

/** For example `"a"`, or `"a", "b", "c" and 2 more`. */
export function formatKeys(key: LockKey): string {
  if (typeof key === 'string') return quote(key)

  const shown = key.slice(0, MAX_SHOWN_KEYS).map(quote).join(', ')
  return key.length > MAX_SHOWN_KEYS ? `${shown} and ${key.length - MAX_SHOWN_KEYS} more` : shown
}

/** Names a granted lock. As in `quorlock list`, permit 0 goes unmentioned, because it is also that of every plain lock. */
export function formatLock({ key, permit }: { key: LockKey; permit: number }): string {
  return permit === 0 ? formatKeys(key) : `${formatKeys(key)} (permit ${permit})`
}

/** For example ` after 3 attempts in 1.2 s`, with the leading space. Empty if there is nothing to report. */
export function formatAttempts(attempts: number, waitedMs = 0): string {
  const afterAttempts = attempts === 0 ? '' : ` after ${attempts} attempt${attempts === 1 ? '' : 's'}`
  if (waitedMs < MIN_SHOWN_WAIT_MS) return afterAttempts

  return `${afterAttempts} ${attempts === 0 ? 'after' : 'in'} ${formatSeconds(waitedMs)}`
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`
}

function formatVoteList(votes: readonly Vote[], mentioned?: Holder): string {
  return votes.length === 0 ? '' : ` (${formatVotes(votes, mentioned)})`
}
