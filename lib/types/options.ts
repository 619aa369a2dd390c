import type { NodeSource } from './nodes'

export interface RedlockOptions<Fencing extends boolean = boolean> extends InstanceOptions<Fencing> {
  /**
   * The nodes that vote: 1, 3 or 5 independent primaries (at most 15), the same in every process that shares locks.
   *
   * - a URL or {@link NodeOptions}, or an array of them: `redis://[[user]:password@]host[:port][/db]`, `host:port`,
   *   `valkey://`, `unix:///path/to.sock`, `redis+unix://`, and for TLS `rediss://` or `valkeys://`. `?db=` and `?family=4` or `6`
   *   also work. User and password are percent-decoded. A host name must lead to one server
   * - TLS options in a URL: the files `?ssl_ca_certs=`, `?ssl_certfile=` and `?ssl_keyfile=` (with `?ssl_password=`),
   *   `?ssl_servername=`, `?ssl_check_hostname=false`, and to accept any certificate `?ssl_cert_reqs=none`. An option `tls`
   *   beside the URL replaces all of them
   * - Sentinels: `redis+sentinel://[[user]:password@]host[:port],host2[:port]/group[/db]`, with TLS `rediss+sentinel://`. The
   *   Sentinels' own login is `?sentinel_username=` and `?sentinel_password=`. If they differ from the servers in the use of TLS,
   *   add `?sentinel_ssl=true` or `false`
   * - a Redis Cluster: the URL of a server or of the configuration endpoint, and a `keyPrefix` with a hash tag. Each
   *   `?addr=host:port` names another of its servers
   * - each `?nat_map=10.0.0.1:6379=host:port` is an entry of {@link NodeOptions.natMap}
   * - ioredis or node-redis clients, or ioredis options like BullMQ's `connection`. quorlock opens its own connections, and refuses
   *   options that it cannot follow. A client of Sentinels or a cluster is one node
   * - `'memory'` or `'memory:<name>'`: no Redis. Excludes only calls of this process and its worker threads, with the same name
   *   and package version. On macOS and Windows, one thread must load all copies of this package
   *
   * The same address twice is an error. Of two addresses for one server, only the first votes.
   */
  nodes: NodeSource | readonly NodeSource[]
}

export interface InstanceOptions<Fencing extends boolean = boolean> extends CallDefaults {
  /**
   * Put before every key: at most 512 UTF-8 bytes. Only clients with the same prefix exclude each other. A Redis Cluster needs a
   * hash tag, like `'{locks}:'`. @default ''
   */
  keyPrefix?: string | undefined

  /** How many nodes must grant a lock, from the majority to all. @default the majority */
  quorum?: number | undefined

  /**
   * How far clocks may drift, as a fraction of the ttl: 0 to 0.5. Shortens each lock's validity by this plus 2 ms. @default 0.01
   */
  driftFactor?: number | undefined

  /** How long a node may take to answer: at least 1. Capped at a quarter of the ttl, and at 1000 for a new lock. @default 250 */
  nodeTimeout?: number | undefined

  /**
   * How long connecting to a node may take, including TLS and AUTH: at least 1. Then the node is down. With TLS, its server may still
   * answer for 8 seconds. @default 2000
   */
  connectTimeout?: number | undefined

  /** The ttl for `createLock`, and for NestJS decorators that have none: 10 to `maxTtl`. @default 5000, or a shorter maxTtl */
  defaultTtl?: number | undefined

  /**
   * The longest ttl of any process: 10 to 86,400,000 (one day). Restarted nodes do not vote for this long. @default 60000
   */
  maxTtl?: number | undefined

  /**
   * Gives each lock a {@link FencedLock.fencingToken}, with which stores can refuse late writes. Set it in all processes, with the type
   * `Redlock<true>`. Locks cost the nodes several times as much. @default false
   */
  fencing?: Fencing | undefined

  /**
   * Which restarted nodes grant no new locks, because they may have forgotten some, for `maxTtl` + drift + 2 s (with `fencing`
   * 5 s):
   *
   * - `'observed'`: those that restarted while this process ran or a quorum voted. If all restart within 10 s, they wait only 2 s.
   *   Nodes that had just started when this process reached them wait only 1 s if the nodes' records show that they held no
   *   locks before
   * - `'strict'`: also those that restarted before this process reached them, even new ones
   * - `'reclaim'`: those that restarted or were promoted, for only 1 s. A holder that does not reach them before they grant new
   *   locks loses its own, and learns of that when it reaches them
   * - `false`: none. One more failure can lead to two holders. For tests that start new servers
   *
   * The same in every process. If a server hides INFO, one restart can lead to two holders.
   * @default 'observed', or 'reclaim' for one and two nodes
   */
  restartGuard?: 'observed' | 'strict' | 'reclaim' | false | undefined

  /**
   * This service's name in {@link Vote.heldBy} and CLIENT LIST: the first 32 characters, with `-` for all but ASCII letters,
   * digits, `.` and `_`.
   * @default the variable `OTEL_SERVICE_NAME`, or else the name in PM2, in `package.json`, or of the main script
   */
  clientName?: string | undefined
}

/** A `Redlock<true>` needs `fencing: true`. */
export type WithFencing<Fencing extends boolean> = [Fencing] extends [true] ? { fencing: true } : unknown

