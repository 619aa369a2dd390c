// @LeaderElection calls runAsLeader() on behalf of a provider, from the bootstrap of its application to its shutdown,
// and turns the start and the end of each term into calls of the provider's hooks. The decorator only marks the class.
// It is RedlockModule that starts the elections, through startElections().

import { once } from 'node:events'
import type { ModulesContainer } from '@nestjs/core'
import { sleepUnlessAborted } from '../calls/leader-election'
import { systemClock } from '../clock'
import { invalidArgType } from '../errors/arguments'
import { RedlockClosedError } from '../errors/classes'
import { validateKey } from '../options/keys'
import { MAX_TTL_MS } from '../options/options'
import { MIN_TTL_MS, validateInteger, validateKnownOptions, validateObject } from '../options/validate'
import type { Redlock } from '../redlock'
import type { Lock } from '../types'
import { getErrorMessage } from '../warnings'
import {
  type BaseDeclaration,
  getOwnDeclarations,
  injectContainer,
  type ProvidedRedlock,
  resolveTtl,
} from './discovery'
import type { WriteLog } from './logger'
import { DEFAULT_NAME, validateInstanceName } from './tokens'
import { type AnyArgs, isLockingEnabled } from './with-lock.decorator'

const DECORATOR = '@LeaderElection()'

/** The options of `@LeaderElection`. */
export interface LeaderElectionOptions {
  /**
   * How long the other processes have to wait after the leader has crashed, in milliseconds, from 10 to `maxTtl`.
   *
   * @default the module's `defaultTtl`
   */
  ttl?: number | undefined

  /**
   * The name of the Redlock instance to lock with.
   *
   * @default 'default'
   */
  name?: string | undefined
}

/** The methods of a provider with {@link LeaderElection}. The lock is released only when both have settled. */
export interface LeadershipHooks {
  /**
   * Called when this process has become the leader. If the hook takes long, check `lock.signal` before you start any
   * work.
   */
  onLeadershipAcquired(lock: Lock): unknown

  /**
   * Called when the term is over, because the lock was lost, the application is shutting down, or
   * `onLeadershipAcquired` has failed. It is called once for each term, and immediately, even if `onLeadershipAcquired`
   * is still running.
   */
  onLeadershipLost?(): unknown
}

/**
 * What the decorator records about its class.
 *
 * @internal
 */
export interface Election extends BaseDeclaration {
  kind: 'election'
  key: string
}

/** The election of each decorated class, by the prototype of that class. */
const elections = new WeakMap<object, Election>()

/**
 * Elects one process as the leader for a provider, from the bootstrap of the application to its shutdown. It is built
 * on {@link Redlock.runAsLeader}, except that the provider remains the leader after its hook has returned.
 *
 * A term may begin as soon as all `onModuleInit` hooks have run, so prepare the provider there. The term ends before
 * the `onApplicationShutdown` hooks run, but perhaps after `onModuleDestroy`, so close what the leader needs in
 * `onApplicationShutdown`.
 *
 * If a hook fails, the module logs the error, gives up the leadership, and campaigns again a second later. The
 * application does not start if the provider is not a singleton, or lacks `onLeadershipAcquired`. While
 * {@link WithLock.enabled} is false, there is no election, and the hooks are not called.
 *
 * @param key The lock that the leader holds.
 * @throws {TypeError | RangeError} When the class is declared, if the key or an option is invalid.
 * @example
 * ```ts
 * @Injectable()
 * @LeaderElection('lock:outbox', { ttl: 10_000 })
 * export class OutboxRelay implements LeadershipHooks {
 *   constructor(private readonly consumer: OutboxConsumer) {}
 *
 *   onLeadershipAcquired() {
 *     return this.consumer.start()
 *   }
 *
 *   onLeadershipLost() {
 *     return this.consumer.stop()
 *   }
 * }
 * ```
 */
export function LeaderElection(
  key: string,
  options: LeaderElectionOptions = {},
): (type: abstract new (...args: AnyArgs) => LeadershipHooks) => void {
  validateKey(key, `key of ${DECORATOR}`)
  validateKnownOptions(`options of ${DECORATOR}`, validateObject(`options of ${DECORATOR}`, options), ['ttl', 'name'])

  const { ttl, name = DEFAULT_NAME } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateInstanceName(name)

  return (type) => {
    if (typeof type !== 'function') throw invalidArgType(`the target of ${DECORATOR}`, 'be a class', type)

    const election: Election = {
      kind: 'election',
      decorator: DECORATOR,
      where: type.name,
      key,
      ttl,
      name,
      isEnabled: isLockingEnabled,
    }
    elections.set(type.prototype, election)

    // These let the application check the instance and the ttl at start-up, as it does for locked methods.
    injectContainer(type.prototype)
    getOwnDeclarations(type.prototype).push(election)
  }
}

