// `quorlock unlock <key>`: shows the operator a lock, and revokes it once that is confirmed.

import { createInterface } from 'node:readline/promises'
import { readServerTime } from '../admin/connection'
import { type KeyLocation, type Keyspace, locateKey } from '../admin/keyspace'
import { escapeControlChars } from '../errors/describe'
import { validateKey } from '../options/keys'
import { mayBeLock, REVOKED_ID } from '../storage/lock-value'
import { chooseLock, ID_NOT_FOUND, parseSelector, type Selector } from './choose-lock'
import { type Command, type CommonOptions, type ExitCode, JSON_OPTION, type JsonOption } from './command'
import {
  findClusterHint,
  findOtherPrefixHint,
  formatForeignValue,
  formatHolder,
  formatPatternHint,
  NO_NAME_HINT,
} from './key-messages'
import {
  getPermitKey,
  type InspectedPermit,
  inspectPermits,
  isForeign,
  isSemaphore,
  type KeyState,
  listTakenPermits,
  looksLikePattern,
  readKey,
} from './keys'
import { findMistypedKeyHint } from './mistyped-key'
import { connectNodes } from './nodes'
import { findHeldElsewhereHint, findUnusedPlaceHint } from './other-prefixes'
import { formatDefinitions, formatDuration, print } from './print'
import { deleteTicket, formatFreeAt, type Outcome, revoke, revokeReader } from './revoke'

interface UnlockOptions extends JsonOption {
  id?: string
  permit?: string
  yes?: boolean
}

/** The lock that the operator wants to revoke. */
interface Target extends KeyLocation, Selector {
  /** The key as it was given on the command line. */
  name: string
  /** The key with its prefix, as `list` shows it. */
  key: string
}

export const command: Command<UnlockOptions> = {
  positionals: [{ name: 'key' }],
  options: {
    id: {
      type: 'string',
      placeholder: 'ID',
      description: 'release only the lock with this id, which list and inspect show',
    },
    permit: {
      type: 'string',
      placeholder: 'N',
      description: 'the permit to release. A semaphore needs this or --id',
    },
    yes: { type: 'boolean', short: 'y', description: 'skip the confirmation prompt' },
    json: JSON_OPTION,
  },
  exitCodes: {
    0: 'the lock was force-released, or the key is free and there is no --id',
    1: 'nothing was changed: not confirmed, not a lock, wrong key, prefix, database, id or permit, or another holder',
    2: 'fewer than a majority of the nodes could be changed',
  },
  run,
}

async function run(options: CommonOptions & UnlockOptions, name: string): Promise<ExitCode> {
  const selector = parseSelector(options)
  validateKey(name)
  const keyspace = await connectNodes(options)
  const key = keyspace.keyPrefix + name
  const target = { ...locateKey(keyspace, name), ...selector, name, key }

  const states = await readKey(target.nodes, target.redisKey)
  const foundKey = listTakenPermits(states).length > 0 ? key : undefined

  const { code, text, permit = selector.permit, ...details } = await unlock(keyspace, states, target, options)
  print(options.json ? JSON.stringify({ code, key: foundKey, permit, ...details, text }) : text)
  return code
}

/** The result has the `permit` of the lock that was chosen, if there is one. */
async function unlock(
  keyspace: Keyspace,
  states: KeyState[],
  target: Target,
  options: CommonOptions & UnlockOptions,
): Promise<Outcome & { permit?: number }> {
  const { nodes } = target

  const failures = states.flatMap(({ node, error }): [string, string][] => (error === undefined ? [] : [[node, error]]))
  const replyCount = nodes.length - failures.length
  if (replyCount <= nodes.length / 2) {
    const summary = `Only ${replyCount} of ${nodes.length} nodes replied, so nothing was changed.`
    const lines = [summary, ...formatDefinitions(failures), await findClusterHint(nodes)]
    return { code: 2, text: lines.filter((line) => line !== undefined).join('\n') }
  }

  const taken = inspectPermits(states, await readServerTime(nodes))
  if (taken.length === 0) return explainFreeKey(keyspace, target, options.prefix !== undefined)

  const choice = chooseLock(taken, target)
  if ('refusal' in choice) return { code: 1, text: choice.refusal }

  const { lock } = choice
  const { permit } = lock
  const obstacle = explainIrrevocable(lock, states, target)
  if (obstacle !== undefined) return { ...obstacle, permit }

  const label = isSemaphore(taken) ? `Permit ${permit}: ` : ''
  if (!options.json) print(label + formatConsequences(lock))
  if (!options.yes && !(await confirm(target.name))) return { code: 1, text: 'Nothing was changed.', permit }

  return { ...(await forceRelease(lock, target)), permit }
}

