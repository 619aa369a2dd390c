// Errors about invalid arguments and options. They use the classes and codes of Node.js, and their messages all have
// the form `<name> must <expected>; got <actual>`, so `expected` begins with a verb, as in "be a string".

import { describeType, describeValue } from './describe'
import { withDetail } from './detail'

export type ArgErrorCode = 'ERR_INVALID_ARG_TYPE' | 'ERR_INVALID_ARG_VALUE' | 'ERR_OUT_OF_RANGE'

export interface ArgError extends Error {
  code: ArgErrorCode
}

type ArgErrorClass = TypeErrorConstructor | RangeErrorConstructor

/** A `TypeError` for a value of the wrong type. It never quotes a string, which might be a URL with a password. */
export function invalidArgType(name: string, expected: string, actual: unknown): ArgError {
  const description = typeof actual === 'string' ? describeType(actual) : describeValue(actual)
  return argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, description)
}

/** A `TypeError` for a wrong value of the right type. The message quotes the value. */
export function invalidArgValue(name: string, expected: string, actual: unknown): ArgError {
  return argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, expected, describeValue(actual))
}

/** A `RangeError` for a number, length or count outside its limits. */
export function outOfRange(name: string, expected: string, actual: unknown): ArgError {
  return argError(RangeError, 'ERR_OUT_OF_RANGE', name, expected, describeValue(actual))
}

/** A `TypeError` that leaves the value out, because it is a secret or an address that may contain a password. */
export function invalidArgRedacted(name: string, expected: string): ArgError {
  return withCode(TypeError, 'ERR_INVALID_ARG_VALUE', `${name} must ${expected}`)
}

/** A `TypeError` for strings that may reach the log but no client, such as keys. Only its `detail` quotes them. */
export function invalidArgPrivate(name: string, expected: string, ...actual: string[]): ArgError {
  const error = invalidArgRedacted(name, expected)
  return withDetail(error, `${error.message}; got ${actual.map(describeValue).join(' and ')}`)
}

/** The general form, for callers that describe the actual value themselves. */
export function argError(
  ErrorClass: ArgErrorClass,
  code: ArgErrorCode,
  name: string,
  expected: string,
  description: string,
): ArgError {
  return withCode(ErrorClass, code, `${name} must ${expected}; got ${description}`)
}

function withCode(ErrorClass: ArgErrorClass, code: ArgErrorCode, message: string): ArgError {
  return Object.assign(new ErrorClass(message), { code })
}
