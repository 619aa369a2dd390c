// All ways in which this package reports something without being asked: process warnings, the events of a Redlock, and
// messages on `node:diagnostics_channel`, for metrics, traces and logs.
//
// Callers test `hasSubscribers` before they call a trace or publish function, so that nothing runs here without
// subscribers. A traced call returns another promise, so that an unhandled rejection stays one. Its message is
// published in the caller's async context, before the caller continues.

import { channel } from 'node:diagnostics_channel'
import { now } from './clock'
import { isConfirmedContention, isLockError } from './errors/classes'
import { RESERVED_INFIX } from './options/keys'
import { findMajorityHolder } from './votes'

export const channels = {
  acquire: channel('quorlock:acquire'),
  release: channel('quorlock:release'),
  lost: channel('quorlock:lost'),
  node: channel('quorlock:node'),
}

const OUTCOMES = {
  ERR_LOCK_CONTENDED: 'contended',
  ERR_QUORUM_UNAVAILABLE: 'unavailable',
  ERR_REDLOCK_CLOSED: 'closed',
}

/** Instances that the user has not made. The Redlock that uses them publishes their messages. */
const silent = new WeakSet()

/** The reason for which `batch` ends the wait of a call: it has served the call under the lock of another one. */
export class ServedByBatch extends Error {
  constructor(lock) {
    super('another call of this batch has acquired the lock')
    this.lock = lock
  }
}

/** Publishes nothing about this instance. */
export const disableTracing = (redlock) => silent.add(redlock)

function publish(channel, message) {
  const isOurs = message.key?.includes(RESERVED_INFIX) // not a lock of the user
  if (!silent.has(message.redlock) && !isOurs) channel.publish(message)
}

let isQuiet = false

/** Calls `ask`, whose calls for a lock publish no `acquire` message. Its caller publishes one. */
export function withoutTracing(ask) {
  const before = isQuiet
  isQuiet = true
  try {
    return ask()
  } finally {
    isQuiet = before
  }
}

/** Lock -> when it was granted. Only for locks that were granted while `release` had subscribers. */
const grants = new WeakMap()

/**
 * @param {Promise<import('../index').Lock | null>} answer of an acquire; null if `tryAcquire` found the lock taken
 * @returns the same answer, after its message
 */
export async function traceAcquire(redlock, request, answer) {
  if (isQuiet) return answer
  const {
    key,
    ttl,
    signal,
    callOptions,
    limit = callOptions?.limit ?? 1,
    shared = callOptions?.shared === true,
  } = request
  const since = now()
  const keys = Array.isArray(key) ? Object.freeze([...key]) : key
  const send = (outcome, attempts, degraded, ids) => {
    const waited = now() - since
    const call = { redlock, key: keys, ttl, limit, shared }
    publish(channels.acquire, { ...call, outcome, waited, attempts, degraded, ...ids })
  }
  const sendGrant = ({ id, attempts, degraded }) => send('acquired', attempts, degraded === true, { id })
  try {
    const lock = await answer
    if (lock === null) send('skipped', 1, false)
    else sendGrant(lock)
    return lock
  } catch (error) {
    if (signal?.reason instanceof ServedByBatch) {
      sendGrant(signal.reason.lock)
      throw error
    }
    const isSkipped = callOptions?.isTry && isConfirmedContention(error)
    const outcome = isSkipped ? 'skipped' : outcomeOf(error, signal)
    const isCounted = outcome !== 'aborted' && outcome !== 'closed'
    if (outcome === undefined) throw error
    const named = findMajorityHolder(error.votes)
    if (isCounted) send(outcome, error.attempts, false, named && { holder: named.holder })
    else send(outcome, undefined, false)
    throw error
  }
}

/**
 * For a section that may make several calls for its lock. Publishes the grant before it calls `fn`.
 *
 * @param {(start: (lock: object) => Promise<unknown>) => Promise<unknown>} run
 */
export function traceWithLock(redlock, request, fn, run) {
  let granted
  let failed
  const grant = new Promise((resolve, reject) => {
    granted = resolve
    failed = reject
  })
  const traced = traceAcquire(redlock, request, grant)
  traced.catch(() => {}) // the section's promise rejects as well
  const work = run(async (lock) => {
    granted(lock)
    await traced
    return fn(lock)
  })
  return work.then(
    (result) => {
      granted(null) // the call was skipped, unless there was a grant
      return result
    },
    (error) => {
      failed(error) // has no effect after a grant
      throw error
    },
  )
}

/** @returns {string | undefined} undefined for invalid input, which has no message */
function outcomeOf(error, signal) {
  if (signal?.aborted === true && (error === signal.reason || !isLockError(error))) return 'aborted'
  if (!isLockError(error)) return undefined
  return error.foreign === true ? 'foreign' : OUTCOMES[error.code]
}

export const recordGrant = (lock) => grants.set(lock, now())

/** @param {Promise<string>} answer of the first `release()`; never rejects */
export function traceRelease(redlock, lock, answer) {
  const since = grants.get(lock)
  const held = since === undefined ? undefined : now() - since
  answer.then((outcome) => {
    publish(channels.release, { redlock, key: lock.key, id: lock.id, held, outcome })
  })
}

export function publishLost(redlock, { key, id }, reason) {
  publish(channels.lost, { redlock, key, id, reason })
}

/** @param {string} state as in `NodeMessage` */
export function publishNode(redlock, node, state, error) {
  publish(channels.node, { redlock, node, state, error })
}
