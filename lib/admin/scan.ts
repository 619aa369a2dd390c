// Finds the locks of all processes, as the nodes have them: for `listLocks()` and `npx quorlock`.

import { isDeepStrictEqual } from 'node:util'
import { now, withTimeout } from '../clock'
import { requestCredentials } from '../engine/node-reports'
import { invalidArgValue } from '../errors/arguments'
import { noMajorityError } from '../errors/messages'
import { INTENT_SUFFIX, KEY_PERMISSION_ERROR, PERMIT_INFIX, SHARED_SUFFIX, TICK_INFIX } from '../key-layout'
import { computeHeldFor, parseLockValue } from '../lock-value'
import { connectAdmins, isInCluster, parseInfoFields, readServerTime, send } from './connection'

/** A server looks at so many keys before it serves other clients again. */
const SCAN_COUNT = 1000
/** The search of listLocks() ends after so many ms. */
const SCAN_TIMEOUT_MS = 60_000
const SCAN_TIMEOUT_MESSAGE = `TIMEOUT the search has not ended within ${SCAN_TIMEOUT_MS} ms`
/** So much of a value is read. A lock's value is not longer. */
export const MAX_VALUE_BYTES = 128

/**
 * What `Redlock.listLocks()` resolves with.
 *
 * @param {import('../options/options').Settings} settings
 * @returns {Promise<import('../../index').FoundLock[]>}
 */
export async function listLocks({ native, names, credentialProviders }, pattern) {
  const { nodes: nodeConfigs, keyPrefix, connectTimeout } = native
  if (nodeConfigs[0].memory !== undefined)
    throw invalidArgValue(
      'nodes',
      'be Redis servers if you call listLocks() (in memory, there is only heldLocks())',
      names[0],
    )
  const complete = async (node, i) => {
    const late = 'TIMEOUT the password or tls function has not answered'
    const { credentials, failure } = await withTimeout(
      connectTimeout,
      requestCredentials(credentialProviders[i], names[i]),
      late,
    )
    if (failure !== undefined) throw new Error(`${failure.isTls ? 'TLS' : 'AUTH'} ${failure.reason}`)
    const [password = node.password, tls = node.tls, sentinelPassword = node.sentinels?.password] = credentials
    const sentinels = node.sentinels && { ...node.sentinels, password: sentinelPassword }
    if (sentinels?.tls && isDeepStrictEqual(sentinels.tls, node.tls)) sentinels.tls = tls
    return { ...node, password, tls, sentinels }
  }
  const nodes = await connectAdmins(nodeConfigs, names, connectTimeout, complete)
  const expectMajority = (answers) => {
    const failed = answers.filter(({ error }) => error !== undefined)
    if (failed.length >= nodes.length / 2) throw noMajorityError(failed, nodes.length)
  }
  try {
    expectMajority(nodes)
    const { locks, found } = await findLocks(nodes, keyPrefix, pattern, { ms: SCAN_TIMEOUT_MS })
    expectMajority(
      found.map(({ node: name, error, isLimited }) => ({ name, error: isLimited ? SCAN_TIMEOUT_MESSAGE : error })),
    )
    return locks.flatMap((lock) => (lock.sharedBy ?? [lock]).map((holder) => entryOf(lock, holder, keyPrefix)))
  } finally {
    for (const node of nodes) if (node.admin !== undefined) send(node, ['QUIT']).catch(() => {})
  }
}

function entryOf({ key, permit, left }, { value, for: ms, on }, { length }) {
  const entry = { key: key.slice(length), permit, ...parseLockValue(value), remaining: left, nodes: on }
  return ms === undefined ? entry : { ...entry, heldFor: ms }
}

/**
 * Searches all nodes for locks whose keys match a pattern behind the prefix.
 *
 * @param {{ ms: number, count?: number }} limits the search on a node ends after so many ms or locks
 */
