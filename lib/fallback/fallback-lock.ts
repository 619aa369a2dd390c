// `FallbackLock` combines a Redlock, the primary, with a fallback that grants the locks while no quorum of nodes can
// vote. It has the calls of every other instance, over a source that chooses between the two (fallback-source.ts).

import { createHash } from 'node:crypto'
import { BaseLockProvider } from '../calls/base-lock-provider'
import { getLockContext } from '../calls/lock-context'
import { argError, invalidArgType } from '../errors/arguments'
import { Emitter } from '../events/emitter'
import type { LockCallback } from '../lock/source'
import { parseOptions, type Settings } from '../options/settings'
import { BaseRedlock, createParts, Redlock } from '../redlock'
import { type Control, getControl } from '../runtime/control'
import { FAKE_CLUSTER, PARTS } from '../runtime/symbols'
import type { HeldLock, LockOf, Stats } from '../types'
import { FallbackSource } from './fallback-source'

/**
 * What grants the locks of a {@link FallbackLock} while too few nodes can vote: another {@link Redlock}, a
 * `PostgresLockProvider` from `quorlock/postgres`, or `'local'` for locks that only exclude calls within this process.
 *
 * It receives the keys with their `keyPrefix`, unless that is its own `keyPrefix` or `namespace` too.
 */
export type Fallback = 'local' | (BaseLockProvider & { hasFallback?: never })

/**
 * A Redlock with a fallback, which grants the locks while no quorum of nodes can vote. **This can lead to two
 * holders**, one on the nodes and one in the fallback, so use it only if something else checks every write. See
 * docs/operations/fallbacks.md.
 *
 * It has all the methods of a {@link Redlock}. A call falls back after three seconds without a quorum, or when its
 * `wait` ends if that is earlier. Later calls then go to the fallback at once, until a quorum has been back for three
 * seconds. In that time, the holders in the fallback take their keys on the nodes too. For calls that must never fall
 * back, use the Redlock itself.
 *
 * A FallbackLock is not `instanceof Redlock`, and it cannot be the first argument of another FallbackLock.
 *
 * @example
 * ```ts
 * const strict = new Redlock({ nodes: 'redis://localhost:6379' })
 * const redlock = new FallbackLock(strict, new PostgresLockProvider({ pool }))
 *
 * await redlock.withLock('lock:product:42', 5000, () => sellIfInStock(42))
 * ```
 */
export class FallbackLock<out Fencing extends boolean = boolean> extends BaseRedlock<Fencing> {
  /** Tells this class from a {@link Redlock}, which has the same methods. */
  readonly hasFallback = true

  readonly #primary: Redlock<Fencing>
  readonly #source: FallbackSource

  /**
   * Wraps a Redlock, which you can still use directly. Closing the FallbackLock closes the Redlock and the fallback.
   *
   * @param redlock the instance that grants the locks as long as a quorum of its nodes can vote
   * @param fallback what grants them otherwise. `'local'` locks within this process, and so excludes no other process.
   * The alternatives are a `PostgresLockProvider` from `quorlock/postgres` and another `Redlock`
   * @throws {TypeError} if `redlock` is not a Redlock, or `fallback` is none of these three
   * @throws {RangeError} if the fallback's `maxTtl` is shorter than that of `redlock`
   */
  constructor(redlock: Redlock<Fencing> & { hasFallback?: never }, fallback: Fallback) {
    if (!isOwnInstance(redlock, Redlock)) throw invalidPartError('the first argument', 'be a Redlock', redlock)

    const { settings, redis, emitter: primaryEmitter } = redlock[PARTS]()
    const provider = fallback === 'local' ? new LocalFallback(settings) : validateFallback(fallback, redlock.maxTtl)

    const emitter = new Emitter()
    primaryEmitter.forwardTo(emitter)
    const source = new FallbackSource(redlock, provider, emitter)

    // A claim is of no use unless all processes see it, so it never falls back.
    const { subject, claim } = getControl(redlock) as Control
    super({ settings, redis, emitter, source }, { subject, claim })
    this.#primary = redlock
    this.#source = source
  }

  /**
   * Never falls back, since every process could then be the leader.
   *
   * @internal
   */
  override runAsLeader(
    key: string,
    ttl: number,
    fn: (lock: LockOf<Fencing>) => unknown,
    options?: Parameters<Redlock['runAsLeader']>[3],
  ): Promise<void> {
    const call = { redlock: this, key, options, where: 'runAsLeader()' }
    return getLockContext(this[PARTS]().settings).aroundCall(call, fn as LockCallback<unknown>, (run) =>
      this.#primary.runAsLeader(key, ttl, run, options),
    )
  }

  /** @internal */
  override stats(): Stats {
    return this.#source.stats()
  }

  /** @internal */
  override heldLocks(): HeldLock[] {
    return this.#source.heldLocks()
  }
}

/**
 * The fallback `'local'`: a Redlock with the settings of the primary, and a single node in the memory of this
 * process. All instances with the same nodes and key prefix share that node, even across worker threads, so they
 * exclude each other just as they do on the real nodes.
 */
class LocalFallback extends BaseRedlock {
  constructor({ scope, fakeCluster, native, hasOwnMaxHold }: Settings) {
    const { keyPrefix, maxTtl, driftFactor } = native
    const maxHold = hasOwnMaxHold ? native.maxHold : undefined
    const name = createHash('sha256').update(scope).digest('hex').slice(0, 32)

    const nodeOptions = {
      nodes: `memory:fallback ${name}`,
      restartGuard: false,
      [FAKE_CLUSTER]: fakeCluster?.getFallbackCluster(scope),
    }
    const settings = parseOptions({ ...nodeOptions, keyPrefix, maxTtl, maxHold, driftFactor })
    super(createParts(settings, new Emitter({ isTraced: false })))
  }
}

/** Also checks the fallback's `maxTtl`, so that a TTL which it would reject shows up now and not during an outage. */
function validateFallback(fallback: unknown, primaryMaxTtl: number): BaseLockProvider {
  if (!isOwnInstance(fallback, BaseLockProvider) || fallback instanceof FallbackLock) {
    throw invalidPartError('the fallback', "be 'local', another Redlock or a PostgresLockProvider", fallback)
  }
  if (fallback.maxTtl >= primaryMaxTtl) return fallback

  const expected = `take every ttl up to maxTtl (${primaryMaxTtl})`
  const actual = `one whose own maxTtl is ${fallback.maxTtl}`
  throw argError(RangeError, 'ERR_OUT_OF_RANGE', 'the fallback', expected, actual)
}

/**
 * Whether this copy of the package has created the value, so that it has `PARTS`. A mock may inherit from the class.
 */
function isOwnInstance<T extends object>(value: unknown, type: abstract new (...args: never) => T): value is T {
  return value instanceof type && getControl(value) !== undefined
}

function invalidPartError(name: string, expected: string, part: unknown): Error {
  // The name of its class would not tell why such an instance is refused.
  const isFromOtherCopy = !(part instanceof BaseLockProvider) && getControl(Object(part)) !== undefined
  if (!isFromOtherCopy) return invalidArgType(name, expected, part)

  const actual = 'an instance from another copy of quorlock. Create a FallbackLock and its parts with one copy'
  return argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, actual)
}