/**
 * Starts a campaign for each provider of the application that has an election on the Redlock of this name. The promise
 * resolves when all campaigns have ended, which they do after `stop` has aborted.
 *
 * @internal
 */
export function startElections(
  container: ModulesContainer,
  name: string,
  redlock: ProvidedRedlock,
  stop: AbortSignal,
  warn: WriteLog,
): Promise<unknown> {
  const candidates = [...findCandidates(container, name)]
  if (!canElect(redlock)) return Promise.resolve([])

  return Promise.allSettled(candidates.map(([hooks, election]) => runCampaign(hooks, election, redlock, stop, warn)))
}

type ElectingRedlock = ProvidedRedlock & Pick<Redlock, 'runAsLeader'>

/** A test's mock may not be able to. */
const canElect = (redlock: ProvidedRedlock): redlock is ElectingRedlock => typeof redlock.runAsLeader === 'function'

/** Returns the providers that campaign with the Redlock of this name, and throws if one of them is not fit to. */
function findCandidates(container: ModulesContainer, name: string): Map<LeadershipHooks, Election> {
  const candidates = new Map<LeadershipHooks, Election>()

  for (const { providers, controllers } of container.values()) {
    for (const provider of [...providers.values(), ...controllers.values()]) {
      const election = findElection(provider.instance)
      if (election?.name !== name || !election.isEnabled()) continue

      const { where } = election
      if (provider.isTransient || !provider.isDependencyTreeStatic()) {
        throw new Error(`${DECORATOR} on ${where}: it must be a singleton, without request-scoped dependencies`)
      }

      const hooks = provider.instance as LeadershipHooks
      if (typeof hooks.onLeadershipAcquired !== 'function') {
        throw new TypeError(`${DECORATOR} on ${where}: it needs the method onLeadershipAcquired(lock)`)
      }
      candidates.set(hooks, election)
    }
  }
  return candidates
}

/**
 * Returns the election of an object's nearest decorated class. It reads no property, since the object may be a proxy or
 * a mock.
 */
function findElection(instance: unknown): Election | undefined {
  if (instance === null || typeof instance !== 'object') return undefined

  const prototype = Object.getPrototypeOf(instance)
  return elections.get(prototype) ?? findElection(prototype)
}

async function runCampaign(
  hooks: LeadershipHooks,
  election: Election,
  redlock: ElectingRedlock,
  stop: AbortSignal,
  warn: WriteLog,
): Promise<void> {
  const { key, where } = election

  while (!stop.aborted) {
    try {
      await redlock.runAsLeader(key, resolveTtl(election, redlock), (lock) => runTerm(hooks, lock), { signal: stop })
    } catch (error) {
      if (error instanceof RedlockClosedError && error.key === key) return
      warn(`${DECORATOR} on ${where} failed, and is not the leader now: ${getErrorMessage(error)}`)
    }

    // A hook has failed or has released the lock. The pause gives another process the chance to take over.
    await sleepUnlessAborted(systemClock, stop)
  }
}

/**
 * Calls the hooks for one term. `onLeadershipLost` is called as soon as the term is over, even if
 * `onLeadershipAcquired` is still running, because that hook may be a loop which only the other one ends. The lock is
 * released when both have settled.
 */
async function runTerm(hooks: LeadershipHooks, lock: Lock): Promise<void> {
  const { signal } = lock
  if (signal.aborted) return

  // The term lasts until the signal aborts or the first hook fails. The async wrappers turn a synchronous throw into a
  // rejection.
  const aborted = once(signal, 'abort')
  const acquiredHook = (async () => hooks.onLeadershipAcquired(lock))()
  const hasFailed = await Promise.race([aborted, acquiredHook.then(() => aborted)]).then(
    () => false,
    () => true,
  )

  const lostHook = (async () => hooks.onLeadershipLost?.())()
  await Promise.allSettled([acquiredHook, lostHook])

  // If both hooks have failed, report the error that ended the term. Otherwise prefer that of `onLeadershipLost`,
  // because a late error of `onLeadershipAcquired` may merely be a result of the aborted signal.
  for (const hook of hasFailed ? [acquiredHook, lostHook] : [lostHook, acquiredHook]) await hook
}
