import { MAX_TTL_MS } from '../options/options'
import { MIN_TTL_MS, validateInteger, validateKnownOptions, validateObject } from '../options/validate'
import { decorate, parse } from './with-lock.decorator'

const DAY = 86_400_000
const ONCE_NAMES = ['ttl', 'wait', 'maxHold', 'name']

/** Runs the method at most once for each tick of a schedule. */
export function OncePerTick(key, options = {}) {
  validateObject('options of @OncePerTick()', options, 'be an object like { ttl: 30_000 }')
  validateKnownOptions('options of @OncePerTick()', options, ONCE_NAMES)
  const { ttl, name, wait, maxHold = DAY } = options
  if (ttl !== undefined) validateInteger('ttl', ttl, MIN_TTL_MS, MAX_TTL_MS)
  if (wait !== undefined) validateInteger('wait', wait, 0, (ttl ?? MAX_TTL_MS) - 1, { maxName: 'less than ttl' })
  const plan = parse('@OncePerTick()', key, { ttl, name, wait, maxHold, holdForTtl: true })
  return decorate(key, { ...plan, isTry: true, isTick: true })
}
