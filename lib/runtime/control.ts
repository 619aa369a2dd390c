// The interface between copies of this package, as far as it belongs to an instance. nestjs/shared-state.ts has the
// rest.
//
// An application can load several copies: pnpm installs one for each combination of optional peers, and a hot reload
// loads the package again. A decorator of one copy then meets an instance of another, perhaps from another release. So
// whatever one copy uses of another is a contract between releases, and it has a version.

import type { Inspection } from '../types'

/**
 * The version of {@link Control}, of `LockContext` and of the NestJS module's `SharedState`. Raise it with every change
 * to one of them, or to a type that they refer to.
 */
export const INTERFACE_VERSION = 1

/** The getter by which an instance returns its {@link Control}. It is the same in all versions. */
export const CONTROL: unique symbol = Symbol.for('quorlock.control')

/** What the modules of this package may do with an instance, beyond its public methods. It holds no passwords. */
export interface Control {
  /** The only member that all versions have. */
  readonly version: number

  /** The instance that diagnostics messages name. For a `FallbackLock`, that is its Redlock. */
  readonly subject: object

  readonly defaultTtl: number

  /** If true, a timeout on the clock of the instance may never expire. */
  readonly hasManualClock: boolean

  /** Undefined if the instance has no Redis nodes. */
  readonly nodes?: NodeControl

  /** Makes the instance reject new and waiting calls, while its locks stay held. */
  drain(): void

  /**
   * Ends the elections of the instance for good, and limits how long its calls wait for other holders. The log names the
   * locks that are still held after that time.
   */
  beginShutdown(waitLimitMs: number): void

  /** Writes a warning to the log of the instance. */
  warn(code: string, message: string): void

  /** Takes a key of this package's own for a given time, unless somebody has taken it already. */
  claim(key: string, ttl: number, guardedTtl: number): Promise<boolean>
}

export interface NodeControl {
  /** Has the nodes tested for whether they accept writes. */
  probeWrites(): void

  /** Inspects a key on every node, and on every shard of an instance with `sharded: true`. */
  inspectEverywhere(key: string): Promise<Inspection[]>
}

/**
 * Returns undefined for a test's mock, even for one that inherits from our class or answers to every property.
 *
 * @throws {Error} for an instance from a copy with another version of the interface
 */
export function getControl(instance: object): Control | undefined {
  const control = (instance as { [CONTROL]?: Control })[CONTROL]
  if (typeof control?.version !== 'number') return undefined

  if (control.version !== INTERFACE_VERSION) throw incompatibleCopyError('This instance', control.version)
  return control
}

/**
 * Finds the instance behind a proxy. Tracing tools wrap each NestJS provider in a proxy, and so does the alias under
 * which NestJS provides a Redlock. Comparing identities, for example with the `redlock` of a diagnostics message, only
 * works with the instance itself. A test's mock is returned as it is.
 */
export function unwrapProxy<T extends object>(redlock: T): T {
  return (getControl(redlock)?.subject as T | undefined) ?? redlock
}

/** @param what names the thing that comes from the other copy, and begins the message */
export function incompatibleCopyError(what: string, otherVersion: number): Error {
  return new Error(
    `${what} comes from a copy of quorlock with version ${otherVersion} of the interface between copies, but is used by ` +
      `a copy with version ${INTERFACE_VERSION}. Install the same release of quorlock in all packages of the application`,
  )
}
