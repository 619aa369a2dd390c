// Finds the locks of all processes by scanning the nodes, for `listLocks()` and the command line.
//
// Each node is scanned on its own, and yields `StoredLock`s. The nodes can disagree, for example while a lock is being
// acquired or released, so the results are then merged into one `ScannedLock` per key, from what most nodes have.
//
// `npx quorlock list --json` and `inspect --json` print these objects, so their field names are public.

import { isDeepStrictEqual } from 'node:util'
import type { NodeConfig } from '../../src/binding/binding'
import { invalidArgValue } from '../errors/arguments'
import type { Fault } from '../errors/faults'
import { noMajorityError } from '../errors/messages'
import { requestCredentials } from '../options/credentials'
import type { Settings } from '../options/settings'
import { endOfTurn, now, withTimeout } from '../runtime/clock'
import { loadNative } from '../runtime/load-native'
import { TICK_INFIX } from '../storage/key-layout'
import { computeHeldFor, mayBeLock, parseLockValue } from '../storage/lock-value'
import { getPartitionPrefix } from '../storage/partitions'
import type { FoundLock } from '../types'
import {
  type AdminConnection,
  type AdminNode,
  type Command,
  connectNode,
  createNodeError,
  createReplyError,
  disconnect,
  getFailureMessage,
  isErrorReply,
  isInCluster,
  parseTimeReply,
  type Reply,
  readServerTime,
  send,
  toFailure,
} from './connection'
import { compileGlob, escapeGlob } from './glob'
import { type Keyspace, openKeyspace, type Place } from './keyspace'
import { collectInSlices, sortInSlices } from './slices'

/**
 * How many keys a server examines for one SCAN, before it serves other clients again. That takes a few milliseconds.
 * Each page also costs a round trip, so smaller pages would make the scan of a distant server take minutes.
 */
const SCAN_COUNT = 5000

/** Ends a scan that would otherwise go on for ever. It is long enough for tens of millions of keys. */
export const SCAN_TIMEOUT_MS = 600_000
const SCAN_TIMEOUT: Fault = { code: 'TIMEOUT', message: `the scan did not finish within ${SCAN_TIMEOUT_MS} ms` }

/**
 * Every lock has an expiry unless somebody has removed it, so the keys without one are nearly always other data. Their
 * values are only read if a node has no more than this many.
 */
export const MAX_PERSISTENT_KEYS = 1000

/** How much of a value is read. The value of a lock is never longer. */
export const MAX_VALUE_BYTES = 128

// The special replies to PTTL.
const PTTL_NO_EXPIRY = -1
const PTTL_NO_KEY = -2

/** What one node stores under a key. */
export interface StoredLock {
  /** It may be another program's secret, so it must not be shown unless `parseLockValue` accepts it. */
  value: string
  /** The time until the key expires, in milliseconds. Infinity if it never does. */
  remaining: number
  /** For a shared lock, the values of all its holders. */
  sharedBy?: string[]
}

/** One holder of a lock, according to the nodes. */
export interface Holder {
  value: string
  /** Undefined unless quorlock has written the value. */
  id: string | undefined
  heldBy: string | undefined
  /** How long it has held the lock, in milliseconds, if that is known. */
  heldFor: number | undefined
  /** The number of nodes that have it. */
  nodeCount: number
}

/** What most nodes store under a key. See `mostCommon`. */
export type MergedLock<Stored extends StoredLock = StoredLock> = Omit<Stored, 'sharedBy'> & {
  /** The number of nodes that have it. */
  nodeCount: number
  shared: boolean
  /** For a shared lock, its holders, oldest first. */
  sharedBy?: Holder[]
}

/** A lock that a scan has found. If it is shared, the fields of `Holder` describe its oldest holder. */
export interface ScannedLock extends MergedLock, Holder {
  /** With the key prefix, but without the hash tag of a partition. */
  key: string
  permit: number
  inTransit: true | undefined
}

/** The result of scanning one node. */
export interface NodeScan {
  node: string
  /** By the name of the Redis key, without the hash tag of a partition. */
  locks: Map<string, StoredLock>
  /** Whether the scan ended early, because it had found enough locks or reached `SCAN_TIMEOUT_MS`. */
  isLimited: boolean
  /** Whether the keys without an expiry were left out, because there are more than `MAX_PERSISTENT_KEYS`. */
  skipsPersistentKeys: boolean
  /** Whether the node is only one server of a cluster, whose other servers may have more locks. */
  isPart: boolean
  error: string | undefined
  /** The same for programs. */
  failure: Fault | undefined
}

