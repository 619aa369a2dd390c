// Recognizes a key that appears free only because something came along when the operator copied it, from a file, an
// error message or a row of `list`.
//
// Each of these spellings is also a valid key, so we never act on the corrected one. We only mention it if it is taken,
// which also shows that it is no misplaced password.

import { type Keyspace, locateKey } from '../admin/keyspace'
import { escapeControlChars } from '../errors/describe'
import { listTakenPermits, readKey } from './keys'

/** A key without one kind of slip, and the sentence that explains the slip. */
interface Correction {
  name: string
  advice: string
}

/** Returns the name as it is if it does not have that slip. */
type Corrector = (name: string, keyPrefix: string) => Correction

const INVISIBLE_ENDS = /^[\s\p{Cc}\p{Cf}]+|[\s\p{Cc}\p{Cf}]+$/gu

/** Slips can be combined, so they are undone from the outside in. */
const CORRECTORS: Corrector[] = [
  trimInvisible,
  removePunctuation,
  removePermit,
  removeQuotes,
  trimInvisible,
  decodeEscapes,
  removePrefix,
]

/** Messages cut a long key short, and end it with an ellipsis. */
const SHORTENED_KEY_HINT =
  'The key ends with "…", so a message has probably cut it short. Find the whole key with npx quorlock list.'

/** For a key that is free. Returns a hint if the operator has probably meant another key. */
export async function findMistypedKeyHint(keyspace: Keyspace, typed: string): Promise<string | undefined> {
  const { keyPrefix } = keyspace
  const advice: string[] = []
  let name = typed

  for (const correct of CORRECTORS) {
    const correction = correct(name, keyPrefix)
    if (correction.name === name || correction.name === '') continue

    name = correction.name
    advice.push(correction.advice)

    const { nodes, redisKey } = locateKey(keyspace, name)
    if (listTakenPermits(await readKey(nodes, redisKey)).length > 0) {
      return escapeControlChars(`The key that you passed is free, but ${keyPrefix}${name} is not. ${advice.join(' ')}`)
    }
  }

  return name.endsWith('…') ? SHORTENED_KEY_HINT : undefined
}

function trimInvisible(name: string): Correction {
  const advice = name.endsWith('\r')
    ? 'Remove the carriage return at its end, which may come from a file with Windows line endings.'
    : 'Remove the white space or invisible characters around it.'
  return { name: name.replace(INVISIBLE_ENDS, ''), advice }
}

/** In a message, a colon, a comma or a full stop follows the key. */
function removePunctuation(name: string): Correction {
  return { name: name.replace(/[:,.]$/, ''), advice: 'Leave out the punctuation after it.' }
}

function removePermit(name: string): Correction {
  const [, key = name, permit] = /^(.*) \(permit (\d+)\)$/s.exec(name) ?? []
  return { name: key, advice: `"(permit ${permit})" is not part of the key. For unlock, pass --permit ${permit}.` }
}

function removeQuotes(name: string): Correction {
  const advice = 'Leave out the quotes around it, and any backslashes that came with them.'
  const inner = name.replace(/^["'`“‘]|["'`”’]$/g, '')
  if (!name.startsWith('"')) return { name: inner, advice }

  // Error messages quote a key as JSON.
  try {
    return { name: JSON.parse(name), advice }
  } catch {
    return { name: inner, advice }
  }
}

function decodeEscapes(name: string): Correction {
  return {
    name: name.replace(/\\u([0-9a-f]{4})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16))),
    advice: "It has control characters, which are shown as \\uXXXX. To pass them in bash, put the key inside $'...'.",
  }
}

/** `list` shows keys with their prefix, so an operator who copies one and also passes `--prefix` has the prefix twice. */
function removePrefix(name: string, keyPrefix: string): Correction {
  const key = name.startsWith(keyPrefix) ? name.slice(keyPrefix.length) : name
  return { name: key, advice: `--prefix is prepended to the key, so pass the key as ${key}` }
}
