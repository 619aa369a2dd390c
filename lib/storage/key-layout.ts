// What only TypeScript knows about the keys in Redis. The addon exports the names of those that the engine writes.

/** `@DistributedCron` records each tick under the job's key, this infix and the time at which it was due. */
export const TICK_INFIX = ':quorlock:tick:'

/** Matches the error from Redis when the ACL allows a command, but not for this key. */
export const KEY_PERMISSION_ERROR = /^NOPERM .*to access (a key|one of the keys)/