/** Options of an instance that each call may replace. */
export interface CallDefaults {
  /**
   * How long a call may wait for a lock: 0 (not at all) to 2^31 - 1, or `Infinity`. After an outage of this length, new calls fail at once.
   *
   * The wait includes the time to connect, but not the second in which servers that have just started grant no locks. A call with
   * `wait: 0` tries once, and for that it waits for the connections, up to `connectTimeout` in total.
   * @default 25000 while others hold the lock, 6550 while too few nodes can vote
   */
  wait?: number | undefined

  /**
   * How many times a call may retry by polling: 0 to 1,000,000. An attempt after a server has notified the call does not count, so a
   * call that waits in a server's queue goes on waiting until its deadline. Without `wait`, this also sets the deadline, to the sum
   * of that many delays. For example, 10 delays that start at 50 ms add up to 6,550 ms. A call's own `wait` replaces both the
   * `wait` and the `retryCount` of its instance.
   * @default no limit
   */
  retryCount?: number | undefined

  /**
   * Delay before the second round: at least 1. Later delays double, up to one second. Each is randomly shortened by up to half.
   * A call makes one last attempt at its deadline.
   * @default 50
   */
  retryDelay?: number | undefined

  /**
   * How long a lock is renewed: at least 10, or `Infinity`. The last renewal ends then, but the first ttl and
   * `extend()` may last beyond it. A fallback in Postgres has its own `maxHold`.
   * @default 600000
   */
  maxHold?: number | undefined
}

/** One key, or 1 to 64 different keys to lock all or none. */
export type LockKey = string | readonly string[]

/** The options of `acquire` and `tryAcquire`. */
export interface AcquireOptions extends CallDefaults {
  /** Ends the wait: the call rejects at once with `signal.reason`. Has no effect on a held lock. */
  signal?: AbortSignal | undefined
  /** Whether to renew the lock until its release, for up to `maxHold`. @default false */
  renew?: boolean | undefined
  /**
   * How many calls may hold the key at once, across all processes: 1 to 128. Not for an array of keys. Use the same in all calls:
   * the largest counts, and a call without one excludes only the first {@link Lock.permit}. @default 1
   */
  limit?: number | undefined
  /**
   * Whether calls hold the key together. A call without it excludes them all:
   *
   * ```ts
   * await redlock.withLock('lock:catalog', 5000, read, { shared: true })
   * await redlock.withLock('lock:catalog', 5000, rebuild) // alone; later calls wait behind it
   * ```
   *
   * Not allowed with `limit`, `fencing` or `holdForTtl: true`. @default false
   */
  shared?: boolean | undefined
}

/** The options of `withLock` and `tryWithLock`. */
export interface WithLockOptions extends AcquireOptions {
  /** Whether to renew the lock while the function runs, for up to `maxHold`. @default true */
  renew?: boolean | undefined
  /**
   * Whether the call rejects with a {@link LockLostError} if the lock was lost before its release. If a fallback has
   * rolled back the function's transaction, you always get an error. @default false
   */
  throwIfLost?: boolean | undefined
  /**
   * Holds the lock until `ttl` has passed since the grant, even after an error or `close()`, like ShedLock's `lockAtLeastFor`.
   * Renewals during the work do not
   * prolong this: when the work ends, the lock is shortened to the rest of its first `ttl`, or released if none remains. Once the
   * process has ended, the servers hold it a little longer: with the default options, by up to 0.4 s and 1 % of `ttl`. If another
   * service counts your requests, add the time that a request may take to arrive. @default false
   */
  holdForTtl?: boolean | undefined
  /**
   * Keeps the lock after the function until `release` is called, for a transaction around the call or a returned stream:
   *
   * ```ts
   * deferRelease: (release) => runOnTransactionComplete(release) // of typeorm-transactional
   * deferRelease: async (release, stream) => finished(await stream, release) // of node:stream
   * ```
   *
   * Called right before the function. If it throws, the call rejects without calling the function. If it rejects, the lock ends
   * with the function, and there is a process warning (`QUORLOCK_DEFER_RELEASE`). A returned stream or Observable needs `deferRelease`, which
   * may replace an Observable.
   *
   * `close()` waits for `release`, but the caller does not. If it is never called, the lock is lost after `maxHold`.
   */
  // biome-ignore lint/suspicious/noExplicitAny: whatever the function returns
  deferRelease?: ((release: () => void, result: Promise<any>) => unknown) | undefined
}

/** The options of `batch`. Each call of the returned function may have its own `wait` and `signal`. */
export interface BatchOptions extends Omit<WithLockOptions, 'signal' | 'deferRelease' | 'throwIfLost'> {
  /** How many callers one turn serves, at most. @default 1000 */
  max?: number | undefined
}

export interface CreateLockOptions extends Pick<AcquireOptions, 'renew' | 'retryDelay' | 'limit' | 'shared'> {
  /** 10 to `maxTtl`. @default the instance's defaultTtl */
  ttl?: number | undefined
}

export interface ConnectOptions {
  /** How long to wait for a quorum. @default 10000 */
  timeout?: number | undefined
}

export interface CloseOptions {
  /** How long holders may take to release their locks. @default 4000, for a `TestRedlock` 0 */
  timeout?: number | undefined
}
