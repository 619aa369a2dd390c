// Finds the instance behind a proxy. Tracing tools wrap each NestJS provider in a proxy, and so does the alias under
// which NestJS provides a Redlock. Comparing identities, for example with the `redlock` of a diagnostics message, only
// works with the instance itself.

/** The key of a getter by which an instance returns itself. All copies of this package share the symbol. */
export const TARGET: unique symbol = Symbol.for('quorlock.target')

/** Returns the instance that diagnostics messages name. A test's mock has no such getter, and is returned as it is. */
export function unwrapProxy<T extends object>(redlock: T): T {
  return (redlock as { [TARGET]?: T })[TARGET] ?? redlock
}
