// Parses the options of an instance. The constructor calls `parseOptions` once, which yields the frozen `Settings` that
// all other files read.

import type { ClientConfig, GuardConfig, NativeClient } from '../../src/binding/binding'
import { invalidArgType } from '../errors/arguments'
import { type UnknownObject, validateKnownOptions, validateObject } from '../errors/validate'
import { type Clock, systemClock } from '../runtime/clock'
import { FAKE_CLUSTER } from '../runtime/symbols'
import { createClientName } from '../storage/client-name'
import { getPartitionPrefix, PARTITION_TAGS } from '../storage/partitions'
import { shareProviders } from './credentials'
import { assertNoEnvFileResidue, assertNotUndefined } from './keys'
import { type CredentialProviders, type ParsedNodes, parseNodes, tagNodes, validateSharded } from './nodes'
import { assertNoClientPrefix, findClientPrefix, isRedisClient } from './redis-clients'
import { DEFAULT_RETRY, getTryPeriodMs, type RetryOptions, type RetryPolicy, resolveRetry } from './retry'
import {
  allowedOptions,
  OPTIONS,
  type OptionContext,
  type OptionName,
  type OptionNames,
  type OptionValue,
  REDLOCK_OPTION_NAMES,
} from './table'
import { TIMING } from './timing'

/**
 * The validated options of an instance, with all defaults applied.
 *
 * Most options only matter to the addon, and so exist only in `native`. That object contains the passwords that were
 * given as strings, so it must never be logged or attached to an error. Passwords that come from the user's functions
 * are not stored: the addon requests them for each connection, through `credentialProviders`.
 *
 * `native.nodes`, `names` and `credentialProviders` are all in the order in which the user listed the nodes, which is
 * also the order of the node indexes that the addon reports.
 */
export interface Settings {
  readonly native: ClientConfig
  /** The names of the nodes in votes, events and statistics. */
  readonly names: readonly string[]
  readonly credentialProviders: readonly CredentialProviders[]
  /** The option `sharded`. The settings of the partitions come from {@link getPartitionSettings}. */
  readonly sharded: boolean
  /** The in-memory nodes of a `TestRedlock`, or null for any other instance. */
  readonly fakeCluster: TestCluster | null
  readonly clock: Clock
  /** Equal for instances with the same node addresses and key names, which therefore compete for the same locks. */
  readonly scope: string
  /** What keeps these locks apart from those of other applications: the `keyPrefix`, or the `namespace` in Postgres. */
  readonly namespace: string
  readonly retry: RetryPolicy
  readonly maxTtl: number
  readonly defaultTtl: number
  /** Whether the user has chosen `defaultTtl`. */
  readonly hasOwnDefaultTtl: boolean
  /** Whether the user has chosen `maxHold`, even if that is `Infinity`. */
  readonly hasOwnMaxHold: boolean
  /** The options that each call of the instance takes. */
  readonly optionNames: OptionNames
  /** Whether the instance serves quorlock-redlock, so that its user knows nothing of it. */
  readonly isDropIn: boolean
}

/** What an instance needs from the `FakeCluster` of a `TestRedlock`, which is also its clock. */
export interface TestCluster extends Clock {
  /** Takes the place of the result of `parseNodes()`. */
  readonly nodes: ParsedNodes
  startEngine(config: ClientConfig, queueNumber: number): NativeClient
  /** Keeps a client from being garbage-collected for as long as the cluster is in use. */
  retain(client: object): void
  getFallbackCluster(scope: string): TestCluster
}

const INSTANCE_OPTIONS = allowedOptions('Redlock')

/** The options of the constructor, with their defaults applied. `clientName` and `retryCount` have none. */
type InstanceValues = OptionContext & { clientName: string | undefined; retryCount: number | undefined } & {
  [Name in Exclude<OptionName<'Redlock'>, 'nodes' | 'clientName' | 'retryCount'>]: OptionValue<Name>
}

/** The private option of quorlock-redlock, which takes `keyPrefix` from a client that is not among the nodes. */
const IS_DROP_IN = Symbol.for('quorlock.isDropIn')

