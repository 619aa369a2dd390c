// The options of the constructor and of each call, as users see them. options/table.ts validates them and holds the
// defaults, so a change there must be reflected in the doc comments here.

import type { NodeSource } from './nodes'

/**
 * The options of `new Redlock()`. Only `nodes` is required.
 *
 * Processes that share locks must agree on some of these options. docs/explanation/guarantees.md lists which ones may
 * differ.
 */
export interface RedlockOptions<Fencing extends boolean = boolean> {
  /**
   * The nodes that vote on each lock: usually 1, 3 or 5 independent primaries, and at most 15. Every process that
   * shares locks must use the same nodes.
   *
   * Pass one node or an array of them, each in one of these forms:
   *
   * - **A URL:** `redis://[[user]:password@]host[:port][/db]`, or just `host:port`. The schemes `valkey://`,
   *   `unix:///path/to.sock` and `redis+unix://` work too, and so do the parameters `?db=` and `?family=4` or `6`. The
   *   user and the password are percent-decoded. A host name must lead to a single server.
   * - **A URL with TLS:** `rediss://` or `valkeys://`. Name certificate files with `?ssl_ca_certs=`, `?ssl_certfile=`
   *   and `?ssl_keyfile=` (with `?ssl_password=` for an encrypted key). `?ssl_servername=` sets the name to verify,
   *   `?ssl_check_hostname=false` skips that check, and `?ssl_cert_reqs=none` accepts any certificate. A `tls` option
   *   next to the URL replaces all of these parameters.
   * - **A Sentinel URL:** `redis+sentinel://[[user]:password@]host[:port],host2[:port]/group[/db]`, or
   *   `rediss+sentinel://` with TLS. The Sentinels' own credentials go into `?sentinel_username=` and
   *   `?sentinel_password=`. If only the Sentinels or only the servers use TLS, add `?sentinel_ssl=true` or `false`.
   * - **A Redis Cluster:** the URL of one of its servers or of its configuration endpoint, together with a `keyPrefix`
   *   that has a hash tag, or with {@link RedlockOptions.sharded}. Each `?addr=host:port` names a further server of
   *   the cluster.
   * - **A {@link NodeOptions} object,** which offers the same settings and a few more. In a URL, each
   *   `?nat_map=10.0.0.1:6379=host:port` stands for one entry of {@link NodeOptions.natMap}.
   * - **An ioredis or node-redis client,** or ioredis options such as BullMQ's `connection`. quorlock copies the
   *   settings to open connections of its own, and rejects settings that it cannot honor. A Sentinel or Cluster client
   *   counts as one node.
   *
   * To run without Redis, pass `'memory'` or `'memory:<name>'`. Such locks only exclude calls in this process and its
   * worker threads that use the same name and the same version of this package. On macOS and Windows, all copies of the
   * package must also be loaded by the same thread.
   *
   * Listing an address twice is an error. If two different addresses lead to the same server, only the first one votes.
   */
  nodes: NodeSource | readonly NodeSource[]

  /**
   * A prefix for every key, of at most 512 UTF-8 bytes. Only clients with the same prefix exclude each other. On a
   * Redis Cluster, it must contain a hash tag, as in `'{locks}:'`, unless you set {@link RedlockOptions.sharded}.
   *
   * `undefined` is an error, since an unset variable would otherwise move the locks. If your prefix is optional, write
   * `process.env.LOCK_PREFIX ?? ''`.
   *
   * @default ''
   */
  keyPrefix?: string

  /**
   * Spreads the locks over the shards of a Redis Cluster, instead of keeping them all on one. It costs 16 connections
   * in place of one, and docs/operations/scaling.md says when that pays off.
   *
   * - `nodes` must be a single cluster, and `keyPrefix` must have no braces. A server that is not part of a cluster
   *   grants no locks, and the error says why.
   * - Keys that are locked together must have the same group in braces, as in `['{shop:7}:cart', '{shop:7}:stock']`.
   *   Otherwise the call fails with a `TypeError`. With `'memory'` and in a `TestRedlock`, that is the only effect.
   * - Statistics, events and errors name each shard by the address of its primary.
   * - It renames the keys, so processes with and without it do not exclude each other.
   *
   * @example
   * ```ts
   * const redlock = new Redlock({ nodes: 'redis://my-cluster:6379', sharded: true })
   * ```
   *
   * @default false
   */
  sharded?: boolean | undefined

