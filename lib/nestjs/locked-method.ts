// The machinery that @WithLock and @TryWithLock share. Each of them replaces a method with a wrapper that runs it under
// a lock of the application's Redlock, and that keeps the metadata which other decorators have set.
//
// A decorator first validates its arguments with parseDecoratorArguments(), and then passes the result to
// createLockDecorator().

import { invalidArgType } from '../errors/arguments'
import { MIN_TTL_MS, validateFunction, validateInteger, validateKnownOptions, validateObject } from '../errors/validate'
import { rejectLazyMethodResult } from '../lock/lazy-result'
import { validateLockKey } from '../options/keys'
import { validateCallOptions } from '../options/request'
import { allowedOptions, MAX_TTL_MS } from '../options/table'
import type { LockKey, WithLockOptions } from '../types'
import type { BaseDeclaration } from './declarations'
import type { WithLockDecoratorOptions } from './decorator-types'
import { declare, hasRandomName, injectContainer, resolveRedlock, resolveTtl } from './discovery'
import { callWithLockContext } from './lock-context'
import { DEFAULT_NAME, validateInstanceName } from './tokens'

/** A user's method, or a function that is called with the same `this` and arguments. */
type Method<Result = unknown> = (this: object, ...args: unknown[]) => Result

/** The validated arguments of a decorator. */
interface DecoratorArguments extends Pick<BaseDeclaration, 'decorator' | 'redlockName' | 'ttl'> {
  getKey: Method<LockKey>
  getSignal: Method<AbortSignal | undefined> | undefined
  /** The options that are the same for all calls. */
  callOptions: WithLockOptions
}

interface DecoratorBehavior extends Pick<BaseDeclaration, 'isEnabled'> {
  lockMethod: 'withLock' | 'tryWithLock'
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
    // The decorator's public signature has checked that the function takes the arguments of the method.
    getKey: typeof key === 'function' ? (key as Method<LockKey>) : () => key,
    getSignal: signal,
    callOptions,
  }
}

export function createLockDecorator(args: DecoratorArguments, behavior: DecoratorBehavior) {
  const { decorator, redlockName, ttl, callOptions } = args
  const { isEnabled } = behavior
  const holdForTtl = callOptions.holdForTtl === true

  return (prototype: unknown, property: string | symbol, descriptor: PropertyDescriptor): PropertyDescriptor => {
    const where = validateMethod(decorator, prototype, property, descriptor)
    const method: Method = descriptor.value
    assertNoInterceptor(method, decorator, where)

    injectContainer(prototype as object)
    declare(prototype as object, { kind: 'method', decorator, where, redlockName, ttl, holdForTtl, isEnabled })

    replaceMethod(prototype as object, property, descriptor, () => createWrapper(method, where, args, behavior))
    return descriptor
  }
}

/** Throws unless a decorator has been put on an instance method. Returns the name of that method for messages. */
export function validateMethod(
  decorator: string,
  target: unknown,
  property: string | symbol,
  descriptor: PropertyDescriptor | undefined,
): string {
  // A standard decorator, as opposed to an experimental one, receives a context object as its second argument.
  if (typeof property === 'object') {
    throw new TypeError(
      `${decorator} requires "experimentalDecorators": true in tsconfig.json, like the decorators of Nest`,
    )
  }

  const where = `${typeof target === 'function' ? target.name : target?.constructor?.name}.${String(property)}`
  if (typeof descriptor?.value !== 'function') {
    throw new TypeError(`${decorator} on ${where}: only methods can be decorated`)
  }
  if (typeof target === 'function') {
    throw new TypeError(
      `${decorator} on ${where}: a static method cannot be locked, because Nest injects nothing into it. Use an instance method`,
    )
  }
  return where
}

/**
 * A decorator below ours normally runs inside the lock, but one that adds an interceptor only looks as if it did. If
 * that interceptor commits a transaction, the next holder reads the old data.
 */
