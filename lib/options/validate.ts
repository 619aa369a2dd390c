// Checks of single arguments, and the errors about them: `<argument> must be <what is wanted>; got <what was given>`.
// Each check returns the value or throws. Callers replace `undefined` by the default before the check.
//
// No error shows a text that may be an address, a password or a certificate. So an error about a wrong type names only the
// type: the value may be a URL where an object is wanted.

import { argError, invalidArgType, invalidArgValue, outOfRange } from '../errors/arguments'
import { quote } from '../format'

/** Native code takes times and counts as 32-bit integers. 2^31 - 1 ms is 24.8 days. */
export const MAX_MS = 2_147_483_647

/** The shortest ttl. Drift and one round trip take most of it. */
export const MIN_TTL_MS = 10

/** A shorter ttl was probably meant in seconds, which some other libraries take. */
export const SUSPICIOUS_TTL_MS = 1000

export function validateObject(name, value, wanted = 'be an object') {
  if (value === null || typeof value !== 'object' || Array.isArray(value)) throw invalidArgType(name, wanted, value)
  return value
}

export function validateKnownOptions(name, object, known) {
  for (const key of Object.keys(object)) {
    if (!known.includes(key)) throw unknownName(name, key, known)
  }
}

/** What other libraries call our options, in lower case, and what earlier builds of this one did. */
const SYNONYMS = new Map([
  ['timeout', 'wait'],
  ['acquiretimeout', 'wait'],
  ['retries', 'retryCount'],
  ['duration', 'ttl'],
  ['prefix', 'keyPrefix'],
  ['whenlost', 'throwIfLost'],
  ['whendone', 'holdForTtl'],
  ['until', 'deferRelease'],
])

function unknownName(name, key, known) {
  const given = key.toLowerCase()
  const isMisspelt = (one) => [given, given.slice(0, -1)].includes(one.toLowerCase())
  const meant = known.find((one) => isMisspelt(one) || one === SYNONYMS.get(given))
  const advice = meant === undefined ? `The known ones are ${known.join(', ')}` : `Did you mean ${meant}?`
  return argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, 'only have known names', `${quote(key)}. ${advice}`)
}

export function validateInteger(name, value, min, max, texts = {}) {
  if (Number.isInteger(value) && value >= min && value <= max) return value // the usual case, which needs no text
  const { unit = 'in milliseconds', minName = '', maxName = '', tooLarge = '' } = texts
  const from = minName === '' ? min : `${min} (${minName})`
  const to = maxName === '' ? max : `${max} (${maxName})`
  const wanted = `be an integer between ${from} and ${to}${unit === '' ? '' : `, ${unit}`}`
  if (typeof value !== 'number') throw invalidArgType(name, wanted, value)
  if (value > max && tooLarge !== '') {
    throw argError(RangeError, 'ERR_OUT_OF_RANGE', name, wanted, `${value}. ${tooLarge}`)
  }
  throw outOfRange(name, wanted, value)
}

export function validateNumber(name, value, min, max) {
  const wanted = `be a number between ${min} and ${max}`
  if (typeof value !== 'number') throw invalidArgType(name, wanted, value)
  if (!(value >= min && value <= max)) throw outOfRange(name, wanted, value)
  return value
}

export function validateBoolean(name, value) {
  if (typeof value !== 'boolean') throw invalidArgType(name, 'be true or false', value)
  return value
}

export function validateFunction(name, value, wanted = 'be a function') {
  if (typeof value !== 'function') throw invalidArgType(name, wanted, value)
  return value
}

/** Checks the function of `withLock`. The error shows the order of arguments, which other libraries have otherwise. */
export function validateCallback(fn) {
  validateFunction('fn', fn, 'be a function, as in withLock(key, ttl, fn, options)')
  // Its work begins when the caller reads the first value, and that is after the release.
  if (fn[Symbol.toStringTag]?.endsWith('GeneratorFunction')) throw invalidArgValue('fn', 'not be a generator', fn)
}

/** Also accepts signals of other realms and of polyfills. */
export function validateAbortSignal(name, value) {
  const isSignal =
    typeof value?.aborted === 'boolean' &&
    typeof value.addEventListener === 'function' &&
    typeof value.removeEventListener === 'function'
  if (!isSignal) throw invalidArgType(name, 'be an AbortSignal', value)
  return value
}

/** Many take the ttl for the time that the work may last. A larger `maxTtl` costs a restarted node its vote for longer. */
const FOR_LONGER_WORK =
  'For longer work, a few seconds are enough: with renew: true, the default of withLock, the lock is renewed until its ' +
  'release, for up to maxHold'

/** Renewal does not help a lock that must last for its whole ttl. */
const FOR_WHOLE_TTL =
  'To hold a lock for that long, raise maxTtl in all processes. A restarted node then does not vote for as long'

/** Runs for every call, so a cheap test comes first. The second one makes the error. */
export function validateTtl(ttl, maxTtl, name = 'ttl', holdForTtl = false) {
  if (!Number.isInteger(ttl) || ttl < MIN_TTL_MS || ttl > maxTtl) {
    validateInteger(name, ttl, MIN_TTL_MS, maxTtl, {
      maxName: 'maxTtl',
      tooLarge: holdForTtl ? FOR_WHOLE_TTL : FOR_LONGER_WORK,
    })
  }
}