  /**
   * How many nodes must grant a lock, from a majority to all of them.
   *
   * @default a majority of the nodes
   */
  quorum?: number | undefined

  /**
   * How long a call may wait for a lock, in milliseconds, from 0 to 2^31 - 1, or `Infinity`. Each call can override it.
   * See {@link AcquireOptions.wait} for the details.
   *
   * @default 25000 while others hold the lock, and 6550 while too few nodes can vote
   */
  wait?: number | undefined

  /**
   * The most retries by polling that a call may make, from 0 to 1,000,000. Without `wait`, it also sets the timeout: 10
   * means about 6.5 s. Each call can override it. See {@link AcquireOptions.retryCount} for the details.
   *
   * @default no limit
   */
  retryCount?: number | undefined

  /**
   * The delay before a call's first retry, in milliseconds, from 1 to 2^31 - 1. Later delays grow exponentially. Each
   * call can override it. See {@link AcquireOptions.retryDelay} for the details.
   *
   * @default 50
   */
  retryDelay?: number | undefined

  /**
   * How long a lock is renewed automatically, in milliseconds, from 10 to 2^31 - 1, or `Infinity`. Each call can
   * override it, and it does not apply to leaders or scheduled jobs. See {@link AcquireOptions.maxHold} for the
   * details.
   *
   * @default Infinity
   */
  maxHold?: number | undefined

  /**
   * The TTL for NestJS decorators that do not specify one, in milliseconds, from 10 to `maxTtl`. If you set it, it also
   * applies to `createLock`.
   *
   * @default 5000, or `maxTtl` if that is shorter
   */
  defaultTtl?: number | undefined

  /**
   * The longest TTL that any process may use, in milliseconds, from 10 to 86,400,000 (one day). Keep it small, because
   * a restarted node stays out of the vote for this long, until every lock that it may have forgotten has expired.
   *
   * @default 60000 (one minute)
   */
  maxTtl?: number | undefined

  /**
   * How long a node may take to reply before it counts as down, in milliseconds, from 1 to 2^31 - 1. A vote for a new
   * lock must also arrive within a quarter of the lock's TTL, and within one second however high you set this.
   *
   * After 250 ms of silence, quorlock already tries other ways, such as a second connection. So a lower value is
   * rarely of use.
   *
   * @default 1000
   */
  nodeTimeout?: number | undefined

  /**
   * How long it may take to connect to a node, including TLS and authentication, in milliseconds, from 1 to 2^31 - 1.
   * After that, the node counts as down. A TLS server that has accepted the connection still gets another 8 seconds to
   * reply, because starting over would only add to its load.
   *
   * @default 2000
   */
  connectTimeout?: number | undefined

  /**
   * How much the speeds of your clocks may differ, as a fraction from 0 to 0.5. To allow for that, the holder treats a
   * lock as valid for its TTL minus this fraction of it, minus another 2 ms.
   *
   * @default 0.01
   */
  driftFactor?: number | undefined

  /**
   * Gives each lock a {@link FencedLock.fencingToken}, with which your database can reject stale writes from an earlier
   * holder. Enable it in all processes, and declare the instance as `Redlock<true>`. Locks with tokens cost the nodes
   * several times as much work.
   *
   * @default false
   */
  fencing?: Fencing | undefined

