// The data that describes nodes and locks to users: the votes in an error, and the results of `stats()`,
// `inspectLock()`, `heldLocks()` and `listLocks()`. A quantity has the same name and type in all of them, and in the
// JSON of the command line.

/**
 * Why a node did not grant a lock. docs/reference/errors.md says what to do about it.
 *
 * Most codes mean that the node could not vote:
 *
 * - `TIMEOUT`: it did not reply in time. The limit is `nodeTimeout`, and for a vote at most a quarter of the TTL and
 *   one second. It is only 250 ms if a new connection to the node gets a reply first, or if the node holds up the first
 *   call after an idle period. Opening a connection may take `connectTimeout`.
 * - `CONNECT`: there is no connection to it.
 * - `TLS`: no trusted TLS connection could be established.
 * - `AUTH`: authentication failed.
 * - `NOPERM`: its ACL denies a command or a key.
 * - `OOM`: it is out of memory.
 * - `READONLY`: it does not accept writes.
 * - `NOT_MASTER`: it is a replica.
 * - `LOADING`: it is still starting.
 * - `CLUSTERDOWN`: it is running, but its Redis Cluster is down.
 * - `DUPLICATE`: it is the same server as another node.
 * - `QUARANTINED`: it restarted recently, see {@link RedlockOptions.restartGuard}.
 * - `PROTOCOL`: it sent an invalid reply.
 * - `OUTDATED`: a newer version of quorlock uses it, alongside which this version must not acquire locks.
 *
 * Two codes explain why a node refused:
 *
 * - `NOT_A_LOCK`: the key holds something other than a lock.
 * - `GONE`: the key of a lost lock is missing.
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
  | 'CLUSTERDOWN'
  | 'DUPLICATE'
  | 'NOT_MASTER'
  | 'QUARANTINED'
  | 'OUTDATED'
  | 'NOT_A_LOCK'
  | 'GONE'
  | 'PROTOCOL'

/** How one node responded to an attempt to acquire or extend a lock. You find these in {@link LockError.votes}. */
export interface Vote {
  /** The node's {@link NodeOptions.name}. */
  readonly node: string

  /**
   * - `granted`: the node voted for the lock.
   * - `refused`: the node voted against it, usually because another call holds the key.
   * - `faulted`: the node could not vote.
   * - `pending`: the node's reply to an extension or a renewal was still on its way.
   */
  readonly vote: 'granted' | 'refused' | 'faulted' | 'pending'

  /** Why the node could not vote, or why it refused if the reason was not another holder. */
  readonly code?: VoteCode

  /** A description of the problem. It never contains a password. */
  readonly message?: string

  /** The {@link Lock.id} of the lock that holds the key on this node. It is absent if another program has the key. */
  readonly holder?: string

  /** The key that the node refused. If it refused several, this is one of them. */
  readonly key?: string

  /** The holder's service, host and process id, as in `orders@pod-7f9c:17`. It is absent with `'memory'`. */
  readonly heldBy?: string

  /** Whether the key is held as a shared lock, of which `holder` is one of the holders. It is absent if `holder` is. */
  readonly shared?: boolean

  /** Present if the key is in transit, see {@link TransferableLock.transfer}. `holder` then identifies its ticket. */
  readonly inTransit?: true

  /** How much longer the holder's lock lasts on this node, in milliseconds. */
  readonly remaining?: number
}

/** What one node stores under a key, as reported by {@link Redlock.inspectLock}. */
export interface Inspection {
  /** The node's {@link NodeOptions.name}. */
  node: string

  /** Whether the key is held on this node. If the node did not reply, this is meaningless, and `error` says why. */
  isHeld: boolean

  /** The holder's {@link Lock.id}. It is absent if another program has the key, whose value may be confidential. */
  id?: string

  /** The holder's service, host and process id, as in {@link Vote.heldBy}. */
  heldBy?: string

  /** Whether the key is held as a shared lock. To list all of its holders, run `npx quorlock inspect`. */
  shared: boolean

  /** Present if the key is in transit, see {@link TransferableLock.transfer}. `id` then identifies its ticket. */
  inTransit?: true

  /** How much longer the lock lasts on this node, in milliseconds. */
  remaining?: number

  /** Why the node did not reply, or `NOT_A_LOCK` followed by a description of what the key holds instead. */
  error?: string
}

/**
 * The statistics of one instance, as returned by {@link Redlock.stats}. `held` and `waiting` are current values, while
 * the counters from `acquired` to `released` are totals since the instance was created.
 */
export interface Stats {
  /** How many locks are held right now. */
  held: number

  /** How many calls are waiting for a lock right now. */
  waiting: number

  /** How many locks have been acquired. */
  acquired: number

  /** How many calls found their key taken, including those that acquired it later. */
  contended: number

  /** How many calls reached the end of their wait without the lock. */
  timedOut: number

  /** How many calls were ended by their signal or by `close()`, or were served by `batch` under another call's lock. */
  aborted: number

