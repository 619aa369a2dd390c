// Parses the arguments of a call that locks, which passes them to `parseRequest` and gets a `LockRequest`.

import type { ClientConfig } from '../../src/binding/binding'
import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { type UnknownObject, validateKnownOptions, validateObject, validateTtl } from '../errors/validate'
import type { AbortSignalLike } from '../runtime/abort-listeners'
import type { AcquireOptions, LockKey, WithLockOptions } from '../types'
import { validateKey, validateLockKey, validateSameGroup } from './keys'
import { type RetryOptions, type RetryPolicy, resolveRetry } from './retry'
import type { Settings } from './settings'
import { type CallOptionName, OPTIONS, type OptionValue, REDLOCK_OPTION_NAMES } from './table'

/** The method of the public API that makes a request. The other calls are built on these. */
export type LockMethod = 'acquire' | 'tryAcquire' | 'withLock' | 'tryWithLock'

/**
 * The validated arguments of a call that locks.
 *
 * The options that many calls use are properties of the request itself. Those that say how the lock is held are
 * grouped in `holdOptions`, so that most requests can share the frozen `DEFAULT_HOLD_OPTIONS`.
 */
export interface LockRequest extends CommonOptions {
  method: LockMethod
  /** The key as the user gave it, for errors and events. An array is a frozen copy. */
  key: LockKey
  /** The distinct keys that the source locks, or null if that is just the string `key`. */
  keys: string[] | null
  /** Only for a fallback: the `keyPrefix` of the primary, with which all `keys` begin. */
  primaryPrefix?: string
  ttl: number
  /**
   * Whether the call has its own `wait` or `retryCount`. `tryAcquire` and `tryWithLock` only wait for a holder in that
   * case, because the instance's wait is not meant for calls that can do without the lock.
   */
  hasOwnWait: boolean
  /** Whether the engine keeps the call from taking a split vote for a holder. See {@link needsVerdict}. */
  needsVerdict: boolean
  /** Only for the claim of a tick: the TTL by which the restart guard judges it, which is that of its job. */
  guardedTtl?: number
  /** Only for the term of a leader, which always has a `maxHold` too. */
  isLeadership?: true
  holdOptions: HoldOptions
}

/** The options that many calls use, with their defaults applied. */
interface CommonOptions {
  /** Null if the call uses the policy of its instance. */
  retry: RetryPolicy | null
  signal: AbortSignalLike | null
  renew: boolean
}

/** How a call comes by its lock, with whom it holds it, and how that ends. The defaults have been applied. */
export interface HoldOptions {
  /** Undefined if the call uses the `maxHold` of its instance. */
  readonly maxHold: number | undefined
  readonly limit: number
  readonly shared: boolean
  readonly throwIfLost: boolean
  readonly holdForTtl: boolean
  readonly deferRelease: OptionValue<'deferRelease'> | undefined
  readonly ticket: string | undefined
}

/** The part of the settings that the options of a call depend on. */
interface CallSettings {
  readonly retry: RetryPolicy
  readonly native?: Pick<ClientConfig, 'fencing'>
}

/** The defaults of `HoldOptions`. This stays unfrozen for copying, because V8 copies frozen objects slowly. */
const HOLD_DEFAULTS = {
  maxHold: undefined,
  limit: OPTIONS.limit.default,
  shared: OPTIONS.shared.default,
  throwIfLost: OPTIONS.throwIfLost.default,
  holdForTtl: OPTIONS.holdForTtl.default,
  deferRelease: undefined,
  ticket: undefined,
} as HoldOptions

/** The `holdOptions` that all calls share which use none of these options. */
export const DEFAULT_HOLD_OPTIONS: HoldOptions = Object.freeze({ ...HOLD_DEFAULTS })

/**
 * Validates all arguments of a call before anything is sent. `names` lists the options that the call takes, if they
 * are not those of `method`.
 *
 * This runs for every call. It therefore builds the request with literals of the same shape instead of spreading
 * objects, which is several times slower.
 */
export function parseRequest(
  settings: Settings,
  method: LockMethod,
  key: LockKey,
  ttl: number,
  options: unknown,
  names: readonly CallOptionName[] = hasCallback(method) ? settings.optionNames.withLock : settings.optionNames.acquire,
): LockRequest {
  let keys: string[] | null = null
  if (typeof key === 'string') validateKey(key)
  else keys = validateLockKey(key)
  if (keys !== null && settings.sharded) validateSameGroup(keys)

  validateTtl(ttl, settings.maxTtl, 'ttl', (options as WithLockOptions | null | undefined)?.holdForTtl === true)

  const ownKey = typeof key === 'string' ? key : Object.freeze([...key])
  const renewDefault = hasCallback(method)
  if (options === undefined) {
    return {
      method,
      key: ownKey,
      keys,
      ttl,
      hasOwnWait: false,
      needsVerdict: needsVerdict(method, null, settings),
      retry: null,
      signal: null,
      renew: renewDefault,
      holdOptions: DEFAULT_HOLD_OPTIONS,
    }
  }

  const { retry, signal, renew, holdOptions } = parseCallOptions(options, settings, renewDefault, names)
  if (keys !== null && holdOptions.limit > 1) throw invalidArgType('key', 'be a string if there is a limit', key)
  if (holdOptions.ticket !== undefined) validateCallWithTicket(method, key, holdOptions)

  const { wait, retryCount } = options as RetryOptions
  const hasOwnWait = wait !== undefined || retryCount !== undefined
  return {
    method,
    key: ownKey,
    keys,
    ttl,
    hasOwnWait,
    needsVerdict: needsVerdict(method, hasOwnWait ? retry : null, settings),
    retry,
    signal,
    renew,
    holdOptions,
  }
}

