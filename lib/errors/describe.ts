// Formats untrusted values for error messages, logs and the terminal. The results are short, and the functions for
// values that may be secret describe them without quoting them.

const MAX_VALUE_CHARS = 80
const MAX_MESSAGE_CHARS = 200

/**
 * Characters that a terminal would obey or hide, such as the escape that starts a colour code, or U+202E, which
 * reverses the direction of the text.
 */
const CONTROL_CHARS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

/** Anything can be thrown, so neither property can be relied on. */
type Thrown = { name?: unknown; code?: unknown } | null | undefined

/** Quotes a primitive value, and describes any other in a few words. */
export function describeValue(value: unknown): string {
  switch (typeof value) {
    case 'string':
      return quote(value)
    case 'bigint':
      return `${truncate(String(value))}n`
    case 'function':
      return 'a function'
    case 'symbol':
      return 'a symbol'
    case 'object':
      return describeObject(value)
    default:
      return Object.is(value, -0) ? '-0' : String(value)
  }
}

function describeObject(value: object | null): string {
  if (value === null) return 'null'
  if (Array.isArray(value)) return value.length === 0 ? 'an empty array' : `an array of ${value.length}`

  const className: unknown = value.constructor?.name
  if (typeof className !== 'string' || className === '' || className === 'Object') return 'an object'
  return `an instance of ${truncate(className)}`
}

/** Describes only the type of a value that may be secret. */
export function describeType(value: unknown): string {
  if (value === '') return 'an empty string'
  return ['string', 'number', 'bigint'].includes(typeof value) ? `a ${typeof value}` : describeValue(value)
}

/** Names the class and the code of an error, but not its message, in which a parser may have quoted a secret. */
export function describeErrorType(error: unknown): string {
  const thrown = error as Thrown
  if (typeof thrown?.name !== 'string') return describeType(error)
  return typeof thrown.code === 'string' ? `${thrown.name} ${thrown.code}` : thrown.name
}

/**
 * Makes the message of another library's error safe to show. If the message may quote JSON or a URL with a password,
 * the result names only the type of the error.
 */
export function redactErrorMessage(error: unknown, message: string): string {
  const mayContainSecret = message.includes('://') || (error as Thrown)?.name === 'SyntaxError'
  return mayContainSecret ? describeErrorType(error) : truncate(message, MAX_MESSAGE_CHARS)
}

/** Quotes a string that an attacker may have chosen, such as a key. */
export function quote(string: string): string {
  return escapeControlChars(JSON.stringify(truncate(string)))
}

/** Replaces control characters with `\uXXXX` escapes, which are also valid in JSON. */
export function escapeControlChars(string: string): string {
  return string.replace(CONTROL_CHARS, (char) => char.split('').map(escapeCodeUnit).join(''))
}

function escapeCodeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
}

function truncate(string: string, maxChars = MAX_VALUE_CHARS): string {
  return string.length <= maxChars ? string : `${string.slice(0, maxChars).toWellFormed()}…`
}
