// `quorlock inspect <key>`: shows which process holds the lock, and since when, as the nodes have it.

import { readServerTime } from '../admin/connection'
import { computeHeldFor, parseLockValue, REVOKED_ID } from '../lock-value'
import {
  doubledPrefixText,
  foreignText,
  holderOf,
  holderText,
  isForeign,
  keyOf,
  mayBePattern,
  noPatternText,
  otherPrefixes,
  readKey,
} from './keys'
import { connectNodes } from './nodes'
import { clockTime, duration, print, table, wrap } from './print'

const options = {
  json: { type: 'boolean', text: 'print one JSON object' },
}

const exits = { 0: 'done', 1: 'the key holds something other than a lock', 2: 'no majority of the nodes answers' }

async function run(values, name) {
  const key = keyOf(values, name)
  const nodes = await connectNodes(values)
  const found = await readKey(nodes, key)
  const idTime = await readServerTime(nodes)
  const numbers = [...new Set(found.flatMap(({ permits }) => permits.map(({ permit }) => permit)))].sort(
    (a, b) => a - b,
  )
  const permits = numbers.map((permit) => {
    const held = holderOf(found, permit, idTime)
    const { id, heldBy } = parseLockValue(held.value) ?? {}
    return { ...held, id, heldBy, for: id && computeHeldFor(id, heldBy, idTime) }
  })
  const answered = found.filter(({ error }) => error === undefined).length
  const foreign = permits.find(isForeign)
  const code = answered <= nodes.length / 2 ? 2 : foreign === undefined ? 0 : 1
  const doubled = permits.length === 0 ? await doubledPrefixText(nodes, values, name) : undefined
  const free = wrap(doubled ?? (mayBePattern(name) ? noPatternText('inspect', key) : 'FREE'))
  const state = code === 2 ? `UNKNOWN: ${answered} of ${nodes.length} nodes answer` : free
  const wantedBy = found.find((one) => one.wantedBy)?.wantedBy
  const isUnused = permits.length === 0 && wantedBy === undefined
  const parts = [
    ...(permits.length === 0 || code === 2 ? [state] : []),
    ...permits.map((permit) => wrap(describe(permit, key, numbers.length > 1, found))),
    ...(wantedBy === undefined ? [] : [`${wantedBy} waits to have it alone. Until then, no more calls can share it.`]),
    ...(isUnused ? await otherPrefixes(nodes, values) : []),
    ...permits.filter(({ sharedBy }) => sharedBy?.length > 1).map(sharersOf),
    valuesOn(found),
  ]
  print(values.json ? JSON.stringify({ key, permits, nodes: found }) : parts.join('\n'))
  return code
}

function describe(permit, key, isOneOfMany, found) {
  const { value, id, for: ms, left, sharedBy } = permit
  const where = isOneOfMany ? `permit ${permit.permit}: ` : ''
  if (isForeign(permit)) return foreignText(permit, key, found)
  if (value === REVOKED_ID)
    return `${where}TAKEN AWAY by an operator; free at ${clockTime(left)} (in ${duration(left)})`
  if (id === undefined) return `${where}HELD by another program, value ${JSON.stringify(value)}, ${duration(left)} left`
  const since = ms === undefined ? '' : ` for ${duration(ms)}, since ${clockTime(-ms)}`
  const state = sharedBy === undefined ? 'HELD' : 'SHARED'
  return `${where}${state} by ${holderText(permit)}${since}; ${duration(left)} left`
}

function sharersOf({ sharedBy }) {
  const rows = sharedBy.map(({ id, heldBy, for: ms, on }) => [heldBy ?? id, ms === undefined ? '-' : duration(ms), on])
  return table([['SHARED BY', 'FOR', 'NODES'], ...rows])
}

function valuesOn(found) {
  const rows = found.flatMap(({ node, error, permits }) => {
    if (error !== undefined) return [[node, error, '-']]
    if (permits.length === 0) return [[node, '-', '-']]
    return permits.map(({ value, left, sharedBy }) => [
      node,
      sharedBy === undefined ? value.slice(0, 32) : `shared by ${sharedBy.length}`,
      duration(left),
    ])
  })
  return table([['NODE', 'VALUE', 'TIME LEFT'], ...rows])
}

export const command = { words: ['key'], options, exits, run }
