// The error classes, one for each way in which a caller can react; the texts of all errors; and the nodes' votes, which
// the errors contain. Native code makes no errors: it reports plain values.

import { quote, redactErrorMessage } from '../format'
import { computeHeldFor } from '../lock-value'
import { countVotes, FAULTS, findMajorityHolder, formatFault, formatMode, formatVotes, isRevoked } from '../votes'
import {
  LockContendedError,
  LockLostError,
  markSplitVote,
  markUnprovenOutage,
  QuorumUnavailableError,
  RedlockClosedError,
} from './classes'

const KEYS_SHOWN = 3

const LOSS_MESSAGES = {
  expired: 'its validity ran out, and no quorum of nodes had confirmed a renewal',
  gone: 'its keys are gone or held by another on too many nodes',
  maxHold: 'it was held for maxHold, after which it is not renewed any more',
  stalled: 'the event loop was blocked for a minute, after which it is not renewed any more',
  revoked: 'an operator has taken it away (npx quorlock unlock)',
  closed: 'this Redlock was closed before it was released',
  broken: 'a bug in quorlock has stopped its Redlock',
  released: 'it has been released',
}

/**
 * `isOwn` says whether the lock is one of the caller's own. The name of its holder cannot tell: a container that restarts
 * keeps its host name and process id. `memory` is the name after `'memory:'`, if the process itself is the node. Without a name,
 * tests share it by mistake, each with a Redlock of its own.
 */
export function contendedError(key, details, nodes, memory, { limit = 1, shared = false } = {}) {
  const { attempts, foreign, votes, waited, isHeld, isOwn, idTime } = details
  const refused = countVotes(votes, 'refused')
  const holder = limit > 1 || foreign ? undefined : findMajorityHolder(votes)
  const which = holder?.key === undefined ? '' : `${formatKeys(holder.key)} is `
  const byHolder = `${which}${formatMode(holder)} by ${holder?.heldBy ?? 'another'}${formatHeldFor(holder, idTime)}`
  const byOne = holder && isRevoked(holder) ? `${which}taken away by an operator, and not free yet` : byHolder
  // Nodes refuse to share a key that nobody holds, while a call waits to have it alone.
  const saysWhy = (one) => one.vote === 'refused' && (one.code ?? one.holder ?? one.remaining) !== undefined
  const others = limit > 1 ? `all ${limit} permits are held` : shared && !votes.some(saysWhy) ? 'refused' : byOne
  const isStrange = foreign || (refused > 0 && countVotes(votes, 'refused', 'NOT_A_LOCK') === refused)
  const who = isStrange ? formatForeignValue(votes) : others
  const by = refused > 0 ? `${who} on ${refused} of ${nodes} nodes` : 'not granted in time'
  const advice = isStrange
    ? FOR_DATA
    : holder === undefined
      ? ''
      : isOwn
        ? forOwnLock(holder)
        : memory === ''
          ? UNNAMED
          : ''
  const text = `could not lock ${formatKeys(key)}: ${by}${formatAttempts(attempts, waited)}${advice}${formatVoteList(votes, holder)}`
  const error = new LockContendedError(text, { key, attempts, votes, foreign })
  return isHeld || foreign ? error : markSplitVote(error)
}

function formatForeignValue(votes) {
  const key = votes?.find(({ code }) => code === 'NOT_A_LOCK')?.key
  return `${key === undefined ? 'the key' : formatKeys(key)} already holds other data`
}

/** For how long a holder has had the lock, if that is known. */
function formatHeldFor(vote, idTime) {
  const ms = vote && computeHeldFor(vote.holder, vote.heldBy, idTime)
  return ms === undefined ? '' : ` for ${(ms / 1000).toFixed(1)} s`
}

const FOR_DATA = '. Give the lock a key of its own'

function forOwnLock({ shared }) {
  const who = shared ? 'This process shares it, too' : 'That is this process'
  return `. ${who}. Locks are not reentrant, so check that this call is not nested in the holder`
}

const UNNAMED = ". The whole process shares 'memory': in tests, use 'memory:<unique name>' or a TestRedlock"

export function unavailableError(key, { attempts, retryAfter = undefined, votes }, nodes, quorum) {
  const text = `could not lock ${formatKeys(key)}: ${formatQuorum(votes, nodes, quorum, formatAttempts(attempts))}`
  return new QuorumUnavailableError(text + formatRetryAfter(retryAfter), { key, attempts, retryAfter, votes })
}

/** The nodes may only be slower than this call's wait, so the error proves no outage, and does not lead to a fallback. */
export function noReplyError(key, { attempts, votes }, waited) {
  const text = `could not lock ${formatKeys(key)}: no node has answered within ${Math.round(waited)} ms${formatVoteList(votes)}`
  return markUnprovenOutage(new QuorumUnavailableError(text, { key, attempts, votes }))
}

export function connectTimeoutError(timeout, { attempts, retryAfter = undefined, votes }, nodes, quorum) {
  const text = `could not connect within ${timeout} ms: ${formatQuorum(votes, nodes, quorum)}`
  return new QuorumUnavailableError(text + formatRetryAfter(retryAfter), { attempts, retryAfter, votes })
}

/** @param {{ name: string, error?: string }[]} failed with texts that begin with a code, as native code writes them */
export function noMajorityError(failed, nodes, what = 'list the locks') {
  /** @type {any} */
  const votes = failed.map(({ name, error }) => {
    const code = FAULTS.find((fault) => error.startsWith(`${fault} `))
    const known = { code: code ?? 'PROTOCOL', message: code === undefined ? error : error.slice(code.length + 1) }
    return Object.freeze({ node: name, vote: 'faulted', ...known })
  })
  const text = `could not ${what}: ${nodes - votes.length} of ${nodes} nodes answered, and a majority is needed`
  return new QuorumUnavailableError(text + formatVoteList(votes), { votes })
}

