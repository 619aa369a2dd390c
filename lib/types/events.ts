import type { QuorumUnavailableError } from '../errors/classes'
import type { Redlock } from '../redlock'
import type { LostReason } from './lock'
import type { LockKey } from './options'
import type { VoteCode } from './status'

export interface RedlockEvents {
  /** A lock was lost, and its `signal` has just aborted. */
  lost: { key: LockKey; id: string; reason: LostReason }
  /** A node stopped granting locks, or the reason changed. Not emitted if the client can reconnect at once. */
  nodeDown: { node: string; state: 'down' | 'quarantined' | 'refusing'; error?: Error & { code?: VoteCode } }
  nodeUp: { node: string; error?: undefined }
  /** Calls of a {@link FallbackLock} now go to its fallback, because of `cause`, or to the nodes again. */
  degraded: { degraded: boolean; cause?: QuorumUnavailableError | undefined }
}

/**
 * The messages on `node:diagnostics_channel`, in the same thread:
 *
 * ```ts
 * subscribe('quorlock:acquire', (message) => {
 *   const { key, outcome, waited } = message as DiagnosticsMessages['quorlock:acquire']
 * })
 * ```
 *
 * `acquire` and `release` are published in the caller's async context, before it continues. If a subscriber throws, Node.js
 * reports an uncaught exception. The locks of a fallback have only `acquire` messages.
 */
export interface DiagnosticsMessages {
  'quorlock:acquire': AcquireMessage
  'quorlock:release': ReleaseMessage
  'quorlock:lost': LostMessage
  'quorlock:node': NodeMessage
}

/** A call for a lock has ended. With `batch`, each caller has a message with the `id` of the lock that served it. */
export interface AcquireMessage {
  redlock: Redlock<boolean>
  key: LockKey
  ttl: number
  limit: number
  shared: boolean
  /**
   * `contended`: others held the lock. `skipped`: the same, for `tryAcquire` and `tryWithLock`. `foreign`: see
   * {@link LockContendedError.foreign}. `unavailable`: too few nodes could vote.
   */
  outcome: 'acquired' | 'contended' | 'skipped' | 'foreign' | 'unavailable' | 'aborted' | 'closed'
  waited: number
  /** How many rounds were tried. Undefined if aborted or closed. */
  attempts: number | undefined
  /** As {@link Lock.degraded}. */
  degraded: boolean
  id?: string
  /** If others held the lock: the id that most nodes named. */
  holder?: string
}

/** The first `release()` of a lock has ended. */
export interface ReleaseMessage {
  redlock: Redlock<boolean>
  key: LockKey
  id: string
  /** The time from the grant to `release()`. Undefined without a subscriber at the grant. */
  held: number | undefined
  /** As {@link Lock.release}, or `'kept'` with `holdForTtl: true`. */
  outcome: 'released' | 'expired' | 'unknown' | 'kept'
}

export interface LostMessage {
  redlock: Redlock<boolean>
  key: LockKey
  id: string
  reason: LostReason
}

export interface NodeMessage {
  redlock: Redlock<boolean>
  node: string
  state: 'up' | 'down' | 'quarantined' | 'refusing'
  error: (Error & { code?: VoteCode }) | undefined
}
