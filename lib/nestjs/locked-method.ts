// The machinery that @WithLock, @TryWithLock and @OncePerTick share. Each of them replaces a method with a wrapper that
// runs it under a lock of the application's Redlock, and that keeps the metadata which other decorators have set.
//
// A decorator first validates its arguments with parseDecoratorArguments(), and then passes the result to
// createLockDecorator().

import type { LockCall } from '../calls/lock-context'
import { invalidArgType } from '../errors/arguments'
import { MIN_TTL_MS, validateFunction, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { rejectLazyResult } from '../lock/lazy-result'
import { validateLockKey } from '../options/keys'
import { allowedOptions, MAX_TTL_MS, validateCallOptions } from '../options/options'
import type { LockKey, WithLockOptions } from '../types'
import type { BaseDeclaration } from './declarations'
import type { WithLockDecoratorOptions } from './decorator-types'
import {
  findContainers,
  getOwnDeclarations,
  injectContainer,
  resolveRedlock,
  resolveTtl,
  validateTickMethods,
} from './discovery'
import { callWithLockContext } from './lock-context'
import { getMethod, getSchedulerType, identifyTrigger } from './schedule'
import { isShutdown, runOncePerTick } from './ticks'
import { DEFAULT_NAME, validateInstanceName } from './tokens'

/** A user's method, or a function that is called with the same `this` and arguments. */
type Method<Result = unknown> = (this: object, ...args: unknown[]) => Result

/** The validated arguments of a decorator. */
interface DecoratorArguments extends Pick<BaseDeclaration, 'decorator' | 'redlockName' | 'ttl'> {
  /** Undefined if a function computes the key for each call. */
  fixedKey: LockKey | undefined
  getKey: Method<LockKey>
  getSignal: Method<AbortSignal | undefined> | undefined
  /** The options that are the same for all calls. */
  callOptions: WithLockOptions
}

/** How the three decorators differ. */
interface DecoratorBehavior extends Pick<BaseDeclaration, 'isEnabled'> {
  lockMethod: 'withLock' | 'tryWithLock'
  isOncePerTick: boolean
}

/**
 * The options of `withLock` that a decorator passes on unchanged. A signal belongs to one call, so the decorator takes
 * a function.
 */
const CALL_OPTIONS = allowedOptions('withLock').filter((name) => name !== 'signal' && name !== 'ticket')

const DECORATOR_OPTIONS = ['ttl', 'redlockName', 'signal', ...CALL_OPTIONS]

/** Where `@UseInterceptors` lists the interceptors of a method, in Nest 10, 11 and 12. */
const INTERCEPTORS_METADATA = '__interceptors__'

export function parseDecoratorArguments(
  decorator: string,
  key: LockKey | ((...args: never) => LockKey),
  options: WithLockDecoratorOptions,
): DecoratorArguments {
  const isFixedKey = typeof key === 'string' || (Array.isArray(key) && key.every((part) => typeof part === 'string'))
  if (!isFixedKey && typeof key !== 'function') {
    throw invalidArgType(
      `key of ${decorator}`,
      'be a key, an array of keys, or a function that returns one of these',
      key,
    )
  }
  if (isFixedKey) validateLockKey(key)

  validateObject(`options of ${decorator}`, options, 'be an object like { ttl: 5000 }')
  validateKnownOptions(`options of ${decorator}`, options, DECORATOR_OPTIONS)

  const { ttl, redlockName = DEFAULT_NAME, signal, ...callOptions } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  validateCallOptions(callOptions, CALL_OPTIONS)
  validateInstanceName(redlockName, 'redlockName')
  if (signal !== undefined) validateFunction('signal', signal, "be a function of the method's arguments")

  return {
    decorator,
    redlockName,
    ttl,
    fixedKey: typeof key === 'function' ? undefined : key,
    // The decorator's public signature has checked that the function takes the arguments of the method.
    getKey: typeof key === 'function' ? (key as Method<LockKey>) : () => key,
    getSignal: signal,
    callOptions,
  }
}

export function createLockDecorator(args: DecoratorArguments, behavior: DecoratorBehavior) {
  const { decorator, redlockName, ttl, fixedKey, callOptions } = args
  const { isOncePerTick, isEnabled } = behavior

  return (target: unknown, property: string | symbol, descriptor: PropertyDescriptor): PropertyDescriptor => {
    // A standard decorator, as opposed to an experimental one, receives a context object as its second argument.
    if (typeof property === 'object')
      throw new TypeError(
        `${decorator} requires "experimentalDecorators": true in tsconfig.json, like the decorators of Nest`,
      )

    const method: Method | undefined = descriptor?.value
    const where = `${typeof target === 'function' ? target.name : target?.constructor?.name}.${String(property)}`
    if (typeof method !== 'function') throw new TypeError(`${decorator} on ${where}: only methods can be decorated`)
    if (typeof target === 'function') {
      throw new TypeError(
        `${decorator} on ${where}: a static method cannot be locked, because Nest injects nothing into it. Use an instance method`,
      )
    }

    assertNoInterceptor(method, decorator, where)

    const prototype = target as object
    injectContainer(prototype)
    getOwnDeclarations(prototype).push({
      kind: 'method',
      decorator,
      where,
      property,
      redlockName,
      key: fixedKey,
      ttl,
      wait: callOptions.wait,
      isOncePerTick,
      isEnabled,
      // A job of @Cron is protected by the claim of its tick rather than by the ttl.
      needsWholeTtl: () =>
        callOptions.holdForTtl === true && !(isOncePerTick && getSchedulerType(getMethod(prototype, property))),
    })

    const wrapper = createWrapper(method, where, property, args, behavior)
    copyMetadata(method, wrapper)
    descriptor.value = wrapper
    return descriptor
  }
}

/**
 * A decorator below ours normally runs inside the lock, but one that adds an interceptor only looks as if it did. If that
 * interceptor commits a transaction, the next holder reads the old data.
 */
function assertNoInterceptor(method: Method, decorator: string, where: string): void {
  const interceptors: object[] = Reflect.getOwnMetadata?.(INTERCEPTORS_METADATA, method) ?? []
  if (interceptors.length === 0) return

  const names = interceptors.map((entry) => (typeof entry === 'function' ? entry : entry.constructor)?.name).join(', ')
  throw new TypeError(
    `${decorator} on ${where}: a decorator below it adds an interceptor (${names}), but Nest runs every interceptor ` +
      'outside the lock, wherever it is written. If it begins a transaction, remove it, and begin and commit the ' +
      `transaction inside the locked function. Only an interceptor that needs no lock may simply move above ${decorator}`,
  )
}

/** Creates the function that replaces the method. For @OncePerTick, ticks.ts decides whether it takes the lock. */
function createWrapper(
  method: Method,
  where: string,
  property: string | symbol,
  decoratorArguments: DecoratorArguments,
  { lockMethod, isOncePerTick, isEnabled }: DecoratorBehavior,
): Method<Promise<unknown>> {
  const { decorator, redlockName, getKey, getSignal, callOptions } = decoratorArguments

  return async function (...args) {
    if (!isEnabled()) return method.apply(this, args)

    const redlock = resolveRedlock(this, redlockName, `${decorator} on ${where}`)

    const ttl = resolveTtl(decoratorArguments, redlock)
    let hasStarted = false

    try {
      const key = getKey.apply(this, args)
      const options = getSignal === undefined ? callOptions : { ...callOptions, signal: getSignal.apply(this, args) }
      const call: LockCall = { redlock, key, options, where }
      const runMethod = async (): Promise<unknown> => {
        hasStarted = true
        const result = await method.apply(this, args)
        return callOptions.deferRelease === undefined ? rejectLazyResult(result, `the result of ${where}`) : result
      }
      const runLocked = (overrides?: WithLockOptions) =>
        callWithLockContext(call, runMethod, (callback) =>
          redlock[lockMethod](key, ttl, callback, overrides ? { ...options, ...overrides } : options),
        )

      if (!isOncePerTick) return await runLocked()

      const [container] = findContainers(this)
      if (container) validateTickMethods(container)

      const trigger = identifyTrigger(container, this, property)
      return await runOncePerTick(
        { redlock, key, ttl, where, hasStarted: () => hasStarted, tryWithLock: runLocked },
        trigger,
      )
    } catch (error) {
      // The method's own errors pass through, even a RedlockClosedError, which may concern another lock.
      if (hasStarted) throw error

      // Schedulers log every rejection as an error, but a tick that is cut off by the shutdown of its application is
      // not one.
      const isScheduled = isOncePerTick || getSchedulerType(getMethod(this, property))
      if (isScheduled && isShutdown(error, redlock)) return undefined
      throw error
    }
  }
}

/**
 * Copies `name`, `length`, any other properties and the metadata of `reflect-metadata` from a method to its wrapper.
 */
function copyMetadata(method: Method, wrapper: Method): void {
  for (const property of Reflect.ownKeys(method)) {
    if (property === 'prototype') continue

    const descriptor = Object.getOwnPropertyDescriptor(method, property)
    const isReplaceable = Object.getOwnPropertyDescriptor(wrapper, property)?.configurable ?? true
    if (descriptor !== undefined && isReplaceable) Object.defineProperty(wrapper, property, descriptor)
  }

  for (const metadataKey of Reflect.getOwnMetadataKeys?.(method) ?? []) {
    Reflect.defineMetadata(metadataKey, Reflect.getOwnMetadata(metadataKey, method), wrapper)
  }
}
