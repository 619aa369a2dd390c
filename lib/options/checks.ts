// Checks of single arguments, and the errors about them: `<argument> must be <what is wanted>; got <what was given>`.
// Each check returns the value or throws. Callers replace `undefined` by the default before the check.
//
// No error shows a text that may be an address, a password or a certificate. So an error about a wrong type names only the
// type: the value may be a URL where an object is wanted.

import { DEFER_RELEASE_BY_KIND, destroyStream, isStreamingResponse, getStreamKind } from './streams'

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

/** Checks what that function returned. In an interceptor of NestJS, an Observable calls the controller. */
export function rejectLazyResult(result, name = 'the result of fn') {
  if (result === null || typeof result !== 'object') return result
  const kind = getStreamKind(result)
  if (kind === undefined) {
    if (isStreamingResponse(result)) warnOfResponse(name)
    return result
  }

  destroyStream(result, kind)
  const cure = `Return its data, or add the option deferRelease: ${DEFER_RELEASE_BY_KIND[kind]}. In NestJS, see quorlock/docs/nestjs.md#streams`
  const wanted = 'not be a stream, whose work would go on without the lock'
  throw argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, wanted, `${describeValue(result)}. ${cure}`)
}

let hasWarnedOfResponse = false

/** The body may just as well be complete, so this is no error. */
function warnOfResponse(name) {
  if (hasWarnedOfResponse) return
  hasWarnedOfResponse = true
  const message =
    `${name} is a Response whose body may still be streaming, and the lock ends now. If the code that produces the body needs the ` +
    'lock, call withLock() in that code. See quorlock/docs/nestjs.md#streams'
  process.emitWarning(message, { type: 'QuorlockWarning', code: 'QUORLOCK_STREAM' })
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

/** Keys with this name behind the prefix belong to the package, like the fences. */
export const RESERVED_INFIX = 'quorlock:'
const MAX_KEY_BYTES = 512
const MAX_KEYS = 64

// A UTF-16 unit takes at most three bytes of UTF-8, so these keys need no count of their bytes.
const MAX_UNCHECKED_LENGTH = Math.floor(MAX_KEY_BYTES / 3)

/**
 * Runs for every call. Nodes get the key unchanged behind the prefix, as other Redlock clients send it, so that their
 * locks and ours exclude each other.
 */
export function validateKey(key, name = 'key') {
  if (typeof key !== 'string') throw invalidArgType(name, `be a string of 1 to ${MAX_KEY_BYTES} UTF-8 bytes`, key)
  if (key.length === 0) throw invalidArgValue(name, `be a string of 1 to ${MAX_KEY_BYTES} UTF-8 bytes`, key)
  if (key.length > MAX_UNCHECKED_LENGTH) checkLength(name, key)
  if (key.includes(RESERVED_INFIX)) throw invalidArgValue(name, `not contain "${RESERVED_INFIX}"`, key)
  if (!key.isWellFormed()) throw invalidArgValue(name, 'be well-formed text, without lone surrogates', key)
}

/** Checks one key or an array of keys. Returns an array without repetitions. */
export function validateLockKey(key) {
  if (!Array.isArray(key)) {
    if (typeof key !== 'string') {
      throw invalidArgType('key', `be a string of 1 to ${MAX_KEY_BYTES} UTF-8 bytes, or an array of such strings`, key)
    }
    validateKey(key)
    return [key]
  }
  const keys = [...new Set(key)]
  if (keys.length === 0 || keys.length > MAX_KEYS) {
    throw outOfRange('key', `have between 1 and ${MAX_KEYS} different keys when it is an array`, key)
  }
  for (let i = 0; i < key.length; i += 1) validateKey(key[i], `key[${i}]`)
  return keys
}

/** The rules of a key hold for the prefix, too, but it may be empty. */
export function validateKeyPrefix(prefix) {
  if (typeof prefix !== 'string') {
    throw invalidArgType('keyPrefix', `be a string of at most ${MAX_KEY_BYTES} UTF-8 bytes`, prefix)
  }
  if (prefix !== '') validateKey(prefix, 'keyPrefix')
  return prefix
}

function checkLength(name, key) {
  const bytes = Buffer.byteLength(key)
  if (bytes <= MAX_KEY_BYTES) return
  const error = outOfRange(name, `be a string of 1 to ${MAX_KEY_BYTES} UTF-8 bytes`, key)
  error.message += ` (${bytes} bytes)`
  throw error
}

const SHOWN_CHARS = 80
const ERROR_CHARS = 200

/** @returns {TypeError} for a wrong type */
export const invalidArgType = (name, wanted, given) =>
  argError(
    TypeError,
    'ERR_INVALID_ARG_TYPE',
    name,
    wanted,
    typeof given === 'string' ? describeType(given) : describeValue(given),
  )

/** @returns {TypeError} for the right type and a wrong value, which the error quotes */
export const invalidArgValue = (name, wanted, given) =>
  argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, wanted, describeValue(given))

