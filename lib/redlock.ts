// The public class. It inherits the calls that lock from calls/base-lock-provider.ts, and adds the queries about its
// nodes, which validate their arguments and delegate to engine-client/ or to admin/. The doc comments here, in
// that base class and in types/ become the manual, index.d.ts.

import { isLocked } from './admin/is-locked'
import { listLocks } from './admin/scan'
import { BaseLockProvider } from './calls/base-lock-provider'
import type { ProviderParts } from './calls/context'
import { Client } from './engine-client/client'
import type { RedisSource } from './engine-client/redis-source'
import { Router } from './engine-client/router'
import { closedError } from './errors/messages'
import { MAX_MS, validateInteger, validateKnownOptions, validateObject } from './errors/validate'
import { Emitter } from './events/emitter'
import { nodesFromEnv } from './options/env'
import { validateKey } from './options/keys'
import { parseOptions, type Settings } from './options/settings'
import { allowedOptions, validateLimit } from './options/table'
import type { Control, NodeControl } from './runtime/control'
import { CAMPAIGNS, PARTS } from './runtime/symbols'
import type { ConnectOptions, FoundLock, HeldLock, Inspection, RedlockOptions, Stats, WithFencing } from './types'

const DEFAULT_CONNECT_TIMEOUT_MS = 10_000

/** @internal */
export interface RedlockParts extends ProviderParts {
  readonly redis: RedisSource
}

/**
 * Starts the engine of an instance.
 *
 * @internal
 */
export function createParts(settings: Settings, emitter: Emitter): RedlockParts {
  // Nodes in memory have no shards, so all that `sharded` does there is to apply the rule for groups.
  const isInMemory = settings.fakeCluster !== null || settings.native.nodes[0]?.memory !== undefined
  const redis: RedisSource =
    settings.sharded && !isInMemory ? new Router(settings, emitter) : new Client(settings, emitter)
  return { settings, emitter, redis, source: redis }
}

function createNodeControl(redis: RedisSource): NodeControl {
  return {
    probeWrites() {
      if (!redis.isDraining) redis.probeWrites()
    },
    inspectEverywhere(key) {
      return redis.isDraining ? Promise.reject(closedError('inspect', key)) : redis.inspectEverywhere(key)
    },
  }
}

/**
 * What a {@link Redlock} and a {@link FallbackLock} have in common: all calls that lock, and the queries about nodes.
 */
export abstract class BaseRedlock<out Fencing extends boolean = boolean> extends BaseLockProvider<Fencing> {
  readonly #parts: RedlockParts
  readonly #settings: Settings
  readonly #redis: RedisSource

  /** @internal */
  constructor(parts: RedlockParts, control: Partial<Control> = {}) {
    super(parts, { nodes: createNodeControl(parts.redis), ...control })
    this.#parts = parts
    this.#settings = parts.settings
    this.#redis = parts.redis
  }

