// @LeaderElection makes a provider campaign for a leadership, from the bootstrap of its application to its shutdown.
// The decorator only marks the class. RedlockModule then creates a `Candidate` (candidate.ts) for each such provider,
// and starts and stops them in the hooks of outer-hooks.module.ts.

import type { ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import { invalidArgType } from '../errors/arguments'
import { formatKeys } from '../errors/messages'
import { MIN_TTL_MS, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { validateKey } from '../options/keys'
import { MAX_TTL_MS } from '../options/table'
import { Candidate, type CandidateContext } from './candidate'
import type { Election } from './declarations'
import type { AnyArgs, Composable, LeadershipHooks } from './decorator-types'
import { declare, getDeclarations, getPrototype, listProviders, type ProvidedRedlock } from './discovery'
import { DEFAULT_NAME, validateInstanceName } from './tokens'
import { isLockingEnabled } from './with-lock.decorator'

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
  redlockName?: string | undefined
}

/**
 * Elects one process as the leader for a provider, from the bootstrap of the application to its shutdown. It is built
 * on {@link Redlock.runAsLeader}, except that the provider remains the leader after its hook has returned.
 *
 * The campaign begins when all `onApplicationBootstrap` hooks of the application have succeeded, and the term ends
 * before its first `onModuleDestroy` hook runs. To step down earlier, finish the current work and then call
 * `lock.release()`. quorlock cannot tell whether a leader is working, so release the lock, or throw from
 * `onLeadershipAcquired`, when the work has ended or will not start.
 *
 * The term can end while your work is still starting, so the example may call `stop()` twice. Each call must close
 * whatever is open by then, so do not skip the second one with a flag. If your `start()` connects and then does not
 * return until it is stopped, check the signal between those two steps too.
 *
 * If a hook fails, the module logs the error, ends the term, and campaigns again a second later. The application does
 * not start if the provider is not a singleton, lacks `onLeadershipAcquired`, or has the same key and Redlock as
 * another. While {@link WithLock.enabled} is false, or without {@link RedlockModule}, there is no election, and the
 * hooks are not called.
 *
 * @param key The lock that the leader holds.
 * @throws {TypeError | RangeError} When the class is declared, if the key or an option is invalid.
 * @example
 * Write `@LeaderElection('lock:outbox', { ttl: 10_000 })` above this provider:
 * ```ts
 * export class OutboxRelay implements LeadershipHooks {
 *   constructor(private readonly consumer: OutboxConsumer) {}
 *
 *   async onLeadershipAcquired({ signal }: Lock) {
 *     await this.consumer.start()
 *
 *     // If the term has ended meanwhile, stop() came too early.
 *     if (signal.aborted) await this.consumer.stop()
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
): ((type: abstract new (...args: AnyArgs) => LeadershipHooks) => void) & Composable {
  validateKey(key, `key of ${DECORATOR}`)
  validateKnownOptions(`options of ${DECORATOR}`, validateObject(`options of ${DECORATOR}`, options), [
    'ttl',
    'redlockName',
  ])

  const { ttl, redlockName = DEFAULT_NAME } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateInstanceName(redlockName, 'redlockName')

  return (type: unknown) => {
    if (typeof type !== 'function') throw invalidArgType(`the target of ${DECORATOR}`, 'be a class', type)

    declare(type.prototype, {
      kind: 'election',
      decorator: DECORATOR,
      where: type.name,
      key,
      ttl,
      redlockName,
      isEnabled: isLockingEnabled,
    })
  }
}

/**
 * Creates a candidate for each provider of the application that has an election on the Redlock of this name.
 *
 * @internal
 */
export function createCandidates(
  container: ModulesContainer,
  name: string,
  { redlock, ...context }: Omit<CandidateContext, 'redlock'> & { redlock: ProvidedRedlock },
): Candidate[] {
  const providers = [...findCandidates(container, name)]
  if (!canElect(redlock)) return []

  return providers.map(([hooks, election]) => new Candidate(hooks, election, { redlock, ...context }))
}

/** A test's mock may not be able to. */
function canElect(redlock: ProvidedRedlock): redlock is CandidateContext['redlock'] {
  return typeof redlock.runAsLeader === 'function'
}

/** Returns the providers that campaign with the Redlock of this name, and throws if one of them is not fit to. */
function findCandidates(container: ModulesContainer, name: string): Map<LeadershipHooks, Election> {
  const candidates = new Map<LeadershipHooks, Election>()
  const providersByKey = new Map<string, InstanceWrapper>()

  for (const provider of listProviders(container)) {
    const election = findElection(provider.instance)
    if (election?.redlockName !== name || !election.isEnabled()) continue

    const { where } = election
    if (provider.isTransient || !provider.isDependencyTreeStatic()) {
      throw new Error(`${DECORATOR} on ${where}: it must be a singleton, without request-scoped dependencies`)
    }

    const hooks = provider.instance as LeadershipHooks
    if (typeof hooks.onLeadershipAcquired !== 'function') {
      throw new TypeError(`${DECORATOR} on ${where}: it needs the method onLeadershipAcquired(lock)`)
    }

    // An alias provides the same object again, although a tracing tool may have wrapped it.
    if (provider.isAlias || candidates.has(hooks)) continue

    // Every process would have the same one wait first, so the other would never lead anywhere.
    const rival = providersByKey.get(election.key)
    if (rival !== undefined) {
      if (mayPassOn(provider, rival) || mayPassOn(rival, provider)) continue

      const both = `${describeProvider(rival)} and ${describeProvider(provider)}`
      const hint = 'Give each leader its own key, and provide its class only once'
      throw new Error(`${DECORATOR} on ${where}: the key ${formatKeys(election.key)} is used by ${both}. ${hint}`)
    }

    providersByKey.set(election.key, provider)
    candidates.set(hooks, election)
  }
  return candidates
}

/** Whether a factory seems to return the object that it has injected, in the wrapper of a tracing tool. */
function mayPassOn(factory: InstanceWrapper, original: InstanceWrapper): boolean {
  return factory.inject?.includes(original.token) === true && getPrototype(factory) === getPrototype(original)
}

/** For example `Relay in AppModule`. One class may be provided by two modules, or under two tokens. */
function describeProvider(provider: InstanceWrapper): string {
  const { token, host } = provider
  const alias = typeof token === 'function' ? '' : ` (as ${String(token)})`
  return `${getPrototype(provider)?.constructor.name}${alias} in ${host?.name}`
}

/**
 * Returns the election of an object's nearest decorated class. It reads no property, since the object may be a proxy or
 * a mock.
 */
function findElection(instance: unknown): Election | undefined {
  if (instance === null || typeof instance !== 'object') return undefined

  return getDeclarations(Object.getPrototypeOf(instance)).find((declaration) => declaration.kind === 'election')
}
