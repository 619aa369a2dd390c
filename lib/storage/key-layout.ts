// The names of the Redis keys that accompany a lock's own key, for code that reads the nodes directly, such as
// `listLocks()` and the command line. They are part of the protocol: processes that used different names would not
// exclude each other.

/** With a `limit`, permit 0 is stored under the key itself, and permit n under the key, this infix and n. */
export const PERMIT_INFIX = ':quorlock:permit:'

/** The sorted set of a key's shared holders, scored by the expiry of their locks on the server's clock. */
export const SHARED_SUFFIX = ':quorlock:shared'

/** The intent lock, by which an exclusive waiter keeps new shared holders out. */
export const INTENT_SUFFIX = ':quorlock:intent'

/** `@OncePerTick` records each scheduled run under the job's key, this infix and the time of the next run. */
export const TICK_INFIX = ':quorlock:tick:'

/** Follows the key prefix in the keys of test locks. No key ends with it. */
export const PROBE_INFIX = ':quorlock:probe:'

/** Matches the error from Redis when the ACL allows a command, but not for this key. */
export const KEY_PERMISSION_ERROR = /^NOPERM .*to access (a key|one of the keys)/