  /**
   * Resolves once a quorum of the nodes is ready to grant locks, which takes a second if the servers have just started.
   * You do not have to call it, because the instance connects by itself, but it lets you detect a wrong address or
   * password at startup. With {@link RedlockOptions.sharded}, it waits for every shard.
   *
   * @example
   * ```ts
   * await redlock.connect({ timeout: 5000 })
   * ```
   *
   * @param options How long to wait.
   * @throws {QuorumUnavailableError} If there is no quorum within `timeout`. The error's `votes` say why.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  connect(options: ConnectOptions = {}): Promise<void> {
    try {
      validateObject('options', options)
      validateKnownOptions('options', options, ['timeout'])
      const { timeout = DEFAULT_CONNECT_TIMEOUT_MS } = options
      validateInteger('timeout', timeout, 0, MAX_MS)

      if (this.#redis.isDraining) throw closedError('connect')
      return this.#redis.connect(timeout)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Checks whether any call in any process holds the key, exclusively or shared. The result may be out of date by the
   * time you get it, so do not use it to decide whether to start work. Use `tryAcquire` for that, which checks and
   * locks in one step.
   *
   * The result is also true if the key holds data that is not a lock, because nobody can lock such a key.
   *
   * @example
   * ```ts
   * const status = (await redlock.isLocked('lock:import')) ? 'running' : 'idle'
   * ```
   *
   * @param key The key to check.
   * @param options For a semaphore, its `limit`.
   * @throws {QuorumUnavailableError} If no majority of the nodes replied.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  async isLocked(
    key: string,
    options: {
      /**
       * How many permits to check, from 1 to 128. Each one costs two commands on every node.
       *
       * @default 1
       */
      limit?: number | undefined
    } = {},
  ): Promise<boolean> {
    validateKey(key)
    validateKnownOptions('options', validateObject('options', options), ['limit'])
    const { limit = 1 } = options
    validateLimit('limit', limit)

    if (this.#redis.isDraining) throw closedError('inspect', key)
    return isLocked(this.#redis, this.#settings.names, key, limit)
  }

  /**
   * Asks every node who holds a key, and resolves with one entry per node. It is meant for diagnosis, since the result
   * may be out of date by the time you get it. A node that does not reply has an `error` in its entry. With
   * {@link RedlockOptions.sharded}, the only entry is that of the key's shard.
   *
   * @example
   * ```ts
   * for (const { node, isHeld, heldBy } of await redlock.inspectLock('lock:report')) {
   *   console.log(node, isHeld, heldBy)
   * }
   * ```
   *
   * @param key The key to look up. For a semaphore, only permit 0 is inspected.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  inspectLock(key: string): Promise<Inspection[]> {
    try {
      validateKey(key)

      if (this.#redis.isDraining) throw closedError('inspect', key)
      return this.#redis.inspect(key)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Returns the locks that this instance holds on its nodes. It sends no request, so it is cheap. To see the locks of
   * other processes too, use {@link Redlock.listLocks}.
   *
   * @example
   * ```ts
   * const heldForAMinute = redlock.heldLocks().filter(({ heldFor }) => heldFor > 60_000)
   * ```
   */
  heldLocks(): HeldLock[] {
    return this.#redis.heldLocks()
  }

  /**
   * Finds the locks of all processes that use this `keyPrefix`, oldest first. This is expensive, because every node
   * scans all of its keys, for up to ten minutes. If other data shares the server, pass a pattern that matches only
   * locks. A lock whose expiry somebody has removed is only found if at most 1,000 matching keys have no expiry.
   *
   * A key that may be another library's lock, because its value is 32 hexadecimal digits, is listed without an `id`.
   *
   * @example
   * ```ts
   * for (const { key, heldBy, heldFor } of await redlock.listLocks('lock:order:*')) {
   *   console.log(key, heldBy, heldFor)
   * }
   * ```
   *
   * @param pattern A Redis glob pattern for the keys, without the prefix. Put a backslash before a literal `*`, `?` or
   * `[`. The default is `'*'`.
   * @throws {QuorumUnavailableError} If no majority of the nodes completed the scan, for example because the ACL does
   * not permit `SCAN`. With `sharded`, every shard must complete it. On a Redis Cluster, it also fails if a slot with
   * locks moves meanwhile.
   * @throws {TypeError} If the instance uses `'memory'` instead of Redis. Use {@link Redlock.heldLocks} there.
   * @throws {RedlockClosedError} If `close()` has been called.
   */
  async listLocks(pattern = '*'): Promise<FoundLock[]> {
    validateKey(pattern, 'pattern')

    if (this.#redis.isDraining) throw closedError('list the locks')
    return listLocks(this.#settings, pattern)
  }

  /**
   * Returns a snapshot of this instance's counters and of the state of each node. It sends no request, and still works
   * after `close()`.
   *
   * @example
   * ```ts
   * const { held, hasQuorum } = redlock.stats()
   * console.log(`${held} locks held`, hasQuorum ? 'healthy' : 'no quorum')
   * ```
   */
  stats(): Stats {
    const stats = this.#redis.stats()
    const elections = this[CAMPAIGNS]?.listElections() ?? []
    return elections.length === 0 ? stats : { ...stats, elections }
  }

  /** @internal */
  override [PARTS](): RedlockParts {
    return this.#parts
  }
}

/**
 * Distributed locks on one or more independent Redis or Valkey servers, which are called *nodes* here. A lock is
 * granted when a quorum of the nodes, by default the majority, has voted for it.
 *
 * One instance per process is enough. It connects in the background, and does not keep an idle process alive.
 *
 * These rules apply to the whole API:
 *
 * - All durations are in milliseconds, and those that you pass must be integers.
 * - An option that is `undefined` counts as not set, except for `nodes` and `keyPrefix`, where it is an error.
 * - Invalid input, including an unknown option, causes a `TypeError` or `RangeError` with one of Node.js's error codes
 *   before anything is sent. A method that returns a promise rejects with it instead of throwing.
 *
 * If the native addon cannot be loaded, importing the package throws an `Error` with the code
 * `ERR_QUORLOCK_NATIVE_LOAD`, whose message names the usual causes.
 *
 * @example
 * ```ts
 * const redlock = new Redlock({ nodes: ['redis://redis-1:6379', 'redis://redis-2:6379', 'redis://redis-3:6379'] })
 * await redlock.withLock(`lock:product:${id}`, 5000, () => createOrder(id))
 * ```
 *
 * @typeParam Fencing `true` for an instance with {@link RedlockOptions.fencing}, whose locks are {@link FencedLock}s.
 */
export class Redlock<out Fencing extends boolean = boolean> extends BaseRedlock<Fencing> {
  /**
   * Creates an instance and starts connecting to its nodes. You can request locks right away.
   *
   * @example
   * ```ts
   * const redlock = new Redlock({ nodes: 'redis://localhost:6379', keyPrefix: 'shop:' })
   * ```
   *
   * @param options The nodes and other settings. Only `nodes` is required.
   * @throws {TypeError | RangeError} If an option is invalid or unknown.
   * @throws {QuorumUnavailableError} If the process has run out of file descriptors or threads.
   */
  constructor(options: RedlockOptions<Fencing> & WithFencing<Fencing>) {
    super(createParts(parseOptions(options), new Emitter()))
  }

  /**
   * Creates an instance whose nodes come from environment variables. It uses the first of these that is set and not
   * empty:
   *
   * 1. `QUORLOCK_NODES`: comma-separated URLs, or `memory`.
   * 2. `REDIS_NODE1_HOST` and `REDIS_NODE1_PORT` (6379 by default), `REDIS_NODE2_HOST` and so on, for up to 15 nodes
   *    numbered without gaps. `REDIS_PASSWORD` applies to all of them.
   *
   * @example
   * ```ts
   * const redlock = Redlock.fromEnv()
   * const fenced = Redlock.fromEnv(process.env, { fencing: true })
   * ```
   *
   * @param env The variables to read. The default is `process.env`.
   * @param overrides Further options for the constructor. If they include `nodes`, the variables are ignored.
   * @throws {TypeError | RangeError} If none of the variables is set, or if a variable or an option is invalid.
   */
  static fromEnv<Fencing extends boolean = boolean>(
    env: Record<string, string | undefined> | undefined,
    overrides: Partial<RedlockOptions<Fencing>> & WithFencing<Fencing>,
  ): Redlock<Fencing>
  static fromEnv(env?: Record<string, string | undefined>, overrides?: Partial<RedlockOptions>): Redlock
  static fromEnv(
    env: Record<string, string | undefined> = process.env,
    overrides: Partial<RedlockOptions> = {},
  ): Redlock {
    validateKnownOptions('overrides', validateObject('overrides', overrides), allowedOptions('Redlock'))
    return new this({ ...overrides, nodes: overrides.nodes === undefined ? nodesFromEnv(env) : overrides.nodes })
  }
}
