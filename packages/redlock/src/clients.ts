// Finds out where redlock would store its locks through a client: on which server, in which database, and under which
// prefix. Old and new processes only exclude each other if quorlock uses the same place.

import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeOptions } from 'quorlock'
import type { CompatibleRedisClient } from './types'

/** How long a call waits for a client to name its database, which is as long as quorlock waits for a node. */
const REPLY_TIMEOUT_MS = 1000

/** What this package reads from the clients of ioredis and node-redis. */
export interface Client extends CompatibleRedisClient {
  options?: { keyPrefix?: string; prefix?: string; legacyMode?: boolean; url?: string; tls?: NodeOptions['tls'] }
  isCluster?: boolean
}

interface Ioredis extends Client {
  options?: Client['options'] & { db?: number }
  condition?: { select?: number } | null
  prevCondition?: Ioredis['condition']
}

interface NodeRedis3 extends Client {
  connection_options: Pick<NodeOptions, 'host' | 'port' | 'path' | 'family'>
  auth_user?: string
  auth_pass?: string
  selected_db?: number | string
  command_queue: CommandQueue
  offline_queue: CommandQueue
}

interface CommandQueue {
  toArray(): { command: string; args: unknown[] }[]
}

/** redlock works with node-redis 4 only in its `legacyMode`. */
interface NodeRedis4 extends Client {
  isOpen: boolean
  isReady: boolean
  v4: { sendCommand(args: string[]): Promise<unknown> }
}

const isNodeRedis3 = (client: Client): client is NodeRedis3 => 'connection_options' in client
const isNodeRedis4 = (client: Client): client is NodeRedis4 => 'isOpen' in client && client.options?.legacyMode === true

/** Each library ignores the other's name for this option. */
export function getPrefix(client: Client): string {
  if (isNodeRedis4(client)) return ''
  return String((isNodeRedis3(client) ? client.options?.prefix : client.options?.keyPrefix) || '')
}

/** The database to which the client would send its next command, or undefined if it is that of its options. */
export function getSelectedDatabase(client: Client): number | undefined {
  if (isNodeRedis4(client)) return reportedDatabases.get(client)
  if (!isNodeRedis3(client)) return getDatabaseOfIoredis(client)

  const pending = [...client.command_queue.toArray(), ...client.offline_queue.toArray()]
  return Number(pending.findLast(({ command }) => command === 'select')?.args[0] ?? client.selected_db ?? 0)
}

/** To reconnect, ioredis goes back to the database of its options, and then selects the previous one again. */
function getDatabaseOfIoredis({ condition, prevCondition, options }: Ioredis): number | undefined {
  return (condition?.select === options?.db ? (prevCondition ?? condition) : condition)?.select
}

/** The unanswered question of each client, so that one whose server hangs delays only the first calls. */
const questions = new WeakMap<Client, Promise<unknown>>()
const reportedDatabases = new WeakMap<Client, number>()

/** node-redis 4 keeps its database private, so its server is asked. Never rejects. */
export function askForDatabase(client: Client): Promise<unknown> | undefined {
  if (!isNodeRedis4(client) || !client.isOpen) return undefined
  // A client that reconnects goes back to its last database, so a call need not wait for it.
  if (!client.isReady && reportedDatabases.has(client)) return undefined

  if (!questions.has(client)) {
    const recordDatabase = (info: unknown) => {
      const db = / db=(\d+)/.exec(String(info))?.[1]
      if (db !== undefined) reportedDatabases.set(client, Number(db))
    }
    const reply = client.v4
      .sendCommand(['CLIENT', 'INFO'])
      .then(recordDatabase, () => {})
      .then(() => questions.delete(client))
    questions.set(client, Promise.race([reply, sleep(REPLY_TIMEOUT_MS, undefined, { ref: false })]))
  }
  return questions.get(client)
}

/** quorlock reads the settings of every client except node-redis 3 by itself. */
export function toNode(client: Client, db: number | undefined): NodeOptions {
  const { options } = client

  if (isNodeRedis3(client)) {
    const { host, port, path, family } = client.connection_options
    return { host, port, path, family, tls: options?.tls, username: client.auth_user, password: client.auth_pass, db }
  }
  if (db === undefined) return client as NodeOptions

  // For node-redis, a database in the URL would override the option.
  const url = options?.url?.replace(/(?<=^rediss?:\/\/[^/]*)\/\d*(?=\?|$)/i, '')
  return Object.create(client, { options: { value: { ...options, url, db, database: db } } })
}