/** The result of scanning the nodes of one place. */
interface PlaceScan {
  scans: NodeScan[]
  /** See `computeHeldFor`. */
  idTime: number | undefined
}

/** Which keys to look for on the nodes of one place. */
interface Search {
  /** The pattern for `SCAN`. */
  match: string
  prefixes: readonly string[]
  /** Returns the name under which a key is shown, or undefined if `SCAN` has matched it by accident. */
  toShownKey(redisKey: string): string | undefined
}

/** A Redis key that may hold a lock. */
interface PossibleLock extends Pick<StoredLock, 'remaining'> {
  key: string
}

// -- listLocks()

/** Implements `Redlock.listLocks()`, on connections that it opens for this one call. */
export async function listLocks(settings: Settings, pattern: string): Promise<FoundLock[]> {
  const { names, sharded } = settings
  const { nodes: nodeConfigs, keyPrefix, connectTimeout } = settings.native
  if (nodeConfigs[0]?.memory !== undefined) {
    const expected = 'be Redis servers if you call listLocks() (in memory, there is only heldLocks())'
    throw invalidArgValue('nodes', expected, names[0])
  }

  const keyspace = await openKeyspace({ keyPrefix, sharded }, nodeConfigs, (config, index) =>
    connectNode(config, names[index] as string, connectTimeout, () => addCredentials(settings, config, index)),
  )

  try {
    for (const { nodes } of keyspace.places) assertMajority(nodes)

    const { locks, found } = await findLocks(keyspace, pattern)
    for (const scans of found) {
      assertMajority(
        scans.map(({ node, failure, isLimited }) => ({ name: node, failure: isLimited ? SCAN_TIMEOUT : failure })),
      )
    }

    return await collectInSlices(toFoundLocks(locks, keyPrefix))
  } finally {
    disconnect(keyspace.places.flatMap(({ nodes }) => nodes))
  }
}

/** Returns a copy of a node's configuration, with whatever the user's credential providers return for it. */
async function addCredentials(settings: Settings, config: NodeConfig, index: number): Promise<NodeConfig> {
  const providers = settings.credentialProviders[index]
  const name = settings.names[index]
  if (providers === undefined || name === undefined) return config

  const { credentials, failure } = await withTimeout(
    settings.native.connectTimeout,
    requestCredentials(providers, name),
    'the password or tls function has not answered',
  ).catch((timeout) => {
    throw createNodeError('TIMEOUT', getFailureMessage(timeout))
  })
  if (failure !== undefined) throw createNodeError(failure.isTls ? 'TLS' : 'AUTH', failure.reason)

  const [password, tls, sentinelPassword] = credentials
  const result = { ...config }
  if (password !== undefined) result.password = password
  if (tls !== undefined) result.tls = tls

  if (config.sentinels !== undefined) {
    const sentinels = { ...config.sentinels }
    if (sentinelPassword !== undefined) sentinels.password = sentinelPassword
    // Sentinels that had the same TLS settings as the server get the new ones too.
    if (tls !== undefined && sentinels.tls && isDeepStrictEqual(sentinels.tls, config.tls)) sentinels.tls = tls
    result.sentinels = sentinels
  }

  return result
}

function assertMajority(nodes: readonly { name: string; failure?: Fault | undefined }[]): void {
  const failedNodes = nodes.flatMap(({ name, failure }) => (failure === undefined ? [] : [{ name, fault: failure }]))
  if (failedNodes.length >= nodes.length / 2) throw noMajorityError(failedNodes, nodes.length)
}

/** Yields one entry for each holder. */
function* toFoundLocks(locks: readonly ScannedLock[], keyPrefix: string): Generator<FoundLock> {
  for (const lock of locks) {
    for (const holder of lock.sharedBy ?? [lock]) yield toFoundLock(lock, holder, keyPrefix)
  }
}

