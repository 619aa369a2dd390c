// The options of an instance and of one call. The constructor checks its options and fills in the defaults once. The
// result is the frozen `settings`, which all other files read. `settings.native` contains the passwords. Functions that
// return passwords stay in `settings.askers`. `undefined` means "not given".

import { createClientName } from '../client-name'
import { FAKE_CLUSTER, systemClock } from '../clock'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import { validateKeyPrefix, validateLockKey } from './keys'
import { parseNodes, tagNodes } from './nodes'
import { expectPrefix, isRedisClient } from './redis-clients'
import {
  MAX_MS,
  MIN_TTL_MS,
  validateAbortSignal,
  validateBoolean,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateNumber,
  validateObject,
  validateTtl,
} from './validate'

/** Native code has the same order. */
const GUARDS = [false, 'observed', 'strict', 'reclaim']

export const MAX_TTL_MS = 86_400_000
/** The default of `defaultTtl`. */
export const DEFAULT_TTL_MS = 5000
/** The most calls that can hold a key at once. */
export const MAX_LIMIT = 128

const milliseconds = (least, most) => (name, value) => validateInteger(name, value, least, most ?? MAX_MS)
/** For a limit that may be switched off. */
const millisecondsOrInfinity = (least) => (name, value) =>
  value === Infinity ? value : validateInteger(name, value, least, MAX_MS, { unit: 'in milliseconds, or Infinity' })
const count = (least, most) => (name, value) => validateInteger(name, value, least, most, { unit: '' })
const oneOf = (...values) => {
  const shown = values.map((value) => (typeof value === 'string' ? `'${value}'` : value))
  const wanted = `be ${shown.slice(0, -1).join(', ')} or ${shown.at(-1)}`
  return (name, value) => {
    if (!values.includes(value)) throw invalidArgValue(name, wanted, value)
    return value
  }
}

const CALLS = ['acquire', 'withLock', 'batch']

/**
 * Every option: which methods take it, its check, which returns the value or throws, and its default.
 *
 * - `of`: `Redlock` is the constructor. `@WithLock` takes the options of `withLock`
 * - `postgres`: whether these methods of a `PostgresLockProvider` take it, too
 * - `default`: a value, or a function of the options above. If an instance takes the option, too, its value is a call's default
 */
const OPTIONS = {
  nodes: { of: ['Redlock'] },
  keyPrefix: { of: ['Redlock'], check: (_name, value) => validateKeyPrefix(value), default: '' },
  quorum: { of: ['Redlock'], check: checkQuorum, default: ({ nodes }) => majorityOf(nodes) },
  driftFactor: { of: ['Redlock'], check: (name, value) => validateNumber(name, value, 0, 0.5), default: 0.01 },
  // Many routers give up after 30 s, so a call waits for other holders for a little less.
  wait: { of: ['Redlock', ...CALLS], postgres: true, check: millisecondsOrInfinity(0), default: 25_000 },
  retryCount: { of: ['Redlock', ...CALLS], postgres: true, check: count(0, 1_000_000), default: 0 },
  retryDelay: { of: ['Redlock', ...CALLS, 'createLock'], postgres: true, check: milliseconds(1), default: 50 },
  signal: { of: ['acquire', 'withLock'], postgres: true, check: validateAbortSignal },
  nodeTimeout: { of: ['Redlock'], check: milliseconds(1), default: 250 },
  connectTimeout: { of: ['Redlock'], check: milliseconds(1), default: 2000 },
  maxTtl: { of: ['Redlock'], check: milliseconds(MIN_TTL_MS, MAX_TTL_MS), default: 60_000 },
  defaultTtl: { of: ['Redlock'], check: checkDefaultTtl, default: ({ maxTtl }) => Math.min(DEFAULT_TTL_MS, maxTtl) },
  ttl: { of: ['createLock'], postgres: true }, // checked with the key
  renew: { of: [...CALLS, 'createLock'], postgres: true, check: validateBoolean },
  maxHold: { of: ['Redlock', ...CALLS], check: millisecondsOrInfinity(MIN_TTL_MS), default: 600_000 },
  fencing: { of: ['Redlock'], check: validateBoolean, default: false },
  restartGuard: {
    of: ['Redlock'],
    check: oneOf(...GUARDS.slice(1), false),
    default: ({ nodes }) => (nodes >= 3 ? 'observed' : 'reclaim'),
  },
  clientName: { of: ['Redlock'], check: checkClientName },
  limit: { of: [...CALLS, 'createLock'], check: count(1, MAX_LIMIT), default: 1 },
  shared: { of: [...CALLS, 'createLock'], postgres: true, check: validateBoolean, default: false },
  throwIfLost: { of: ['withLock'], postgres: true, check: validateBoolean, default: false },
  holdForTtl: { of: ['withLock', 'batch'], postgres: true, check: validateBoolean, default: false },
  deferRelease: { of: ['withLock'], postgres: true, check: checkDeferRelease },
  // If the process dies, this many callers do not know whether they were served.
  max: { of: ['batch'], check: count(1, Number.MAX_SAFE_INTEGER), default: 1000 },
}

