// @LeaderElection runs runAsLeader() for a provider, from the bootstrap of its application to its shutdown, and turns the start and
// the end of each term into calls of the provider's hooks. The decorator only marks the class; RedlockModule starts the elections.

import { once } from 'node:events'
import { sleepUnlessAborted } from '../calls/leader-election'
import { systemClock } from '../clock'
import { invalidArgType } from '../errors/arguments'
import { RedlockClosedError } from '../errors/classes'
import { validateKey } from '../options/keys'
import { MAX_TTL_MS } from '../options/options'
import { MIN_TTL_MS, validateInteger, validateKnownOptions, validateObject } from '../options/validate'
import { getErrorMessage } from '../warnings'
import { injectContainer, plansOf, ttlOf } from './discovery'
import { DEFAULT_NAME, validateInstanceName } from './tokens'
import { WithLock } from './with-lock.decorator'

const DECORATOR = '@LeaderElection()'

/** The settings of each decorated class, by its prototype. */
const elections = new WeakMap()

export function LeaderElection(key, options = {}) {
  validateKey(key, `key of ${DECORATOR}`)
  validateKnownOptions(`options of ${DECORATOR}`, validateObject(`options of ${DECORATOR}`, options), ['ttl', 'name'])
  const { ttl, name = DEFAULT_NAME } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateInstanceName(name)

  return (type) => {
    if (typeof type !== 'function') throw invalidArgType(`the target of ${DECORATOR}`, 'be a class', type)
    const plan = { decorator: DECORATOR, where: type.name, key, ttl, name, isEnabled: () => WithLock.enabled }
    elections.set(type.prototype, plan)

    // With these, the application checks the instance and the ttl at its start, as it does for locked methods.
    injectContainer(type.prototype)
    plansOf(type.prototype).push(plan)
  }
}

/** The settings of the nearest decorated class of an object. Only its prototypes are read, since it may be a proxy or a mock. */
function electionOf(instance) {
  if (instance === null || typeof instance !== 'object') return undefined
  const prototype = Object.getPrototypeOf(instance)
  return elections.get(prototype) ?? electionOf(prototype)
}

/** The providers of an application that campaign with the Redlock of this name, each with its settings. */
function candidatesIn(container, name) {
  const candidates = new Map()
  for (const { providers, controllers } of container.values()) {
    for (const provider of [...providers.values(), ...controllers.values()]) {
      const plan = electionOf(provider.instance)
      if (plan?.name !== name || !plan.isEnabled()) continue

      if (provider.isTransient || !provider.isDependencyTreeStatic())
        throw new Error(`${DECORATOR} on ${plan.where}: it must be a singleton, without request-scoped dependencies`)
      if (typeof provider.instance.onLeadershipAcquired !== 'function')
        throw new TypeError(`${DECORATOR} on ${plan.where}: it needs the method onLeadershipAcquired(lock)`)
      candidates.set(provider.instance, plan)
    }
  }
  return candidates
}

/** Starts a campaign for each candidate of the application. Resolves when all have ended, after `stop` has aborted. */
export function startElections(container, name, redlock, stop, warn) {
  const candidates = [...candidatesIn(container, name)]
  if (typeof redlock.runAsLeader !== 'function') return Promise.resolve([]) // a test's mock

  return Promise.allSettled(candidates.map(([instance, plan]) => campaignFor(instance, plan, redlock, stop, warn)))
}

/** After a hook has failed or has released the lock, a pause lets another process take over. */
async function campaignFor(instance, plan, redlock, stop, warn) {
  while (!stop.aborted) {
    try {
      await redlock.runAsLeader(plan.key, ttlOf(plan, redlock), (lock) => lead(instance, lock), { signal: stop })
    } catch (error) {
      if (error instanceof RedlockClosedError && error.key === plan.key) return
      warn(`${DECORATOR} on ${plan.where} failed, and is not the leader now: ${getErrorMessage(error)}`)
    }
    await sleepUnlessAborted(systemClock, stop)
  }
}

/**
 * One term. `onLeadershipLost` is called as soon as the term is over, even if `onLeadershipAcquired` is still running, because that
 * may be a loop which only the other hook ends. The lock is released when both have settled.
 */
async function lead(instance, lock) {
  const { signal } = lock
  if (signal.aborted) return

  const aborted = once(signal, 'abort')
  const acquired = (async () => instance.onLeadershipAcquired(lock))()
  const hasFailed = await Promise.race([aborted, acquired.then(() => aborted)]).then(
    () => false,
    () => true,
  )

  const lost = (async () => instance.onLeadershipLost?.())()
  await Promise.allSettled([acquired, lost])

  // The error that has ended the term goes first. A later one of `acquired` may only be due to the signal.
  for (const hook of hasFailed ? [acquired, lost] : [lost, acquired]) await hook
}
