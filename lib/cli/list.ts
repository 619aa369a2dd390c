// `quorlock list [pattern]`: shows the locks under all keys that match the pattern, as the nodes have them.

import { findLocks } from '../admin/scan'
import { REVOKED_ID } from '../lock-value'
import { validateKey, validateKeyPrefix } from '../options/keys'
import { holderText } from './keys'
import { connectNodes, NO_HASH_TAG } from './nodes'
import { duration, list, print, table } from './print'

const options = {
  json: { type: 'boolean', text: 'print one JSON object' },
}

const exits = { 0: 'done', 2: 'no majority of the nodes answers' }

/** The search on a node ends after so many locks, or so many ms. */
const LOCKS = 10_000
const PATIENCE = 10_000

async function run(values, pattern = '*') {
  validateKey(pattern, 'pattern')
  const prefix = validateKeyPrefix(values.prefix ?? '')
  const nodes = await connectNodes(values)
  const { locks, found } = await findLocks(nodes, prefix, pattern, { ms: PATIENCE, count: LOCKS })
  const failed = found.filter(({ error }) => error !== undefined)
  const code = failed.length < nodes.length / 2 ? 0 : 2
  const isLimited = found.some((one) => one.isLimited)
  const rows = locks.map((lock) => [
    lock.permit === 0 ? lock.key : `${lock.key} (permit ${lock.permit})`,
    holderOf(lock),
    lock.for === undefined ? '-' : duration(lock.for),
    duration(lock.left),
    `${lock.on} of ${nodes.length}`,
  ])
  const lines = rows.length > 0 ? [table([['KEY', 'HELD BY', 'FOR', 'TIME LEFT', 'NODES'], ...rows])] : []
  if (code === 2) lines.push(`Locks may be missing: ${nodes.length - failed.length} of ${nodes.length} nodes answer.`)
  else if (isLimited)
    lines.push(`Locks are missing: the search on a node ends after ${LOCKS} locks or ${duration(PATIENCE)}.`)
  else if (rows.length === 0)
    lines.push(pattern === '*' ? 'There are no locks.' : `No locks match ${JSON.stringify(pattern)}.`)
  if (locks.some(({ left }) => left === Infinity))
    lines.push('A lock that never expires can block its key. What to do: npx quorlock inspect KEY')
  const isPart = found.some((one) => one.isPart)
  if (isPart) lines.push(`This is one server of a cluster. To see the locks on the others, ${NO_HASH_TAG}.`)
  lines.push(...list(failed.map(({ node, error }) => [node, error])))
  const data = {
    locks,
    isLimited: isLimited || isPart,
    nodes: found.map(({ node, error }) => ({ node, error })),
  }
  print(values.json ? JSON.stringify(data) : lines.join('\n'))
  return code
}

function holderOf(lock) {
  if (lock.value === REVOKED_ID) return 'taken away'
  return lock.sharedBy === undefined ? (lock.heldBy ?? lock.id) : `shared by ${holderText(lock)}`
}

export const command = { words: ['pattern'], needed: 0, usage: ' [pattern]', options, exits, run }
