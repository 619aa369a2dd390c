// `quorlock unlock <key>`: takes a lock from its holder. The key gets another value and keeps its time to live. So the next
// process gets the lock only when the old holder's lock has expired.

import { createInterface } from 'node:readline/promises'
import { readServerTime, send } from '../admin/connection'
import { escapeControlChars } from '../format'
import { computeHeldFor, parseLockValue, REVOKED_ID } from '../lock-value'
import { MAX_LIMIT } from '../options/options'
import { validateInteger } from '../options/validate'
import {
  doubledPrefixText,
  foreignText,
  holderOf,
  holderText,
  isForeign,
  keyOf,
  mayBePattern,
  noPatternText,
  otherPrefixes,
  permitKey,
  readKey,
} from './keys'
import { connectNodes } from './nodes'
import { clockTime, duration, list, print } from './print'

const options = {
  permit: { type: 'string', value: 'N', text: 'the permit, if the key has a limit. Default: 0' },
  yes: { type: 'boolean', short: 'y', text: 'do not ask' },
  json: { type: 'boolean', text: 'print one JSON object' },
}

const exits = {
  0: 'the lock was taken away, or the key is free',
  1: 'nothing was changed: not confirmed, no lock, a pattern instead of a key, or it has another holder by now',
  2: 'fewer than a majority of the nodes could be changed',
}

/**
 * KEYS[1] the lock, ARGV[1] its value, ARGV[2] the new one. Returns the time left, or 0 if the value has changed. If calls share
 * the lock, its value is one of them, and changes often.
 */
const REVOKE = `
  local shared = ' shared$'
  local value = redis.call('GET', KEYS[1]) or ''
  if value ~= ARGV[1] and not (value:find(shared) and ARGV[1]:find(shared)) then return 0 end
  local left = redis.call('PTTL', KEYS[1])
  -- Without memory, a server refuses SET, but not if the script has written before.
  if left > 0 then redis.call('PEXPIRE', KEYS[1], left) end
  redis.call('SET', KEYS[1], ARGV[2], 'XX', 'KEEPTTL')
  return left`

async function run(values, name) {
  const permit = validateInteger('--permit', Number(values.permit ?? 0), 0, MAX_LIMIT - 1, { unit: '' })
  const base = keyOf(values, name)
  const nodes = await connectNodes(values)
  const found = await readKey(nodes, base)
  const end = (code, text, data = {}) => {
    print(values.json ? JSON.stringify({ code, key: base, permit, ...data, text }) : text)
    return code
  }
  const readable = found.filter(({ error }) => error === undefined).length
  if (readable <= nodes.length / 2) {
    const summary = `Only ${readable} of ${nodes.length} nodes answer for ${base}, so nothing was changed.`
    const reasons = found.flatMap(({ node, error }) => (error === undefined ? [] : [[node, error]]))
    return end(2, [summary, ...list(reasons)].join('\n'))
  }
  const held = holderOf(found, permit)
  const refusal = held === null ? whyFree(found, { name, base }, values.permit) : whyNot(held, base, found)
  if (refusal !== null) {
    const isFree = held === null && refusal.code === 0
    const doubled = isFree ? await doubledPrefixText(nodes, values, name) : undefined
    if (doubled !== undefined) return end(1, doubled)
    return end(refusal.code, [refusal.text, ...(isFree ? await otherPrefixes(nodes, values) : [])].join('\n'))
  }

  if (!values.json) print(describe(held, await readServerTime(nodes)))
  const key = permitKey(base, permit)
  if (!values.yes && !(await isConfirmed(name))) return end(1, 'Nothing was changed.')

  const lefts = await Promise.all(nodes.map((node) => revoke(node, key, held.value)))
  const changed = lefts.filter((left) => left > 0).length
  const gone = lefts.filter((left) => left === 0).length // while the operator was reading
  if (gone > nodes.length / 2) return end(1, 'Too late: most nodes no longer have this lock.')
  const left = Math.max(0, ...lefts.filter((one) => one !== null))
  const where = `${changed} of ${nodes.length} nodes`
  if (changed <= nodes.length / 2) return end(2, `Changed on only ${where}. The holder may keep the lock.`, { changed })
  const text = `Changed on ${where}. The key is free at ${clockTime(left)} (in ${duration(left)}).`
  return end(0, text, { changed, freeIn: left })
}

function whyFree(found, { name, base }, givenPermit) {
  const taken = [...new Set(found.flatMap(({ permits }) => permits.map(({ permit }) => permit)))]
  if (taken.length === 0 && mayBePattern(name)) return { code: 1, text: noPatternText('unlock', base) }
  if (taken.length === 0 || givenPermit !== undefined) return { code: 0, text: `${base} is free.` }
  return { code: 1, text: `Permit 0 is free, and these are taken: ${taken.join(', ')}. Choose one with --permit.` }
}

/** Why this value must stay, or null. */
function whyNot(held, base, found) {
  const { value, left } = held
  if (isForeign(held)) return { code: 1, text: foreignText(held, base, found) }
  if (value === REVOKED_ID)
    return { code: 0, text: `It was taken away already; free at ${clockTime(left)} (in ${duration(left)}).` }
  if (parseLockValue(value) !== null) return null
  const text = `${base} holds a text that is no lock of quorlock, so it stays. It ends by itself in ${duration(left)}.`
  return { code: 1, text }
}

function describe(held, idTime) {
  const { id, heldBy, shared } = parseLockValue(held.value)
  const ms = computeHeldFor(id, heldBy, idTime)
  const [state, signals] = shared
    ? ['Shared', 'the signals of all holders abort']
    : ['Held', "the holder's signal aborts"]
  return `${state} by ${holderText({ ...held, id, heldBy })}${ms === undefined ? '' : ` for ${duration(ms)}`}. Taking it away:
  1  ${signals} at the next renewal, or when the lock expires
  2  nobody else can acquire it until it expires, in ${duration(held.left)} or a little later
Code that ignores lock.signal keeps running.`
}

async function isConfirmed(name) {
  if (!process.stdin.isTTY) {
    process.stderr.write('quorlock: there is no terminal to ask on; use --yes\n')
    return false
  }
  const terminal = createInterface({ input: process.stdin, output: process.stdout })
  try {
    const shown = escapeControlChars(name).trim()
    return (await terminal.question(`Type ${shown} to confirm: `)).trim() === shown
  } catch {
    return false // Ctrl+C, or the end of the input
  } finally {
    terminal.close()
  }
}

/** Resolves to the time left: 0 if the value has changed, null if the node refuses or does not answer. */
async function revoke(node, key, value) {
  if (node.admin === undefined) return null
  const [reply] = await send(node, ['EVAL', REVOKE, 1, key, value, REVOKED_ID]).catch(() => [null])
  if (reply?.error !== undefined)
    process.stderr.write(`quorlock: ${escapeControlChars(`${node.name} refuses: ${reply.error}`)}\n`)
  return reply?.error === undefined ? reply : null
}

export const command = { words: ['key'], options, exits, run }
