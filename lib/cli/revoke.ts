// Changes the nodes for `unlock`, with one script on each, and says what came of it.
//
// The key is not deleted. It gets a different value and keeps its TTL, so the holder's next renewal fails, and no other
// process can acquire the lock until the time for which the holder relies on it has run out.
//
// A key that is in transit has no holder who relies on it, and may last for hours, so its ticket is deleted.

import { type AdminNode, isErrorReply, send } from '../admin/connection'
import { escapeControlChars } from '../errors/describe'
import { loadNative } from '../runtime/load-native'
import { REVOKED_ID } from '../storage/lock-value'
import type { ExitCode } from './command'
import { formatDuration, formatTimeOfDay } from './print'

/** Replaces the value of the lock KEYS[1] with ARGV[2], and returns its remaining time in milliseconds. */
const OVERWRITE = `
  local left = redis.call('PTTL', KEYS[1])
  -- A server that is out of memory rejects SET, unless the script has already written something.
  if left > 0 then redis.call('PEXPIRE', KEYS[1], left) end
  redis.call('SET', KEYS[1], ARGV[2], 'XX', 'KEEPTTL')
  return left`

/**
 * Overwrites the lock if it has the value ARGV[1], and otherwise returns 0. The value of a shared lock is that of one
 * of its holders and changes often, so any two shared values count as equal.
 */
const REVOKE_SCRIPT = `
  local shared = ' shared$'
  local value = redis.call('GET', KEYS[1]) or ''
  if value ~= ARGV[1] and not (value:find(shared) and ARGV[1]:find(shared)) then return 0 end
  ${OVERWRITE}`

/**
 * Overwrites a shared lock if ARGV[1] is its only holder, and otherwise returns 0. KEYS[2] has the holders, scored by
 * their expiry. Once they have all expired, the key's value names the last one.
 */
const REVOKE_READER_SCRIPT = `
  local value = redis.call('GET', KEYS[1]) or ''
  if not value:find(' shared$') then return 0 end
  local time = redis.call('TIME')
  local holders = redis.call('ZRANGE', KEYS[2], time[1] * 1000 + math.floor(time[2] / 1000), '+inf', 'BYSCORE')
  if #holders > 1 or (holders[1] or value) ~= ARGV[1] then return 0 end
  ${OVERWRITE}`

/** Deletes KEYS[1] if it has the value ARGV[1]. Returns 1 if it has, and 0 otherwise. */
const DELETE_SCRIPT = `
  if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  return redis.call('DEL', KEYS[1])`

/** How the command ended. `--json` prints these names. */
export interface Outcome {
  code: ExitCode
  text: string
  /** On how many nodes the lock was revoked, or the ticket deleted. */
  changed?: number
  /** The time until the key is free, in milliseconds. */
  freeIn?: number
}

/** Revokes the lock that has this value. If it is shared, all its present holders lose it. */
export async function revoke(nodes: AdminNode[], permitKey: string, value: string): Promise<Outcome> {
  const replies = await Promise.all(nodes.map((node) => runScript(node, REVOKE_SCRIPT, [permitKey], value, REVOKED_ID)))
  return summarizeRevocation(replies, 'most nodes no longer have this lock')
}

/** Revokes a shared lock on those nodes where the reader with this value is its only holder. */
export async function revokeReader(nodes: AdminNode[], key: string, value: string): Promise<Outcome> {
  const keys = [key, key + loadNative().SHARED_SUFFIX]
  const replies = await Promise.all(nodes.map((node) => runScript(node, REVOKE_READER_SCRIPT, keys, value, REVOKED_ID)))
  return summarizeRevocation(replies, 'on most nodes, this lock has ended, or another reader has joined it')
}

/** @param whyTooLate what it means if a script has returned 0 */
function summarizeRevocation(replies: (number | null)[], whyTooLate: string): Outcome {
  const nodeCount = replies.length
  const ttls = replies.filter((reply) => reply !== null)

  // The lock may have ended or changed hands while the operator was reading the prompt.
  const goneCount = ttls.filter((ttl) => ttl === 0).length
  if (goneCount > nodeCount / 2) return { code: 1, text: `Too late: ${whyTooLate}.` }

  const changed = ttls.filter((ttl) => ttl > 0).length
  const where = `${changed} of ${nodeCount} nodes`
  if (changed <= nodeCount / 2) {
    return { code: 2, text: `Force-released on only ${where}. The holder may keep the lock.`, changed }
  }

  const freeIn = Math.max(...ttls)
  return { code: 0, text: `Force-released on ${where}. The key is ${formatFreeAt(freeIn)}.`, changed, freeIn }
}

export async function deleteTicket(nodes: AdminNode[], key: string, value: string): Promise<Outcome> {
  const replies = await Promise.all(nodes.map((node) => runScript(node, DELETE_SCRIPT, [key], value)))
  const changed = replies.filter((reply) => reply === 1).length
  const where = `${changed} of ${nodes.length} nodes`

  if (replies.filter((reply) => reply !== null).length <= nodes.length / 2) {
    return { code: 2, text: `Deleted the ticket on only ${where}. It may still be redeemed.`, changed }
  }
  if (changed === 0) return { code: 1, text: 'Too late: most nodes no longer have this ticket.' }

  // The other nodes may have the lock of a receiver that was quicker.
  if (changed <= nodes.length / 2)
    return { code: 0, text: `Deleted what was left of the ticket, on ${where}.`, changed }
  return { code: 0, text: `Deleted the ticket on ${where}. The key is free.`, changed, freeIn: 0 }
}

/** Resolves with the script's result, or with null if the node rejects the script or does not reply. */
async function runScript(node: AdminNode, script: string, keys: string[], ...args: string[]): Promise<number | null> {
  if (node.admin === undefined) return null

  const [reply] = await send(node, ['EVAL', script, keys.length, ...keys, ...args]).catch(() => [null])
  if (isErrorReply(reply)) {
    process.stderr.write(`quorlock: ${escapeControlChars(`${node.name} rejected the command: ${reply.error}`)}\n`)
  }
  return typeof reply === 'number' ? reply : null
}

export function formatFreeAt(remainingMs: number): string {
  return `free at ${formatTimeOfDay(remainingMs)} (in ${formatDuration(remainingMs)})`
}
