// Creates and reads tickets, the strings with which a lock passes to another process (`Lock.transfer`):
//
//   qt1.<time>.<expiresIn>.<secret>.<key check>.<checksum>
//
// The checksum tells a damaged ticket from one for another key, and both from one that has been used, which only the
// nodes can know. Neither check is a signature. What makes a ticket impossible to forge is its secret.
//
// Whoever has a ticket can take the lock, so it must not appear in any message. It never reaches the addon either,
// which gets only an id that is derived from it.

import { createHash, randomBytes } from 'node:crypto'
import type { TicketConfig } from '../../src/binding/binding'
import { ID_DIGITS, TIMESTAMP_DIGITS } from './lock-value'

/** A ticket that nobody redeems blocks its key, so it lasts for at most a day. */
export const MAX_EXPIRES_IN_MS = 86_400_000

const VERSION = 'qt1'
const SEPARATOR = '.'
const SECRET_BYTES = 16
const CHECK_DIGITS = 12

const TICKET = /^qt1\.[0-9a-f]{12}\.\d{2,8}\.[\w-]{22}\.[0-9a-f]{12}\.[0-9a-f]{12}$/

type Fields = [version: string, time: string, expiresIn: string, secret: string, keyCheck: string, checksum: string]

/** @param redisKey the lock's key, with its prefix */
export function createTicket(redisKey: string, expiresInMs: number): string {
  const time = Date.now().toString(16).padStart(TIMESTAMP_DIGITS, '0')
  const secret = randomBytes(SECRET_BYTES).toString('base64url')
  return addChecksum([VERSION, time, expiresInMs, secret, computeKeyCheck(secret, redisKey)].join(SEPARATOR))
}

export function isWellFormedTicket(text: string): boolean {
  return TICKET.test(text) && text === addChecksum(text.slice(0, text.lastIndexOf(SEPARATOR)))
}

/** Whether a well-formed ticket was created for this key, with its prefix. */
export function isTicketFor(ticket: string, redisKey: string): boolean {
  const [, , , secret, keyCheck] = ticket.split(SEPARATOR) as Fields
  return keyCheck === computeKeyCheck(secret, redisKey)
}

/** What the nodes get to know of a well-formed ticket. Like a lock's id, its id begins with a time. */
export function toTicketConfig(ticket: string): TicketConfig {
  const [, time, expiresIn] = ticket.split(SEPARATOR) as Fields
  return { id: time + hash(ticket, ID_DIGITS - TIMESTAMP_DIGITS), ttl: Number(expiresIn) }
}

function computeKeyCheck(secret: string, redisKey: string): string {
  return hash(secret + redisKey, CHECK_DIGITS)
}

function addChecksum(body: string): string {
  return body + SEPARATOR + hash(body, CHECK_DIGITS)
}

function hash(text: string, digits: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, digits)
}
