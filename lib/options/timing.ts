// Durations in milliseconds that users cannot configure. Only our own tests change them.

export const TIMING = {
  /**
   * How long locks are still renewed while the event loop is blocked. Work that blocks it for less keeps its locks, but
   * an endless loop must not keep them forever.
   */
  stallLimit: 60_000,

  /**
   * How long the calls of this process may hand a key to each other before they yield to other processes. Most calls
   * then need no request to the nodes, and the other processes still wait only briefly.
   */
  handoverLimit: 50,

  /**
   * How long the exit of the process waits for replies to releases. Writing them can take another 100 ms per engine.
   */
  exitBudget: 100,

  /**
   * How long a quorum must have been unavailable before calls that are already waiting go to the fallback. It has to
   * outlast the engine's own pauses after a restart, a failover or a slot move, which take up to two seconds. Holders
   * keep their locks through those, so a waiter that moved would become a second holder.
   */
  fallbackAfter: 3000,

  /**
   * How long a quorum must have been back before calls leave the fallback. Its holders need that time to take their keys
   * on the nodes, because one instance may notice the return 1.5 s later than another.
   */
  returnAfter: 3000,

  /** How often a `FallbackLock` without a quorum looks for the changes of its nodes that have no event. */
  recheckInterval: 500,

  /** How often a lock in Postgres sends a statement. Postgres ends a transaction that stays idle for too long. */
  postgresKeepAlive: 5000,
}
