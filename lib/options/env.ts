// Reads the option `nodes` from environment variables, for `Redlock.fromEnv` and the CLI. The nodes are validated here
// already, so that an error can name the variable that is wrong.

import { type ArgError, argError, invalidArgRedacted, invalidArgType, invalidArgValue } from '../errors/arguments'
import { quote } from '../errors/describe'
import type { UnknownObject } from '../errors/validate'
import { loadNative } from '../runtime/load-native'
import { DEFAULT_PORT, MAX_PORT } from './hosts'
import { splitUrls } from './node-urls'
import { parseNodes } from './nodes'

/** One URL, several URLs, or the nodes from the numbered variables. */
export type EnvNodes = string | string[] | NumberedNode[]

export interface NumberedNode {
  host: string
  port: number
  password?: string
}

/** For a Service named redis-node1, Kubernetes sets REDIS_NODE1_PORT=tcp://10.0.0.1:6379 in every container. */
const SERVICE_LINK_HINT =
  'and not a tcp:// address. Kubernetes sets such a variable for a Service with a matching name, so set ' +
  'QUORLOCK_NODES instead, or give the pod enableServiceLinks: false'

/** A process that has merely lost its QUORLOCK_NODES must not lock on another server than its peers. */
const REDIS_URL_HINT =
  '. REDIS_URL is set, but it is not read, because it often names a cache. If all your processes are to lock on that ' +
  'server, set QUORLOCK_NODES to the same value'

/** A variable that is meant to name a numbered node, however it is spelled. The group is the number. */
const NODE_VARIABLE = /^\s*REDIS[_-]?NODES?[_-]?(\d+)(?:[_-]*(?:HOST|HOSTNAME|URL|ADDR|ADDRESS|IP))?\s*$/i

/** Like `findNodes`, but throws if no variable names a node. */
export function nodesFromEnv(env: unknown): EnvNodes {
  if (env === null || typeof env !== 'object') throw invalidArgType('env', 'be an object like process.env', env)

  const nodes = findNodes(env as UnknownObject)
  if (nodes !== undefined) return nodes

  const expected = "be URLs separated by commas, or 'memory' (or set REDIS_NODE1_HOST, REDIS_NODE1_PORT, and so on)"
  throw missingNodesError('QUORLOCK_NODES', expected, env as UnknownObject)
}

/** The error for when neither `name` nor a variable names a node. */
export function missingNodesError(name: string, expected: string, env: UnknownObject): ArgError {
  return argError(TypeError, 'ERR_INVALID_ARG_TYPE', name, expected, `undefined${env.REDIS_URL ? REDIS_URL_HINT : ''}`)
}

/** Reads QUORLOCK_NODES or, if that is not set, the numbered variables: REDIS_NODE1_HOST, REDIS_NODE1_PORT and so on. */
export function findNodes(env: UnknownObject): EnvNodes | undefined {
  return readUrlList(env, 'QUORLOCK_NODES') ?? readNumberedNodes(env)
}

function readUrlList(env: UnknownObject, name: string): string | string[] | undefined {
  const list = readVariable(env, name)?.trim()
  if (list === undefined) return undefined

  const urls = splitUrls(list)
  const nodes = urls.length === 1 ? urls[0] : urls
  parseNodes(nodes, name, (i) => `${name} (URL ${i + 1})`)
  return nodes
}

function readNumberedNodes(env: UnknownObject): NumberedNode[] | undefined {
  assertNoIgnoredNode(env)
  const password = readVariable(env, 'REDIS_PASSWORD')

  const nodes: NumberedNode[] = []
  for (let n = 1; n <= loadNative().MAX_NODES; n += 1) {
    const hostVariable = `REDIS_NODE${n}_HOST`
    const portVariable = `REDIS_NODE${n}_PORT`
    const host = readVariable(env, hostVariable)?.trim()
    const port = readPort(env, portVariable)

    if (host === undefined) {
      if (port !== undefined) throw missingVariableError(hostVariable, portVariable)
      continue
    }

    // A gap in the numbers means that a variable was forgotten, and this process would use other nodes than its peers.
    if (nodes.length < n - 1) throw missingVariableError(`REDIS_NODE${nodes.length + 1}_HOST`, hostVariable)

    const node: NumberedNode = { host, port: port ?? DEFAULT_PORT }
    if (password !== undefined) node.password = password
    nodes.push(node)
  }
  if (nodes.length === 0) return undefined

  parseNodes(nodes, 'REDIS_NODE*', (i) => `REDIS_NODE${i + 1}_HOST`)
  return nodes
}

/** A node that we overlooked would be missing from the quorum, and nobody would notice until another one fails. */
function assertNoIgnoredNode(env: UnknownObject): void {
  const { MAX_NODES } = loadNative()

  for (const name of Object.keys(env)) {
    const digits = NODE_VARIABLE.exec(name)?.[1]
    if (digits === undefined || typeof env[name] !== 'string' || readVariable(env, name) === undefined) continue

    const n = Number(digits)
    const shownName = /\s/.test(name) ? quote(name) : name
    if (n < 1 || n > MAX_NODES) {
      const expected = `not be set, because nodes are numbered from 1 to ${MAX_NODES}, beginning with REDIS_NODE1_HOST`
      throw invalidArgRedacted(shownName, expected)
    }

    const hostVariable = `REDIS_NODE${n}_HOST`
    if (readVariable(env, hostVariable) === undefined) {
      throw invalidArgRedacted(
        shownName,
        `be named ${hostVariable} and hold a host name, or its node would be left out`,
      )
    }
  }
}

function readPort(env: UnknownObject, name: string): number | undefined {
  const value = readVariable(env, name)?.trim()
  if (value === undefined) return undefined
  if (value.startsWith('tcp://')) throw invalidArgRedacted(name, `be a port, ${SERVICE_LINK_HINT}`)

  const port = /^\d{1,5}$/.test(value) ? Number(value) : 0
  if (port < 1 || port > MAX_PORT) throw invalidArgRedacted(name, `be a port between 1 and ${MAX_PORT}`)
  return port
}

/** An empty variable counts as not set, because Compose files turn missing variables into empty ones. */
function readVariable(env: UnknownObject, name: string): string | undefined {
  const value = env[name]
  if (value === undefined || value === null) return undefined
  if (typeof value !== 'string') throw invalidArgType(name, 'be a string', value)
  return value.trim() === '' ? undefined : value
}

function missingVariableError(missing: string, setVariable: string): ArgError {
  return invalidArgValue(missing, `be set, since ${setVariable} is`, undefined)
}
