// What the nodes hold under a key.

import { send } from '../admin/connection'
import { addSharedHolders, MAX_VALUE_BYTES, mostCommon, toRemainingMs } from '../admin/scan'
import { INTENT_SUFFIX, PERMIT_INFIX } from '../key-layout'
import { parseLockValue } from '../lock-value'
import { validateKey, validateKeyPrefix } from '../options/keys'
import { MAX_LIMIT } from '../options/options'
import { few, plural } from './print'
import { readRecords } from './records'

/** The key on the nodes. */
export function keyOf({ prefix = '' }, name) {
  validateKey(name)
  return `${validateKeyPrefix(prefix)}${name}`
}

/** Services with another prefix may hold the lock. Returns lines for the screen, or none. */
export async function otherPrefixes(nodes, { prefix = '' }) {
  const records = await readRecords(nodes)
  const others = new Set(records.filter((one) => one.isInUse && one.prefix !== prefix).map((one) => one.prefix))
  const names = [...others].sort().map((other) => JSON.stringify(other))
  return names.length === 0 ? [] : [`The keyPrefix ${few(names)} is also in use. For its locks, give --prefix.`]
}

/** `list` shows keys with their prefix. If a free key was copied from there, and the prefix was added again, this says so. */
export async function doubledPrefixText(nodes, { prefix = '' }, name) {
  if (prefix === '' || !name.startsWith(prefix)) return undefined
  const found = await readKey(nodes, name)
  if (found.every(({ permits }) => permits.length === 0)) return undefined
  return `${prefix}${name} is free, but ${name} is not. --prefix is put before the key, so give the key as ${name.slice(prefix.length)}`
}

/** Whether `list` would take this name for a pattern. A key may contain these characters, too. */
export const mayBePattern = (name) => /[*?]|\[.*\]/.test(name)

/** For a command that found no lock under a key that may be meant as a pattern. */
export const noPatternText = (command, key) =>
  `No lock has exactly the key ${JSON.stringify(key)}, and ${command} takes one key, not a pattern. ` +
  `Find the keys with npx quorlock list, and ${command} each of them.`

/** With a `limit`, a key has several permits. The first one has the key's own name. */
export const permitKey = (key, permit) => (permit === 0 ? key : `${key}${PERMIT_INFIX}${permit}`)

/**
 * Reads the permits of a key on each node.
 *
 * @returns {Promise<{ node: string, error?: string, wantedBy?: string, permits: { permit: number, type: string, value: string,
 *   left: number, sharedBy?: string[] }[] }[]>} `left` in ms, Infinity without expiry.
 *   `wantedBy`: the process that waits to have a shared key alone
 */
export async function readKey(nodes, key) {
  return Promise.all(
    nodes.map(async (node) => {
      if (node.admin === undefined) return { node: node.name, error: node.error, permits: [] }
      try {
        return { node: node.name, ...(await permitsOn(node, key)) }
      } catch (error) {
        return { node: node.name, error: error.message, permits: [] }
      }
    }),
  )
}

async function permitsOn(node, key) {
  const numbers = Array.from({ length: MAX_LIMIT }, (_, permit) => permit)
  const [gate, ...ttls] = await send(
    node,
    ['GETRANGE', `${key}${INTENT_SUFFIX}`, 0, MAX_VALUE_BYTES - 1],
    ...numbers.map((permit) => ['PTTL', permitKey(key, permit)]),
  )
  if (ttls[0]?.error !== undefined) throw new Error(ttls[0].error)
  const taken = numbers.filter((permit) => ttls[permit] !== -2 && ttls[permit].error === undefined)
  const permits = await Promise.all(taken.map((permit) => permitOn(node, key, permit, ttls[permit])))
  const present = permits.filter(({ type }) => type !== 'none')
  return { permits: await addSharedHolders(node, present, () => key), wantedBy: parseLockValue(gate)?.heldBy }
}

async function permitOn(node, key, permit, ttl) {
  const name = permitKey(key, permit)
  const [value, type] = await send(node, ['GETRANGE', name, 0, MAX_VALUE_BYTES - 1], ['TYPE', name])
  const found = { permit, left: toRemainingMs(ttl) }
  if (value.error !== undefined && !value.error.startsWith('WRONGTYPE')) throw new Error(value.error)
  if (value.error === undefined && value !== '') return { ...found, type: 'string', value }
  // The key has expired meanwhile, or has no text. The user of a service often has no right to ask for the type.
  const likely = value === '' ? 'none' : 'value of another type'
  return { ...found, type: typeof type === 'string' ? type : likely, value: '' }
}

/** Whether servers take the value for no lock: it has another type, or never expires. */
export const isForeign = ({ type, left }) => type !== 'string' || left === Infinity

/** As the default of `maxTtl`. */
const EXPIRY = 60_000

/**
 * Names the nodes: on the others, the key may be a lock by now, and DEL would let a second holder in. A lock's holder may still be
 * working, so the lock expires instead.
 */
export function foreignText({ permit, type, value, left }, key, found) {
  const isLock = type === 'string' && parseLockValue(value) !== null
  const noun = isLock ? 'a lock' : 'a text'
  const what = type === 'string' ? `${noun}${left === Infinity ? ' without expiry' : ''}` : `a ${type}`
  const having = found.flatMap(({ node, permits }) =>
    permits.filter((one) => one.permit === permit && isForeign(one)).map((one) => ({ node, value: one.value })),
  )
  const on = having.filter((one) => one.value === value).length
  const isBlocked = having.length >= found.length / 2
  const effect = isBlocked ? 'Every call for this key fails.' : 'Calls for this key need the other nodes.'
  const where = having.length === found.length ? 'each node' : having.map(({ node }) => node).join(' and ')
  const text = type === 'string' ? `\nvalue ${JSON.stringify(value)}` : ''
  const name = JSON.stringify(permitKey(key, permit))
  const cure = isLock
    ? `to let it expire in a minute, run this on ${where}: PEXPIRE ${name} ${EXPIRY}`
    : `if it is not needed, run this on ${where}: DEL ${name}`
  return `${isLock ? 'BLOCKED' : 'NOT A LOCK'}: ${what}, on ${on} of ${found.length} nodes. ${effect}${text}\n${cure}`
}

/** What most nodes have in one permit. Null if the permit is free. */
export const holderOf = (found, permit, idTime) =>
  mostCommon(
    found.flatMap(({ permits }) => permits.filter((one) => one.permit === permit)),
    idTime,
  )

/** `orders@pod-7f9c:17 and 2 others` */
export function holderText({ id, heldBy, sharedBy = [] }) {
  const others = sharedBy.length - 1
  return `${heldBy ?? `the lock ${id}`}${others > 0 ? ` and ${plural(others, 'other')}` : ''}`
}
