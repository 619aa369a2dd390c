// Parses the value that a lock stores under its key, such as `0197a3…d4 orders@pod-7f9c:17`. It consists of the lock's
// id, the name of the holder's process (see `client-name.ts`), and the suffix ` shared` for a shared lock. Other lock
// libraries write only an id. A key that is in transit has the id of its ticket (`ticket.ts`) and the suffix ` ticket`.
//
// Any other value may be the data of another application, so it must not appear in our messages.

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

/** Returns null for anything but the value of a lock, so it can be given any reply from a node. */
export function parseLockValue(value: unknown): LockValue | null {
  if (typeof value !== 'string') return null

  const [, id, heldBy, suffix] = LOCK_VALUE.exec(value) ?? []
  if (id === undefined) return null

  const parsed: LockValue = { id }
  if (heldBy !== undefined) parsed.heldBy = heldBy
  if (suffix === 'shared') parsed.shared = true
  if (suffix === 'ticket') parsed.inTransit = true
  return parsed
}

/**
 * How long a lock has been held, in milliseconds, judging by the timestamp in its id. Undefined if that is unknown.
 * Without `heldBy`, the id may come from another library, and need not contain a timestamp at all.
 *
 * @param idTime the timestamp that a new id would get now, by the servers' clocks, if it is known
 */
export function computeHeldFor(
  id: string,
  heldBy: string | undefined,
  idTime: number | null | undefined,
): number | undefined {
  if (heldBy === undefined || idTime == null) return undefined

  const heldForMs = idTime - Number.parseInt(id.slice(0, TIMESTAMP_DIGITS), 16)
  return heldForMs < 0 ? undefined : heldForMs
}
