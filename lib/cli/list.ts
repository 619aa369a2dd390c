// `quorlock list [pattern]`: scans the nodes, and shows the locks whose keys match the pattern.

import { type Keyspace, locateKey } from '../admin/keyspace'
import { findLocks, MAX_PERSISTENT_KEYS, SCAN_TIMEOUT_MS, type ScannedLock } from '../admin/scan'
import { validateKey } from '../options/keys'
import { type Command, type CommonOptions, type ExitCode, JSON_OPTION, type JsonOption } from './command'
import { findOtherPrefixHint, formatHeldBy, formatId, NO_NAME_HINT } from './key-messages'
import { CLUSTER_HINT, connectNodes } from './nodes'
import { formatDefinitions, formatDuration, formatTable, print, printFindings } from './print'

/** The scan of a node stops once it has found this many locks. */
const MAX_LOCKS = 10_000

export const command: Command<JsonOption> = {
  positionals: [{ name: 'pattern', isOptional: true }],
  options: { json: JSON_OPTION },
  exitCodes: { 0: 'success', 2: 'no majority of the nodes replied, or a shard did not' },
  run,
}

async function run(options: CommonOptions & JsonOption, pattern = '*'): Promise<ExitCode> {
  validateKey(pattern, 'pattern')
  const keyspace = await connectNodes(options)
  const { locks, found } = await findLocks(keyspace, pattern, MAX_LOCKS)
  const scans = found.flat()

  const failures = scans.flatMap(({ node, error }): [string, string][] => (error === undefined ? [] : [[node, error]]))
  const hasMajority = found.every((place) => place.filter(({ error }) => error === undefined).length > place.length / 2)
  const isTruncated = scans.some(({ isLimited }) => isLimited)
  const isSingleShard = scans.some(({ isPart }) => isPart)
  const code = hasMajority ? 0 : 2

  if (options.json) {
    const outcomes = scans.map(({ node, error, skipsPersistentKeys }) => ({ node, error, skipsPersistentKeys }))
    printFindings({ locks, isLimited: isTruncated || isSingleShard, nodes: outcomes })
    return code
  }

  const lines = locks.length > 0 ? [formatLocks(locks, keyspace.sharded ? 1 : scans.length)] : []
  if (!hasMajority) {
    const servers = keyspace.sharded ? 'shards' : 'nodes'
    lines.push(`Locks may be missing: ${scans.length - failures.length} of ${scans.length} ${servers} replied.`)
  } else if (isTruncated) {
    const limits = `${MAX_LOCKS} locks or ${formatDuration(SCAN_TIMEOUT_MS)}`
    lines.push(`Locks are missing: the scan of a node stops after ${limits}.`)
  } else if (locks.length === 0) {
    lines.push(pattern === '*' ? 'There are no locks.' : 'No locks match the pattern.')

    const prefixHint = coversAllPrefixes(keyspace, pattern)
      ? undefined
      : await findOtherPrefixHint(locateKey(keyspace, pattern))
    if (prefixHint !== undefined) lines.push(prefixHint)
  }

  if (locks.some(({ id }) => id === undefined)) lines.push(NO_NAME_HINT)
  if (locks.some(({ remaining }) => remaining === Infinity)) {
    lines.push('A lock that never expires can block its key. For advice, run npx quorlock inspect KEY')
  }
  if (scans.some(({ skipsPersistentKeys }) => skipsPersistentKeys)) {
    lines.push(
      `More than ${MAX_PERSISTENT_KEYS} matching keys never expire, so they were not read. ` +
        'To find a lock that has lost its expiry, pass a narrower pattern.',
    )
  }
  if (isSingleShard)
    lines.push(`This server is part of a Redis Cluster. To see the locks on the others, ${CLUSTER_HINT}.`)
  lines.push(...formatDefinitions(failures))

  print(lines.join('\n'))
  return code
}

/** Whether the scan would have found matching locks under any key prefix, so that `--prefix` could reveal no more. */
function coversAllPrefixes({ keyPrefix, sharded }: Keyspace, pattern: string): boolean {
  return keyPrefix === '' && !sharded && pattern.startsWith('*')
}

function formatLocks(locks: ScannedLock[], nodeCount: number): string {
  const rows = locks.map((lock) => [
    lock.permit === 0 ? lock.key : `${lock.key} (permit ${lock.permit})`,
    formatHeldBy(lock),
    formatDuration(lock.heldFor),
    formatDuration(lock.remaining),
    `${lock.nodeCount} of ${nodeCount}`,
    formatId(lock),
  ])
  return formatTable(['KEY', 'HELD BY', 'FOR', 'TIME LEFT', 'NODES', 'ID'], rows)
}