function toFoundLock(lock: ScannedLock, holder: Holder, keyPrefix: string): FoundLock {
  const found: FoundLock = {
    key: lock.key.slice(keyPrefix.length),
    permit: lock.permit,
    ...parseLockValue(holder.value),
    shared: lock.shared,
    remaining: lock.remaining,
    nodeCount: holder.nodeCount,
  }
  if (holder.heldFor !== undefined) found.heldFor = holder.heldFor
  return found
}

// -- Scanning the nodes

/**
 * Scans all nodes for locks whose keys match the glob pattern. Resolves with the merged `locks`, oldest first, and with
 * what was `found` on each node of each place.
 *
 * @param maxLocks the scan of a node ends once it has found this many
 */
export async function findLocks(
  keyspace: Keyspace,
  pattern: string,
  maxLocks = Infinity,
): Promise<{ locks: ScannedLock[]; found: NodeScan[][] }> {
  const results = await Promise.all(
    keyspace.places.map(async (place): Promise<PlaceScan> => {
      const search = createSearch(keyspace, place, pattern)
      const scans = await Promise.all(place.nodes.map((node) => scanNode(node, search, maxLocks)))
      return { scans, idTime: await readServerTime(place.nodes) }
    }),
  )

  const locks = await collectInSlices(results.values().flatMap(mergeScans))
  return { locks: await sortInSlices(locks, compareByAge), found: results.map(({ scans }) => scans) }
}

function createSearch({ keyPrefix, sharded }: Keyspace, { prefixes }: Place, pattern: string): Search {
  if (!sharded) return { match: escapeGlob(keyPrefix) + pattern, prefixes, toShownKey: (redisKey) => redisKey }

  // One scan finds the keys of all partitions, with a `*` for the hash tag. But that also matches other tags, and can
  // reach into a key such as `{user:1}:cart`, so we match each key again.
  const matches = compileGlob(pattern)
  const toShownKey = (redisKey: string) => {
    const prefix = prefixes.find((candidate) => redisKey.startsWith(candidate))
    if (prefix === undefined) return undefined

    const key = redisKey.slice(prefix.length)
    return matches(key) || matches(parsePermitKey(key).key) ? keyPrefix + key : undefined
  }
  return { match: getPartitionPrefix(escapeGlob(keyPrefix), '*') + pattern, prefixes, toShownKey }
}

async function scanNode(node: AdminNode, { match, prefixes, toShownKey }: Search, maxLocks: number): Promise<NodeScan> {
  const scan: NodeScan = {
    node: node.name,
    locks: new Map(),
    isLimited: false,
    skipsPersistentKeys: false,
    isPart: false,
    error: node.error,
    failure: node.failure,
  }
  if (node.admin === undefined) return scan

  const deadline = now() + SCAN_TIMEOUT_MS
  const persistent: PossibleLock[] = []
  const addLocks = async (candidates: PossibleLock[]) => {
    for (const { key, ...lock } of await readLocks(node, candidates)) scan.locks.set(toShownKey(key) ?? key, lock)
  }

  try {
    // Reading a value makes it look recently used, which misleads the eviction policy of a cache. NO-TOUCH prevents
    // that from Redis 7.2 on, and the scan also works if the server refuses it.
    await send(node, ['CLIENT', 'NO-TOUCH', 'ON'])
    scan.isPart = !node.hasHashTag && (await isInCluster(node))

    for await (const { keys, isLast } of scanPages(node, match)) {
      const wanted = keys.filter((key) => toShownKey(key) !== undefined)
      const candidates = await readCandidates(node, wanted)
      await addLocks(candidates.filter(({ remaining }) => remaining !== Infinity))

      if (!scan.skipsPersistentKeys) persistent.push(...candidates.filter(({ remaining }) => remaining === Infinity))
      scan.skipsPersistentKeys = persistent.length > MAX_PERSISTENT_KEYS

      scan.isLimited = !isLast && (scan.locks.size >= maxLocks || now() >= deadline)
      if (scan.isLimited) break

      // Node.js can deliver one reply of the addon after another within a single turn.
      await endOfTurn()
    }

    if (!scan.skipsPersistentKeys) await addLocks(persistent)

    // SCAN silently misses the keys that have left for another shard. A command for a missing key fails in that case,
    // with ASK while the slot is moving and with MOVED afterwards.
    if (node.hasHashTag) await sendForEach(node, prefixes, (prefix) => ['PTTL', prefix + loadNative().PROBE_INFIX])
  } catch (error) {
    return { ...scan, error: getFailureMessage(error), failure: toFailure(error) }
  }

  return scan
}