  /**
   * How to treat a node that has restarted. It may have forgotten locks, so it is quarantined: it does not count
   * towards a quorum for `maxTtl` plus the clock drift plus 2 s (5 s with `fencing`).
   *
   * - `'observed'` quarantines every server that is younger than that, unless the records on the nodes show that it is
   *   new. If too few other nodes are left, quarantined nodes vote, and a lock needs more than a quorum.
   * - `'strict'` never lets quarantined nodes vote, and quarantines even brand-new servers.
   * - `'reclaim'` quarantines a restarted or promoted node for only 1 s (2 s if the quorum is not all nodes), in which
   *   holders restore their locks. A holder that does not reach the node before it grants new locks loses its lock, and
   *   finds out once it does reach the node.
   * - `false` quarantines no node, so one further failure can give a lock two holders. It is meant for tests that start
   *   fresh servers.
   *
   * Use the same value in every process. If a server hides the `INFO` command, its restarts go unnoticed, and a single
   * restart can give a lock two holders.
   *
   * @default 'observed' with three or more nodes, and 'reclaim' with one or two
   */
  restartGuard?: 'observed' | 'strict' | 'reclaim' | false | undefined

  /**
   * The name of this service in {@link Vote.heldBy} and in Redis's `CLIENT LIST`. Only the first 32 characters are
   * used, and anything other than ASCII letters, digits, `.` and `_` is replaced with `-`.
   *
   * @default the variable `OTEL_SERVICE_NAME`, or else the name of the main script
   */
  clientName?: string | undefined
}

/** Makes `fencing: true` mandatory in the options of a `Redlock<true>`. */
export type WithFencing<Fencing extends boolean> = [Fencing] extends [true] ? { fencing: true } : unknown

/**
 * What to lock: one key, or an array of 1 to 64 keys in any order, of which a call acquires all or none. A key that
 * occurs twice is locked once.
 *
 * A key is a well-formed Unicode string of 1 to 512 UTF-8 bytes that does not contain `quorlock:`. The nodes store it
 * unchanged after the `keyPrefix`, so a lock also excludes other Redlock libraries that use the same Redis key.
 */
export type LockKey = string | readonly string[]

/** The options of `acquire` and `tryAcquire`. */
export interface AcquireOptions {
  /**
   * How long to wait for the lock, in milliseconds, from 0 to 2^31 - 1, or `Infinity`. It replaces both the `wait` and
   * the `retryCount` of the instance.
   *
   * Once an outage of Redis has lasted for as long as a new call would wait in it, that call fails after one attempt.
   * Only a {@link Redlock.tryWithLock} without a `wait` or `retryCount` of its own still keeps trying.
   *
   * For a request, choose it so that the wait and your work together end before the client or the load balancer gives
   * up, or a busy key may not recover from a burst. See docs/guide/waiting.md#stay-below-the-clients-timeout.
   *
   * The wait includes the time it takes to connect, but not the second in which freshly started servers grant no locks.
   * With `0`, the call does not wait for a holder, but it waits up to `connectTimeout` for the connections. If the
   * nodes are too slow to take more attempts at the same time, it also waits for those that are under way or queued
   * before it, which can take many round trips in a burst.
   *
   * A wait that ends in a split vote, without the key having been seen held, goes on for about a second more. See
   * docs/reference/edge-cases.md#split-votes.
   *
   * @default the instance's `wait`, which is 25000 while others hold the lock, and 6550 while too few nodes can vote
   */
  wait?: number | undefined

  /**
   * The most retries by polling, from 0 to 1,000,000. Attempts that follow a notification from a node do not count, so
   * a call that is in a node's queue keeps waiting until its timeout.
   *
   * Without `wait`, this also sets the timeout, to the sum of that many retry delays. For example, 10 delays that start
   * at 50 ms add up to 6,550 ms.
   *
   * With `0`, `acquire`, `tryAcquire` and `withLock` make a single attempt, so they can be refused after a split vote
   * although nobody holds the lock. `tryWithLock` still tries for about a second to settle a split vote. A call for an
   * array makes a second attempt if the nodes have refused different keys.
   *
   * @default the instance's `retryCount`, which is unlimited
   */
  retryCount?: number | undefined

