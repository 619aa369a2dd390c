// Turns a program's Redis clients into the quorlock instance that locks on their servers.

import { randomUUID } from 'node:crypto'
import { type NodeOptions, Redlock as Quorlock, type RedlockOptions } from 'quorlock'
import type { CompatibleRedisClient } from './types'

const ONE_DAY_MS = 86_400_000

const NO_HASH_TAG =
  'quorlock needs all locks of a Redis Cluster on one server. Give Redlock a client of its own, with the option ' +
  "keyPrefix: '{locks}:'. This renames the keys, so in a rolling deployment, an old and a new process can both get " +
  'the same lock. Stop all processes that lock without the prefix first, or see ' +
  'quorlock/docs/reference/migration.md#on-a-redis-cluster'

export interface Backend {
  quorlock: Quorlock
  /** The names of the nodes in quorlock's votes, in the order of the clients. */
  nodeNames: string[]
}

/** What this package reads from the clients of ioredis and node-redis. */
interface Client extends CompatibleRedisClient {
  options?: { keyPrefix?: string; prefix?: string; db?: number | string; tls?: NodeOptions['tls'] }
  isCluster?: boolean
  /** Only node-redis 3 has this property and the next two. */
  connection_options?: Pick<NodeOptions, 'host' | 'port' | 'path' | 'family'>
  auth_user?: string
  auth_pass?: string
}

/** A client of ioredis-mock, which has no server. */
interface MockClient extends Client {
  keyData: string
  set(key: string, value: string, condition: 'NX'): Promise<unknown>
  get(key: string): Promise<string>
}

type Clients = readonly [Client, ...Client[]]

interface SharedBackend extends Backend {
  clients: Clients
  /** The number of the database or, for a mock, the name of the in-memory store. */
  store: number | string | undefined
}

/**
 * The most recent backend of each first client. Many programs create a `Redlock` for each call, and thousands of
 * quorlock instances would slow each other down, so all that have the same clients share one.
 */
const backends = new WeakMap<Client, SharedBackend>()

/** Validates the clients at once, and returns a function that provides the backend for each call. */
export function openBackend(
  clients: readonly CompatibleRedisClient[],
  db: number | undefined,
): () => Backend | Promise<Backend> {
  const [first, ...others] = clients
  if (first === undefined) throw new Error('Redlock needs at least one client')
  if (isMock(first)) return () => openInMemory(first)

  const backend = openOnServers([first, ...others], db)
  return () => backend
}

function openOnServers(clients: Clients, db: number | undefined): Backend {
  const [first] = clients
  const { keyPrefix, prefix = '' } = first.options ?? {}
  if (first.isCluster && !/\{[^}]+\}/.test(keyPrefix ?? '')) throw new Error(NO_HASH_TAG)

  return getSharedBackend(clients, db, {
    nodes: clients.map((client) => toNode(client, db)),
    keyPrefix: keyPrefix ?? prefix,
    // A lock that nobody releases outlives its duration by this fraction, which matters for locks that last for hours.
    driftFactor: 0.001,
    // With a `maxTtl` of one day, the default would keep a restarted server from voting for that long.
    restartGuard: 'reclaim',
  })
}

function toNode(client: Client, db: number | undefined): NodeOptions {
  const { options, connection_options: address } = client

  // quorlock reads the settings of every client except node-redis 3 by itself.
  if (address === undefined) {
    return db === undefined
      ? (client as NodeOptions)
      : Object.create(client, { options: { value: { ...options, db } } })
  }

  const { host, port, path, family } = address
  const login = { username: client.auth_user, password: client.auth_pass }
  return { host, port, path, family, tls: options?.tls, ...login, db: Number(db ?? options?.db ?? 0) }
}

function isMock(client: Client): client is MockClient {
  return typeof (client as Partial<MockClient>).keyData === 'string'
}

/** The mock itself keeps the name of the in-memory store. FLUSHALL deletes that name, and thereby frees all locks. */
async function openInMemory(mock: MockClient): Promise<Backend> {
  const key = 'quorlock:memory'
  await mock.set(key, randomUUID(), 'NX')

  const store = await mock.get(key)
  return getSharedBackend([mock], store, { nodes: `memory:${store}` })
}

function getSharedBackend(clients: Clients, store: SharedBackend['store'], options: RedlockOptions): Backend {
  const recent = backends.get(clients[0])
  if (recent !== undefined && recent.store === store && areSame(recent.clients, clients)) return recent

  const quorlock = new Quorlock({ maxTtl: ONE_DAY_MS, ...options })
  // With redlock, letting a lock expire is ordinary use, and any other loss is an error. A listener prevents the warning.
  quorlock.on('lost', () => {})

  const backend = { quorlock, nodeNames: quorlock.stats().nodes.map(({ name }) => name), clients, store }
  backends.set(clients[0], backend)
  return backend
}

function areSame(some: Clients, others: Clients): boolean {
  return some.length === others.length && some.every((client, index) => client === others[index])
}