/** Yields the names of the strings that match the pattern, and of their further permits, one page at a time. */
async function* scanPages(node: AdminConnection, pattern: string): AsyncGenerator<{ keys: string[]; isLast: boolean }> {
  // The keys of further permits begin with the lock's key, so a pattern that ends with `*` already finds them.
  const patterns = /(?<!\\)\*$/.test(pattern) ? [pattern] : [pattern, `${pattern}${loadNative().PERMIT_INFIX}*`]

  for (const match of patterns) {
    let cursor = '0'
    do {
      const [reply] = await send(node, ['SCAN', cursor, 'MATCH', match, 'COUNT', SCAN_COUNT, 'TYPE', 'string'])
      if (isErrorReply(reply)) throw createReplyError(reply)

      const [nextCursor, keys] = reply as [string, string[]]
      cursor = nextCursor
      yield { keys, isLast: cursor === '0' && match === patterns.at(-1) }
    } while (cursor !== '0')
  }
}

/** Reads the expiry of those keys that may hold locks, and that the Redis user is allowed to read. */
async function readCandidates(node: AdminConnection, keys: readonly string[]): Promise<PossibleLock[]> {
  const possible = keys.filter((key) => !isLockLookalike(key))
  const ttls = await sendForEach(node, possible, (key) => ['PTTL', key])

  return possible.flatMap((key, i) => {
    const ttl = ttls[i]
    return typeof ttl === 'number' && ttl !== PTTL_NO_KEY ? [{ key, remaining: toRemainingMs(ttl) }] : []
  })
}

/** Whether this is one of our internal keys whose value looks like that of a lock. */
function isLockLookalike(key: string): boolean {
  const { INTENT_SUFFIX, TICKET_SUFFIX } = loadNative()
  return key.endsWith(INTENT_SUFFIX) || key.endsWith(TICKET_SUFFIX) || key.includes(TICK_INFIX)
}

/** Reads the values of the candidates, and returns those that are locks. */
async function readLocks(
  node: AdminConnection,
  candidates: readonly PossibleLock[],
): Promise<(PossibleLock & StoredLock)[]> {
  const values = await sendForEach(node, candidates, ({ key }) => ['GETRANGE', key, 0, MAX_VALUE_BYTES - 1])
  const locks = candidates.flatMap(({ key, remaining }, i) => {
    const value = values[i]
    return typeof value === 'string' && mayBeLock(value) ? [{ key, value, remaining }] : []
  })

  return addSharedHolders(node, locks, ({ key }) => key)
}

/** Converts a reply to PTTL. A lock without an expiry blocks its key until an operator steps in. */
export function toRemainingMs(pttl: number): number {
  return pttl === PTTL_NO_EXPIRY ? Infinity : pttl
}

/** Sends one command for each item. Rejects if a command fails, unless the ACL merely denies access to its key. */
async function sendForEach<Item>(
  node: AdminConnection,
  items: readonly Item[],
  toCommand: (item: Item) => Command,
): Promise<Reply[]> {
  if (items.length === 0) return []

  const replies = await send(node, ...items.map(toCommand))
  const failure = replies.filter(isErrorReply).find(({ isKeyDenied }) => !isKeyDenied)
  if (failure !== undefined) throw createReplyError(failure)
  return replies
}

/**
 * Sets `sharedBy` on those of the locks that are shared, and returns the same array.
 *
 * @param getKey returns the Redis key of a lock
 */
export async function addSharedHolders<Stored extends StoredLock>(
  node: AdminConnection,
  locks: Stored[],
  getKey: (lock: Stored) => string,
): Promise<Stored[]> {
  const sharedLocks = locks.filter(({ value }) => parseLockValue(value)?.shared)
  if (sharedLocks.length === 0) return locks

  // The set can still have holders that have expired. Their score is a time in the past.
  const [time] = await send(node, ['TIME'])
  const serverTime = Math.floor(parseTimeReply(time) ?? 0)
  const commands = sharedLocks.map((lock) => [
    'ZRANGE',
    getKey(lock) + loadNative().SHARED_SUFFIX,
    serverTime,
    '+inf',
    'BYSCORE',
  ])
  const replies = await send(node, ...commands)

  for (const [i, lock] of sharedLocks.entries()) {
    const holders = replies[i]
    // If the Redis user may not read the set, only the holder in the key's own value is known.
    lock.sharedBy = Array.isArray(holders) && holders.length > 0 ? holders.map(String) : [lock.value]
  }
  return locks
}

