// Publishes messages on `node:diagnostics_channel`, from which metrics, traces and logs are built. Their public types
// are in types.ts.
//
// Callers check `hasSubscribers` first, so nothing here runs unless somebody has subscribed.

import { type Channel, channel } from 'node:diagnostics_channel'
import { getHolderId, isLockError } from '../errors/classes'
import { RESERVED_INFIX } from '../options/keys'
import type { AbortSignalLike } from '../runtime/abort-listeners'
import { now } from '../runtime/clock'
import type { Lock, LockKey } from '../types'
import type { AcquireMessage, LostMessage, NodeMessage, RedlockEvents, ReleaseMessage } from './types'

export const channels = {
  acquire: channel('quorlock:acquire'),
  release: channel('quorlock:release'),
  lost: channel('quorlock:lost'),
  node: channel('quorlock:node'),
}

/** The instance that a message names as its `redlock`. Nothing is published without one, see `Emitter.subject`. */
type Subject = object | undefined

function publish<Message>(target: Channel, message: Omit<Message, 'redlock'> & { redlock: Subject; key?: LockKey }) {
  if (message.redlock !== undefined && !isInternalKey(message.key)) target.publish(message)
}

function isInternalKey(key: LockKey | undefined): boolean {
  return typeof key === 'string' ? key.includes(RESERVED_INFIX) : key?.some(isInternalKey) === true
}

// -- quorlock:acquire

type AcquireOutcome = AcquireMessage['outcome']

/** What a message says about the call, whatever its outcome. */
type TracedCall = Pick<AcquireMessage, 'key' | 'ttl' | 'limit' | 'shared'>

/** Times one call from its start. Whichever of its methods ends the call publishes the call's only message. */
export class AcquireTrace {
  readonly #redlock: Subject
  readonly #call: TracedCall
  readonly #startedAt = now()

  constructor(redlock: Subject, call: TracedCall) {
    this.#redlock = redlock
    this.#call = call
  }

  granted({ id, attempts, degraded }: Pick<Lock, 'id' | 'attempts' | 'degraded'>): void {
    this.#publish('acquired', { attempts, degraded, id })
  }

  skipped(attempts: number, holderId: string | undefined): void {
    this.#publishRefusal('skipped', attempts, holderId)
  }

  failed(error: unknown, signal: AbortSignalLike | null): void {
    const outcome = classifyFailure(error, signal)

    if (outcome === 'aborted' || outcome === 'closed') this.#publish(outcome, { attempts: undefined })
    else if (outcome !== undefined && isLockError(error))
      this.#publishRefusal(outcome, error.attempts, getHolderId(error))
  }

  #publishRefusal(outcome: AcquireOutcome, attempts: number, holder: string | undefined): void {
    this.#publish(outcome, { attempts, ...(holder !== undefined && { holder }) })
  }

  #publish(outcome: AcquireOutcome, details: Pick<AcquireMessage, 'attempts'> & Partial<AcquireMessage>): void {
    const call = { redlock: this.#redlock, ...this.#call }
    const waited = now() - this.#startedAt
    publish<AcquireMessage>(channels.acquire, { ...call, outcome, waited, degraded: false, ...details })
  }
}

/** Returns undefined for failures that have no message, such as invalid arguments. */
function classifyFailure(error: unknown, signal: AbortSignalLike | null): AcquireOutcome | undefined {
  if (signal?.aborted === true && (error === signal.reason || !isLockError(error))) return 'aborted'
  if (!isLockError(error)) return undefined

  switch (error.code) {
    case 'ERR_LOCK_CONTENDED':
      return error.foreign === true ? 'foreign' : 'contended'
    case 'ERR_QUORUM_UNAVAILABLE':
      return 'unavailable'
    case 'ERR_LOCK_LOST':
      return error.reason === 'ticket' ? 'lost' : undefined
    case 'ERR_REDLOCK_CLOSED':
      return 'closed'
    default:
      return undefined
  }
}

// -- The other channels

/** @param release the promise of the lock's first `release()`, which never rejects */
export function traceRelease(
  redlock: Subject,
  { key, id }: Pick<Lock, 'key' | 'id'>,
  grantedAt: number | undefined,
  release: Promise<ReleaseMessage['outcome']>,
): void {
  const heldFor = grantedAt === undefined ? undefined : now() - grantedAt
  release.then((outcome) => publish<ReleaseMessage>(channels.release, { redlock, key, id, heldFor, outcome }))
}

export function publishLost(redlock: Subject, loss: RedlockEvents['lost']): void {
  publish<LostMessage>(channels.lost, { redlock, ...loss })
}

export function publishNode(redlock: Subject, change: Omit<NodeMessage, 'redlock'>): void {
  publish<NodeMessage>(channels.node, { redlock, ...change })
}
