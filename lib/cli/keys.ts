// Reads what each node stores under one key, for `inspect` and `unlock`. `key-messages.ts` has the texts that describe
// the result. `inspect --json` prints these objects, so their property names are public.

import { type AdminNode, getFailureMessage, isErrorReply, send } from '../admin/connection'
import {
  addSharedHolders,
  MAX_VALUE_BYTES,
  type MergedLock,
  mostCommon,
  type StoredLock,
  toRemainingMs,
} from '../admin/scan'
import { loadNative } from '../runtime/load-native'
import { computeHeldFor, parseLockValue } from '../storage/lock-value'

/** The reply to `PTTL` for a key that does not exist. */
const PTTL_NO_KEY = -2

/** What one node stores for one permit of a key. That is usually a lock, but may be any other data. */
export interface StoredPermit extends StoredLock {
  permit: number
  /** The Redis type, such as `string` or `hash`. For any type but `string`, `value` is empty. */
  type: string
}

/** What most nodes store for one permit. */
export type MergedPermit = MergedLock<StoredPermit>

/** A taken permit, with what its value says about the holder. `--json` prints these names. */
export type InspectedPermit = MergedPermit & {
  /** Undefined unless quorlock has written the value. */
  id: string | undefined
  heldBy: string | undefined
  /** For how long the lock has been held, in milliseconds. */
  heldFor: number | undefined
  inTransit: true | undefined
}

/** The state of a key on one node. */
export interface KeyState {
  /** The name of the node. */
  node: string
  /** Why the key could not be read. */
  error?: string | undefined
  /** The permits that are taken. A key without a `limit` has only permit 0. */
  permits: StoredPermit[]
  /** The process that waits for exclusive access to a shared key. */
  wantedBy?: string | undefined
}

/** A key with a `limit` has one Redis key for each permit. Permit 0 uses the key itself. */
export function getPermitKey(key: string, permit: number): string {
  return permit === 0 ? key : `${key}${loadNative().PERMIT_INFIX}${permit}`
}

/** Whether `list` would treat this name as a pattern. It may still be literal, since keys can contain `*` and `?`. */
export function looksLikePattern(name: string): boolean {
  return /[*?]|\[.*\]/.test(name)
}

/** Whether the nodes do not regard this value as a lock, because it is not a string or never expires. */
export function isForeign({ type, remaining }: Pick<StoredPermit, 'type' | 'remaining'>): boolean {
  return type !== 'string' || remaining === Infinity
}

/** The numbers of the permits that are taken on at least one node. */
export function listTakenPermits(states: KeyState[]): number[] {
  return [...new Set(states.flatMap(({ permits }) => permits.map(({ permit }) => permit)))]
}

/** Returns what most nodes store for the permit, or null if it is free on all of them. */
function mergePermit(states: KeyState[], permit: number, serverTime?: number): MergedPermit | null {
  const copies = states.flatMap(({ permits }) => permits.filter((stored) => stored.permit === permit))
  return mostCommon(copies, serverTime)
}

/** Returns what most nodes store for each taken permit, in the order of their numbers. */
export function inspectPermits(states: KeyState[], serverTime: number | undefined): InspectedPermit[] {
  return listTakenPermits(states)
    .sort((a, b) => a - b)
    .flatMap((permit) => mergePermit(states, permit, serverTime) ?? [])
    .map((merged) => {
      const { id, heldBy, inTransit } = parseLockValue(merged.value) ?? {}
      const heldFor = computeHeldFor(id, heldBy, serverTime)
      return { ...merged, id, heldBy, heldFor, inTransit }
    })
}

/** The nodes do not know a key's limit, so a semaphore of which only permit 0 is taken looks like any other lock. */
export function isSemaphore(permits: readonly MergedPermit[]): boolean {
  return permits.some(({ permit }) => permit > 0)
}

/** Reads all permits of a key from each node. */
export function readKey(nodes: AdminNode[], key: string): Promise<KeyState[]> {
  return Promise.all(
    nodes.map(async (node) => {
      if (node.admin === undefined) return { node: node.name, error: node.error, permits: [] }

      try {
        return await readKeyState(node, key)
      } catch (error) {
        return { node: node.name, error: getFailureMessage(error), permits: [] }
      }
    }),
  )
}

async function readKeyState(node: AdminNode, key: string): Promise<KeyState> {
  // The nodes do not know the key's limit, so we look for every permit that it could have.
  const [intent, ...ttls] = await send(
    node,
    ['GETRANGE', `${key}${loadNative().INTENT_SUFFIX}`, 0, MAX_VALUE_BYTES - 1],
    ...Array.from({ length: loadNative().MAX_PERMITS }, (_, permit) => ['PTTL', getPermitKey(key, permit)]),
  )
  if (isErrorReply(ttls[0])) throw new Error(ttls[0].error)

  const reads = ttls.flatMap((ttl, permit) =>
    typeof ttl === 'number' && ttl !== PTTL_NO_KEY ? [readPermit(node, key, permit, ttl)] : [],
  )
  const existing = (await Promise.all(reads)).filter(({ type }) => type !== 'none')

  return {
    node: node.name,
    permits: await addSharedHolders(node, existing, () => key),
    wantedBy: parseLockValue(intent)?.heldBy,
  }
}

async function readPermit(node: AdminNode, key: string, permit: number, ttl: number): Promise<StoredPermit> {
  const permitKey = getPermitKey(key, permit)
  const [value, type] = await send(node, ['GETRANGE', permitKey, 0, MAX_VALUE_BYTES - 1], ['TYPE', permitKey])
  if (isErrorReply(value) && !value.error.startsWith('WRONGTYPE')) throw new Error(value.error)

  const remaining = toRemainingMs(ttl)
  if (typeof value === 'string' && value !== '') return { permit, remaining, type: 'string', value }

  // The key has expired in the meantime, or does not hold a string. The ACL user of a service often may not run TYPE,
  // and then we have to guess.
  const likelyType = value === '' ? 'none' : 'value of another type'
  return { permit, remaining, type: typeof type === 'string' ? type : likelyType, value: '' }
}
