/**
 * Why a node did not vote:
 *
 * - `TIMEOUT` no answer within `nodeTimeout`; `CONNECT` not connected; `TLS` not trusted; `AUTH` login refused
 * - `NOPERM` the ACL denies a command or key; `OOM` out of memory; `READONLY` no writes; `NOT_MASTER` a replica
 * - `LOADING` starting; `DUPLICATE` the same server as another node; `QUARANTINED` restarted recently; `PROTOCOL` an invalid answer
 * - `OUTDATED` used by a newer version of quorlock, beside which this one must not lock
 *
 * Or why it refused: `NOT_A_LOCK` the key holds something else; `GONE` the key of a lost lock is missing.
 */
export type VoteCode =
  | 'TIMEOUT'
  | 'CONNECT'
  | 'TLS'
  | 'AUTH'
  | 'NOPERM'
  | 'OOM'
  | 'READONLY'
  | 'LOADING'
  | 'DUPLICATE'
  | 'NOT_MASTER'
  | 'QUARANTINED'
  | 'OUTDATED'
  | 'NOT_A_LOCK'
  | 'GONE'
  | 'PROTOCOL'

export interface Vote {
  readonly node: string
  /** `faulted`: could not vote. `pending`: has not yet answered the extension of a lost lock. */
  readonly vote: 'granted' | 'refused' | 'faulted' | 'pending'
  readonly code?: VoteCode
  /** Never contains a password. */
  readonly message?: string
  /** A {@link Lock.id}. */
  readonly holder?: string
  /** The refused key, or one of them. */
  readonly key?: string
  /** The holder's service, host and process id, as in `orders@pod-7f9c:17`. Missing for `'memory'`. */
  readonly heldBy?: string
  /** Set if several calls share the key. `holder` is one of them. */
  readonly shared?: true
  /** The holder's time left. */
  readonly remaining?: number
}

export interface Inspection {
  node: string
  held: boolean
  /** The holder's {@link Lock.id}, or what another program has written. */
  id?: string
  /** As {@link Vote.heldBy}. */
  heldBy?: string
  /** As {@link Vote.shared}. `npx quorlock inspect` lists all holders. */
  shared?: true
  remaining?: number
  /** Why the node did not answer, so that `held` is unknown. Or `NOT_A_LOCK` and what the key holds. */
  error?: string
}

/** Counters since the start. `held` and `waiting` are current numbers. */
export interface Stats {
  held: number
  waiting: number
  acquired: number
  /** Calls that found the key taken, even if they acquired it later. */
  contended: number
  timedOut: number
  /** Calls ended by their signal or by `close()`, or served under another call's lock by `batch`. */
  aborted: number
  /** Locks lost before their release, or never released. */
  lost: number
  /** Extensions and renewals. */
  extended: number
  /** Renewals with less than a third of the ttl left. */
  renewedLate: number
  released: number
  quorum: number
  /** Whether the last call of a {@link FallbackLock} fell back. */
  degraded: boolean
  /** As in the option `nodes`. */
  nodes: NodeStats[]
  /** Whether processes lock the same keys on other servers, see docs/operations.md#changing-the-nodes. */
  otherNodes: boolean
  /** The age of the oldest held lock. */
  oldest?: number
}

export interface NodeStats {
  name: string
  /**
   * `quarantined`: see {@link RedlockOptions.restartGuard}. `refusing`: answers but grants no locks, for example because its
   * memory is full.
   */
  state: 'connecting' | 'up' | 'down' | 'quarantined' | 'refusing' | 'closed'
  /** Why the node is not up: a {@link VoteCode} and a text. */
  error?: string
  /** Recent round-trip times. */
  rtt: { p50: number; p99: number }
}

export interface HeldLock {
  /** Without the prefix. */
  key: string
  permit: number
  /** Each call that shares the key has its own entry. */
  shared: boolean
  id: string
  /** The Unix time of the grant. */
  since: number
  /** As {@link Lock.remaining}. */
  remaining: number
  /** Calls of this process that wait for this lock. */
  waiting: number
}

export interface FoundLock {
  /** Without the prefix. */
  key: string
  permit: number
  /** As {@link HeldLock.shared}. */
  shared?: true
  id: string
  /** As {@link Vote.heldBy}. Absent for other lock libraries and `npx quorlock unlock`. */
  heldBy?: string
  /** By the nodes' clocks. Absent if they disagree, or if another library holds the lock. */
  heldFor?: number
  /** Time left, on the node that keeps it longest. `Infinity` if it never expires: `npx quorlock inspect` says what to do. */
  remaining: number
  /** How many nodes have it. Fewer than the quorum while it is acquired, released or lost. */
  nodes: number
}
