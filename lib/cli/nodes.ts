// Connects to the nodes that the command line or the environment names.

import { readFileSync } from 'node:fs'
import type { NodeConfig } from '../../src/binding/binding'
import { connectNode } from '../admin/connection'
import { type Keyspace, openKeyspace } from '../admin/keyspace'
import { invalidArgPrivate, invalidArgRedacted } from '../errors/arguments'
import { findNodes, missingNodesError } from '../options/env'
import { assertNoEnvFileResidue, hasEnvFileResidue, validateKeyPrefix } from '../options/keys'
import { parseUrl, splitUrls } from '../options/node-urls'
import { parseNodes, tagNodes, validateSharded } from '../options/nodes'
import { findHashTag } from '../storage/partitions'
import type { CommonOptions } from './command'
import { readMemberships } from './membership'

/** The same as the default connect timeout of services, so that a server that is merely slow does not appear down. */
const TIMEOUT_MS = 2000

/** What to do if a node turns out to be part of a Redis Cluster. Services have made one of these choices, too. */
export const CLUSTER_HINT =
  "pass the keyPrefix of your services, with its hash tag, as in --prefix '{locks}:', or --sharded if they have sharded: true"

/** The options that name a PEM file. Each has the name of the TLS option that it sets. */
const TLS_FILE_OPTIONS = ['ca', 'cert', 'key'] as const

type TlsFiles = Partial<Record<(typeof TLS_FILE_OPTIONS)[number], Buffer>>

/** The options of a node that this file reads or sets. `parseNodes` validates them, along with all others. */
interface NodeInput {
  url?: string
  username?: string | undefined
  password?: unknown
  tls?: unknown
}

/** Connects to each node. A node that cannot be reached is part of the result too, with its `error`. */
export async function connectNodes(options: CommonOptions): Promise<Keyspace> {
  const { prefix = '', sharded = false } = options
  const keyPrefix = validateKeyPrefix(prefix, '--prefix')
  const { nodeConfigs, names } = parseNodes(resolveNodes(options), '--nodes', (i) => `--nodes (URL ${i + 1})`)

  if (sharded)
    validateSharded(nodeConfigs, keyPrefix, { nodes: '--nodes', keyPrefix: '--prefix', sharded: '--sharded' })
  else assertTaggedIfCluster(nodeConfigs, keyPrefix)

  const configs = sharded ? nodeConfigs : tagNodes(nodeConfigs, keyPrefix)
  const keyspace = await openKeyspace({ keyPrefix, sharded }, configs, (config, i) =>
    connectNode(config, names[i] as string, TIMEOUT_MS),
  )
  await checkPrefixSpelling(keyspace)
  return keyspace
}

/** Services may lock under a prefix that looks mistyped, such as a client's own. Operators must reach those locks. */
async function checkPrefixSpelling({ keyPrefix, places }: Keyspace): Promise<void> {
  if (!hasEnvFileResidue(keyPrefix)) return

  const memberships = await Promise.all(places.map(({ nodes, prefixes }) => readMemberships(nodes, prefixes)))
  if (memberships.flat().length === 0) assertNoEnvFileResidue('--prefix', keyPrefix)
}

function assertTaggedIfCluster(nodeConfigs: NodeConfig[], keyPrefix: string): void {
  if (findHashTag(keyPrefix) === undefined && nodeConfigs.some(({ seeds }) => seeds !== undefined)) {
    throw invalidArgPrivate('--prefix', `say where a Redis Cluster has the locks: ${CLUSTER_HINT}`, keyPrefix)
  }
}

/** Builds the equivalent of a Redlock's `nodes` option from the command line and the environment. */
function resolveNodes(options: CommonOptions): NodeInput[] {
  const { nodes, user } = options
  const inputs = nodes === undefined ? findNodes(process.env) : [nodes].flat().flatMap(splitUrls)
  if (inputs === undefined) {
    throw missingNodesError('--nodes', 'name your Redis, as in redis://host:6379 (or set QUORLOCK_NODES)', process.env)
  }

  // Services never add REDIS_PASSWORD to a URL from the environment. If we did, we would hide that they cannot log in.
  const password = nodes === undefined && user === undefined ? undefined : process.env.REDIS_PASSWORD
  const tlsFiles = readTlsFiles(options)

  return [inputs].flat().map((input, i) => {
    const node: NodeInput = typeof input === 'string' ? { url: input } : { ...input }
    const parsed: NodeInput = node.url === undefined ? node : parseUrl(`--nodes (URL ${i + 1})`, node.url)

    if (parsed.password === undefined && password) node.password = password
    if (parsed.username === undefined && user !== undefined) node.username = user
    if (tlsFiles !== undefined) node.tls = mergeTls(parsed.tls, tlsFiles)
    return node
  })
}

/** Adds the files to the TLS options of a URL. Whoever passes certificates wants the server to be verified. */
function mergeTls(fromUrl: unknown, files: TlsFiles): object {
  const tls: TlsFiles & { rejectUnauthorized?: boolean } = typeof fromUrl === 'object' ? { ...fromUrl } : {}
  delete tls.rejectUnauthorized
  return { ...tls, ...files }
}

/** Returns undefined if the command line names no such file. */
function readTlsFiles(options: CommonOptions): TlsFiles | undefined {
  let files: TlsFiles | undefined

  for (const name of TLS_FILE_OPTIONS) {
    const path = options[name]
    if (path === undefined) continue

    files ??= {}
    files[name] = readFile(`--${name}`, path)
  }

  return files
}

function readFile(optionName: string, path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    // The message leaves out the path, because the user may have passed the private key itself by mistake.
    throw invalidArgRedacted(optionName, `name a readable file (${(error as NodeJS.ErrnoException).code})`)
  }
}
