// Connections to the nodes for questions that are no part of the protocol: those of the command line, and of listLocks().

import { loadNative } from '../load-native'

/** The name of these connections. */
export const ADMIN_CLIENT_NAME = 'quorlock-admin'

/**
 * `admin` is the connection, and `connect` makes another one. `check` tries a lock as a client would. Without `admin`, `error` says why.
 * Callers add what they find out.
 *
 * @typedef {import('../../src/binding/binding').Admin} Admin
 * @typedef {{ name: string, db: number, hasHashTag: boolean, hasSentinels: boolean, connect: () => Promise<Admin>, admin?: Admin, error?: string,
 *   check: (keyPrefix: string) => Promise<import('../../src/binding/binding').Checkup>, [found: string]: any }} Node
 */

/**
 * Connects to each node.
 *
 * @param {import('../../src/binding/binding').NodeConfig[]} natives
 * @param {number} timeout for connecting, and for each answer
 * @param {(native: any, i: number) => any} [complete] adds the credentials for which the user has functions
 * @returns {Promise<Node[]>}
 */
export function connectAdmins(nodeConfigs, names, timeout, complete = (native) => native) {
  const { checkNode, connectAdmin } = loadNative()
  const connected = nodeConfigs.map(async (native, i) => {
    const connect = async () => connectAdmin(await complete(native, i), ADMIN_CLIENT_NAME, timeout)
    const check = async (keyPrefix) => checkNode(await complete(native, i), ADMIN_CLIENT_NAME, keyPrefix, timeout)
    const [hasHashTag, hasSentinels] = [native.hashTag !== undefined, native.sentinels !== undefined]
    const node = { name: names[i], db: native.db, hasHashTag, hasSentinels, connect, check }
    try {
      return { ...node, admin: await connect() }
    } catch (error) {
      return { ...node, error: error.message }
    }
  })
  return Promise.all(connected)
}

/** The replies of a node. A command that it refuses has an object with the field `error`. */
export async function send(node, ...commands) {
  try {
    return JSON.parse(await node.admin.send(commands.map((words) => words.map(String))))
  } catch (error) {
    // The connection has ended, or the node hangs. So it is sent nothing more.
    node.admin = undefined
    node.error = error.message
    throw error
  }
}

/** The fields of INFO. Empty if the node refuses it. */
export function parseInfoFields(info) {
  if (typeof info !== 'string') return {}
  const lines = info.split('\r\n').filter((line) => line.includes(':'))
  return Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1)]))
}

/** Whether these fields of INFO are those of a server in a cluster. Valkey can call the field `server_mode`. */
export const isInCluster = (info) => (info.redis_mode ?? info.server_mode) === 'cluster'

/** Clocks that are closer together count as equal, in ms. `crates/client/src/system.rs` has the same number. */
const CLOSE = 1000

/**
 * The time with which the ids of locks begin now, in ms: that of most servers. Undefined if they disagree, or do not tell it.
 *
 * @param {Node[]} nodes
 */
export async function readServerTime(nodes) {
  const aheadOn = async (node) => {
    const [time] = node.admin === undefined ? [] : await send(node, ['TIME']).catch(() => [])
    return Array.isArray(time) ? [time[0] * 1000 + time[1] / 1000 - Date.now()] : []
  }
  const known = (await Promise.all(nodes.map(aheadOn))).flat().sort((a, b) => a - b)
  const others = Math.floor(nodes.length / 2)
  const ahead = known.find((one, i) => known[i + others] - one <= CLOSE)
  return ahead === undefined ? undefined : Date.now() + (Math.abs(ahead) > CLOSE ? Math.round(ahead) : 0)
}
