// The public types of `quorlock/postgres`.

import type { AcquireOptions, WithLockOptions } from '../types'

// The pool is described structurally, because pg ships no types and a user may not have installed @types/pg.
// provider.ts checks at compile time that the real `Pool` satisfies this interface.

/** A `Pool` of the package `pg`. */
export interface PostgresPool {
  /** Checks out a connection. */
  connect(callback: (error: unknown, client: unknown) => void): void
  /** How many connections the pool has. A single `Client` lacks this property, and so is not accepted. */
  readonly totalCount: number
}

/** The options of a `PostgresLockProvider`. */
export interface PostgresLockOptions {
  /**
   * A pool that you use only for locks. Each held lock occupies one connection, and waiting calls borrow those that
   * are spare. Remember to listen for the pool's `error` event.
   */
  pool: PostgresPool

  /**
   * Locks exclude each other only within the same namespace, which is a string of at most 512 UTF-8 bytes. As for a
   * `keyPrefix`, `undefined` is an error.
   *
   * @default 'quorlock'
   */
  namespace?: string

  /**
   * How long a call may wait for a lock, in milliseconds: 0 to 2^31 - 1, or `Infinity`.
   *
   * @default 6550
   */
  wait?: number | undefined

  /**
   * How long the pool may take to provide a connection, and how long Postgres may take to reply, in milliseconds: 1 to
   * 2^31 - 1. An attempt gets this much time even if that takes the call beyond its `wait`. A held lock is lost if
   * Postgres takes longer to confirm it. While other locks occupy the pool, a call waits for a connection until its
   * `wait` ends.
   *
   * @default 2000
   */
  answerTimeout?: number | undefined

  /**
   * The longest TTL that a call may request, in milliseconds: 10 to 86,400,000 (one day). If this provider is a
   * fallback, it must be at least the `maxTtl` of the `Redlock`.
   *
   * @default 60000
   */
  maxTtl?: number | undefined

  /**
   * For how long a lock is renewed, in milliseconds: 10 to 2^31 - 1, or `Infinity`. A call can override it.
   *
   * A held lock occupies a connection and keeps its process alive. Without a limit, work that hangs does so for ever.
   *
   * @default Infinity
   */
  maxHold?: number | undefined
}

/**
 * The options of `acquire` and `tryAcquire`. By default, the delay between attempts starts at 20 ms and grows to at
 * most 250 ms.
 */
export type PostgresAcquireOptions = Omit<AcquireOptions, 'limit' | 'ticket'>

/** The options of `withLock`, whose delays have the same defaults as in {@link PostgresAcquireOptions}. */
export type PostgresWithLockOptions = Omit<WithLockOptions, 'limit' | 'ticket'>
