// The decorators @WithLock, @TryWithLock and @OncePerTick. Each replaces a method with a wrapper that runs it under a lock of the
// application's Redlock, and that keeps the metadata which other decorators have set.

import { rejectLazyResult } from '../calls/lazy-result'
import { runInLockContext } from '../current-lock'
import { invalidArgType } from '../errors/arguments'
import { RedlockClosedError } from '../errors/classes'
import { validateLockKey } from '../options/keys'
import { allowedOptions, MAX_TTL_MS, validateCallOptions } from '../options/options'
import {
  MIN_TTL_MS,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateObject,
} from '../options/validate'
import { unwrapProxy } from '../proxy'
import { CLAIM_TICK } from '../redlock'
import { warnThrough } from '../warnings'
import { closing, containerOf, injectContainer, plansOf, redlockFor, ttlOf } from './discovery'
import { callerOf, schedulerOf } from './schedule'
import { watchForSelfDeadlock } from './self-deadlock'
import { DEFAULT_NAME, validateInstanceName } from './tokens'

/** The options of the decorator hold for all calls. A signal belongs to one call, so a function gives it. */
const CALL_NAMES = allowedOptions('withLock').filter((name) => name !== 'signal')

const NAMES = ['ttl', 'name', 'signal', ...CALL_NAMES]

const NO_JOB = { by: 'unknown', next: undefined, isLate: false }

export function WithLock(key, options = {}) {
  return decorate(key, parse('@WithLock()', key, options))
}

export function TryWithLock(key, options = {}) {
  return decorate(key, { ...parse('@TryWithLock()', key, options), isTry: true })
}

export function decorate(key, plan) {
  const { decorator } = plan
  return (target, property, descriptor) => {
    const method = descriptor?.value
    if (typeof property === 'object') {
      throw new TypeError(`${decorator} needs experimentalDecorators, as Nest does`)
    }
    const where = `${typeof target === 'function' ? target.name : target?.constructor?.name}.${String(property)}`
    if (typeof method !== 'function') throw new TypeError(`${decorator} on ${where}: it must stand on a method`)
    if (typeof target === 'function') {
      throw new TypeError(`${decorator} on ${where}: a static method belongs to no application`)
    }
    injectContainer(target)
    const { ttl, name, isTick } = plan
    const fixedKey = typeof key === 'function' ? undefined : key
    plansOf(target).push({
      decorator,
      where,
      property,
      key: fixedKey,
      ttl,
      wait: plan.call.wait,
      // A job of @Cron is protected by its tick, and not by the ttl.
      needsWholeTtl: () => plan.call.holdForTtl === true && !(isTick && schedulerOf(target[property])),
      name,
      isTick,
      isEnabled: () => WithLock.enabled,
    })
    descriptor.value = withMetadataOf(method, locking(method, where, property, plan))
    return descriptor
  }
}

/** Unit tests set it to false. */
WithLock.enabled = true

export function parse(decorator, key, options) {
  const isText = typeof key === 'string' || (Array.isArray(key) && key.every((one) => typeof one === 'string'))
  if (!isText && typeof key !== 'function') {
    throw invalidArgType(
      `key of ${decorator}`,
      'be a key, an array of keys, or a function that returns one of these',
      key,
    )
  }
  if (isText) validateLockKey(key)
  validateObject(`options of ${decorator}`, options, 'be an object like { ttl: 5000 }')
  validateKnownOptions(`options of ${decorator}`, options, NAMES)
  const { ttl, name = DEFAULT_NAME, signal, ...call } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateCallOptions(call, CALL_NAMES)
  validateInstanceName(name)
  if (signal !== undefined) validateFunction('signal', signal, "be a function of the method's arguments")
  return {
    keyOf: typeof key === 'function' ? key : () => key,
    ttl,
    name,
    decorator,
    isTry: false,
    isTick: false,
    signal,
    call,
  }
}

function locking(method, where, property, plan) {
  const { decorator, keyOf, name, isTry, isTick, signal, call } = plan
  return {
    async method(...args) {
      if (!WithLock.enabled) return method.apply(this, args)
      const redlock = redlockFor(this, name)
      if (typeof redlock === 'string') throw new Error(`${decorator} on ${where}: ${redlock}`)
      const ttl = ttlOf(plan, redlock)
      const skip = (what, why) => warnThrough(redlock, 'SKIPPED', `${what} of ${where} was skipped, because ${why}`)
      let isClaimed
      let isRunning = false
      try {
        const key = keyOf.apply(this, args)
        const own = signal === undefined ? call : { ...call, signal: signal.apply(this, args) }
        const watched = { redlock, key, options: own, where }
        const run = async (lock) => {
          isRunning = true
          const result = await runInLockContext(lock, () => method.apply(this, args), watched)
          return call.deferRelease === undefined ? rejectLazyResult(result, `the result of ${where}`) : result
        }

        const { by, next, isLate } = isTick ? callerOf(containerOf(this), this, property) : NO_JOB
        isClaimed = by === 'tick' ? await redlock[CLAIM_TICK]?.(key, next, ttl) : undefined
        // A late tick looks just like a call by hand after the scheduler has left a tick out.
        if (isClaimed === false) return isLate ? skip('a late call', 'another process has run its tick') : undefined
        if (isClaimed && Date.now() >= next + ttl)
          return skip('a tick', 'it is too old to tell whether another process has run it')

        // Without a claim on the nodes, only a lock that lasts for its whole ttl keeps other processes from repeating the tick.
        const isOnlyRun = isClaimed === true || by === 'hand'
        const options = isOnlyRun ? { ...own, holdForTtl: false } : own
        const withLock = (fn) => redlock[isTry ? 'tryWithLock' : 'withLock'](key, ttl, fn, options)
        const result = await watchForSelfDeadlock(watched, run, withLock)

        if (isOnlyRun && !isRunning) return skip(by === 'hand' ? 'a call by hand' : 'a tick', 'its lock is held')
        return result
      } catch (error) {
        if (isRunning) throw error // of the method, perhaps about another lock
        // Schedulers log every error, and a tick that ends with its application is none.
        const isOver = error instanceof RedlockClosedError && closing.has(unwrapProxy(redlock))
        if (isOver && isClaimed) return skip('a tick', 'the application is shutting down')
        if (isOver && (isTick || schedulerOf(this?.[property]))) return undefined
        throw error
      }
    },
  }.method
}

/** Copies name, length, other properties and Reflect's metadata from the method to its wrapper. */
function withMetadataOf(method, wrapper) {
  for (const property of Reflect.ownKeys(method)) {
    if (property === 'prototype') continue
    const described = Object.getOwnPropertyDescriptor(method, property)
    const ours = Object.getOwnPropertyDescriptor(wrapper, property)
    if (ours === undefined || ours.configurable) Object.defineProperty(wrapper, property, described)
  }
  for (const noted of Reflect.getOwnMetadataKeys?.(method) ?? []) {
    Reflect.defineMetadata(noted, Reflect.getOwnMetadata(noted, method), wrapper)
  }
  return wrapper
}