// -- Merging what the nodes have

/** Yields one lock for each key. */
function* mergeScans({ scans, idTime }: PlaceScan): Generator<ScannedLock> {
  for (const redisKey of listKeys(scans)) {
    const copies = scans.map(({ locks }) => locks.get(redisKey)).filter((copy) => copy !== undefined)
    const lock = mostCommon(copies, idTime)
    if (lock === null) continue

    const { id, heldBy, inTransit } = parseLockValue(lock.value) ?? {}
    const heldFor = computeHeldFor(id, heldBy, idTime)
    const { key, permit } = parsePermitKey(redisKey)
    yield { key, permit, ...lock, id, heldBy, heldFor, inTransit }
  }
}

/** Yields each key once, however many nodes have it. */
function* listKeys(scans: readonly NodeScan[]): Generator<string> {
  for (const [index, { locks }] of scans.entries()) {
    const earlier = scans.slice(0, index)
    yield* locks.keys().filter((key) => !earlier.some((scan) => scan.locks.has(key)))
  }
}

/** Puts the oldest lock first, and those of unknown age last. */
function compareByAge(a: ScannedLock, b: ScannedLock): number {
  const isUnknown = a.heldFor === undefined
  if (isUnknown !== (b.heldFor === undefined)) return isUnknown ? 1 : -1

  // An id begins with its timestamp, so the order of ids is the order of age.
  if (a.value !== b.value) return a.value < b.value ? -1 : 1
  return a.key < b.key ? -1 : 1
}

function parsePermitKey(redisKey: string): { key: string; permit: number } {
  const [key = redisKey, permit = 0] = redisKey.split(loadNative().PERMIT_INFIX)
  return { key, permit: Number(permit) }
}

/**
 * Merges the nodes' copies of one key into what most of them have, with the longest time that any of those has left.
 * Returns null if there are no copies.
 *
 * The nodes can store different values for the same shared lock, so all shared copies count as equal, and the result
 * has the value of the oldest holder.
 *
 * @param idTime see `computeHeldFor`
 */
export function mostCommon<Stored extends StoredLock>(
  copies: readonly Stored[],
  idTime: number | undefined,
): MergedLock<Stored> | null {
  const findEqual = (lock: Stored) => copies.filter((other) => isSameLock(lock, other))
  const [winner] = copies.toSorted((a, b) => findEqual(b).length - findEqual(a).length || b.remaining - a.remaining)
  if (winner === undefined) return null

  const equal = findEqual(winner)
  const fields: Omit<Stored, 'sharedBy'> = winner
  const remaining = Math.max(...equal.map((copy) => copy.remaining))
  const merged = { ...fields, nodeCount: equal.length, remaining, shared: winner.sharedBy !== undefined }
  if (winner.sharedBy === undefined) return merged

  const holderLists = equal.map((copy) => copy.sharedBy ?? [copy.value])
  const sharedBy = mergeSharedHolders(holderLists, idTime)
  return { ...merged, value: sharedBy[0]?.value ?? winner.value, sharedBy }
}

function isSameLock(a: StoredLock, b: StoredLock): boolean {
  return a.value === b.value || (a.sharedBy !== undefined && b.sharedBy !== undefined)
}

/**
 * Returns the holders that at least half of the lists have, oldest first. The others have not acquired the lock yet, or
 * have already released it. If that leaves nobody, it returns them all.
 */
function mergeSharedHolders(holderLists: readonly string[][], idTime: number | undefined): Holder[] {
  const holderSets = holderLists.map((list) => new Set(list))
  const holders = [...new Set(holderLists.flat())].sort().map((value): Holder => {
    const { id, heldBy } = parseLockValue(value) ?? {}
    const nodeCount = holderSets.filter((set) => set.has(value)).length
    return { value, id, heldBy, heldFor: computeHeldFor(id, heldBy, idTime), nodeCount }
  })

  const confirmed = holders.filter(({ nodeCount }) => nodeCount * 2 >= holderLists.length)
  return confirmed.length > 0 ? confirmed : holders
}
