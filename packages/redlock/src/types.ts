// The types of redlock 4 (@types/redlock), redlock 5 and @sesamecare-oss/redlock, as far as programs use them.

import type { Lock } from './lock'

/** A callback in the style of Node.js, which the calls of redlock 4 accept. */
// biome-ignore lint/suspicious/noExplicitAny: as in @types/redlock
export type Callback<T> = (error: any, value?: T) => void

/** The function that `using()` runs while it holds the lock. */
export type Routine<T> = (signal: RedlockAbortSignal, context: RedlockUsingContext) => Promise<T>

/** Aborts when the lock is lost. Its `error` then says why. */
export type RedlockAbortSignal = AbortSignal & { error?: Error }

export interface RedlockUsingContext {
  lock: Lock
  /** Always 0, because quorlock renews the lock in the background. */
  extensions: number
}

/** A client of ioredis or node-redis. quorlock reads its settings, and opens connections of its own. */
export interface CompatibleRedisClient {
  // biome-ignore lint/suspicious/noExplicitAny: each client has its own signature
  eval(...args: any[]): any
}

export interface Options {
  /** A call waits for `retryCount * retryDelay` milliseconds, or without a limit if this is -1. The default is 10. */
  retryCount?: number | undefined
  /** In milliseconds. The default is 200. */
  retryDelay?: number | undefined
  /** Only for the constructor of the fork: the database that holds the locks. Anything but 0 to 15 means 0. */
  db?: number | undefined
  /** Has no effect, because quorlock chooses this value. */
  driftFactor?: number | undefined
  /** Has no effect, because quorlock chooses this value. */
  retryJitter?: number | undefined
  /** Has no effect, because quorlock chooses this value. */
  automaticExtensionThreshold?: number | undefined
}

/**
 * The attempts of a call: their number for the calls of redlock 4, and an array of their votes for those of redlock 5.
 */
// biome-ignore lint/suspicious/noExplicitAny: programs for either version use it without narrowing
export type Attempts = any

/** How the servers voted in one attempt. The votes are known only if the attempt has failed. */
export interface ExecutionStats {
  readonly membershipSize: number
  readonly quorumSize: number
  readonly votesFor: Set<CompatibleRedisClient>
  readonly votesAgainst: Map<CompatibleRedisClient, Error>
}

export interface ExecutionResult {
  attempts: ReadonlyArray<Promise<ExecutionStats>>
}

// The directive is in a doc comment, because the compiler drops other comments from the declarations.
// biome-ignore lint/suspicious/noTsIgnore: whether there is an error depends on the packages that the user has installed
/** @ts-ignore Only programs that call `disposer()` need @types/bluebird. */
export type Disposer<T> = import('bluebird').Disposer<T>
