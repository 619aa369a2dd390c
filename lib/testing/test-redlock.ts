// `TestRedlock`, for the unit tests of our users: the real engine, on in-memory nodes and a manual clock. This class
// validates the arguments and documents the API, while `FakeCluster` does the work.

import { invalidArgRedacted, invalidArgType } from '../errors/arguments'
import { MAX_MS, validateInteger, validateObject } from '../errors/validate'
import { validateKey } from '../options/keys'
import { Redlock } from '../redlock'
import { loadNative } from '../runtime/load-native'
import { FAKE_CLUSTER } from '../runtime/symbols'
import type { CloseOptions, RedlockOptions } from '../types'
import { FakeCluster } from './fake-cluster'

const DEFAULT_NODE_COUNT = 3

/** The options of a {@link TestRedlock}. They are those of a `Redlock`, except that `nodes` is a number. */
export interface TestRedlockOptions<Fencing extends boolean = boolean> extends Omit<RedlockOptions<Fencing>, 'nodes'> {
  /**
   * The number of nodes, from 1 to 15. They are named `node-0`, `node-1` and so on.
   *
   * @default 3
   */
  nodes?: number | undefined

  /**
   * Another instance whose nodes and clock this one shares, so that the two behave like separate services. Their
   * waiting calls do not share a queue. You cannot combine this with `nodes`.
   */
  with?: TestRedlock<boolean> | undefined
}

/**
 * A `Redlock` for unit tests. It runs the real engine on in-memory nodes, and your test decides when time passes and
 * when nodes fail.
 *
 * Random delays are the same in every run. Fake timers do not affect it, and a pending call does not keep the process
 * alive.
 *
 * The methods that control the nodes and the clock run one after the other, even if you do not await them, and each
 * begins by waiting as {@link TestRedlock.settled} does.
 *
 * @example
 * ```ts
 * const redlock = new TestRedlock()
 * const order = new OrderService(redlock).place('book')
 *
 * await redlock.loseLock('lock:product:book')
 * await assert.rejects(order, LockLostError)
 * ```
 */
export class TestRedlock<out Fencing extends boolean = boolean> extends Redlock<Fencing> {
  readonly #cluster: FakeCluster
  readonly #keyPrefix: string

  /**
   * Creates an instance with nodes of its own, or on those of `options.with`. A `TestRedlock<true>` needs
   * `fencing: true`.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   */
  constructor(options: TestRedlockOptions<Fencing> & ([Fencing] extends [true] ? { fencing: true } : unknown))
  constructor(...options: [Fencing] extends [true] ? [options: { fencing: true }] : [options?: TestRedlockOptions])
  constructor(options: TestRedlockOptions = {}) {
    validateObject('options', options)
    const { nodes, with: other, keyPrefix = '', ...otherOptions } = options
    const cluster = TestRedlock.#resolveCluster(nodes, other)

    // The private option FAKE_CLUSTER takes the place of `nodes`, which the public signature requires.
    const redlockOptions: unknown = { ...otherOptions, keyPrefix, [FAKE_CLUSTER]: cluster }
    super(redlockOptions as ConstructorParameters<typeof Redlock<Fencing>>[0])

    this.#cluster = cluster
    this.#keyPrefix = keyPrefix
  }

  /** Returns a new cluster, or that of the instance in the option `with`. */
  static #resolveCluster(nodes: unknown, other: unknown): FakeCluster {
    if (other === undefined) {
      if (nodes === undefined) return new FakeCluster(DEFAULT_NODE_COUNT)
      return new FakeCluster(validateInteger('nodes', nodes, 1, loadNative().MAX_NODES, { unit: '' }))
    }

    if (other === null || typeof other !== 'object' || !(#cluster in other)) {
      throw invalidArgType('with', 'be a TestRedlock, whose nodes and clock are shared', other)
    }
    if (nodes !== undefined)
      throw invalidArgRedacted('nodes', 'be omitted if `with` is given, because both instances then use the same nodes')
    return other.#cluster
  }

  /**
   * Lets time pass. Renewals run, and waits, quarantines and locks end, each at its own moment. The promise resolves
   * once the code that was waiting for these events has continued as far as it can. If that makes a call reject, you
   * can still handle the rejection afterwards.
   *
   * @example
   * ```ts
   * await redlock.acquire('lock:report', 10_000)
   * const second = redlock.acquire('lock:report', 10_000, { wait: 5000 })
   *
   * await redlock.advance(5000)
   * await assert.rejects(second, LockContendedError)
   * ```
   *
   * @param ms the time in milliseconds, from 0 to 2^31 - 1
   * @throws {TypeError | RangeError} if `ms` is not an integer in that range
   * @throws {Error} if the code under test keeps making calls at one moment, such as a loop that never waits
   */
  async advance(ms: number): Promise<void> {
    validateInteger('ms', ms, 0, MAX_MS)
    await this.#cluster.advance(ms)
  }

