import { invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { splitUrls } from './node-urls'
import { MAX_NODES, parseNodes } from './nodes'

/**
 * Kubernetes sets REDIS_NODE1_PORT=tcp://10.0.0.1:6379 in each container for a Service named redis-node1. So do
 * Docker's links. If the user names a host, only nodes with a host count, so that a new Service does not add a node.
 */
const SERVICE_LINK = /^tcp:\/\/(?<host>.+):(?<port>\d+)$/

/**
 * Reads QUORLOCK_NODES, or else REDIS_NODE1_HOST, REDIS_NODE1_PORT, and so on, or else REDIS_URL, which hosting
 * environments set. An empty variable counts as not set, since compose files make empty variables of missing ones. Errors
 * name the variable.
 *
 * @returns {string | object[]} the option `nodes`
 */
export function nodesFromEnv(env) {
  if (env === null || typeof env !== 'object') throw invalidArgType('env', 'be an object like process.env', env)
  const nodes = findNodes(env)
  if (nodes !== undefined) return nodes
  const wanted =
    "be URLs separated by commas, or 'memory' (or set REDIS_URL, or REDIS_NODE1_HOST, REDIS_NODE1_PORT, and so on)"
  throw invalidArgType('QUORLOCK_NODES', wanted, undefined)
}

/** Undefined if no variable names a node. */
export const findNodes = (env) => fromList(env, 'QUORLOCK_NODES') ?? fromNumbered(env) ?? fromList(env, 'REDIS_URL')

function fromList(env, name) {
  const list = read(env, name)?.trim()
  if (list === undefined) return undefined
  const urls = splitUrls(list)
  const nodes = urls.length === 1 ? urls[0] : urls
  parseNodes(nodes, name, (i) => `${name} (URL ${i + 1})`)
  return nodes
}

function fromNumbered(env) {
  const nodes = []
  const password = read(env, 'REDIS_PASSWORD')
  const hosts = Array.from({ length: MAX_NODES }, (_, i) => read(env, `REDIS_NODE${i + 1}_HOST`)?.trim())
  const isNamed = hosts.some((host) => host !== undefined)
  for (let n = 1; n <= MAX_NODES; n += 1) {
    const text = read(env, `REDIS_NODE${n}_PORT`)?.trim()
    const link = SERVICE_LINK.exec(text)?.groups
    const host = hosts[n - 1] ?? (isNamed ? undefined : link?.host)
    const port = link?.port ?? text
    if (host === undefined) {
      if (port !== undefined && link === undefined) throw unset(`REDIS_NODE${n}_HOST`, `REDIS_NODE${n}_PORT`)
      continue
    }
    if (nodes.length < n - 1) {
      throw unset(`REDIS_NODE${nodes.length + 1}_HOST`, `REDIS_NODE${n}_${isNamed ? 'HOST' : 'PORT'}`)
    }
    const node = { host, port: port === undefined ? 6379 : portOf(`REDIS_NODE${n}_PORT`, port) }
    if (password !== undefined) node.password = password
    nodes.push(node)
  }
  if (nodes.length === 0) return undefined
  parseNodes(nodes, 'REDIS_NODE*', (i) => `REDIS_NODE${i + 1}_HOST`)
  return nodes
}

function portOf(name, text) {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0
  if (port < 1 || port > 65_535) throw invalidArgRedacted(name, 'be a port between 1 and 65535')
  return port
}

const read = (env, name) => {
  const value = env[name]
  if (value === undefined || value === null) return undefined
  if (typeof value !== 'string') throw invalidArgType(name, 'be a string', value)
  return value.trim() === '' ? undefined : value
}

/** A gap means a forgotten variable. This process would ask other nodes than its peers. */
const unset = (name, because) => invalidArgValue(name, `be set, since ${because} is`, undefined)