  /**
   * The delay before the first retry, in milliseconds, from 1 to 2^31 - 1. It doubles with each further retry, up to
   * one second, unless it is longer to begin with. Random jitter shortens each delay by up to half. The call makes one
   * last attempt when its wait ends.
   *
   * @default the instance's `retryDelay`, which is 50
   */
  retryDelay?: number | undefined

  /**
   * Cancels the wait: when the signal aborts, the call rejects at once with `signal.reason`. It has no effect once the
   * lock has been acquired.
   *
   * A signal that has already aborted refuses the call even if the key is free, so pass none to a call that undoes
   * something, such as one that gives reserved stock back.
   */
  signal?: AbortSignal | undefined

  /**
   * Whether to renew the lock automatically until it is released.
   *
   * @default false
   */
  renew?: boolean | undefined

  /**
   * How long the lock is renewed automatically, in milliseconds, from 10 to 2^31 - 1, or `Infinity`. The last renewal
   * runs out at that point, and the lock is lost then, unless its initial TTL or a call of `extend()` lasts longer. The
   * loss does not stop your work, so a second holder may start beside it.
   *
   * If neither the call nor the instance sets it, a lock that has been renewed for five minutes causes the warning
   * `QUORLOCK_LONG_HOLD`.
   *
   * @default the instance's `maxHold`, which is `Infinity`
   */
  maxHold?: number | undefined

  /**
   * Turns the key into a semaphore that up to this many calls can hold at once, across all processes, from 1 to 128. It
   * cannot be combined with an array of keys.
   *
   * Use the same limit in all calls for a key. If they differ, the largest one applies, and a call without a limit only
   * excludes the holder of the first {@link Lock.permit}.
   *
   * @default 1
   */
  limit?: number | undefined

  /**
   * Acquires a shared (read) lock, which any number of calls can hold together. A call without this option is
   * exclusive, and waits for all of them. Once such a writer is waiting, new readers queue behind it, so a reader that
   * does not wait can be refused although only readers hold the key.
   *
   * If a writer waits behind a reader of its own process, other processes only learn of it once that reader is done.
   * And a writer with several keys waits for one at a time while readers can get the others, so it may wait several
   * times as long as a writer with one key.
   *
   * On a busy key, readers and writers can starve if they have to poll. A writer can also starve while its connection
   * to a node is down or slow, and those of the readers are not.
   *
   * It cannot be combined with `limit`, `fencing` or `holdForTtl: true`.
   *
   * @example
   * ```ts
   * await redlock.withLock('lock:catalog', 5000, read, { shared: true })
   * await redlock.withLock('lock:catalog', 5000, rebuild) // exclusive
   * ```
   *
   * @default false
   */
  shared?: boolean | undefined

  /**
   * Takes over the key from the holder that got this ticket from {@link TransferableLock.transfer}. The result is an
   * ordinary lock, with a new id and a larger fencing token. A ticket works once: if it has been used, has expired or
   * was lost, the call rejects with a {@link LockLostError} whose `reason` is `'ticket'`.
   *
   * The call never waits for a holder, so `wait` only limits how long it retries while too few nodes can vote or their
   * votes are split. After a {@link QuorumUnavailableError}, the ticket may still be good. The call never uses a
   * fallback.
   *
   * Only `withLock` and `acquire` take a ticket, and only for the same key and `keyPrefix`. It cannot be combined with
   * an array of keys, `shared`, `limit` or `holdForTtl`. With `undefined`, the call locks as usual, whereas `null` and
   * an empty string are errors.
   *
   * @example
   * ```ts
   * const { user, ticket } = job.data
   * await redlock.withLock(`lock:export:${user}`, 5000, () => runExport(user), { ticket })
   * ```
   */
  ticket?: string | undefined
}

/** The options of `withLock` and `tryWithLock`. */
export interface WithLockOptions extends AcquireOptions {
  /**
   * Whether to renew the lock automatically while the callback runs.
   *
   * @default true
   */
  renew?: boolean | undefined

