// The table `OPTIONS`, which describes all options of an instance and of a call: who takes each, how it is validated,
// and its default. An option whose value is `undefined` counts as absent.

import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import {
  MAX_MS,
  MIN_TTL_MS,
  validateAbortSignal,
  validateBoolean,
  validateFunction,
  validateInteger,
  validateNonEmptyString,
  validateNumber,
  validateTtl,
} from '../errors/validate'
import { loadNative } from '../runtime/load-native'
import { isWellFormedTicket } from '../storage/ticket'
import type { AcquireOptions, BatchOptions, CreateLockOptions, RedlockOptions, WithLockOptions } from '../types'
import { validateKeyPrefix } from './keys'
import { DEFAULT_RETRY } from './retry'

export const MAX_TTL_MS = 86_400_000

/** The default of `defaultTtl`. */
export const DEFAULT_TTL_MS = 5000

/**
 * The default of `max`. If the process crashes during a batch, this many callers may not know whether they were served.
 */
export const DEFAULT_BATCH_SIZE = 1000

/** The public options of each method. `Redlock` is the constructor, and `@WithLock` takes those of `withLock`. */
interface OptionsByMethod {
  Redlock: RedlockOptions
  acquire: AcquireOptions
  withLock: WithLockOptions
  batch: BatchOptions
  createLock: CreateLockOptions
}

type Method = keyof OptionsByMethod

/** The names of the options that any of these methods takes. */
export type OptionName<M extends Method = Method> = M extends Method ? keyof OptionsByMethod[M] : never

export type CallOptionName = OptionName<'acquire' | 'withLock' | 'batch'>

/** The methods whose public interface has this option. */
type MethodWith<Name> = { [M in Method]: Name extends OptionName<M> ? M : never }[Method]

/** The public type of an option, without `undefined`. */
export type OptionValue<Name> = NonNullable<
  { [M in Method]: Name extends keyof OptionsByMethod[M] ? OptionsByMethod[M][Name] : never }[Method]
>

type Validator<Value> = (name: string, value: unknown) => Value

/** What the validator or the default of a constructor option may depend on. `maxTtl` is set from its row on. */
export interface OptionContext {
  nodeCount: number
  maxTtl: number
}

interface OptionUsage<Name> {
  /** The methods that take the option. They must be exactly those whose public interface has it. */
  methods: Record<MethodWith<Name>, true> & Partial<Record<Exclude<Method, MethodWith<Name>>, never>>
  /** Whether the same methods of a `PostgresLockProvider` take the option too. */
  postgres?: true
}

interface OptionSpec<Name> extends OptionUsage<Name> {
  /** Returns the value, or throws if it is invalid. */
  validate: Name extends CallOptionName
    ? Validator<OptionValue<Name>>
    : (name: string, value: unknown, context: OptionContext) => OptionValue<Name>
  /** If both the constructor and a call take the option, the value of the instance is the default of the call. */
  default?: OptionValue<Name> | ((context: OptionContext) => OptionValue<Name>)
}

/**
 * One row for each option of the public interfaces, so that the compiler notices if the table and the interfaces
 * disagree. `nodes` has its own parser, and `ttl` is validated together with the key.
 */
type OptionTable = { [Name in OptionName]: Name extends 'nodes' | 'ttl' ? OptionUsage<Name> : OptionSpec<Name> }

const INSTANCE = { Redlock: true } as const
const CALLS = { acquire: true, withLock: true, batch: true } as const

