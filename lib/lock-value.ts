// The value of a lock's keys, as in `0197a3…d4 orders@pod-7f9c:17`: the id, and the process that holds the lock. If it shares the
// key, ` shared` follows. Other lock libraries write an id alone. Any other text may belong to another application, and must
// not reach our messages.

const VALUE = /^([0-9a-f]{32})(?: ([\w.-]+@[\w.-]+:\d+))?( shared)?$/

/** What operators write in place of an id, to take a lock from its holder. The key stays locked until its time is over. */
export const REVOKED_ID = 'f'.repeat(32)

/** An id begins with so many digits of its time. */
const TIME_DIGITS = 12

/** @returns {{ id: string, heldBy?: string, shared?: true } | null} null if it is no lock's value */
export function parseLockValue(text) {
  const found = VALUE.exec(text)
  if (found === null) return null
  const [, id, heldBy, shared] = found
  return { id, ...(heldBy && { heldBy }), ...(shared && { shared: true }) }
}

/**
 * For how many ms the process has held the lock. Undefined if that is unknown, or if another library may have made the id.
 *
 * @param {string} id
 * @param {string | undefined} heldBy
 * @param {number | null | undefined} idTime the time with which ids begin now, by the servers' clocks, if it is known
 */
export function computeHeldFor(id, heldBy, idTime) {
  if (heldBy === undefined || idTime == null) return undefined
  const ms = idTime - Number.parseInt(id.slice(0, TIME_DIGITS), 16)
  return ms < 0 ? undefined : ms
}
