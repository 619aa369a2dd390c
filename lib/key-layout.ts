/** The answer if the user may run the command, but not for this key. */
export const KEY_PERMISSION_ERROR = /^NOPERM .*to access (a key|one of the keys)/

export const PERMIT_INFIX = ':quorlock:place:'
/** The set of those who share a key, with the ends of their locks by the server's clock. */
export const SHARED_SUFFIX = ':quorlock:shared'
/** A call that waits for a shared key closes this gate: it lets nobody else share the key. */
export const INTENT_SUFFIX = ':quorlock:gate'
/** `@OncePerTick` records each tick of a job under the job's key, this text, and the time of the next tick. */
export const TICK_INFIX = ':quorlock:tick:'