/**
 * Simultaneous calls can split the votes, so that all are refused although the key is free. The engine then tries again,
 * unless `retryCount: 0` asks for a single attempt. `tryWithLock` ignores that, because it would skip its work.
 *
 * @param ownRetry null unless the call has its own `wait` or `retryCount`
 */
function needsVerdict(method: LockMethod, ownRetry: RetryPolicy | null, settings: Settings): boolean {
  if (method === 'tryWithLock') return true

  const retry = method === 'tryAcquire' ? ownRetry : (ownRetry ?? settings.retry)
  return retry?.retries?.count !== 0
}

/** Whether the lock is renewed for ever, although the user has not said so with a `maxHold`. */
export function lacksMaxHold(
  { renew, holdOptions }: LockRequest,
  { hasOwnMaxHold }: Pick<Settings, 'hasOwnMaxHold'>,
): boolean {
  return renew && holdOptions.maxHold === undefined && !hasOwnMaxHold
}

/** Whether the lock lasts as long as a callback runs, as opposed to being returned to the caller. */
function hasCallback(method: LockMethod): boolean {
  return method === 'withLock' || method === 'tryWithLock'
}

/** Whether the caller is prepared to do without the lock, so that a refusal is not reported as a failure. */
export function expectsContention(method: LockMethod): boolean {
  return method === 'tryAcquire' || method === 'tryWithLock'
}

export function parseCallOptions(
  input: unknown,
  settings: CallSettings,
  renewDefault: boolean,
  names: readonly CallOptionName[] = REDLOCK_OPTION_NAMES.acquire,
): CommonOptions & Pick<LockRequest, 'holdOptions'> {
  const holdOptions = validateCallOptions(input, names, settings.native?.fencing)

  const options = input as AcquireOptions
  const { signal = null, renew = renewDefault } = options
  return { retry: resolveRetry(options, settings.retry), signal, renew, holdOptions }
}

/** Validates all options of a call, and returns its `HoldOptions`. A decorator does not know `fencing` yet. */
export function validateCallOptions(input: unknown, names: readonly CallOptionName[], fencing?: boolean): HoldOptions {
  const options = validateObject('options', input)
  validateKnownOptions('options', options, names)

  // Reading every allowed name is slower than reading the own keys, but it also finds inherited options.
  const isPlain = Object.getPrototypeOf(options) === Object.prototype
  let holdOptions = DEFAULT_HOLD_OPTIONS
  for (const name of isPlain ? (Object.keys(options) as CallOptionName[]) : names) {
    const value = options[name]
    if (value === undefined) continue
    OPTIONS[name].validate(name, value)

    if (!isHoldOption(name) || value === DEFAULT_HOLD_OPTIONS[name]) continue
    if (holdOptions === DEFAULT_HOLD_OPTIONS) holdOptions = { ...HOLD_DEFAULTS }
    const writable: Partial<Record<CallOptionName, unknown>> = holdOptions
    writable[name] = value
  }
  if (holdOptions.shared) validateShared(options, fencing)

  return holdOptions
}

function isHoldOption(name: CallOptionName): name is CallOptionName & keyof HoldOptions {
  return name in DEFAULT_HOLD_OPTIONS
}

/** Rejects the options that cannot be combined with `shared: true`. */
function validateShared({ limit, holdForTtl }: UnknownObject, fencing: boolean | undefined): void {
  if (limit !== undefined) {
    throw invalidArgValue('limit', 'be absent with shared: true, since any number of calls may share the key', limit)
  }
  if (holdForTtl) {
    const expected = 'be false with shared: true, because other readers can acquire the key in the meantime'
    throw invalidArgValue('holdForTtl', expected, holdForTtl)
  }
  if (fencing) {
    throw invalidArgValue(
      'shared',
      'be false with fencing: shared holders have no order, so they cannot have fencing tokens',
      true,
    )
  }
}

/** Tickets are for one exclusive key. If a lock is anything else, returns what makes it so, as messages name it. */
export function findTicketConflict(key: LockKey, { shared, limit, holdForTtl }: HoldOptions): string | undefined {
  if (typeof key !== 'string') return 'an array of keys'
  if (shared) return 'shared: true'
  if (limit > 1) return 'a limit'
  if (holdForTtl) return 'holdForTtl: true'
  return undefined
}

function validateCallWithTicket(method: LockMethod, key: LockKey, options: HoldOptions): void {
  // These methods skip the work because somebody else is doing it, which a ticket that has expired does not prove.
  if (expectsContention(method)) {
    throw invalidArgRedacted('ticket', `be passed to withLock or acquire, and not to ${method}`)
  }

  const conflict = findTicketConflict(key, options)
  if (conflict !== undefined) throw invalidArgRedacted('ticket', `not be combined with ${conflict}`)
}