/** Options are validated, and listed in error messages, in this order. */
export const OPTIONS: OptionTable = {
  nodes: { methods: INSTANCE },
  keyPrefix: { methods: INSTANCE, validate: (_name, value) => validateKeyPrefix(value), default: '' },
  sharded: { methods: INSTANCE, validate: validateBoolean, default: false },
  quorum: { methods: INSTANCE, validate: validateQuorum, default: ({ nodeCount }) => getMajority(nodeCount) },
  driftFactor: { methods: INSTANCE, validate: (name, value) => validateNumber(name, value, 0, 0.5), default: 0.01 },
  wait: {
    methods: { ...INSTANCE, ...CALLS },
    postgres: true,
    validate: millisecondsOrInfinity(0),
    default: DEFAULT_RETRY.wait,
  },
  retryCount: { methods: { ...INSTANCE, ...CALLS }, postgres: true, validate: count(0, 1_000_000) },
  retryDelay: {
    methods: { ...INSTANCE, ...CALLS, createLock: true },
    postgres: true,
    validate: milliseconds(1),
    default: DEFAULT_RETRY.retryDelay,
  },
  signal: { methods: { acquire: true, withLock: true }, postgres: true, validate: validateAbortSignal },
  nodeTimeout: { methods: INSTANCE, validate: milliseconds(1), default: 1000 },
  connectTimeout: { methods: INSTANCE, validate: milliseconds(1), default: 2000 },
  maxTtl: { methods: INSTANCE, validate: milliseconds(MIN_TTL_MS, MAX_TTL_MS), default: 60_000 },
  defaultTtl: {
    methods: INSTANCE,
    validate: validateDefaultTtl,
    default: ({ maxTtl }) => Math.min(DEFAULT_TTL_MS, maxTtl),
  },
  ttl: { methods: { createLock: true }, postgres: true },
  renew: { methods: CALLS, postgres: true, validate: validateBoolean },
  maxHold: {
    methods: { ...INSTANCE, ...CALLS },
    postgres: true,
    validate: millisecondsOrInfinity(MIN_TTL_MS),
    default: Infinity,
  },
  fencing: { methods: INSTANCE, validate: validateBoolean, default: false },
  restartGuard: {
    methods: INSTANCE,
    validate: oneOf<OptionValue<'restartGuard'>>('observed', 'strict', 'reclaim', false),
    default: ({ nodeCount }) => (nodeCount >= 3 ? 'observed' : 'reclaim'),
  },
  clientName: { methods: INSTANCE, validate: validateClientName },
  limit: { methods: { ...CALLS, createLock: true }, validate: validateLimit, default: 1 },
  shared: { methods: { ...CALLS, createLock: true }, postgres: true, validate: validateBoolean, default: false },
  throwIfLost: { methods: { withLock: true }, postgres: true, validate: validateBoolean, default: false },
  holdForTtl: { methods: { withLock: true, batch: true }, postgres: true, validate: validateBoolean, default: false },
  deferRelease: { methods: { withLock: true }, postgres: true, validate: validateDeferRelease },
  ticket: { methods: { acquire: true, withLock: true }, validate: validateTicket },
  max: {
    methods: { batch: true },
    postgres: true,
    validate: count(1, Number.MAX_SAFE_INTEGER),
    default: DEFAULT_BATCH_SIZE,
  },
}

/** The names of the options that a method takes, on a `Redlock` or on a `PostgresLockProvider`. */
export function allowedOptions<M extends Method>(method: M, isPostgres = false): OptionName<M>[] {
  return Object.entries(OPTIONS)
    .filter(([, { methods, postgres }]) => method in methods && (!isPostgres || postgres))
    .map(([name]) => name as OptionName<M>)
}

export type OptionNames = { readonly [M in Exclude<Method, 'Redlock'>]: readonly OptionName<M>[] }

export function getOptionNames({ isPostgres }: { isPostgres: boolean }): OptionNames {
  return {
    acquire: allowedOptions('acquire', isPostgres),
    withLock: allowedOptions('withLock', isPostgres),
    batch: allowedOptions('batch', isPostgres),
    createLock: allowedOptions('createLock', isPostgres),
  }
}

export const REDLOCK_OPTION_NAMES = getOptionNames({ isPostgres: false })

function milliseconds(min: number, max = MAX_MS): Validator<number> {
  return (name, value) => validateInteger(name, value, min, max)
}

/** For a time limit that `Infinity` switches off. */
function millisecondsOrInfinity(min: number): Validator<number> {
  return (name, value) =>
    value === Infinity ? value : validateInteger(name, value, min, MAX_MS, { unit: 'in milliseconds, or Infinity' })
}

/** Validates the number of permits of a semaphore. */
export function validateLimit(name: string, value: unknown): number {
  return validateInteger(name, value, 1, loadNative().MAX_PERMITS, { unit: '' })
}

function count(min: number, max: number): Validator<number> {
  return (name, value) => validateInteger(name, value, min, max, { unit: '' })
}

function oneOf<Value extends string | boolean>(...choices: Value[]): Validator<Value> {
  const literals = choices.map((choice) => (typeof choice === 'string' ? `'${choice}'` : choice))
  const expected = `be ${literals.slice(0, -1).join(', ')} or ${literals.at(-1)}`

  return (name, value) => {
    const match = choices.find((choice) => choice === value)
    if (match === undefined) throw invalidArgValue(name, expected, value)
    return match
  }
}

function getMajority(nodeCount: number): number {
  return Math.floor(nodeCount / 2) + 1
}

function validateQuorum(name: string, value: unknown, { nodeCount }: OptionContext): number {
  return validateInteger(name, value, getMajority(nodeCount), nodeCount, {
    unit: '',
    minName: 'the majority',
    maxName: 'all nodes',
  })
}

function validateDefaultTtl(name: string, value: unknown, { maxTtl }: OptionContext): number {
  validateTtl(value, maxTtl, name)
  return value
}

function validateClientName(name: string, value: unknown): string {
  if (typeof value !== 'string' || value === '') throw invalidArgType(name, 'be a non-empty string', value)
  return value
}

function validateDeferRelease(name: string, value: unknown): OptionValue<'deferRelease'> {
  const expected = 'be a function, like (release) => runOnTransactionComplete(release)'
  return validateFunction(name, value, expected) as OptionValue<'deferRelease'>
}

function validateTicket(name: string, value: unknown): string {
  const expected = 'be the string that lock.transfer() resolved with'
  const ticket = validateNonEmptyString(name, value, expected)
  if (!isWellFormedTicket(ticket)) throw invalidArgRedacted(name, `${expected}, complete and unchanged`)
  return ticket
}