/** The system has no descriptors or threads left, so no node can be reached. */
export function startupError(message, names) {
  const votes = names.map((node) => Object.freeze({ node, vote: 'faulted', code: 'CONNECT', message }))
  return new QuorumUnavailableError(`could not start: ${message}`, { votes })
}

/**
 * @param {LockError} nodes why they could not be asked
 * @param {unknown} fallback its rejection
 * @param {string} words the text of that rejection
 */
export function fallbackFailedError(key, nodes, fallback, words) {
  const why = redactErrorMessage(fallback, words)
  const text = `could not lock ${formatKeys(key)}: no quorum of nodes, and the fallback has failed: ${why}`
  return new QuorumUnavailableError(text, { key, attempts: nodes.attempts, votes: nodes.votes, cause: fallback })
}

/** With a single node, a count of votes would only hide the reason. */
function formatQuorum(votes, nodes, quorum, when = '') {
  const [only] = votes
  if (nodes === 1 && only?.vote === 'faulted')
    return `Redis at ${only.node} is unavailable${when}: ${formatFault(only)}`

  const voted = nodes - countVotes(votes, 'faulted')
  return `no quorum, ${voted} of ${nodes} nodes could vote and ${quorum} are needed${when}${formatVoteList(votes)}`
}

/** The nodes are not to blame for the end of a lock that nobody has tried to extend. */
export function ttlExpiredError(key, ttl, attempts, votes) {
  const text = `lost the lock ${formatKeys(key)}: it expired after its ttl of ${ttl} ms. To have it renewed, pass renew: true`
  return new LockLostError(text, { key, reason: 'expired', attempts, votes })
}

export function lostError(key, reason, attempts, votes, words = LOSS_MESSAGES) {
  const text = `lost the lock ${formatKeys(key)}: ${words[reason]}${formatVoteList(votes)}`
  return new LockLostError(text, { key, reason, attempts, votes })
}

export function lostBeforeReleaseError(key, reason, attempts, votes, result, words = LOSS_MESSAGES) {
  const text = `lost the lock ${formatKeys(key)} before its release: ${words[reason]}${formatVoteList(votes)}`
  return new LockLostError(text, { key, reason, attempts, votes, result })
}

/** The error of a lost lock's signal, with the result of the function that had the lock. */
export function withResult({ message, key, reason, attempts, votes }, result) {
  return new LockLostError(message, { key, reason, attempts, votes, result })
}

export function extendFailedError(key, reason, attempts, votes, words = LOSS_MESSAGES) {
  const text = `could not extend the lock ${formatKeys(key)}: ${words[reason]}${formatVoteList(votes)}`
  return new LockLostError(text, { key, reason, attempts, votes })
}

/** A `DistributedLock` holds at most one lock. */
export function alreadyAcquiredError(key, state) {
  const text = `could not lock ${formatKeys(key)}: this DistributedLock ${state}; release() it first, or use another one`
  return new LockContendedError(text, { key, reentrant: true })
}

/** Replaces the error of a call that has timed out while its own caller held the lock. */
export function selfDeadlockError({ key, attempts, votes }, explanation) {
  return new LockContendedError(`could not lock ${formatKeys(key)}: ${explanation}`, {
    key,
    attempts,
    votes,
    reentrant: true,
  })
}

/** The lock was lost before its use, for example since the event loop was blocked, and no time is left to try again. */
export function lostBeforeUseError(key, attempts) {
  const text = `could not lock ${formatKeys(key)}: it was granted, but lost before the function could start`
  return markSplitVote(new LockContendedError(`${text}${formatAttempts(attempts)}`, { key, attempts }))
}

/** Makes the errors of calls that nobody will answer. The caller wanted to lock, connect or inspect. */
const ended = (why) => (what, key) => {
  const name = key === undefined ? '' : ` ${formatKeys(key)}`
  return new RedlockClosedError(`could not ${what}${name}: ${why}`, { key })
}

export const closedError = ended('this Redlock was closed, or drained to be closed')
/** After a panic of native code. */
export const panicError = ended(
  'a bug in quorlock has stopped this Redlock. Create a new one, and report the process warning',
)
/** After reset() of a TestRedlock. */
export const resetError = ended('reset() was called meanwhile')

/** The shortest wait that a text tells, in ms. */
const SHOWN_WAIT = 50

export function formatAttempts(attempts, waited = 0) {
  const rounds = attempts === 0 ? '' : ` after ${attempts} attempt${attempts === 1 ? '' : 's'}`
  return waited < SHOWN_WAIT ? rounds : `${rounds} ${rounds === '' ? 'after' : 'in'} ${(waited / 1000).toFixed(1)} s`
}

const formatVoteList = (votes, told) => (votes.length === 0 ? '' : ` (${formatVotes(votes, told)})`)

const formatRetryAfter = (retryAfter) => (retryAfter === undefined ? '' : `; try again in ${retryAfter} ms`)

export function formatKeys(key) {
  if (typeof key === 'string') return quote(key)
  const shown = key.slice(0, KEYS_SHOWN).map(quote)
  return key.length > KEYS_SHOWN ? `${shown.join(', ')} and ${key.length - KEYS_SHOWN} more` : shown.join(', ')
}
