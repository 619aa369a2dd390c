// Validators for single arguments. Each one throws an error from arguments.ts if the value is invalid, and
// otherwise returns the value with a narrower type or asserts that type. Callers apply their defaults first, because
// `undefined` is never valid here.
//
// No error may show an address, a password or a certificate. That is why an error about a wrong type never quotes a
// string: the user may have passed a URL where an object was expected.

import { type ArgError, argError, invalidArgType, invalidArgValue, outOfRange } from './arguments'
import { describeType, quote } from './describe'

/** The addon takes durations and counts as 32-bit integers. 2^31 - 1 ms is 24.8 days. */
export const MAX_MS = 2_147_483_647

/** The shortest TTL. Clock drift and one round trip use up most of it. */
export const MIN_TTL_MS = 10

/** A TTL below this was probably meant in seconds, the unit of some other libraries. */
export const SUSPICIOUS_TTL_MS = 1000

/** An object from the user whose properties have not been validated yet. */
export type UnknownObject = Record<string, unknown>

export type AnyFunction = (...args: never[]) => unknown

/** Whether the value is an object other than an array. */
export function isObject(value: unknown): value is UnknownObject {
  return value !== null && typeof value === 'object' && !Array.isArray(value)
}

export function validateObject<T>(name: string, value: T, expected = 'be an object'): T & UnknownObject {
  if (!isObject(value)) throw invalidArgType(name, expected, value)
  return value
}

/** Rejects an object that has an own property which is not listed in `known`. */
export function validateKnownOptions(name: string, object: object, known: readonly string[]): void {
  for (const key of Object.keys(object)) {
    if (!known.includes(key)) throw unknownOptionError(name, key, known)
  }
}

/** Maps the option names of other libraries, in lower case, to ours. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ['timeout', 'wait'],
  ['acquiretimeout', 'wait'],
  ['retries', 'retryCount'],
  ['duration', 'ttl'],
  ['prefix', 'keyPrefix'],
])

/** No option has a longer name. Such a name is a misplaced value, perhaps a ticket, so errors do not quote it. */
const MAX_QUOTED_NAME = 40

/** Suggests a known option if `key` is its synonym, or differs from it only in case or by one extra last character. */
function unknownOptionError(name: string, key: string, known: readonly string[]): ArgError {
  const lowerCaseKey = key.toLowerCase()
  const spellings = [lowerCaseKey, lowerCaseKey.slice(0, -1)]
  const synonym = SYNONYMS.get(lowerCaseKey)
  const suggestion = known.find((option) => spellings.includes(option.toLowerCase()) || option === synonym)

  const description = key.length > MAX_QUOTED_NAME ? `a name of ${key.length} characters` : quote(key)
  const hint = suggestion === undefined ? `The known ones are ${known.join(', ')}` : `Did you mean ${suggestion}?`
  return argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, 'only have known names', `${description}. ${hint}`)
}

/** Adjusts the error message of `validateInteger`. */
export interface IntegerWording {
  /** Follows the range. It is "in milliseconds" by default, so pass '' for a count. */
  unit?: string
  /** Explains the lower limit, as in "2 (the majority)". */
  minName?: string
  /** Explains the upper limit, as in "60000 (maxTtl)". */
  maxName?: string
  /** A hint that is appended if the value is above the upper limit. */
  tooLarge?: string
}

export function validateInteger(
  name: string,
  value: unknown,
  min: number,
  max: number,
  wording: IntegerWording = {},
): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value

  const { unit = 'in milliseconds', minName = '', maxName = '', tooLarge = '' } = wording
  const from = minName === '' ? min : `${min} (${minName})`
  const to = maxName === '' ? max : `${max} (${maxName})`
  const expected = `be an integer between ${from} and ${to}${unit === '' ? '' : `, ${unit}`}`

  if (typeof value !== 'number') throw invalidArgType(name, expected, value)
  if (value > max && tooLarge !== '') {
    throw argError(RangeError, 'ERR_OUT_OF_RANGE', name, expected, `${value}. ${tooLarge}`)
  }
  throw outOfRange(name, expected, value)
}

export function validateNumber(name: string, value: unknown, min: number, max: number): number {
  const expected = `be a number between ${min} and ${max}`
  if (typeof value !== 'number') throw invalidArgType(name, expected, value)
  if (!(value >= min && value <= max)) throw outOfRange(name, expected, value) // written this way to reject NaN
  return value
}

export function validateBoolean(name: string, value: unknown): boolean {
  if (typeof value !== 'boolean') throw invalidArgType(name, 'be true or false', value)
  return value
}

/** Accepts a string that is not empty. The error shows only the type of the value, which may be a password. */
export function validateNonEmptyString(name: string, value: unknown, expected: string): string {
  if (typeof value === 'string' && value !== '') return value
  throw argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, describeType(value))
}

export function validateFunction<T>(name: string, value: T, expected = 'be a function'): T & AnyFunction {
  if (typeof value !== 'function') throw invalidArgType(name, expected, value)
  return value as T & AnyFunction
}

/** Validates the callback of `withLock`. The error shows the order of the arguments, since other libraries differ. */
export function validateCallback(fn: unknown): asserts fn is AnyFunction {
  const callback: AnyFunction & { [Symbol.toStringTag]?: string } = validateFunction(
    'fn',
    fn,
    'be a function, as in withLock(key, ttl, fn, options)',
  )

  // A generator only starts when the caller reads its first value, and by then the lock has been released.
  if (callback[Symbol.toStringTag]?.endsWith('GeneratorFunction')) throw invalidArgValue('fn', 'not be a generator', fn)
}

/** Checks the shape instead of the class, so that signals from polyfills and from other realms are accepted too. */
export function validateAbortSignal(name: string, value: unknown): AbortSignal {
  if (!isAbortSignal(value)) throw invalidArgType(name, 'be an AbortSignal', value)
  return value
}

function isAbortSignal(value: unknown): value is AbortSignal {
  const signal = value as Partial<AbortSignal> | null | undefined
  return (
    typeof signal?.aborted === 'boolean' &&
    typeof signal.addEventListener === 'function' &&
    typeof signal.removeEventListener === 'function'
  )
}

/**
 * Many users assume that the TTL must cover all of their work. We mention renewal first, because raising `maxTtl` keeps
 * a restarted node from voting for longer. The hint names no option for it, since not every call takes `renew`.
 */
const RENEWAL_HINT =
  'The ttl need not cover all of the work if the lock is renewed or extended in time. ' +
  'If you do need a longer ttl, raise maxTtl in all processes'

/** Renewal does not help a lock that must be held for its whole TTL. */
const MAX_TTL_HINT =
  'To hold a lock for that long, raise maxTtl in all processes. A restarted node then does not vote for as long'

/** Runs for every call, so it only calls `validateInteger`, with its wording, once it knows that the TTL is invalid. */
export function validateTtl(ttl: unknown, maxTtl: number, name = 'ttl', holdForTtl = false): asserts ttl is number {
  if (typeof ttl !== 'number' || !Number.isInteger(ttl) || ttl < MIN_TTL_MS || ttl > maxTtl) {
    validateInteger(name, ttl, MIN_TTL_MS, maxTtl, {
      maxName: 'maxTtl',
      tooLarge: holdForTtl ? MAX_TTL_HINT : RENEWAL_HINT,
    })
  }
}
