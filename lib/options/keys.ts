// Validates lock keys and the key prefix. Keys are never escaped or normalized: a node receives the prefix followed by
// the key, exactly as other Redlock clients send it, so that their locks and ours exclude each other.

import {
  type ArgError,
  argError,
  invalidArgPrivate,
  invalidArgType,
  invalidArgValue,
  outOfRange,
} from '../errors/arguments'
import { describeType, quote } from '../errors/describe'
import { withDetail } from '../errors/detail'
import { loadNative } from '../runtime/load-native'
import { getGroup } from '../storage/partitions'

/** Marks the keys that this package stores for itself, such as the fences. A user's key must not contain it. */
export const RESERVED_INFIX = 'quorlock:'

/** A UTF-16 code unit takes at most this many bytes in UTF-8, so we need not count the bytes of a short key. */
const MAX_BYTES_PER_UNIT = 3

/** Any quote but an apostrophe within a word, since a variable may stand anywhere in a prefix. */
const QUOTE = /["`“”]|(?<![\p{L}\p{M}\p{N}])['‘’]|['‘’](?![\p{L}\p{N}])/u

const UNSET_VARIABLE = 'which comes from a variable that is unset, or is read before its .env file has been loaded'

/** What one reader of an env file leaves in a value and another removes, or has not loaded at all. The first match names the cause. */
const ENV_FILE_RESIDUES: readonly (readonly [pattern: RegExp, expected: string])[] = [
  [/\r/, 'not contain a carriage return, which a file with Windows line endings (CRLF) leaves behind'],
  [/\n/, 'not contain a line break, which a value that is read from a file often ends with'],
  [/[\p{Cc}\u200b\ufeff]/u, 'not contain an invisible character, such as a tab or a byte order mark'],
  [/^\s|\s$/, 'not begin or end with a space'],
  [QUOTE, 'not contain a quote, which docker run --env-file does not remove'],
  [/\s#/, 'not contain " #", which begins a comment in an env file'],
  [/\s[:{}]|(?<=[:{}])\s/, 'not have a space beside a colon or a brace, which an env file can leave around a value'],
  [/undefined/, `not contain "undefined", ${UNSET_VARIABLE}`],
]

const expectKey = () => `be a string of 1 to ${loadNative().MAX_KEY_BYTES} UTF-8 bytes`

/** Validates one key or an array of keys, and returns them as an array without duplicates. */
export function validateLockKey(key: unknown): string[] {
  if (!Array.isArray(key)) {
    if (typeof key !== 'string') throw keyTypeError('key', `${expectKey()}, or an array of such strings`, key)
    validateKey(key)
    return [key]
  }

  const { MAX_KEYS } = loadNative()
  const keys = [...new Set(key)]
  if (keys.length === 0 || keys.length > MAX_KEYS) {
    const error = outOfRange('key', `have between 1 and ${MAX_KEYS} different keys when it is an array`, key)
    error.message +=
      keys.length === 0
        ? ". If there may be nothing to lock, add a key that every call has, such as the order's own"
        : `. To lock more, remove duplicates, sort them, and nest one call for each ${MAX_KEYS}`
    throw error
  }

  for (let i = 0; i < key.length; i += 1) validateKey(key[i], `key[${i}]`)
  return keys
}

/**
 * With `sharded: true`, keys that are locked together must have the same group. Keys that merely happen to be in the
 * same partition are refused too, or a call would work with some ids and fail with others.
 */
export function validateSameGroup(keys: readonly string[]): void {
  const [first = '', ...others] = keys
  const outsider = others.find((key) => getGroup(key) !== getGroup(first))
  if (outsider === undefined) return

  const expected =
    'have the same {group} in each of its keys, because with sharded: true a lock is on one shard. ' +
    "Write them like ['{shop:7}:cart', '{shop:7}:stock'], also where you lock one of them alone"
  throw invalidArgPrivate('key', expected, first, outsider)
}

/** The prefix follows the same rules as a key, except that it may be empty. */
export function validateKeyPrefix(prefix: unknown, name = 'keyPrefix'): string {
  if (typeof prefix !== 'string') {
    throw invalidArgType(name, `be a string of at most ${loadNative().MAX_KEY_BYTES} UTF-8 bytes`, prefix)
  }
  if (prefix !== '') validateKey(prefix, name)
  return prefix
}

/**
 * Other options count as not set if they are undefined. But a process that has lost its prefix would exclude nobody.
 *
 * @param defaultValue what applies if the option is left out
 */
export function assertNotUndefined(options: object, name: 'keyPrefix' | 'namespace', defaultValue: string): void {
  if (!(name in options) || Reflect.get(options, name) !== undefined) return

  const error = invalidArgType(name, `not be undefined, ${UNSET_VARIABLE}`, undefined)
  error.message += `. ${formatDefaultHint(name, defaultValue)}`
  throw error
}

function formatDefaultHint(name: string, defaultValue: string): string {
  return `If no ${name} is meant then, write ?? '${defaultValue}' after the variable`
}

export function hasEnvFileResidue(prefix: string): boolean {
  return ENV_FILE_RESIDUES.some(([pattern]) => pattern.test(prefix))
}

/**
 * Refuses a prefix or namespace that looks like the raw text of an env file, because its locks would not exclude those
 * of a process that has parsed the same line. We do not trim it, because that would rename the keys silently.
 *
 * @param trustedLength how many characters at the start are not checked
 */
export function assertNoEnvFileResidue(name: string, prefix: string, trustedLength = 0): void {
  const isFound = (pattern: RegExp) =>
    prefix.matchAll(new RegExp(pattern, `${pattern.flags}g`)).some(({ index }) => index >= trustedLength)
  const [, expected] = ENV_FILE_RESIDUES.find(([pattern]) => isFound(pattern)) ?? []
  if (expected === undefined) return

  // What follows a line break or begins a comment is other text of the env file, which may be a password.
  const error = invalidArgValue(name, expected, prefix.replace(/([\r\n]+|\s#)[^\r\n].*/s, '$1…'))
  if (name === 'keyPrefix' && expected.endsWith(UNSET_VARIABLE)) error.message += `. ${formatDefaultHint(name, '')}`
  error.message +=
    '. Correct it where it is set. That renames the locks, so first stop any process that uses this value'
  throw error
}

/** Validates a single key. This runs for every call, so it must stay cheap. */
export function validateKey(key: unknown, name = 'key'): asserts key is string {
  if (typeof key !== 'string') throw keyTypeError(name, expectKey(), key)
  if (key.length === 0) throw invalidArgValue(name, expectKey(), key)
  if (key.length * MAX_BYTES_PER_UNIT > loadNative().MAX_KEY_BYTES) validateByteLength(name, key)
  if (key.includes(RESERVED_INFIX)) throw invalidArgPrivate(name, `not contain "${RESERVED_INFIX}"`, key)
  if (!key.isWellFormed()) throw invalidArgPrivate(name, 'be well-formed text, without lone surrogates', key)
}

/** A number may be a user's id, which the message must not show any more than a key. */
function keyTypeError(name: string, expected: string, key: unknown): ArgError {
  const error = argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, describeType(key))
  return withDetail(error, invalidArgType(name, expected, key).message)
}

function validateByteLength(name: string, key: string): void {
  const bytes = Buffer.byteLength(key)
  if (bytes <= loadNative().MAX_KEY_BYTES) return

  const error = argError(RangeError, 'ERR_OUT_OF_RANGE', name, expectKey(), `${bytes} bytes`)
  throw withDetail(error, `${error.message}: ${quote(key)}`)
}