  /**
   * Resolves once every lock call has either ended, or is waiting for time to pass or for another holder. It does not
   * wait for sockets or timers.
   *
   * @example
   * ```ts
   * const acquiring = redlock.acquire('lock:report', 5000)
   *
   * await redlock.settled()
   * assert.equal(redlock.stats().held, 1)
   * ```
   *
   * @throws {Error} if the code under test keeps making calls at one moment, such as a loop that never waits
   */
  settled(): Promise<void> {
    return this.#cluster.settled()
  }

  /**
   * Deletes a key on all nodes. The holder's signal aborts with a `LockLostError` whose reason is `gone`, and the event
   * `lost` is emitted. A holder that cannot reach a quorum loses the lock only when its validity ends.
   *
   * This also works for locks of the fallback `'local'`, and of other instances that share the nodes. If the key is
   * in transit, its ticket is lost.
   *
   * @example
   * ```ts
   * const lock = await redlock.acquire('lock:report', 5000)
   *
   * await redlock.loseLock('lock:report')
   * assert.ok(lock.signal.aborted)
   * ```
   *
   * @param key the key without `keyPrefix`. For a lock on several keys, any one of them is enough. If several calls
   * share the key, all of them lose it
   * @throws {Error} if nobody holds the key. The message lists the keys that are held
   */
  async loseLock(key: string): Promise<void> {
    validateKey(key)
    await this.#cluster.loseLock(key, this.#keyPrefix)
  }

  /**
   * Takes the first `count` nodes down, and brings all others up. A node that is down keeps its keys until they expire.
   * While too few nodes are up, renewals fail, and calls reject with a `QuorumUnavailableError` when their wait ends,
   * or at once if the outage has already lasted that long.
   *
   * @example
   * ```ts
   * await redlock.failNodes(2) // of 3
   * await assert.rejects(redlock.acquire('lock:report', 5000, { wait: 0 }), QuorumUnavailableError)
   *
   * await redlock.failNodes(0) // all nodes are up again
   * ```
   *
   * @param count from 0 to the number of nodes
   * @throws {TypeError | RangeError} if `count` is not an integer in that range
   */
  async failNodes(count: number): Promise<void> {
    validateInteger('count', count, 0, this.#cluster.nodeCount, { unit: '', maxName: 'all nodes' })
    await this.#cluster.failNodes(count)
  }

  /**
   * Restarts a node without its data. Renewals restore the keys of held locks, and
   * {@link RedlockOptions.restartGuard} decides when the node may vote again.
   *
   * @example
   * ```ts
   * const lock = await redlock.acquire('lock:report', 5000, { renew: true })
   *
   * await redlock.restartNode(0)
   * await redlock.advance(10_000)
   * assert.ok(lock.isHeld)
   * ```
   *
   * @param index the position of the node in `stats().nodes`, from 0
   * @throws {TypeError | RangeError} if there is no node with that index
   */
  async restartNode(index: number): Promise<void> {
    validateInteger('index', index, 0, this.#cluster.nodeCount - 1, { unit: '' })
    await this.#cluster.restartNode(index)
  }

  /**
   * Cleans up between tests that share an instance. It brings all nodes up, rejects waiting calls with a
   * `RedlockClosedError`, and ends all locks with the reason `closed`, including those of other instances that share
   * the nodes. It also deletes all tickets. Listeners, counters, fencing tokens, the time and quarantines stay as they
   * are.
   *
   * @example
   * ```ts
   * afterEach(() => redlock.reset())
   * ```
   */
  reset(): Promise<void> {
    return this.#cluster.reset()
  }

  /**
   * Like {@link Redlock.close}, except that the `timeout` passes only through {@link TestRedlock.advance}. It therefore
   * defaults to 0, so that closing at the end of a test does not wait for holders.
   *
   * @example
   * ```ts
   * after(() => redlock.close())
   * ```
   */
  override async close(options?: CloseOptions): Promise<void> {
    await super.close(options)

    // Other instances on the same nodes may be waiting for the locks that have just been released.
    this.#cluster.deliverCompletions()
  }
}
