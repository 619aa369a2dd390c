import { invalidArgType, invalidArgValue, outOfRange } from '../errors/arguments'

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
