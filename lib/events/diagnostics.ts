// Publishes messages on `node:diagnostics_channel`, from which metrics, traces and logs are built. Their public types
// are in `types/events.ts`.
//
// Callers check `hasSubscribers` before they call a trace or publish function, so nothing here runs unless somebody has
// subscribed. A traced call returns a new promise, so that a rejection which the user does not handle is still reported
// as unhandled. Its message is published in the caller's async context, before the caller continues.

import { type Channel, channel } from 'node:diagnostics_channel'
import { getHolderId, isConfirmedContention, isLockError, type LockError } from '../errors/classes'
import { findMajorityHolder } from '../errors/votes'
import { RESERVED_INFIX } from '../options/keys'
import type { AbortSignalLike } from '../runtime/abort-listeners'
import { now } from '../runtime/clock'
import type { AcquireMessage, Lock, LockKey, LostMessage, LostReason, NodeMessage, ReleaseMessage } from '../types'

export const channels = {
  acquire: channel('quorlock:acquire'),
  release: channel('quorlock:release'),
  lost: channel('quorlock:lost'),
  node: channel('quorlock:node'),
}

// -- Publishing

/** A public message whose `redlock` may be any source of locks, such as a fallback for which tracing is disabled. */
type Unpublished<Message> = Omit<Message, 'redlock'> & { redlock: object; key?: LockKey }

const untracedInstances = new WeakSet<object>()

/** Publishes nothing about an instance that only serves another one, which publishes the messages for it. */
export function disableTracing(redlock: object): void {
  untracedInstances.add(redlock)
}

function publish<Message>(target: Channel, message: Unpublished<Message>): void {
  const isInternalLock = isInternalKey(message.key)
  if (!untracedInstances.has(message.redlock) && !isInternalLock) target.publish(message)
}

function isInternalKey(key: LockKey | undefined): boolean {
  return typeof key === 'string' ? key.includes(RESERVED_INFIX) : key?.some(isInternalKey) === true
}

// -- quorlock:acquire

type AcquireOutcome = AcquireMessage['outcome']

/** What an `acquire` message reports about a granted lock. */
type Grant = Pick<Lock, 'id' | 'attempts' | 'degraded'>

/** Either a parsed request, which has `callOptions`, or a key and a ttl with the user's options spread beside them. */
export interface TracedRequest {
  key: LockKey
  ttl: number
  signal?: AbortSignalLike | null | undefined
  limit?: number | undefined
  shared?: boolean | undefined
  callOptions?: { limit?: number | undefined; shared?: boolean | undefined; isTry?: boolean | undefined } | undefined
}

/** The abort reason with which `batch` ends the wait of a call, once it has served it under another call's lock. */
export class ServedByBatch extends Error {
  readonly lock: Grant

  constructor(lock: Grant) {
    super('another call of this batch has acquired the lock')
    this.lock = lock
  }
}

let isTracingSuspended = false

/** Suppresses the `acquire` messages of the calls that `fn` makes synchronously. The caller publishes its own. */
export function withoutTracing<T>(fn: () => T): T {
  const wasSuspended = isTracingSuspended
  isTracingSuspended = true
  try {
    return fn()
  } finally {
    isTracingSuspended = wasSuspended
  }
}

/**
 * Publishes the outcome of an acquisition, and then settles in the same way.
 *
 * @param acquisition resolves with null if `tryAcquire` found the lock taken
 */
export async function traceAcquire<Result extends Grant | null>(
  redlock: object,
  request: TracedRequest,
  acquisition: Promise<Result>,
): Promise<Result> {
  if (isTracingSuspended) return acquisition

  const { ttl, signal, callOptions, limit = callOptions?.limit ?? 1, shared = callOptions?.shared === true } = request
  const startedAt = now()
  const key = Array.isArray(request.key) ? Object.freeze([...request.key]) : request.key

  const publishOutcome = (
    outcome: AcquireOutcome,
    attempts: number | undefined,
    degraded: boolean,
    ids?: Pick<AcquireMessage, 'id' | 'holder'>,
  ) => {
    const waited = now() - startedAt
    const call = { redlock, key, ttl, limit, shared }
    publish<AcquireMessage>(channels.acquire, { ...call, outcome, waited, attempts, degraded, ...ids })
  }

  const publishGrant = ({ id, attempts, degraded }: Grant) => {
    publishOutcome('acquired', attempts, degraded === true, { id })
  }

  const publishRefusal = (outcome: AcquireOutcome, error: LockError) => {
    const holder = getHolderId(error) ?? findMajorityHolder(error.votes)?.holder
    publishOutcome(outcome, error.attempts, false, holder === undefined ? undefined : { holder })
  }

  try {
    const lock = await acquisition
    if (lock === null) publishOutcome('skipped', 1, false)
    else publishGrant(lock)
    return lock
  } catch (error) {
    if (signal?.reason instanceof ServedByBatch) {
      publishGrant(signal.reason.lock)
    } else if (callOptions?.isTry && isConfirmedContention(error)) {
      publishRefusal('skipped', error)
    } else {
      const outcome = classifyFailure(error, signal)
      if (outcome === 'aborted' || outcome === 'closed') publishOutcome(outcome, undefined, false)
      else if (outcome !== undefined && isLockError(error)) publishRefusal(outcome, error)
    }
    throw error
  }
}