/** @returns {RangeError} for a number, length or count outside its limits */
export const outOfRange = (name, wanted, given) =>
  argError(RangeError, 'ERR_OUT_OF_RANGE', name, wanted, describeValue(given))

/** @returns {TypeError} for a value that is secret, or an address, which may contain a password. The error does not show it. */
export const invalidArgRedacted = (name, wanted) =>
  withCode(TypeError, 'ERR_INVALID_ARG_VALUE', `${name} must ${wanted}`)

/** Like these, with a text that describes the given value. */
export const argError = (Kind, code, name, wanted, given) =>
  withCode(Kind, code, `${name} must ${wanted}; got ${given}`)

const withCode = (Kind, code, message) => Object.assign(new Kind(message), { code })

/** Quotes or describes any value in a short text. */
export function describeValue(value) {
  switch (typeof value) {
    case 'string':
      return quote(value)
    case 'bigint':
      return `${shorten(String(value))}n`
    case 'function':
      return 'a function'
    case 'symbol':
      return 'a symbol'
    case 'object':
      return showObject(value)
    default:
      return Object.is(value, -0) ? '-0' : String(value)
  }
}

function showObject(value) {
  if (value === null) return 'null'
  if (Array.isArray(value)) return value.length === 0 ? 'an empty array' : `an array of ${value.length}`
  const name = value.constructor?.name
  return typeof name === 'string' && name !== '' && name !== 'Object' ? `an instance of ${shorten(name)}` : 'an object'
}

/** Describes only the type, for values that may be secret. */
export function describeType(value) {
  if (value === '') return 'an empty string'
  return ['string', 'number', 'bigint'].includes(typeof value) ? `a ${typeof value}` : describeValue(value)
}

/** Names the class and the code of an error. Its text may be secret: parsers quote what they could not read. */
export function describeErrorType(error) {
  if (typeof error?.name !== 'string') return describeType(error)
  return typeof error.code === 'string' ? `${error.name} ${error.code}` : error.name
}

/** The text of an error that another library has made. It may quote a URL with a password, or JSON. */
export const redactErrorMessage = (error, text) =>
  text.includes('://') || error?.name === 'SyntaxError' ? describeErrorType(error) : shorten(text, ERROR_CHARS)

/** Terminals obey or hide these characters, like colour codes, and U+202E, which turns the text around. */
const CONTROL_CHARS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

const escapeOf = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`

/** Shows such characters as JSON can write them. */
export const escapeControlChars = (text) => text.replace(CONTROL_CHARS, (char) => char.split('').map(escapeOf).join(''))

/** Shows a text that a stranger may have chosen, like a key. */
export const quote = (text) => escapeControlChars(JSON.stringify(shorten(text)))

const shorten = (text, limit = SHOWN_CHARS) => (text.length <= limit ? text : `${text.slice(0, limit).toWellFormed()}…`)
