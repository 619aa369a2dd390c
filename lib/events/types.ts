// The public types of what an instance reports by itself: the payloads of its events (emitter.ts), and the messages
// that it publishes on diagnostics channels (diagnostics.ts).

import type { QuorumUnavailableError } from '../errors/classes'
import type { LockKey, LockProvider, LostReason, VoteCode } from '../types'

/** The events that you can listen to with {@link Redlock.on}, each with the payload that its listeners receive. */
export interface RedlockEvents {
  /** A lock has been lost, and its `signal` has just aborted. */
  lost: { key: LockKey; permit: number; id: string; reason: LostReason }

  /**
   * A node has stopped granting locks, or its server gives a new reason for that. It is not emitted for a dropped
   * connection that the client can restore at once. {@link NodeStats.state} explains the states.
   */
  nodeDown: { node: string; state: 'down' | 'quarantined' | 'refusing'; error?: Error & { code?: VoteCode } }

  /** A node is ready to grant locks. */
  nodeUp: { node: string; error?: undefined }

  /**
   * A {@link FallbackLock} has switched to its fallback (`degraded` is true, and `cause` says why), or back to the
   * nodes (`degraded` is false).
   */
  degraded: { degraded: boolean; cause?: QuorumUnavailableError | undefined }
}

/**
 * The channels of `node:diagnostics_channel` on which quorlock publishes, each with the type of its messages. Use them
 * for metrics, traces and logs. A subscriber receives the messages of all instances in its own thread.
 *
 * `acquire` and `release` messages are published in the caller's async context, before the caller continues. If a
 * subscriber throws, Node.js reports an uncaught exception.
 *
 * The messages of a {@link FallbackLock} name its `Redlock`, even those about the locks of its fallback.
 *
 * @example
 * ```ts
 * import { subscribe } from 'node:diagnostics_channel'
 *
 * subscribe('quorlock:acquire', (message) => {
 *   const { key, outcome, waited } = message as DiagnosticsMessages['quorlock:acquire']
 *   console.log(key, outcome, waited)
 * })
 * ```
 */
export interface DiagnosticsMessages {
  /** A call for a lock has ended, with or without the lock. */
  'quorlock:acquire': AcquireMessage
  /** A lock has been released. */
  'quorlock:release': ReleaseMessage
  /** A lock has been lost. */
  'quorlock:lost': LostMessage
  /** The state of a node has changed. */
  'quorlock:node': NodeMessage
}

/**
 * Published when a call has acquired its lock or given up. With `batch`, there is a message for each caller, with the
 * `id` of the lock under which it was served.
 */
export interface AcquireMessage {
  /** The instance that made the call. */
  redlock: LockProvider

  /** The requested key or keys, without the prefix. */
  key: LockKey

  /** The requested TTL, in milliseconds. */
  ttl: number

  /** The call's {@link AcquireOptions.limit}, which is 1 for an ordinary lock. */
  limit: number

  /** Whether the call asked for a shared lock. */
  shared: boolean

  /**
   * How the call ended:
   *
   * - `acquired`: it got the lock.
   * - `contended`: others held the lock until the wait ended.
   * - `skipped`: others held the lock, and the call was a `tryAcquire` or `tryWithLock`.
   * - `foreign`: the key holds something other than a lock, see {@link LockContendedError.foreign}.
   * - `unavailable`: it failed with a {@link QuorumUnavailableError}, as in an outage or after a split vote.
   * - `lost`: its {@link AcquireOptions.ticket} has been used, has expired or was lost.
   * - `aborted`: its signal aborted the wait.
   * - `closed`: the instance was closed.
   */
  outcome: 'acquired' | 'contended' | 'skipped' | 'foreign' | 'unavailable' | 'lost' | 'aborted' | 'closed'

  /** How long the call waited, in milliseconds. */
  waited: number

  /** How many attempts the call made. It is undefined if the outcome is `aborted` or `closed`. */
  attempts: number | undefined

  /** Whether a fallback granted the lock, see {@link Lock.degraded}. */
  degraded: boolean

  /** The {@link Lock.id}, if the call acquired the lock. */
  id?: string

  /** If others held the lock, the id of the holder in this process, or else of the one that most nodes named. */
  holder?: string
}

/** Published when the first `release()` of a lock, or its `transfer()`, has finished. */
export interface ReleaseMessage {
  /** The instance that held the lock. */
  redlock: LockProvider

  /** The {@link Lock.key}. */
  key: LockKey

  /** The {@link Lock.id}. */
  id: string

  /**
   * The time from the grant to the call of `release()`, in milliseconds. It is undefined if the channel had no
   * subscriber when the lock was granted.
   */
  heldFor: number | undefined

  /**
   * The result of {@link Lock.release}, `'heldForTtl'` if the lock stays taken because of `holdForTtl: true`, or
   * `'transferred'` if it was exchanged for a ticket.
   */
  outcome: 'released' | 'expired' | 'unknown' | 'heldForTtl' | 'transferred'
}

/** Published when a lock has been lost. */
export interface LostMessage {
  /** The instance that held the lock. */
  redlock: LockProvider

  /** The {@link Lock.key}. */
  key: LockKey

  /** The {@link Lock.permit}. */
  permit: number

  /** The {@link Lock.id}. */
  id: string

  /** Why the lock was lost. */
  reason: LostReason
}

/** Published when the state of a node has changed. */
export interface NodeMessage {
  /** The instance that uses the node. */
  redlock: LockProvider

  /** The node's {@link NodeOptions.name}. */
  node: string

  /** The new state, see {@link NodeStats.state}. */
  state: 'up' | 'down' | 'quarantined' | 'refusing'

  /** Why the node is not up. */
  error: (Error & { code?: VoteCode }) | undefined
}
