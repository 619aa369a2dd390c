const SHOWN_CHARS = 80
const ERROR_CHARS = 200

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