/** There is nothing to revoke. Checks whether the operator may have meant another key or prefix. */
async function explainFreeKey(keyspace: Keyspace, target: Target, isPrefixGiven: boolean): Promise<Outcome> {
  const { nodes, name, id } = target

  const hint =
    (await findMistypedKeyHint(keyspace, name)) ??
    (await findClusterHint(nodes)) ??
    (await findHeldElsewhereHint(target, name, isPrefixGiven))
  if (hint !== undefined) return { code: 1, text: hint }
  if (looksLikePattern(name)) return { code: 1, text: formatPatternHint('unlock') }

  const doubt = await findUnusedPlaceHint(keyspace, name, isPrefixGiven)
  const lines = [doubt ?? 'The key is free.', await findOtherPrefixHint(target)]
  const text = lines.filter((line) => line !== undefined).join('\n')
  if (doubt !== undefined) return { code: 1, text }

  // The lock with that id may have ended, but it may just as well be held under another key or prefix.
  return id === undefined ? { code: 0, text } : { code: 1, text: `${ID_NOT_FOUND}\n${text}` }
}

/** Returns how the command ends if the permit holds something that cannot be revoked. */
function explainIrrevocable(held: InspectedPermit, states: KeyState[], { redisKey, key }: Target): Outcome | undefined {
  if (isForeign(held)) return { code: 1, text: formatForeignValue(held, redisKey, states) }
  if (held.value === REVOKED_ID)
    return { code: 0, text: `The lock has already been force-released; ${formatFreeAt(held.remaining)}.` }
  if (mayBeLock(held.value)) return undefined

  const remaining = formatDuration(held.remaining)
  return { code: 1, text: `${key} does not hold a quorlock lock, so nothing was changed. It expires in ${remaining}.` }
}

function forceRelease(lock: InspectedPermit, { nodes, redisKey, id }: Target): Promise<Outcome> {
  const permitKey = getPermitKey(redisKey, lock.permit)
  if (lock.inTransit) return deleteTicket(nodes, permitKey, lock.value)
  if (lock.shared && id !== undefined) return revokeReader(nodes, permitKey, lock.value)
  return revoke(nodes, permitKey, lock.value)
}

function formatConsequences(lock: InspectedPermit): string {
  const { id, shared, inTransit } = lock
  const remaining = formatDuration(lock.remaining)

  if (id === undefined) {
    return [
      `Held by another program. ${NO_NAME_HINT}`,
      'Force-releasing it:',
      '  1  overwrites its value for good',
      `  2  nobody else can acquire it until it expires, in ${remaining}`,
    ].join('\n')
  }

  if (inTransit) {
    return [
      `In transit, with ${remaining} left. Deleting its ticket:`,
      '  1  a call that brings the ticket fails with a LockLostError',
      '  2  anybody else can acquire the key at once',
    ].join('\n')
  }

  const heldFor = lock.heldFor === undefined ? '' : ` for ${formatDuration(lock.heldFor)}`
  const abort = shared ? 'the signals of all holders abort' : "the holder's signal aborts"

  return [
    `${shared ? 'Shared' : 'Held'} by ${formatHolder(lock)}${heldFor}. Force-releasing it:`,
    `  1  ${abort} at the next renewal, or when the lock expires`,
    `  2  nobody else can acquire it until it expires, in ${remaining} or a little later`,
    'Code that ignores lock.signal keeps running.',
  ].join('\n')
}

/** Has the operator type the key, and resolves with whether it matches. */
async function confirm(name: string): Promise<boolean> {
  if (!process.stdin.isTTY) {
    process.stderr.write('quorlock: cannot ask for confirmation without a terminal; pass --yes\n')
    return false
  }

  const terminal = createInterface({ input: process.stdin, output: process.stdout })
  // After Ctrl+Z and `fg`, readline leaves its input paused, so the process would exit with 0 without an answer.
  terminal.on('SIGCONT', () => terminal.resume())

  try {
    const expected = escapeControlChars(name).trim()
    const input = await terminal.question(`Type ${expected} to confirm: `)
    return input.trim() === expected
  } catch {
    return false // Ctrl+C, or the end of the input
  } finally {
    terminal.close()
  }
}
