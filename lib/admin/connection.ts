// Admin connections to the nodes, for commands that are not part of the locking protocol. The command line and
// `listLocks()` use them to read what the nodes store, without disturbing the connections that carry locks.

import type { Checkup, NativeAdmin, NodeConfig, NodeFailure } from '../../src/binding/binding'
import { formatFault } from '../errors/faults'
import { loadNative } from '../runtime/load-native'

/** The name under which these connections appear in CLIENT LIST. */
export const ADMIN_CLIENT_NAME = 'quorlock-admin'

/** A connection that may have failed. `send` updates it when it does. */
export interface AdminConnection {
  /** Undefined if the node could not be reached, or has failed since. */
  admin?: NativeAdmin | undefined
  /** Why there is no `admin`. */
  error?: string | undefined
  /** The same for programs. */
  failure?: NodeFailure | undefined
}

/** A node, with the admin connection to it. */
export interface AdminNode extends AdminConnection {
  readonly name: string
  readonly db: number | undefined
  readonly hasHashTag: boolean
  /** Opens another connection to the node. */
  connect(): Promise<NativeAdmin>
  /** Tries out a lock under the key prefix, as a client would. */
  check(keyPrefix: string): Promise<Checkup>
}

export type Command = readonly (string | number)[]

/** A reply from Redis. A map arrives as an array of pairs. */
export type Reply = string | number | null | ErrorReply | Reply[]

export interface ErrorReply {
  error: string
  /** The code that users see for this error, as in a vote. */
  code: string
  /** Whether the ACL allows the command, but not for this key. */
  isKeyDenied: boolean
}

/** The fields of a reply to INFO, by name. */
export type InfoFields = Record<string, string>

/**
 * Connects to a node. A node that cannot be reached is returned too, with an `error` instead of an `admin`.
 *
 * @param timeoutMs for connecting, and for each reply
 * @param addCredentials called before each connection, to add what the user's credential providers return
 */
export async function connectNode(
  config: NodeConfig,
  name: string,
  timeoutMs: number,
  addCredentials: () => NodeConfig | Promise<NodeConfig> = () => config,
): Promise<AdminNode> {
  const { checkNode, connectAdmin } = loadNative()

  const node: AdminNode = {
    name,
    db: config.db,
    hasHashTag: config.hashTag !== undefined,
    connect: async () => connectAdmin(await addCredentials(), ADMIN_CLIENT_NAME, timeoutMs),
    check: async (prefix) => checkNode(await addCredentials(), ADMIN_CLIENT_NAME, prefix, timeoutMs),
  }

  try {
    return { ...node, admin: await node.connect() }
  } catch (error) {
    return { ...node, error: getFailureMessage(error), failure: toFailure(error) }
  }
}

/** Ends the connections in the background. */
export function disconnect(nodes: readonly AdminConnection[]): void {
  for (const node of nodes) send(node, ['QUIT']).catch(() => {})
}

/**
 * Sends the commands in one pipeline, and resolves with one reply for each. A command that Redis rejects gets an
 * `ErrorReply`, so the promise rejects only if the connection has failed.
 */
export async function send(node: AdminConnection, ...commands: Command[]): Promise<Reply[]> {
  if (node.admin === undefined) throw Object.assign(new Error(node.error), { failure: node.failure })

  try {
    return JSON.parse(await node.admin.send(commands.map((args) => args.map(String))))
  } catch (error) {
    // The connection has ended or the node hangs, so it gets no further commands.
    node.admin = undefined
    node.error = getFailureMessage(error)
    node.failure = toFailure(error)
    throw error
  }
}

/** The message of an error from the addon or from our own code, which only ever throw `Error`s. */
export function getFailureMessage(error: unknown): string {
  return (error as Error).message // `instanceof Error` would fail for the addon's errors in a vm context
}

/** The details that the addon attaches to the error of a node. Other errors have none. */
export function getFailure(error: unknown): NodeFailure | undefined {
  return (error as { failure?: NodeFailure }).failure
}

/** Like `getFailure`, but gives any other error the code `PROTOCOL`, so that its node still counts as failed. */
export function toFailure(error: unknown): NodeFailure {
  return getFailure(error) ?? { code: 'PROTOCOL', message: getFailureMessage(error) }
}

/** Creates an error like those of the addon, for a failure that our own code has found. */
export function createNodeError(code: string, message: string): Error {
  const failure: NodeFailure = { code, message }
  return Object.assign(new Error(formatFault(failure)), { failure })
}

/** Creates an error with the server's own words as its message. */
export function createReplyError({ code, error: message }: ErrorReply): Error {
  const failure: NodeFailure = { code, message }
  return Object.assign(new Error(message), { failure })
}

export function isErrorReply(reply: Reply | undefined): reply is ErrorReply {
  return typeof reply === 'object' && reply !== null && 'error' in reply
}

/** Returns no fields if the node has rejected INFO. */
export function parseInfoFields(reply: Reply | undefined): InfoFields {
  if (typeof reply !== 'string') return {}

  const lines = reply.split('\r\n').filter((line) => line.includes(':'))
  return Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1)]))
}

/**
 * Whether the server is part of a Redis Cluster. As in the client's handshake, `HELLO` counts for more than `INFO`, in
 * which Envoy says `cluster` whatever is behind it. Valkey may call the field `server_mode`.
 */
export async function isInCluster(node: AdminConnection): Promise<boolean> {
  const [infoReply, hello] = await send(node, ['INFO', 'server'], ['HELLO'])
  if (Array.isArray(hello) && hello.flat().includes('standalone')) return false

  const info = parseInfoFields(infoReply)
  return (info.redis_mode ?? info.server_mode) === 'cluster'
}

/**
 * The current Unix time in milliseconds by the clocks of a majority of the nodes, which is the timestamp that a new
 * lock id would get. Undefined if no majority agrees on it, or if the nodes do not reveal their time.
 */
export async function readServerTime(nodes: readonly AdminConnection[]): Promise<number | undefined> {
  const results = await Promise.all(nodes.map(readClockOffset))
  const offsets = results.filter((offset) => offset !== undefined).sort((a, b) => a - b)

  // The offsets are sorted, so a majority agrees if the first and the last of that many neighbours are close.
  const span = Math.floor(nodes.length / 2)
  const { CLOCK_TOLERANCE_MS } = loadNative()
  const offsetMs = offsets.find((first, i) => (offsets[i + span] ?? Infinity) - first <= CLOCK_TOLERANCE_MS)
  if (offsetMs === undefined) return undefined

  return Date.now() + (Math.abs(offsetMs) > CLOCK_TOLERANCE_MS ? Math.round(offsetMs) : 0)
}

/** How many milliseconds the node's clock is ahead of ours. */
async function readClockOffset(node: AdminConnection): Promise<number | undefined> {
  if (node.admin === undefined) return undefined

  const [reply] = await send(node, ['TIME']).catch(() => [])
  const serverTime = parseTimeReply(reply)
  return serverTime === undefined ? undefined : serverTime - Date.now()
}

/** Converts a reply to TIME to a Unix time in milliseconds, with a fraction. Undefined if the node has rejected it. */
export function parseTimeReply(reply: Reply | undefined): number | undefined {
  if (!Array.isArray(reply)) return undefined

  // Envoy has the whole timestamp in the second field.
  const [seconds, microseconds] = reply
  return Number(seconds) * 1000 + (Number(microseconds) % 1_000_000) / 1000
}
