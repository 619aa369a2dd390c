// The keys of members that the modules of one copy of this package use on each other's instances, and that users do not
// see. What has to work across copies uses `Symbol.for`, as in control.ts and on errors.

/**
 * The method that returns what an instance is made of, on which a `FallbackLock` and the NestJS module build. A getter
 * would let `util.inspect` print the passwords.
 */
export const PARTS: unique symbol = Symbol('parts')

/** A getter for the `Campaigns` of an instance. A mock that inherits it gets undefined. */
export const CAMPAIGNS: unique symbol = Symbol('campaigns')

/** The private constructor option through which a `TestRedlock` passes its `FakeCluster`. */
export const FAKE_CLUSTER: unique symbol = Symbol('fakeCluster')