/** The names of the options that a method takes. */
export const allowedOptions = (method, isPostgres = false) =>
  Object.keys(OPTIONS).filter((name) => OPTIONS[name].of.includes(method) && (!isPostgres || OPTIONS[name].postgres))
const OF_INSTANCE = allowedOptions('Redlock')
const OF_ACQUIRE = allowedOptions('acquire')

/** Times that are the same for everybody, in milliseconds. Only tests change them. */
export const TIMING = {
  /**
   * How long locks are renewed while the event loop is blocked. Work that blocks it for a shorter time keeps its locks. An
   * endless loop must not keep them for ever.
   */
  stallLimit: 60_000,
  /**
   * How long the calls of this process may pass a key to each other before other processes may try. Most calls then need no
   * request, and the others wait only briefly.
   */
  handoverLimit: 50,
}

/**
 * While too few nodes can vote, a call waits only for `outageWait`. That outlasts the lock of a process that has died, if its ttl is
 * 5 s. Delays double up to `retryDelayMax`. Nodes call the next process, so a longer delay only matters if they cannot.
 */
export const DEFAULT_RETRY = Object.freeze({
  wait: OPTIONS.wait.default,
  outageWait: 6550,
  retryDelay: OPTIONS.retryDelay.default,
  retryDelayMax: 1000,
})

/** @typedef {ReturnType<typeof parseOptions>} Settings */

export function parseOptions(options) {
  const wanted = "be an object with nodes, like { nodes: ['redis://localhost:6379'] }"
  validateObject('options', options, wanted)
  if (isRedisClient(options)) throw invalidArgType('options', wanted, options)
  validateKnownOptions('options', options, OF_INSTANCE)

  const fakeCluster = options[FAKE_CLUSTER] ?? null
  const { nodeConfigs, names, credentialProviders, addresses } =
    fakeCluster === null ? parseNodes(options.nodes) : fakeCluster.nodes
  if (options.keyPrefix === undefined) expectPrefix(options.nodes)
  const values = applyDefaults(options, nodeConfigs.length)
  const { keyPrefix, maxTtl, defaultTtl, clientName } = values
  const retry = resolveRetry(options, DEFAULT_RETRY) ?? DEFAULT_RETRY
  const native = {
    nodes: tagNodes(nodeConfigs, keyPrefix),
    keyPrefix,
    quorum: values.quorum,
    driftFactor: values.driftFactor,
    retry,
    nodeTimeout: values.nodeTimeout,
    connectTimeout: values.connectTimeout,
    maxTtl,
    maxHold: values.maxHold,
    stallLimit: TIMING.stallLimit,
    handoverLimit: TIMING.handoverLimit,
    fencing: values.fencing,
    restartGuard: GUARDS.indexOf(values.restartGuard),
    process: createClientName(clientName),
    isNamed: clientName !== undefined,
  }

  return Object.freeze({
    native,
    names,
    credentialProviders,
    fakeCluster,
    clock: fakeCluster ?? systemClock,
    scope: JSON.stringify([[...addresses].sort(), keyPrefix]),
    retry,
    maxTtl,
    defaultTtl,
  })
}

/** The options of an instance, with the defaults. `nodes` is their number. */
function applyDefaults(options, nodes) {
  const values = { nodes }
  for (const name of OF_INSTANCE.slice(1)) {
    const { check, default: usual } = OPTIONS[name]
    const value = options[name]
    if (value !== undefined) values[name] = check(name, value, values)
    else values[name] = typeof usual === 'function' ? usual(values) : usual
  }
  return values
}

const majorityOf = (nodes) => Math.floor(nodes / 2) + 1

function checkQuorum(name, value, { nodes }) {
  return validateInteger(name, value, majorityOf(nodes), nodes, {
    unit: '',
    minName: 'the majority',
    maxName: 'all nodes',
  })
}

function checkDefaultTtl(name, value, { maxTtl }) {
  validateTtl(value, maxTtl, name)
  return value
}

function checkClientName(name, value) {
  if (typeof value !== 'string' || value === '') throw invalidArgType(name, 'be a string, and not empty', value)
  return value
}

function checkDeferRelease(name, value) {
  return validateFunction(name, value, 'be a function, like (release) => runOnTransactionComplete(release)')
}

