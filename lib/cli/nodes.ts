// The nodes of the command line.

import { readFileSync } from 'node:fs'
import { connectAdmins } from '../admin/connection'
import { invalidArgRedacted, invalidArgType } from '../errors/arguments'
import { findNodes } from '../options/env'
import { parseUrl, splitUrls } from '../options/node-urls'
import { parseNodes, tagNodes } from '../options/nodes'

/** As long as services wait for a connection by default. A server that is only slow must not look as if it was down. */
const TIMEOUT = 2000

/** What helps if a node is a Redis Cluster. Services need a hash tag, too. */
export const NO_HASH_TAG = "give the keyPrefix of your services, with its hash tag, as in --prefix '{locks}:'"

/** The option `nodes` of a Redlock, from the command line and the environment. */
function nodesOf({ nodes, user, ca, cert, key }, env = process.env) {
  const given = nodes === undefined ? findNodes(env) : splitUrls(nodes)
  if (given === undefined)
    throw invalidArgType('--nodes', 'name your Redis, as in redis://host:6379 (or set QUORLOCK_NODES)', undefined)
  // Services never add REDIS_PASSWORD to a URL from the environment. If this command did, it would hide that they cannot log in.
  const secret = nodes === undefined && user === undefined ? undefined : env.REDIS_PASSWORD
  const tls = [ca, cert, key].every((file) => file === undefined) ? undefined : tlsOf({ ca, cert, key })
  return [given].flat().map((node) => {
    const made = typeof node === 'string' ? { url: node } : { ...node }
    const own = made.url === undefined ? made : parseUrl('--nodes', made.url)
    if (own.password === undefined && secret) made.password = secret
    if (own.username === undefined && user !== undefined) made.username = user
    if (tls !== undefined) made.tls = { ...keptFromUrl(own.tls), ...tls }
    return made
  })
}

/** The TLS options of a URL that still apply beside certificate files. Whoever gives those wants the server to be verified. */
function keptFromUrl(tls) {
  const { rejectUnauthorized: _, ...kept } = typeof tls === 'object' ? tls : {}
  return kept
}

function tlsOf(files) {
  const given = Object.entries(files).filter(([, file]) => file !== undefined)
  return Object.fromEntries(given.map(([name, file]) => [name, readFile(`--${name}`, file)]))
}

function readFile(name, file) {
  try {
    return readFileSync(file)
  } catch (error) {
    throw invalidArgRedacted(name, `name a file that can be read (${error.code})`) // perhaps the key itself
  }
}

/** Connects to each node. */
export function connectNodes(options) {
  const { nodeConfigs, names } = parseNodes(nodesOf(options), '--nodes', (i) => `--nodes (URL ${i + 1})`)
  return connectAdmins(tagNodes(nodeConfigs, options.prefix ?? ''), names, TIMEOUT)
}
