// Warns of a key that was probably built from the wrong value. It may still be meant, or contain a user's input, so it
// is never refused.

import { formatKeys } from '../errors/messages'
import type { Emitter } from '../events/emitter'
import { isFirstWarning } from '../runtime/warnings'
import type { LockKey } from '../types'

/** What a template literal makes of an object, a promise, a missing value and an invalid number. */
const ACCIDENTAL_TEXT = /\[object (?:Object|Promise)\]|\b(?:undefined|NaN)\b/

export function isSuspiciousKey(key: LockKey): boolean {
  return typeof key === 'string' ? ACCIDENTAL_TEXT.test(key) : key.some(isSuspiciousKey)
}

export function warnOfSuspiciousKey(key: LockKey, emitter: Emitter): void {
  if (!isSuspiciousKey(key) || !isFirstWarning('KEY')) return

  const problem = 'may have been built from an object, a promise, a missing value or an invalid number'
  const risk = 'If so, it does not exclude the calls that build the intended key'
  emitter.warn('KEY', `the key ${formatKeys([key].flat().filter(isSuspiciousKey))} ${problem}. ${risk}`)
}
