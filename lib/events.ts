// All ways in which this package reports something without being asked: process warnings, the events of a Redlock, and
// messages on `node:diagnostics_channel`, for metrics, traces and logs.
//
// Callers test `hasSubscribers` before they call a trace or publish function, so that nothing runs here without
// subscribers. A traced call returns another promise, so that an unhandled rejection stays one. Its message is
// published in the caller's async context, before the caller continues.

import { channel } from 'node:diagnostics_channel'
import { EventEmitter } from 'node:events'
import { isPromise } from 'node:util/types'
import { RESERVED_INFIX, invalidArgValue, validateFunction } from './options/checks'
import * as errors from './errors'
import { now } from './clock'

const TYPE = 'QuorlockWarning'

/** @param {string} code without the prefix `QUORLOCK_` */
export function warn(code, message, error = undefined) {
  const detail = error?.stack === undefined ? undefined : String(error.stack)
  process.emitWarning(message, { type: TYPE, code: `QUORLOCK_${code}`, detail })
}

/** The warnings that this process has given already, of those that it gives only once. */
const given = new Set()

/** Returns true only the first time for each name. */
export function isFirstWarning(name) {
  return !given.has(name) && Boolean(given.add(name))
}

/** Reports a defect of this package, whose error must not reach the user's code. */
export const warnInternal = (what, error) => warn('INTERNAL', `${what}: ${getErrorMessage(error)}`, error)

export function getErrorMessage(error) {
  try {
    return String(error instanceof Error ? error.message : error)
  } catch {
    return 'a value that no text can be made of'
  }
}

const EVENT_NAMES = ['lost', 'nodeDown', 'nodeUp', 'degraded']

/** Two events for the log of `quorlock/nestjs`. A call got no lock: it gives the call's error. */
export const ACQUIRE_FAILED = 'refused'
/** There is a warning, which then is no process warning. It gives the text. */
export const WARNED = 'warned'

/**
 * Calls the listeners one by one. An error or rejection of a listener becomes a process warning. There is no `error`
 * event, since it would end a process that does not listen to it.
 */
export class Emitter {
  #listeners = new EventEmitter()

  on(name, listener) {
    this.#listeners.on(validateEventName(name), validateFunction('listener', listener))
  }

  once(name, listener) {
    this.#listeners.once(validateEventName(name), validateFunction('listener', listener))
  }

  off(name, listener) {
    this.#listeners.off(validateEventName(name), validateFunction('listener', listener))
  }

  clear() {
    this.#listeners.removeAllListeners()
  }

  emit(name, payload) {
    for (const listener of this.#listeners.rawListeners(name)) {
      callListener(name, () => listener.call(this.#listeners, payload))
    }
  }

  hears(name) {
    return this.#listeners.listenerCount(name) > 0
  }

  warn(code, message) {
    if (this.hears(WARNED)) this.emit(WARNED, message)
    else warn(code, message)
  }
}

/** Tells the log of `quorlock/nestjs`, unless the caller expects that others have the lock. */
export function emitAcquireFailed(emitter, { isTry }, error) {
  const isRefusal = error instanceof errors.LockContendedError || error instanceof errors.QuorumUnavailableError
  if (isRefusal && !isTry) emitter.emit(ACQUIRE_FAILED, error)
  return error
}

/** Calls a listener, whose error must not reach anybody else. */
export function callListener(name, listener) {
  try {
    const answer = listener()
    // Other thenables are left alone: calling `then` on a query builder, such as Knex's, would run its query.
    if (isPromise(answer)) answer.then(undefined, (error) => failed(name, error))
  } catch (error) {
    failed(name, error)
  }
}

function validateEventName(name) {
  // `events.once()` and `events.on()` also listen to 'error', which is never emitted.
  if (name !== ACQUIRE_FAILED && name !== WARNED && name !== 'error' && !EVENT_NAMES.includes(name))
    throw invalidArgValue('event', `be one of ${EVENT_NAMES.join(', ')}`, name)
  return name
}

const failed = (name, error) => warn('LISTENER', `a listener of "${name}" failed: ${getErrorMessage(error)}`, error)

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

/** A Redlock returns itself for this name. All copies of this package share the symbol. */
export const TARGET = Symbol.for('quorlock.target')

/**
 * The instance that messages name. Tools for tracing wrap each provider of Nest in a proxy, and so does Nest's alias for it. A stand-in of
 * a test has no such name.
 */
export const unwrapProxy = (redlock) => redlock[TARGET] ?? redlock

/** The method by which an instance passes a warning to its log. All copies of this package share the symbol. */
export const WARN = Symbol.for('quorlock.warn')

/** Warns through the log of an instance, or of the process if the instance is a test's mock. */
export function warnThrough(redlock, code, message) {
  const instance = unwrapProxy(redlock)
  if (typeof instance[WARN] === 'function') instance[WARN](code, message)
  else warn(code, message)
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
  const { key, ttl, signal, more, limit = more?.limit ?? 1, shared = more?.shared === true } = request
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
    const isSkipped = more?.isTry && errors.isConfirmedContention(error)
    const outcome = isSkipped ? 'skipped' : outcomeOf(error, signal)
    const isCounted = outcome !== 'aborted' && outcome !== 'closed'
    if (outcome === undefined) throw error
    const named = errors.findMajorityHolder(error.votes)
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
  if (signal?.aborted === true && (error === signal.reason || !errors.isLockError(error))) return 'aborted'
  if (!errors.isLockError(error)) return undefined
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