/** Returns undefined for failures that have no message, such as invalid arguments. */
function classifyFailure(error: unknown, signal: TracedRequest['signal']): AcquireOutcome | undefined {
  if (signal?.aborted === true && (error === signal.reason || !isLockError(error))) return 'aborted'
  if (!isLockError(error)) return undefined

  switch (error.code) {
    case 'ERR_LOCK_CONTENDED':
      return error.foreign === true ? 'foreign' : 'contended'
    case 'ERR_QUORUM_UNAVAILABLE':
      return 'unavailable'
    case 'ERR_REDLOCK_CLOSED':
      return 'closed'
    default:
      return undefined
  }
}

/**
 * Publishes one `acquire` message for a `withLock` call that may need several acquisitions, as with a fallback. A grant
 * is published before `fn` starts.
 *
 * @param run acquires the lock, and calls `start` in place of `fn`
 */
export function traceWithLock<L extends Grant, T, Result>(
  redlock: object,
  request: TracedRequest,
  fn: (lock: L) => T | PromiseLike<T>,
  run: (start: (lock: L) => Promise<T>) => Promise<Result>,
): Promise<Result> {
  let resolveGrant: (lock: L | null) => void
  let rejectGrant: (error: unknown) => void
  const grant = new Promise<L | null>((resolve, reject) => {
    resolveGrant = resolve
    rejectGrant = reject
  })

  const traced = traceAcquire(redlock, request, grant)
  traced.catch(() => {}) // the promise that we return rejects with the same error

  const work = run(async (lock) => {
    resolveGrant(lock)
    await traced
    return fn(lock)
  })

  // Once the lock has been granted, settling `grant` again has no effect.
  return work.then(
    (result) => {
      resolveGrant(null) // the call was skipped
      return result
    },
    (error) => {
      rejectGrant(error)
      throw error
    },
  )
}

/**
 * Publishes the outcome of a scheduled run that ends at its claim, under the key of the job. Any other run goes on to
 * acquire the job's lock, and is published then.
 *
 * @param claim resolves with false if another process has claimed the run
 */
export function traceClaim(redlock: object, request: TracedRequest, claim: Promise<boolean | undefined>): void {
  const refusal = new Promise<null>((resolve, reject) => {
    claim.then((isClaimed) => isClaimed === false && resolve(null), reject)
  })
  traceAcquire(redlock, request, refusal).catch(() => {}) // the caller handles the rejection of `claim`
}

// -- quorlock:release

/** When each lock was granted. Only has the locks that were granted while the `release` channel had subscribers. */
const grantTimes = new WeakMap<object, number>()

export function recordGrant(lock: object): void {
  grantTimes.set(lock, now())
}

/** @param release the promise of the lock's first `release()`, which never rejects */
export function traceRelease(
  redlock: object,
  lock: Pick<Lock, 'key' | 'id'>,
  release: Promise<ReleaseMessage['outcome']>,
): void {
  const grantedAt = grantTimes.get(lock)
  const heldFor = grantedAt === undefined ? undefined : now() - grantedAt

  release.then((outcome) => {
    publish<ReleaseMessage>(channels.release, { redlock, key: lock.key, id: lock.id, heldFor, outcome })
  })
}

// -- quorlock:lost and quorlock:node

export function publishLost(redlock: object, { key, id }: Pick<Lock, 'key' | 'id'>, reason: LostReason): void {
  publish<LostMessage>(channels.lost, { redlock, key, id, reason })
}

export function publishNode(
  redlock: object,
  node: string,
  state: NodeMessage['state'],
  error: NodeMessage['error'],
): void {
  publish<NodeMessage>(channels.node, { redlock, node, state, error })
}