/** Validates the options of the constructor, and applies their defaults. */
export function parseOptions(input: unknown): Settings {
  const expected = "be an object with nodes, like { nodes: ['redis://localhost:6379'] }"
  const options: UnknownObject & { [FAKE_CLUSTER]?: TestCluster } = validateObject('options', input, expected)
  if (isRedisClient(input)) throw invalidArgType('options', expected, options)
  validateKnownOptions('options', options, INSTANCE_OPTIONS)

  const fakeCluster = options[FAKE_CLUSTER] ?? null
  const { nodeConfigs, names, credentialProviders, addresses } =
    fakeCluster === null ? parseNodes(options.nodes) : fakeCluster.nodes
  if (options.keyPrefix === undefined) assertNoClientPrefix(options.nodes)

  const values = applyDefaults(options, nodeConfigs.length)
  const { keyPrefix, sharded, maxTtl, defaultTtl, clientName } = values
  const isDropIn = Reflect.get(options, IS_DROP_IN) === true
  // Locks in memory have no other process to disagree with.
  const isInMemory = fakeCluster !== null || nodeConfigs[0]?.memory !== undefined
  if (!isInMemory && !isDropIn) checkPrefixSpelling(keyPrefix, options)
  if (sharded) validateSharded(nodeConfigs, keyPrefix)
  const retry = resolveRetry(options as RetryOptions, DEFAULT_RETRY) ?? DEFAULT_RETRY

  const native: ClientConfig = {
    nodes: sharded ? nodeConfigs : tagNodes(nodeConfigs, keyPrefix),
    keyPrefix,
    quorum: values.quorum,
    driftFactor: values.driftFactor,
    retry,
    tryPeriod: getTryPeriodMs(retry),
    nodeTimeout: values.nodeTimeout,
    connectTimeout: values.connectTimeout,
    maxTtl,
    maxHold: values.maxHold,
    stallLimit: TIMING.stallLimit,
    handoverLimit: TIMING.handoverLimit,
    fencing: values.fencing,
    restartGuard: (values.restartGuard || 'off') satisfies `${GuardConfig}` as GuardConfig,
    process: createClientName(clientName),
    isNamed: clientName !== undefined,
  }

  return Object.freeze({
    native,
    names,
    credentialProviders,
    sharded,
    fakeCluster,
    clock: fakeCluster ?? systemClock,
    scope: JSON.stringify([[...addresses].sort(), keyPrefix, sharded]),
    namespace: keyPrefix,
    retry,
    maxTtl,
    defaultTtl,
    hasOwnDefaultTtl: options.defaultTtl !== undefined,
    hasOwnMaxHold: options.maxHold !== undefined,
    optionNames: REDLOCK_OPTION_NAMES,
    isDropIn,
  })
}

/**
 * A client's own prefix is taken as it is, because programs that lock through that client use exactly that text. What
 * follows it is checked.
 */
function checkPrefixSpelling(keyPrefix: string, options: UnknownObject): void {
  assertNotUndefined(options, 'keyPrefix', '')

  const clientPrefix = findClientPrefix(options.nodes) ?? ''
  assertNoEnvFileResidue('keyPrefix', keyPrefix, keyPrefix.startsWith(clientPrefix) ? clientPrefix.length : 0)
}

/** The settings of each partition of an instance with `sharded: true`. They differ only in their key prefix. */
export function getPartitionSettings(settings: Settings): Settings[] {
  const createProviders = settings.credentialProviders.map((providers) => shareProviders(providers, settings.clock))

  return PARTITION_TAGS.map((tag) => {
    const keyPrefix = getPartitionPrefix(settings.native.keyPrefix, tag)
    const nodes = tagNodes(settings.native.nodes, keyPrefix).map((node) => ({ ...node, isPartition: true }))
    const credentialProviders = createProviders.map((create) => create())
    return Object.freeze({ ...settings, native: { ...settings.native, keyPrefix, nodes }, credentialProviders })
  })
}

function applyDefaults(options: UnknownObject, nodeCount: number): InstanceValues {
  // The loop fills this in the order of the table, so each row can depend on the rows above it.
  const values = { nodeCount } as InstanceValues

  for (const name of INSTANCE_OPTIONS) {
    if (name === 'nodes') continue

    const { validate, default: defaultValue } = OPTIONS[name]
    const value = options[name]
    let resolved: unknown
    if (value !== undefined) resolved = validate(name, value, values)
    else if (typeof defaultValue === 'function') resolved = defaultValue(values)
    else resolved = defaultValue
    Object.assign(values, { [name]: resolved })
  }

  return values
}
