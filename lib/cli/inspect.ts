// `quorlock inspect <key>`: shows which process holds a lock and since when, and what each node stores for it.

import { readServerTime } from '../admin/connection'
import { locateKey } from '../admin/keyspace'
import { validateKey } from '../options/keys'
import { parseLockValue, REVOKED_ID } from '../storage/lock-value'
import { type Command, type CommonOptions, type ExitCode, JSON_OPTION, type JsonOption } from './command'
import {
  findClusterHint,
  findOtherPrefixHint,
  formatForeignValue,
  formatHolder,
  formatPatternHint,
  formatSharedHolders,
  NO_NAME_HINT,
} from './key-messages'
import {
  type InspectedPermit,
  inspectPermits,
  isForeign,
  isSemaphore,
  type KeyState,
  looksLikePattern,
  readKey,
} from './keys'
import { findMistypedKeyHint } from './mistyped-key'
import { connectNodes } from './nodes'
import { formatDuration, formatTable, formatTimeOfDay, print, printFindings, type TableRow, wrap } from './print'

export const command: Command<JsonOption> = {
  positionals: [{ name: 'key' }],
  options: { json: JSON_OPTION },
  exitCodes: { 0: 'success', 1: 'the key holds something other than a lock', 2: 'no majority of the nodes replied' },
  run,
}

async function run(options: CommonOptions & JsonOption, name: string): Promise<ExitCode> {
  validateKey(name)
  const keyspace = await connectNodes(options)
  const location = locateKey(keyspace, name)
  const { nodes, redisKey } = location
  const states = await readKey(nodes, redisKey)
  const permits = inspectPermits(states, await readServerTime(nodes))

  const replyCount = states.filter(({ error }) => error === undefined).length
  const hasMajority = replyCount > nodes.length / 2
  const isFree = permits.length === 0
  const wantedBy = states.find((state) => state.wantedBy)?.wantedBy
  const mistypedKeyHint = isFree ? await findMistypedKeyHint(keyspace, name) : undefined
  const otherPrefixHint = isFree && wantedBy === undefined ? await findOtherPrefixHint(location) : undefined
  const clusterHint = isFree ? await findClusterHint(nodes) : undefined

  const lines: string[] = []
  if (!hasMajority) {
    lines.push(`UNKNOWN: ${replyCount} of ${nodes.length} nodes replied`)
  } else if (isFree) {
    const patternHint = looksLikePattern(name) ? formatPatternHint('inspect') : undefined
    lines.push(wrap(mistypedKeyHint ?? patternHint ?? 'FREE'))
  }

  for (const permit of permits) {
    const label = isSemaphore(permits) ? `permit ${permit.permit}: ` : ''
    lines.push(wrap(isForeign(permit) ? formatForeignValue(permit, redisKey, states) : `${label}${formatLock(permit)}`))

    // Several readers get a table below.
    const { id, sharedBy = [] } = permit
    if (id !== undefined && id !== REVOKED_ID && !isForeign(permit) && sharedBy.length <= 1) lines.push(`  id ${id}`)
  }

  if (wantedBy !== undefined)
    lines.push(`${wantedBy} is waiting for an exclusive lock. New shared locks queue behind it.`)
  if (clusterHint !== undefined) lines.push(wrap(clusterHint))
  if (otherPrefixHint !== undefined) lines.push(otherPrefixHint)

  for (const { sharedBy = [] } of permits) {
    if (sharedBy.length > 1) lines.push(formatSharedHolders(sharedBy))
  }
  lines.push(formatTable(['NODE', 'VALUE', 'TIME LEFT'], states.flatMap(toTableRows)))

  const key = isFree && wantedBy === undefined ? undefined : keyspace.keyPrefix + name
  if (options.json) printFindings({ key, permits, nodes: states })
  else print(lines.join('\n'))

  if (!hasMajority) return 2
  return permits.some(isForeign) ? 1 : 0
}

function formatLock({ value, id, heldBy, heldFor, remaining, sharedBy, inTransit }: InspectedPermit): string {
  const timeLeft = formatDuration(remaining)
  if (value === REVOKED_ID)
    return `FORCE-RELEASED by an operator; free at ${formatTimeOfDay(remaining)} (in ${timeLeft})`
  if (inTransit) return `IN TRANSIT to whoever has its ticket; ${timeLeft} left`
  if (id === undefined) return `HELD by another program; ${timeLeft} left\n${NO_NAME_HINT}`

  const status = sharedBy === undefined ? 'HELD' : 'SHARED'
  const since = heldFor === undefined ? '' : ` for ${formatDuration(heldFor)}, since ${formatTimeOfDay(-heldFor)}`
  return `${status} by ${formatHolder({ heldBy, sharedBy })}${since}; ${timeLeft} left`
}

function toTableRows({ node, error, permits }: KeyState): TableRow[] {
  if (error !== undefined) return [[node, error, '-']]
  if (permits.length === 0) return [[node, '-', '-']]

  return permits.map(({ value, remaining, sharedBy }) => [
    node,
    sharedBy === undefined ? (parseLockValue(value)?.id ?? '(not shown)') : `shared by ${sharedBy.length}`,
    formatDuration(remaining),
  ])
}
