import { parseLockValue, REVOKED_ID } from './lock-value'

export const NO_VOTES = Object.freeze([])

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
export const isRevoked = ({ holder, heldBy }) => holder === REVOKED_ID && heldBy === undefined

export const formatMode = (vote) => (vote?.shared ? 'shared' : 'held')

/** A vote that names the holder whom most votes name. Undefined if none does. */
export function findMajorityHolder(votes = []) {
  const named = votes.filter(({ holder }) => holder !== undefined)
  const count = ({ holder }) => named.filter((vote) => vote.holder === holder).length
  return named.length === 0 ? undefined : named.reduce((a, b) => (count(b) > count(a) ? b : a))
}

export const FAULTS = [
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