/** The options that many calls use. `more` has the others. */
const HOT_PATH_OPTIONS = ['wait', 'retryCount', 'retryDelay', 'signal', 'renew']
/** The defaults of the others. Undefined means: as the instance. */
const EXTRA_DEFAULTS = Object.fromEntries(
  Object.entries(OPTIONS)
    .filter(([name, { of }]) => CALLS.some((call) => of.includes(call)) && !HOT_PATH_OPTIONS.includes(name))
    .map(([name, option]) => [name, option.of.includes('Redlock') ? undefined : option.default]),
)
/** `more` of a call that uses none of them. Other calls copy `RARE`, because V8 copies frozen objects slowly. */
export const DEFAULT_CALL_OPTIONS = Object.freeze({ ...EXTRA_DEFAULTS })

/**
 * The parsed options of a call. `retry: null` means: as the instance.
 *
 * @typedef {{ retry: Retry | null, signal: AbortSignal | null, renew: boolean, more: typeof DEFAULT_CALL_OPTIONS }} CallOptions
 * @typedef {{ wait: number, retryDelay: number, retryDelayMax: number, outageWait?: number, retryCount?: number }} Retry
 * @typedef {CallOptions & { key: string | readonly string[], keys: string[] | null, ttl: number }} Request
 */

/** @returns {CallOptions} */
export function parseCallOptions(options, settings, renewDefault, names = OF_ACQUIRE) {
  validateObject('options', options)
  validateKnownOptions('options', options, names)
  /** @type {Record<string, any>} */
  let callOptions = DEFAULT_CALL_OPTIONS
  // Looking up every name is slower, but also finds inherited options.
  const isPlain = Object.getPrototypeOf(options) === Object.prototype
  for (const name of isPlain ? Object.keys(options) : names) {
    const value = options[name]
    if (value === undefined) continue
    OPTIONS[name].check(name, value)
    if (!(name in DEFAULT_CALL_OPTIONS) || value === DEFAULT_CALL_OPTIONS[name]) continue
    if (callOptions === DEFAULT_CALL_OPTIONS) callOptions = { ...EXTRA_DEFAULTS }
    callOptions[name] = value
  }
  if (callOptions.shared) checkShared(options, settings.native?.fencing)
  const { signal = null, renew = renewDefault } = options
  return { retry: resolveRetry(options, settings.retry), signal, renew, callOptions }
}

/**
 * Checks all arguments of a call before anything is sent.
 *
 * @returns {Request}
 */
export function parseRequest(settings, key, ttl, options, renewDefault, names = undefined) {
  const keys = validateLockKey(key)
  validateTtl(ttl, settings.maxTtl, 'ttl', options?.holdForTtl === true)
  const given = options === undefined ? {} : options
  const parsed = parseCallOptions(given, settings, renewDefault, names)
  const isList = typeof key !== 'string'
  if (isList && parsed.callOptions.limit > 1) throw invalidArgType('key', 'be a string if there is a limit', key)
  return { key: isList ? Object.freeze([...key]) : key, keys: isList ? keys : null, ttl, ...parsed }
}

function checkShared({ limit, holdForTtl }, fencing) {
  if (limit !== undefined)
    throw invalidArgValue('limit', 'be absent with shared: true, since any number of calls may share the key', limit)
  if (holdForTtl)
    throw invalidArgValue(
      'holdForTtl',
      'be false with shared: true, since others may share the key at once',
      holdForTtl,
    )
  if (fencing)
    throw invalidArgValue('shared', 'be false with fencing: calls that share have no order for their tokens', true)
}

/**
 * Options of a call override those of the instance, which override the defaults. `retryCount` limits the retries by polling. Without
 * a `wait`, it also sets the deadline: the sum of that many delays, before jitter.
 *
 * @returns {Retry | null} null if there are none
 */
function resolveRetry({ wait, retryCount, retryDelay }, base) {
  if (wait === undefined && retryCount === undefined && retryDelay === undefined) return null
  const delay = retryDelay ?? base.retryDelay
  const retry = { retryDelay: delay, retryDelayMax: Math.max(base.retryDelayMax, delay) }
  if (retryCount !== undefined) return { ...retry, retryCount, wait: wait ?? sumOfDelays(retryCount, retry) }
  return wait === undefined ? { ...base, ...retry } : { ...retry, wait }
}

/**
 * @param {number} count
 * @param {{ retryDelay: number, retryDelayMax: number }} delays
 */
export function sumOfDelays(count, { retryDelay, retryDelayMax }) {
  let sum = 0
  let delay = retryDelay
  for (let round = 0; round < count; round += 1) {
    if (delay >= retryDelayMax) return sum + (count - round) * retryDelayMax
    sum += delay
    delay *= 2
  }
  return sum
}

/** Whether a call has a wait of its own. That of the instance is not for calls that would rather do without the lock. */
export const hasWait = (options) => options?.wait !== undefined || options?.retryCount !== undefined

/**
 * Checks options for later calls of an instance that is not known yet. Whether they are valid does not depend on the
 * instance.
 */
export const validateCallOptions = (options, names) => parseCallOptions(options, { retry: DEFAULT_RETRY }, true, names)
