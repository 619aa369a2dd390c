// Turns a program's Redis clients into the quorlock instance that locks on their servers.

import { randomUUID } from 'node:crypto'
import { Redlock as Quorlock, type RedlockOptions } from 'quorlock'
import { askForDatabase, type Client, getPrefix, getSelectedDatabase, toNode } from './clients'
import type { CompatibleRedisClient } from './types'

const ONE_DAY_MS = 86_400_000

/**
 * Has quorlock accept a prefix that looks mistyped, because redlock has locked under exactly that text. It also keeps
 * these locks from `currentLock()`, where they would hide the application's own.
 */
const IS_DROP_IN = Symbol.for('quorlock.isDropIn')

const NO_HASH_TAG =
  'quorlock needs all locks of a Redis Cluster on one server. Give Redlock a client of its own, with the option ' +
  "keyPrefix: '{locks}:'. This renames the keys, so in a rolling deployment, an old and a new process can both get " +
  'the same lock. Stop all processes that lock without the prefix first, or see ' +
  'quorlock/docs/reference/migration.md#on-a-redis-cluster'

const DIFFERENT_PREFIXES =
  'quorlock needs the same key prefix in all clients, but these have different ones. Giving them the same one renames ' +
  'the keys, so stop all processes that lock with the old prefixes first'

export interface Backend {
  quorlock: Quorlock
  /** The names of the nodes in quorlock's votes, in the order of the clients. */
  nodeNames: string[]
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
  /** The numbers of the databases or, for a mock, the name of the in-memory store. */
  store: string
}

/**
 * The most recent backend of each first client. Many programs create a `Redlock` for each call, and thousands of
 * quorlock instances would slow each other down, so all that have the same clients share one.
 */
const backends = new WeakMap<Client, SharedBackend>()

/**
 * Validates the clients at once, and returns a function that provides the backend for each call.
 *
 * @param db undefined for the database that each client has selected at the time of the call
 */
export function openBackend(clients: readonly CompatibleRedisClient[], db: number | undefined): () => Promise<Backend> {
  const [first, ...others] = clients
  if (first === undefined) throw new Error('Redlock needs at least one client')
  if (isMock(first)) return () => openInMemory(first)

  const servers: Clients = [first, ...others]
  const keyPrefix = getPrefix(first)
  if (others.some((client) => getPrefix(client) !== keyPrefix)) throw new Error(DIFFERENT_PREFIXES)
  if (servers[0].isCluster && !/\{[^}]+\}/.test(keyPrefix)) throw new Error(NO_HASH_TAG)

  const getDatabases = () => servers.map((client) => db ?? getSelectedDatabase(client))
  let databases = getDatabases()
  let backend = openOnServers(servers, keyPrefix, databases)

  return async () => {
    // Otherwise nothing is awaited, because a program may select another database right after its call.
    const questions = servers.map(askForDatabase).filter((question) => question !== undefined)
    if (questions.length > 0) await Promise.all(questions)

    const selected = getDatabases()
    if (!areSame(selected, databases)) {
      backend = openOnServers(servers, keyPrefix, selected)
      databases = selected
    }
    return backend
  }
}

function openOnServers(clients: Clients, keyPrefix: string, databases: (number | undefined)[]): SharedBackend {
  return getSharedBackend(clients, String(databases), {
    nodes: clients.map((client, index) => toNode(client, databases[index])),
    keyPrefix,
    // A lock that nobody releases outlives its duration by this fraction, which matters for locks that last for hours.
    driftFactor: 0.001,
    // With a `maxTtl` of one day, the default would keep a restarted server from voting for that long.
    restartGuard: 'reclaim',
  })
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

function getSharedBackend(clients: Clients, store: string, options: RedlockOptions): SharedBackend {
  const recent = backends.get(clients[0])
  if (recent !== undefined && recent.store === store && areSame(recent.clients, clients)) return recent

  // redlock extends a lock for as long as its routine takes, and has no setting that would answer a warning about that.
  const quorlock = new Quorlock({ maxTtl: ONE_DAY_MS, maxHold: Infinity, ...options, ...{ [IS_DROP_IN]: true } })
  // With redlock, letting a lock expire is ordinary use, and any other loss is an error. A listener prevents the warning.
  quorlock.on('lost', () => {})

  const backend = { quorlock, nodeNames: quorlock.stats().nodes.map(({ name }) => name), clients, store }
  backends.set(clients[0], backend)
  return backend
}

function areSame<Item>(some: readonly Item[], others: readonly Item[]): boolean {
  return some.length === others.length && some.every((item, index) => item === others[index])
}
