// The records on the nodes: which lists of nodes are in use, for each key prefix. `crates/redis/src/node_lists.rs` describes
// them.

import { parseInfoFields, send } from '../admin/connection'

export const KEY = ':quorlock:nodes'
/** While this key exists, this version must take no new locks: those of a newer one would not respect them. */
const CLOSED = ':quorlock:newer-than:1'
/** The field of a list. Later versions may add others. */
const LIST = /^(\d+)\/(\d+)\/(\d+)\/([\da-f,]*)\/([\da-f]{8})$/
/** A list counts as in use for so many seconds after a process has last reported it. Idle processes report rarely. */
const ALIVE = 660
/** A server with many other keys is searched for this long, in ms. */
const PATIENCE = 300

/**
 * The lists in the nodes' databases with which locks may still be held.
 *
 * @param {string} [prefix] only lists for this key prefix
 * @returns {Promise<{ node: string, prefix: string, nodes: number, quorum: number, maxTtl: number, servers: string[],
 *   age: number, isInUse: boolean, usedFor: number }[]>} `servers`: the start of each one's run id; `age`: how many seconds
 *   ago a process has reported the list; `usedFor`: how many seconds locks have been possible
 */
export async function readRecords(nodes, prefix) {
  const found = await Promise.all(nodes.map((node) => recordsOf(node, prefix).catch(() => [])))
  return found.flat()
}

async function recordsOf(node, prefix) {
  const keys = prefix === undefined ? await findKeys(node) : [`${prefix}${KEY}`]
  if (keys.length === 0) return []
  const prefixes = keys.map((key) => key.slice(0, -KEY.length))
  const closed = await send(node, ...prefixes.map((one) => ['PTTL', `${one}${CLOSED}`]))
  node.isOutdated = closed.some((left) => left > 0 || left === -1)
  const [info, ...records] = await send(node, ['INFO', 'server'], ...keys.map((key) => ['HGETALL', key]))
  const { run_id: run, uptime_in_seconds } = parseInfoFields(info)
  const uptime = Number(uptime_in_seconds)
  return records.flatMap((fields, i) => {
    if (!Array.isArray(fields)) return []
    const values = new Map(fields)
    return fields.flatMap(([name, seen]) => {
      const [count, quorum, maxTtl, servers, of] = LIST.exec(name)?.slice(1) ?? []
      const age = uptime - seen
      if (of === undefined || of !== run?.slice(0, 8) || age > ALIVE + Number(maxTtl) / 1000) return []
      const numbers = { nodes: Number(count), quorum: Number(quorum), maxTtl: Number(maxTtl) }
      const list = { ...numbers, servers: servers.split(',').filter(Boolean), age, isInUse: age <= ALIVE }
      const usedFor = uptime - values.get(`${name}/since`)
      return [{ node: node.name, prefix: prefixes[i], ...list, usedFor }]
    })
  })
}

async function findKeys(node) {
  const keys = []
  const end = performance.now() + PATIENCE
  let cursor = '0'
  do {
    const [reply] = await send(node, ['SCAN', cursor, 'MATCH', `*${KEY}`, 'COUNT', 10_000])
    if (!Array.isArray(reply)) return [KEY] // a service may read its own
    cursor = reply[0]
    keys.push(...reply[1])
  } while (cursor !== '0' && performance.now() < end)
  return keys
}