function assertNoInterceptor(method: Method, decorator: string, where: string): void {
  const interceptors: object[] = Reflect.getMetadata?.(INTERCEPTORS_METADATA, method) ?? []
  if (interceptors.length === 0) return

  const names = interceptors.map(describeInterceptor).join(', ')
  throw new TypeError(
    `${decorator} on ${where}: a decorator below it, or before it in applyDecorators(), adds an interceptor (${names}), ` +
      'but Nest runs every interceptor outside the lock, wherever it is written. If it begins a transaction, remove it, ' +
      'and begin and commit the transaction inside the locked function. Only an interceptor that needs no lock may ' +
      `simply move above ${decorator}, or after it in applyDecorators()`,
  )
}

function describeInterceptor(interceptor: object): string {
  const type = typeof interceptor === 'function' ? interceptor : (interceptor.constructor ?? Object)
  return hasRandomName(type) ? 'a mixin, such as FileInterceptor() returns' : type.name
}

/** Creates the function that replaces the method. */
function createWrapper(
  method: Method,
  where: string,
  decoratorArguments: DecoratorArguments,
  { lockMethod, isEnabled }: DecoratorBehavior,
): Method<Promise<unknown>> {
  const { decorator, redlockName, getKey, getSignal, callOptions } = decoratorArguments
  const subject = `${decorator} on ${where}`
  const resultName = `the result of ${where}`

  return async function (...args) {
    if (!isEnabled()) return method.apply(this, args)

    const { redlock } = resolveRedlock(this, redlockName, subject)
    const ttl = resolveTtl(decoratorArguments, redlock)
    const key = getKey.apply(this, args)
    const options = getSignal === undefined ? callOptions : { ...callOptions, signal: getSignal.apply(this, args) }

    const runMethod = async (): Promise<unknown> => {
      const result = await method.apply(this, args)
      return callOptions.deferRelease === undefined ? rejectLazyMethodResult(result, resultName) : result
    }
    return await callWithLockContext({ redlock, key, options, where }, runMethod, (callback) =>
      redlock[lockMethod](key, ttl, callback, options),
    )
  }
}

/**
 * Puts a wrapper wherever the method was, so that neither Nest nor a later decorator can tell the two apart.
 *
 * That includes `prototype[property]`, which the compiler would replace only after the last decorator. Some decorators
 * use that rather than the descriptor, for metadata or to register a handler, and must not find a method without the
 * lock.
 */
function replaceMethod(
  prototype: object,
  property: string | symbol,
  descriptor: PropertyDescriptor,
  wrap: () => Method,
) {
  const method: Method = descriptor.value
  descriptor.value = imitate(wrap(), method)

  const installed: unknown = Object.getOwnPropertyDescriptor(prototype, property)?.value
  if (typeof installed !== 'function') return

  // If a decorator below ours has wrapped the method, the prototype still has the bare one, with metadata of its own.
  const isAncestor = installed === method || Object.prototype.isPrototypeOf.call(installed, method)
  let value: Method = isAncestor ? descriptor.value : imitate(wrap(), installed as Method)

  // What that wrapper inherits from the bare method, ours must inherit from its locked counterpart, link by link.
  for (let link = method; isAncestor && link !== installed; value = Object.getPrototypeOf(value)) {
    link = Object.getPrototypeOf(link)
    Object.setPrototypeOf(value, imitate(wrap(), link))
  }
  Object.defineProperty(prototype, property, { value })
}

/**
 * The wrapper gets a copy of the method's own metadata, and inherits whatever the method inherits, as Nest finds that
 * too.
 */
function imitate(wrapper: Method, method: Method): Method {
  copyMetadata(method, wrapper)
  return Object.setPrototypeOf(wrapper, Object.getPrototypeOf(method))
}

/** Copies the method's own properties, such as `name` and `length`, and its own metadata of `reflect-metadata`. */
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