  /** How many locks were lost before their release, including those that were never released. */
  lost: number

  /** How many times a lock was extended, by `extend()` or by automatic renewal. */
  extended: number

  /** How many renewals happened with less than a third of the TTL left. */
  renewedLate: number

  /**
   * How many locks have been released or transferred. A lock that is left to expire because its holder may still be
   * working, as at the timeout of `close()`, only counts if that holder frees it after all.
   */
  released: number

  /** How many nodes must grant a lock, see {@link RedlockOptions.quorum}. */
  quorum: number

  /**
   * Whether enough nodes vote for new locks. Use this instead of counting the nodes that are `up`, because quarantined
   * nodes vote too if the others are too few. A call with a long TTL may then still have to wait. With
   * {@link RedlockOptions.sharded}, it is true as long as any shard grants locks.
   */
  hasQuorum: boolean

  /** Whether the latest call of a {@link FallbackLock} went to its fallback, for the keys of any shard. */
  degraded: boolean

  /**
   * The state of each node, in the order of the option `nodes`. With {@link RedlockOptions.sharded}, these are the
   * primaries that currently have locks, sorted by address.
   */
  nodes: NodeStats[]

  /**
   * Whether other processes lock the same keys on a different list of nodes that shares a server with this instance's.
   * See docs/operations/maintenance.md#changing-the-nodes.
   */
  otherNodes: boolean

  /**
   * How long the oldest of the held locks has been held, in milliseconds. Leaders do not count, and it is absent if no
   * other lock is held.
   */
  oldestHeldFor?: number

  /** The leader elections in which this instance takes part. It is absent if there are none. */
  elections?: ElectionStats[]
}

/** The part that an instance has in one leader election. */
export interface ElectionStats {
  /** The key of the election. */
  key: string

  /** Whether this instance is the leader right now. */
  isLeader: boolean

  /** How many of the calls in {@link Stats.waiting} are candidates of this election. */
  waiting: number
}

/** The state of one node, as this instance sees it. */
export interface NodeStats {
  /** The node's {@link NodeOptions.name}. */
  name: string

  /**
   * - `connecting`: the client is still connecting to the node.
   * - `up`: the node votes, as far as the client knows. In an idle process, this state can be ten minutes old.
   * - `down`: the node cannot be reached or used, or has left a request unanswered for
   *   {@link RedlockOptions.nodeTimeout} and has not caught up yet.
   * - `quarantined`: the node may lack locks that are held, so its vote does not count in full yet. See
   *   {@link RedlockOptions.restartGuard}.
   * - `refusing`: the node replies but grants no locks, for example because it is out of memory.
   * - `closed`: the instance has been closed.
   */
  state: 'connecting' | 'up' | 'down' | 'quarantined' | 'refusing' | 'closed'

  /** Why the node is not up: a {@link VoteCode}, followed by a description. */
  error?: string

  /** The median and the 99th percentile of recent round-trip times, in milliseconds. */
  rtt: { p50: number; p99: number }
}

/** A lock that this instance holds, as returned by {@link Redlock.heldLocks}. */
export interface HeldLock {
  /** The key, without the `keyPrefix`. */
  key: string

  /** The {@link Lock.permit}. */
  permit: number

  /** Whether this is a shared lock. Each call that shares a key has an entry of its own. */
  shared: boolean

  /** The {@link Lock.id}. */
  id: string

  /** How long the lock has been held, in milliseconds. */
  heldFor: number

  /** How much longer the lock is certain to be held, in milliseconds, as in {@link Lock.remaining}. */
  remaining: number

  /** How many calls in this process are waiting for the lock. */
  waiting: number
}

/** A lock of any process, as found on the nodes by {@link Redlock.listLocks}. */
export interface FoundLock {
  /** The key, without the `keyPrefix`. */
  key: string

  /** The {@link Lock.permit}. */
  permit: number

  /** Whether this is a shared lock. Each call that shares a key has an entry of its own. */
  shared: boolean

  /** Present if the key is in transit, see {@link TransferableLock.transfer}. `id` then identifies its ticket. */
  inTransit?: true

  /**
   * The holder's {@link Lock.id}. It is absent if quorlock has not written the key, which may then be another library's
   * lock, or other data that looks like one.
   */
  id?: string

  /**
   * The holder's service, host and process id, as in {@link Vote.heldBy}. It is absent if the key is in transit, or was
   * written by another lock library or by `npx quorlock unlock`.
   */
  heldBy?: string

  /**
   * How long the lock has been held according to the nodes' clocks, in milliseconds. It is absent if those clocks
   * disagree, if the key is in transit, or if another library holds the lock.
   */
  heldFor?: number

  /**
   * How much longer the lock lasts on the node that keeps it longest, in milliseconds. It is `Infinity` if the key
   * never expires, in which case `npx quorlock inspect` tells you what to do.
   */
  remaining: number

  /** How many nodes have the lock. This can be less than the quorum while it is being acquired, released or lost. */
  nodeCount: number
}
