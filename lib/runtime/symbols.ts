// The keys of the members that the modules of this package use on each other's instances, and that users do not see.
//
// An application can load several copies of this package, so that a decorator of one copy meets an instance of another.
// The symbols for such members are registered (`Symbol.for`). The others only work within one copy.

/**
 * A getter by which an instance returns the one that diagnostics messages name. It is undefined for a mock, even one
 * that inherits from the class. See {@link unwrapProxy}.
 */
export const TARGET: unique symbol = Symbol.for('quorlock.target')

/** A getter for the `defaultTtl` of an instance, which decorators without a TTL use. */
export const DEFAULT_TTL: unique symbol = Symbol.for('quorlock.defaultTtl')

/** A flag which says that the clock of an instance is manual, so that a timeout on that clock may never fire. */
export const MANUAL_CLOCK: unique symbol = Symbol.for('quorlock.manualClock')

/** The method that makes an instance reject new and waiting calls, while its locks stay held. */
export const DRAIN: unique symbol = Symbol.for('quorlock.drain')

/** The method that ends the elections of an instance for good, and limits how long its calls wait for other holders. */
export const BEGIN_SHUTDOWN: unique symbol = Symbol.for('quorlock.beginShutdown')

/** The method by which an instance logs a warning. */
export const WARN: unique symbol = Symbol.for('quorlock.warn')

/** The method that has the nodes tested for whether they accept writes. */
export const PROBE_WRITES: unique symbol = Symbol.for('quorlock.probeWrites')

/** The method that inspects a key on every node, and on every shard of an instance with `sharded: true`. */
export const INSPECT_EVERYWHERE: unique symbol = Symbol.for('quorlock.inspectEverywhere')

/** The method that takes keys of this package's own for a given time, unless somebody has taken them already. */
export const CLAIM: unique symbol = Symbol.for('quorlock.claim')

/**
 * The method that returns what an instance is made of, on which a `FallbackLock` and the NestJS module build. A getter
 * would let `util.inspect` print the passwords.
 */
export const PARTS: unique symbol = Symbol('parts')

/** A getter for the hook of calls/lock-context.ts, which the instances of the NestJS module override. */
export const LOCK_CONTEXT: unique symbol = Symbol('lockContext')

/** The private constructor option through which a `TestRedlock` passes its `FakeCluster`. */
export const FAKE_CLUSTER: unique symbol = Symbol('fakeCluster')

/**
 * Finds the instance behind a proxy. Tracing tools wrap each NestJS provider in a proxy, and so does the alias under
 * which NestJS provides a Redlock. Comparing identities, for example with the `redlock` of a diagnostics message, only
 * works with the instance itself. A test's mock is returned as it is.
 */
export function unwrapProxy<T extends object>(redlock: T): T {
  return (redlock as { [TARGET]?: T })[TARGET] ?? redlock
}
