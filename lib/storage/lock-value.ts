// Parses the value that a lock stores under its key, such as `0197a3…d4 orders@pod-7f9c:17`. It consists of the lock's
// id, the name of the holder's process (see `client-name.ts`), and the suffix ` shared` for a shared lock. Other lock
// libraries write only an id. A key that is in transit has the id of its ticket (`ticket.ts`) and the suffix ` ticket`.
//
// A value that quorlock has not written may be the data of another application, such as a token, so no part of it must
// appear in our results or messages. That includes a bare id.

const LOCK_VALUE = /^([0-9a-f]{32})(?: ([\w.-]+@[\w.-]+:\d+))?(?: (shared|ticket))?$/

/** How many hexadecimal digits an id has. */
export const ID_DIGITS = 32

/** An id begins with this many hexadecimal digits of a Unix time in milliseconds. */
export const TIMESTAMP_DIGITS = 12

/** Replaces the holder's id when an operator force-releases a lock. The key stays locked until it expires. */
export const REVOKED_ID = 'f'.repeat(ID_DIGITS)

export interface LockValue {
  id: string
  /** The holder's process, as in `orders@pod-7f9c:17`. */
  heldBy?: string
  shared?: true
  inTransit?: true
}

/** Whether the value is that of one of our locks, or has the form that other lock libraries write. */
export function mayBeLock(value: string): boolean {
  return LOCK_VALUE.test(value)
}

/**
 * Returns null for anything that quorlock has not written, so it can be given any reply from a node.
 *
 * @param isInMemory whether the node is in memory, where our locks have no name, and nobody else can write
 */
export function parseLockValue(value: unknown, isInMemory = false): LockValue | null {
  if (typeof value !== 'string') return null

  const [, id, heldBy, suffix] = LOCK_VALUE.exec(value) ?? []
  const isOurs = isInMemory || heldBy !== undefined || suffix !== undefined || id === REVOKED_ID
  if (id === undefined || !isOurs) return null

  const parsed: LockValue = { id }
  if (heldBy !== undefined) parsed.heldBy = heldBy
  if (suffix === 'shared') parsed.shared = true
  if (suffix === 'ticket') parsed.inTransit = true
  return parsed
}

/**
 * How long a lock has been held, in milliseconds, judging by the timestamp in its id. Undefined if that is unknown,
 * or if no process holds the key.
 *
 * @param idTime the timestamp that a new id would get now, by the servers' clocks, if it is known
 */
export function computeHeldFor(
  id: string | undefined,
  heldBy: string | undefined,
  idTime: number | null | undefined,
): number | undefined {
  if (id === undefined || heldBy === undefined || idTime == null) return undefined

  const heldForMs = idTime - Number.parseInt(id.slice(0, TIMESTAMP_DIGITS), 16)
  return heldForMs < 0 ? undefined : heldForMs
}
