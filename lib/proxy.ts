/** A Redlock returns itself for this name. All copies of this package share the symbol. */
export const TARGET = Symbol.for('quorlock.target')

/**
 * The instance that messages name. Tools for tracing wrap each provider of Nest in a proxy, and so does Nest's alias for it. A stand-in of
 * a test has no such name.
 */
export const unwrapProxy = (redlock) => redlock[TARGET] ?? redlock
