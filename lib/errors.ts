// The error classes, one for each way in which a caller can react; the texts of all errors; and the nodes' votes, which
// the errors contain. Native code makes no errors: it reports plain values.

import { redactErrorMessage, quote } from './options/checks'
import { REVOKED_ID, parseLockValue, computeHeldFor } from './servers/lock-value'

export const NO_VOTES = Object.freeze([])

const brandOf = (name) => Symbol.for(`quorlock.${name}`)

/**
 * `instanceof` tests a registered symbol. So it recognises errors of other copies of this package, and of other vm
 * contexts. A user's subclass has the ordinary prototype test.
 */
function brand(Class) {
  const symbol = brandOf(Class.name)
  Object.defineProperty(Class.prototype, 'name', { value: Class.name, configurable: true, writable: true })
  Object.defineProperty(Class.prototype, symbol, { value: true })
  Object.defineProperty(Class, Symbol.hasInstance, {
    configurable: true,
    value(candidate) {
      if (this === Class) return hasBrand(candidate, symbol)
      return Function.prototype[Symbol.hasInstance].call(this, candidate)
    },
  })
}

const hasBrand = (candidate, symbol) =>
  candidate !== null && typeof candidate === 'object' && candidate[symbol] === true

export class LockError extends Error {
  static code = 'ERR_LOCK'

  /** @param {import('../index').LockErrorDetails} [details] */
  constructor(message, details = {}) {
    const { key, attempts = 0, retryAfter, votes = NO_VOTES, cause } = details
    super(message, cause === undefined ? undefined : { cause })
    this.code = new.target.code // a user's subclass inherits it
    this.key = key
    this.attempts = attempts
    if (retryAfter !== undefined) this.retryAfter = retryAfter
    this.votes = Object.isFrozen(votes) ? votes : Object.freeze([...votes])
  }
}

export class LockContendedError extends LockError {
  static code = 'ERR_LOCK_CONTENDED'

  constructor(message, details = {}) {
    super(message, details)
    if (details.reentrant) this.reentrant = true
    if (details.foreign) this.foreign = true
  }
}

export class QuorumUnavailableError extends LockError {
  static code = 'ERR_QUORUM_UNAVAILABLE'
}

export class LockLostError extends LockError {
  static code = 'ERR_LOCK_LOST'

  constructor(message, details = {}) {
    super(message, details)
    this.reason = details.reason
    // Loggers write what they can enumerate. This may be private, or no JSON.
    if ('result' in details) Object.defineProperty(this, 'result', { value: details.result })
  }
}

export class RedlockClosedError extends LockError {
  static code = 'ERR_REDLOCK_CLOSED'
}

brand(LockError)
brand(LockContendedError)
brand(QuorumUnavailableError)
brand(LockLostError)
brand(RedlockClosedError)

/**
 * Whether another holds the lock. Reentrant calls and keys that hold something else are mistakes: another try does not
 * help.
 */
export const isContention = (error) => error instanceof LockContendedError && !error.reentrant && !error.foreign

/** Whether any copy of this package has made the error. */
export const isLockError = (error) => hasBrand(error, brandOf('LockError'))

const KEYS_SHOWN = 3

export const LOST_REASONS = ['expired', 'gone', 'maxHold', 'stalled', 'revoked', 'closed', 'broken']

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
 * To reject a call, its promise is resolved with the promise of this function. The error is made two microtasks later,
 * when the user's `await` is linked to it. So its stack names the user's async functions, and calls that succeed pay
 * nothing.
 */
