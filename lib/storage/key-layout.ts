// What only TypeScript knows about the keys in Redis. The addon exports the names of those that the engine writes.

/** `@DistributedCron` records each tick under the job's key, this infix and the time at which it was due. */
export const TICK_INFIX = ':quorlock:tick:'