export async function findLocks(nodes, prefix, pattern, limits) {
  const match = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}${pattern}`
  const found = await Promise.all(nodes.map((node) => search(node, match, limits)))
  return { locks: merge(found, await readServerTime(nodes)), found }
}

/** The locks on one node, by the names of their keys. */
async function search(node, match, { ms, count = Infinity }) {
  const locks = new Map()
  const found = { node: node.name, locks, isLimited: false, isPart: false, error: node.error }
  if (node.admin === undefined) return found
  const end = now() + ms
  // The names of a key's other permits begin with the key. A pattern that ends with `*` finds them, too.
  const patterns = /(?<!\\)\*$/.test(match) ? [match] : [match, `${match}${PERMIT_INFIX}*`]
  let cursor = '0'
  try {
    const [info] = await send(node, ['INFO', 'server'])
    found.isPart = !node.hasHashTag && isInCluster(parseInfoFields(info))
    do {
      const [page] = await send(node, ['SCAN', cursor, 'MATCH', patterns[0], 'COUNT', SCAN_COUNT, 'TYPE', 'string'])
      if (page.error !== undefined) throw new Error(page.error)
      cursor = page[0]
      const names = page[1].filter((name) => !name.endsWith(INTENT_SUFFIX) && !name.includes(TICK_INFIX))
      for (const { name, ...lock } of await read(node, names)) locks.set(name, lock)
      if (cursor === '0') patterns.shift()
    } while (patterns.length > 0 && locks.size < count && now() < end)
  } catch (error) {
    return { ...found, error: error.message }
  }
  return { ...found, isLimited: patterns.length > 0 }
}

/** Those of the keys that hold locks, and that the user may read. */
async function read(node, names) {
  const values = await ask(node, names, (name) => ['GETRANGE', name, 0, MAX_VALUE_BYTES - 1])
  const locks = names.flatMap((name, i) => (parseLockValue(values[i]) === null ? [] : [{ name, value: values[i] }]))
  const lefts = await ask(node, locks, ({ name }) => ['PTTL', name])
  const held = locks.flatMap((lock, i) => (lefts[i] === -2 ? [] : [{ ...lock, left: toRemainingMs(lefts[i]) }]))
  return addSharedHolders(node, held, ({ name }) => name)
}

/** An answer to PTTL. A lock without expiry blocks its key until an operator helps. */
export const toRemainingMs = (ttl) => (ttl === -1 ? Infinity : ttl)

async function ask(node, items, commandOf) {
  if (items.length === 0) return []
  const replies = await send(node, ...items.map(commandOf))
  const refusal = replies.find((reply) => reply?.error !== undefined && !KEY_PERMISSION_ERROR.test(reply.error))
  if (refusal !== undefined) throw new Error(refusal.error)
  return replies
}

/** One lock for each key. The oldest comes first, since ids begin with their time. Locks of unknown age are last. */
function merge(found, idTime) {
  const names = new Set(found.flatMap(({ locks }) => [...locks.keys()]))
  const locks = [...names].map((name) => {
    const lock = mostCommon(
      found.flatMap(({ locks }) => locks.get(name) ?? []),
      idTime,
    )
    const { id, heldBy } = parseLockValue(lock.value)
    return { ...permitOf(name), ...lock, id, heldBy, for: computeHeldFor(id, heldBy, idTime) }
  })
  const order = ({ for: ms, id, key }) => `${ms === undefined ? 1 : 0} ${id} ${key}`
  return locks.sort((a, b) => (order(a) < order(b) ? -1 : 1))
}

const permitOf = (name) => {
  const [key, permit = 0] = name.split(PERMIT_INFIX)
  return { key, permit: Number(permit) }
}

/**
 * Adds `sharedBy` to locks that several may hold: the values of all holders.
 *
 * @param {any[]} locks
 * @param {(lock: any) => string} nameOf the key of a lock
 */
export async function addSharedHolders(node, locks, nameOf) {
  const shared = locks.filter(({ value }) => parseLockValue(value)?.shared)
  if (shared.length === 0) return locks
  const [time] = await send(node, ['TIME'])
  const now = Array.isArray(time) ? time[0] * 1000 + Math.floor(time[1] / 1000) : 0
  const sets = await send(
    node,
    ...shared.map((lock) => ['ZRANGE', nameOf(lock) + SHARED_SUFFIX, now, '+inf', 'BYSCORE']),
  )
  for (const [i, lock] of shared.entries()) {
    const isKnown = Array.isArray(sets[i]) && sets[i].length > 0 // the user may have no right to read it
    lock.sharedBy = isKnown ? sets[i] : [lock.value]
  }
  return locks
}

/**
 * What most nodes have, with the longest time left. `on`: how many nodes have it. Null if there is none. If several may hold the
 * lock, the nodes have different values of it, and this gives the oldest holder.
 */
export function mostCommon(values, idTime) {
  const isSame = (a) => (b) => a.value === b.value || (a.sharedBy !== undefined && b.sharedBy !== undefined)
  const count = (one) => values.filter(isSame(one)).length
  const [most] = [...values].sort((a, b) => count(b) - count(a) || b.left - a.left)
  if (most === undefined) return null
  const same = values.filter(isSame(most))
  const found = { ...most, on: same.length, left: Math.max(...same.map(({ left }) => left)) }
  if (most.sharedBy === undefined) return found
  const sharedBy = sharersOn(
    same.map((one) => one.sharedBy),
    idTime,
  )
  return { ...found, value: sharedBy[0].value, sharedBy }
}

/** Those whom at least half of the nodes have, the oldest first. Other calls have not got the lock yet, or have given it back. */
function sharersOn(lists, idTime) {
  const sharers = [...new Set(lists.flat())].sort().map((value) => {
    const { id, heldBy } = parseLockValue(value) ?? { id: value }
    const on = lists.filter((list) => list.includes(value)).length
    return { value, id, heldBy, for: computeHeldFor(id, heldBy, idTime), on }
  })
  const sure = sharers.filter(({ on }) => on * 2 >= lists.length)
  return sure.length > 0 ? sure : sharers
}
