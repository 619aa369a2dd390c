// `quorlock unlock <key>`: shows the operator a lock, and revokes it once that is confirmed.

import { createInterface } from 'node:readline/promises'
import { readServerTime } from '../admin/connection'
import { type KeyLocation, type Keyspace, locateKey } from '../admin/keyspace'
import { escapeControlChars } from '../errors/describe'
import { validateInteger } from '../errors/validate'
import { validateKey } from '../options/keys'
import { loadNative } from '../runtime/load-native'
import { computeHeldFor, type LockValue, mayBeLock, parseLockValue, REVOKED_ID } from '../storage/lock-value'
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
  isForeign,
  type KeyState,
  listTakenPermits,
  looksLikePattern,
  type MergedPermit,
  mergePermit,
  readKey,
} from './keys'
import { findMistypedKeyHint } from './mistyped-key'
import { connectNodes } from './nodes'
import { formatDefinitions, formatDuration, print } from './print'
import { deleteTicket, formatFreeAt, type Outcome, revoke } from './revoke'

interface UnlockOptions extends JsonOption {
  permit?: string
  yes?: boolean
}

/** The lock that the operator wants to revoke. */
interface Target extends KeyLocation {
  /** The key as it was given on the command line. */
  name: string
  /** The key with its prefix, as `list` shows it. */
  key: string
  permit: number
}

export const command: Command<UnlockOptions> = {
  positionals: [{ name: 'key' }],
  options: {
    permit: {
      type: 'string',
      placeholder: 'N',
      description: 'the permit to release, if the key is a semaphore. Default: 0',
    },
    yes: { type: 'boolean', short: 'y', description: 'skip the confirmation prompt' },
    json: JSON_OPTION,
  },
  exitCodes: {
    0: 'the lock was force-released, or the key is free',
    1: 'nothing was changed: not confirmed, not a lock, wrong key or permit, or the holder has changed',
    2: 'fewer than a majority of the nodes could be changed',
  },
  run,
}

async function run(options: CommonOptions & UnlockOptions, name: string): Promise<ExitCode> {
  const permit = validateInteger('--permit', Number(options.permit ?? 0), 0, loadNative().MAX_PERMITS - 1, { unit: '' })
  validateKey(name)
  const keyspace = await connectNodes(options)
  const key = keyspace.keyPrefix + name
  const target = { ...locateKey(keyspace, name), name, key, permit }

  const states = await readKey(target.nodes, target.redisKey)
  const foundKey = listTakenPermits(states).length > 0 ? key : undefined

  const { code, text, ...details } = await unlock(keyspace, states, target, options)
  print(options.json ? JSON.stringify({ code, key: foundKey, permit, ...details, text }) : text)
  return code
}

async function unlock(
  keyspace: Keyspace,
  states: KeyState[],
  target: Target,
  options: CommonOptions & UnlockOptions,
): Promise<Outcome> {
  const { nodes, redisKey, name, key, permit } = target

  const failures = states.flatMap(({ node, error }): [string, string][] => (error === undefined ? [] : [[node, error]]))
  const replyCount = nodes.length - failures.length
  if (replyCount <= nodes.length / 2) {
    const summary = `Only ${replyCount} of ${nodes.length} nodes replied, so nothing was changed.`
    const lines = [summary, ...formatDefinitions(failures), await findClusterHint(nodes)]
    return { code: 2, text: lines.filter((line) => line !== undefined).join('\n') }
  }

  const held = mergePermit(states, permit)
  if (held === null) return explainFreePermit(keyspace, states, target, options)
  if (isForeign(held)) return { code: 1, text: formatForeignValue(held, redisKey, states) }
  if (held.value === REVOKED_ID)
    return { code: 0, text: `The lock has already been force-released; ${formatFreeAt(held.remaining)}.` }

  if (!mayBeLock(held.value)) {
    const remaining = formatDuration(held.remaining)
    const text = `${key} does not hold a quorlock lock, so nothing was changed. It expires in ${remaining}.`
    return { code: 1, text }
  }

  const lockValue = parseLockValue(held.value)
  if (!options.json) print(formatConsequences(held, lockValue, await readServerTime(nodes)))
  if (!options.yes && !(await confirm(name))) return { code: 1, text: 'Nothing was changed.' }

  const permitKey = getPermitKey(redisKey, permit)
  return lockValue?.inTransit ? deleteTicket(nodes, permitKey, held.value) : revoke(nodes, permitKey, held.value)
}

/** There is nothing to revoke. Checks whether the operator may have meant another permit, key or prefix. */
async function explainFreePermit(
  keyspace: Keyspace,
  states: KeyState[],
  target: Target,
  options: CommonOptions & UnlockOptions,
): Promise<Outcome> {
  const { nodes, name } = target
  const taken = listTakenPermits(states)
  if (taken.length === 0 && looksLikePattern(name)) return { code: 1, text: formatPatternHint('unlock') }
  if (taken.length > 0 && options.permit === undefined) {
    return { code: 1, text: `Permit 0 is free, and these are taken: ${taken.join(', ')}. Choose one with --permit.` }
  }

  const mistypedKeyHint = await findMistypedKeyHint(keyspace, name)
  if (mistypedKeyHint !== undefined) return { code: 1, text: mistypedKeyHint }

  const lines = ['The key is free.', await findClusterHint(nodes), await findOtherPrefixHint(target)]
  return { code: 0, text: lines.filter((line) => line !== undefined).join('\n') }
}

function formatConsequences(held: MergedPermit, lockValue: LockValue | null, serverTime: number | undefined): string {
  if (lockValue === null) {
    return [
      `Held by another program. ${NO_NAME_HINT}`,
      'Force-releasing it:',
      '  1  overwrites its value for good',
      `  2  nobody else can acquire it until it expires, in ${formatDuration(held.remaining)}`,
    ].join('\n')
  }

  const { id, heldBy, shared, inTransit } = lockValue
  if (inTransit) {
    return [
      `In transit, with ${formatDuration(held.remaining)} left. Deleting its ticket:`,
      '  1  a call that brings the ticket fails with a LockLostError',
      '  2  anybody else can acquire the key at once',
    ].join('\n')
  }

  const holder = formatHolder({ heldBy, sharedBy: held.sharedBy })
  const heldForMs = computeHeldFor(id, heldBy, serverTime)
  const heldFor = heldForMs === undefined ? '' : ` for ${formatDuration(heldForMs)}`
  const abort = shared ? 'the signals of all holders abort' : "the holder's signal aborts"

  return [
    `${shared ? 'Shared' : 'Held'} by ${holder}${heldFor}. Force-releasing it:`,
    `  1  ${abort} at the next renewal, or when the lock expires`,
    `  2  nobody else can acquire it until it expires, in ${formatDuration(held.remaining)} or a little later`,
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