export async function rejectWithAsyncStack(make) {
  await undefined
  await undefined
  const error = make()
  Error.captureStackTrace(error, rejectWithAsyncStack) // leaves out our own frames
  throw error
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

/**
 * Whether a quorum of nodes names the same holder. Those who share a key do not exclude each other, so they count as one.
 *
 * @param {{ holder?: string | null }[]} votes as native code reports them, with the whole value of the key
 */
export function quorumNamesHolder(votes, quorum) {
  const holders = votes.flatMap(({ holder }) => (holder == null ? [] : holder.endsWith(' shared') ? 'shared' : holder))
  return holders.some((one) => holders.filter((other) => other === one).length >= quorum)
}

/** An id that a process made has its name beside it. */
const isRevoked = ({ holder, heldBy }) => holder === REVOKED_ID && heldBy === undefined

const formatMode = (vote) => (vote?.shared ? 'shared' : 'held')

function formatForeignValue(votes) {
  const key = votes?.find(({ code }) => code === 'NOT_A_LOCK')?.key
  return `${key === undefined ? 'the key' : formatKeys(key)} already holds other data`
}

/** For how long a holder has had the lock, if that is known. */
function formatHeldFor(vote, idTime) {
  const ms = vote && computeHeldFor(vote.holder, vote.heldBy, idTime)
  return ms === undefined ? '' : ` for ${(ms / 1000).toFixed(1)} s`
}

/** A vote that names the holder whom most votes name. Undefined if none does. */
export function findMajorityHolder(votes = []) {
  const named = votes.filter(({ holder }) => holder !== undefined)
  const count = ({ holder }) => named.filter((vote) => vote.holder === holder).length
  return named.length === 0 ? undefined : named.reduce((a, b) => (count(b) > count(a) ? b : a))
}

const FOR_DATA = '. Give the lock a key of its own'

function forOwnLock({ shared }) {
  const who = shared ? 'This process shares it, too' : 'That is this process'
  return `. ${who}. Locks are not reentrant, so check that this call is not nested in the holder`
}

const UNNAMED = ". The whole process shares 'memory': in tests, use 'memory:<unique name>' or a TestRedlock"

const SPLIT_VOTE = Symbol.for('quorlock.splitVote') // which every copy of this package understands

/**
 * Marks an error that does not prove that another holds the lock: the votes were split, or the lock expired before its use.
 */
const markSplitVote = (error) => Object.defineProperty(error, SPLIT_VOTE, { value: true, configurable: true })
export const isSplitVote = (error) => error[SPLIT_VOTE] === true
/** The nodes have named the holder after all. */
export const clearSplitVote = (error) => delete error[SPLIT_VOTE]

/** Others have the lock, so they do the work. */
export const isConfirmedContention = (error) => isContention(error) && !isSplitVote(error)

export function unavailableError(key, { attempts, retryAfter = undefined, votes }, nodes, quorum) {
  const text = `could not lock ${formatKeys(key)}: ${formatQuorum(votes, nodes, quorum, formatAttempts(attempts))}`
  return new QuorumUnavailableError(text + formatRetryAfter(retryAfter), { key, attempts, retryAfter, votes })
}

/** The nodes may only be slower than this call's wait, so the error proves no outage, and does not lead to a fallback. */
export function noReplyError(key, { attempts, votes }, waited) {
  const text = `could not lock ${formatKeys(key)}: no node has answered within ${Math.round(waited)} ms${formatVoteList(votes)}`
  return markUnprovenOutage(new QuorumUnavailableError(text, { key, attempts, votes }))
}

const UNPROVEN_OUTAGE = Symbol.for('quorlock.unprovenOutage')

/** Marks an error that does not prove an outage: the call's wait has ended before the nodes have answered or failed. */
export const markUnprovenOutage = (error) => Object.defineProperty(error, UNPROVEN_OUTAGE, { value: true })

/** Whether the nodes have failed, as opposed to not having been reached yet. */
export const isOutage = (error) => error instanceof QuorumUnavailableError && error[UNPROVEN_OUTAGE] !== true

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

const FAULTS = [
  'TIMEOUT',
  'CONNECT',
  'TLS',
  'AUTH',
  'NOPERM',
  'OOM',
  'READONLY',
  'LOADING',
  'DUPLICATE',
  'NOT_MASTER',
  'QUARANTINED',
  'PROTOCOL',
  'OUTDATED',
]

const WORDS = ['granted', 'refused', 'faulted', 'pending']

/** Native code numbers the keys of a call in the order of their bytes. */
const inOrder = (keys) =>
  [...new Set(keys)]
    .map((key) => Buffer.from(key))
    .sort(Buffer.compare)
    .map(String)

/** Reads the details of a failed call for the key or keys that it `wanted`. */
export function decodeVotes(details, names, wanted) {
  const keys = Array.isArray(wanted) ? inOrder(wanted) : []
  return Object.freeze(
    details.map(({ node, vote, code, message, holder, key, remaining }) => {
      const made = { node: names[node], vote: WORDS[vote] }
      if (code != null) made.code = code
      if (message != null) made.message = message
      const value = holder == null ? null : parseLockValue(holder)
      if (keys.length > 1 && key != null) made.key = keys[key]
      if (value !== null) made.holder = value.id
      if (value?.heldBy !== undefined) made.heldBy = value.heldBy
      if (value?.shared) made.shared = true
      if (remaining != null) made.remaining = remaining
      return Object.freeze(made)
    }),
  )
}

/**
 * `redis-1 refused, held by orders@pod-7f9c:17 for another 1840 ms; redis-2 granted; redis-3 faulted: CONNECT connection refused`
 *
 * @param {{ heldBy?: string }} [told] a vote whose holder the text has named already
 */
export const formatVotes = (votes, told) => votes.map((vote) => formatVote(vote, told?.heldBy)).join('; ')

/** The last characters of an id are enough to find it in the logs of all processes. The first ones are its time. */
const SHOWN_ID = 8

/** The code and the text of a fault. The server's own text may begin with the code. */
export const formatFault = ({ code = '', message = '' }) =>
  message.startsWith(code) ? message : `${code} ${message}`.trim()

function formatVote(given, told) {
  const { node, vote, holder, heldBy, remaining } = given
  const fault = formatFault(given)
  const words = `${node} ${vote}${fault && `: ${fault}`}`
  const isNamed = holder !== undefined && !isRevoked(given) && (heldBy === undefined || heldBy !== told)
  const by = isNamed ? ` by ${heldBy ?? holder.slice(-SHOWN_ID)}` : ''
  const left = remaining === undefined ? '' : ` for another ${Math.ceil(remaining)} ms`
  return by + left === '' ? words : `${words}, ${formatMode(given)}${by}${left}`
}

export const countVotes = (votes, kind, reason) =>
  votes.filter(({ vote, code }) => vote === kind && (reason === undefined || code === reason)).length