  /**
   * Whether to reject with a {@link LockLostError}, instead of resolving with the callback's result, if the lock was
   * lost before its release.
   *
   * The call cannot reject for a loss if the callback throws, because that error passes through unchanged, or if
   * `deferRelease` keeps the lock and it is lost after the callback has returned. So every loss is also reported as it
   * is without this option: by `lock.signal`, and by the `lost` event or the warning `QUORLOCK_LOST`.
   *
   * @default false
   */
  throwIfLost?: boolean | undefined

  /**
   * Keeps the lock taken until `ttl` has passed since it was granted, even if the callback finishes sooner or throws,
   * and even after `close()`. Like ShedLock's `lockAtLeastFor`, this stops an instance that fires late from repeating a
   * scheduled job. Together with `limit`, it makes a rate limit.
   *
   * Renewals during the work do not prolong this period. When the work ends, the lock is shortened to what remains of
   * its initial TTL, or released if nothing remains. If the process exits first, the nodes keep the lock slightly
   * longer: with the default options, by up to 1.1 s plus 1% of the TTL. If it ends during the work, the lock
   * lasts for a whole TTL from its last renewal.
   *
   * In Postgres, the lock cannot outlive `close()` or its process, and occupies a connection for the whole TTL.
   *
   * A third-party API counts your requests when they arrive, so to stay within its rate limit, add the time that a
   * request may take to get there to the TTL.
   *
   * @default false
   */
  holdForTtl?: boolean | undefined

  /**
   * Keeps the lock after the callback has finished, until you call `release`. Use it when a transaction around the call
   * commits later.
   *
   * Your function is called just before the callback, with `release` and a promise of the callback's result. If it
   * throws, the call rejects without running the callback. If it returns a promise that rejects, the lock is released
   * when the callback ends, and quorlock emits a process warning (`QUORLOCK_DEFER_RELEASE`). With this option, it is
   * not an error for the callback to return a generator or an Observable. If your function returns an Observable too,
   * the caller receives it in place of the callback's Observable.
   *
   * The caller gets its result without waiting for `release`, but `close()` does wait for it. In case `release` is
   * never called, a renewed lock needs a `maxHold` on the call, which may be `Infinity`, or a finite one on the instance.
   * Otherwise, the call rejects with a `TypeError`.
   *
   * @example
   * ```ts
   * // Until the surrounding transaction ends, with typeorm-transactional:
   * await redlock.withLock(key, 5000, createOrder, {
   *   maxHold: 30_000,
   *   deferRelease: (release) => runOnTransactionComplete(release),
   * })
   * ```
   *
   * @default the lock is released when the callback ends
   */
  // biome-ignore lint/suspicious/noExplicitAny: the options are not generic, and `unknown` would force users to cast
  deferRelease?: ((release: () => void, result: Promise<any>) => unknown) | undefined
}

/** The options of `batch`. In addition, each call of the function that it returns can pass a `wait` and a `signal`. */
export interface BatchOptions extends Omit<WithLockOptions, 'signal' | 'deferRelease' | 'throwIfLost' | 'ticket'> {
  /**
   * The most items in one batch, at least 1. Further callers wait for the next batch.
   *
   * @default 1000
   */
  max?: number | undefined
}

/** The options of `createLock`. They apply each time the {@link DistributedLock} is acquired. */
export interface CreateLockOptions extends Pick<AcquireOptions, 'retryDelay' | 'limit' | 'shared'> {
  /**
   * How long the lock lasts unless you extend it, in milliseconds, from 10 to `maxTtl`. It is not renewed, so this must
   * cover your work.
   *
   * @default the `defaultTtl` that was passed to the instance. Without one, `ttl` is required.
   */
  ttl?: number | undefined
}

/** The options of `connect`. */
export interface ConnectOptions {
  /**
   * How long to wait for a quorum, in milliseconds, from 0 to 2^31 - 1.
   *
   * @default 10000
   */
  timeout?: number | undefined
}

/** The options of `close`. */
export interface CloseOptions {
  /**
   * How long holders get to finish and release their locks, in milliseconds, from 0 to 2^31 - 1.
   *
   * @default 4000, or 0 for a `TestRedlock`
   */
  timeout?: number | undefined
}
